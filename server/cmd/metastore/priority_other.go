//go:build !linux

package main

import "runtime"

// lowerCPUPriority limits the process to one CPU, so that it competes less with members on the same machine.
func lowerCPUPriority() error {
	runtime.GOMAXPROCS(1)
	return nil
}
