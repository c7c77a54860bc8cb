//go:build !linux

package logging

import "io"

// awaitRoom does nothing on systems that do not report how full a pipe is.
func awaitRoom(io.Writer, int) {}
