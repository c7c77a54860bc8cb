//go:build !unix || solaris || aix

package disk

import (
	"errors"
	"io/fs"
	"os"
)

// lockFile returns an error, because this platform has no lock that is released when the process exits.
// Without one, two processes could write to the same data directory.
func lockFile(*os.File) error { return errors.ErrUnsupported }

func unlockFile(*os.File) error { return errors.ErrUnsupported }

// syncDirectory does nothing, because these platforms cannot sync a directory.
func syncDirectory(*os.File) error { return nil }

func ownerOf(fs.FileInfo) string { return "another user" }
