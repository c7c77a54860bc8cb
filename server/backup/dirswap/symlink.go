package dirswap

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// maxSymlinks limits the length of a chain of symbolic links, as Linux does.
const maxSymlinks = 40

// resolveDataDir returns the target of dir if dir is a symbolic link, so that a restore works on the disk that
// holds the data. Unlike filepath.EvalSymlinks, it accepts a missing target, which is a normal state between two
// renames. The target's parent must exist, because its absence suggests that the disk is not mounted.
//
// Older versions replaced the link itself. If the undo of such a restore has left a directory with the restore's
// suffix next to the link, dir is returned unchanged, so that undo and finish still find that directory.
func resolveDataDir(dir, suffix string) (string, error) {
	for _, left := range []string{".written", ".undone"} {
		if _, err := os.Lstat(dir + left + suffix); err == nil && suffix != "" {
			return dir, nil
		}
	}
	for links := 0; isSymlink(dir); links++ {
		if links == maxSymlinks {
			return "", fmt.Errorf("%s: too many levels of symbolic links", dir)
		}
		target, err := os.Readlink(dir)
		if err != nil {
			return "", err
		}
		if !filepath.IsAbs(target) {
			target = filepath.Dir(dir) + "/" + target // Join would remove ".." before the links are resolved
		}
		parent, name := filepath.Split(strings.TrimRight(target, "/"))
		if parent, err = filepath.EvalSymlinks(parent); err != nil {
			return "", fmt.Errorf("follow the symbolic link %s: %w", dir, err)
		}
		dir = filepath.Join(parent, name)
	}
	return dir, nil
}

func isSymlink(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode()&fs.ModeSymlink != 0
}
