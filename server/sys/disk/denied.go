package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// ExplainDenied explains an error about missing permissions: who owns the file, which
// user the process runs as, and how to fix that. It returns other errors unchanged.
func ExplainDenied(err error) error {
	path := deniedPath(err)
	if path == "" {
		return err
	}
	// The file may not exist yet, or its folder may not be accessible. Look at the first
	// parent that is.
	info, failed := os.Stat(path)
	for failed != nil && filepath.Dir(path) != path {
		path = filepath.Dir(path)
		info, failed = os.Stat(path)
	}
	if failed != nil {
		return err
	}
	user, groups := os.Getuid(), groupsOfProcess()
	if user < 0 { // this system has no user IDs
		return err
	}
	need := "read it"
	if info.IsDir() {
		need = "use that folder"
	}
	return fmt.Errorf("%w; %s has mode %04o and belongs to %s, but this process runs as user %d with the groups %v: let that user %s (chown %d, or chmod)",
		err, path, info.Mode().Perm(), ownerOf(info), user, groups, need, user)
}

// deniedPath returns the file that an error denies access to; "": it is another error.
func deniedPath(err error) string {
	switch e := err.(type) { //nolint:errorlint // it looks at all wrapped errors itself
	case *fs.PathError:
		if errors.Is(e.Err, fs.ErrPermission) {
			return e.Path
		}
	case *os.LinkError:
		if errors.Is(e.Err, fs.ErrPermission) {
			return e.New
		}
	case interface{ Unwrap() error }:
		return deniedPath(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, one := range e.Unwrap() {
			if path := deniedPath(one); path != "" {
				return path
			}
		}
	}
	return ""
}

func groupsOfProcess() []int {
	groups, _ := os.Getgroups() // if this fails, the main group is left
	groups = append(groups, os.Getgid())
	slices.Sort(groups)
	return slices.Compact(groups)
}
