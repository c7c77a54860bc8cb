//go:build !linux || race

package goheap

// useHugePages does nothing here: other systems lack them, and the race detector would
// track the whole reserved heap.
func useHugePages(_, _, _ int64) {}
