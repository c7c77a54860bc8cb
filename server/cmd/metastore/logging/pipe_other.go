//go:build !linux

package logging

import "io"

// waitForPipeSpace does nothing on systems that cannot report how full a pipe is.
func waitForPipeSpace(io.Writer, int) {}
