//go:build !unix || solaris || aix

package disk

import (
	"errors"
	"io/fs"
	"os"
)

// lockFile returns an error, since this system has no lock that ends with the process.
// Without one, two processes could write to the same data dir.
func lockFile(*os.File) error { return errors.ErrUnsupported }

// syncFolder does nothing: these platforms cannot sync a folder.
func syncFolder(*os.File) error { return nil }

func ownerOf(fs.FileInfo) string { return "another user" }
