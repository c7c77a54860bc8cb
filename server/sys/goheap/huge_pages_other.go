//go:build !linux || race

package goheap

// enableHugePages is a no-op in this build: other operating systems lack transparent huge pages, and the race
// detector would track the whole reserved heap.
func enableHugePages(_, _, _ int64) {}

func allowHugePages(bool) {}
