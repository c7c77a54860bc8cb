//go:build !linux

package memory

func prefaultPages([]byte) {}
