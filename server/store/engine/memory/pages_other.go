//go:build !linux

package memory

func getPages([]byte) {}
