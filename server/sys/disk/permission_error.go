package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// ExplainPermissionError adds details to a permission error: who owns the file, which user the process runs
// as, and how to fix it. It returns other errors unchanged.
func ExplainPermissionError(err error) error {
	path := permissionDeniedPath(err)
	if path == "" {
		return err
	}
	// The file may not exist yet, or its directory may be inaccessible. Use the nearest accessible parent.
	info, statErr := os.Stat(path)
	for statErr != nil && filepath.Dir(path) != path {
		path = filepath.Dir(path)
		info, statErr = os.Stat(path)
	}
	if statErr != nil {
		return err
	}
	user := os.Getuid()
	groups := processGroupIDs()
	if user < 0 { // this system has no user IDs
		return err
	}
	action := "read it"
	if info.IsDir() {
		action = "use that directory"
	}
	return fmt.Errorf(
		"%w; %s has mode %04o and belongs to %s, but this process runs as user %d with the groups %v: "+
			"let that user %s (chown %d, or chmod)",
		err, path, info.Mode().Perm(), ownerOf(info), user, groups, action, user)
}

// permissionDeniedPath returns the path in a permission error, or "" for any other error.
func permissionDeniedPath(err error) string {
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
		return permissionDeniedPath(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, one := range e.Unwrap() {
			if path := permissionDeniedPath(one); path != "" {
				return path
			}
		}
	}
	return ""
}

func processGroupIDs() []int {
	groups, _ := os.Getgroups() // if this fails, only the primary group is reported
	groups = append(groups, os.Getgid())
	slices.Sort(groups)
	return slices.Compact(groups)
}
