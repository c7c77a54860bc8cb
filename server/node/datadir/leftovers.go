package datadir

import (
	"slices"
	"strings"
)

// leftovers are names that systems and tools leave in any folder. They hold no data. A name that ends
// with a star stands for all that begin with it.
var leftovers = []string{
	"lost+found", "aquota.user", "aquota.group", ".nfs*", ".fuse_hidden*", ".snapshot", ".snapshots", ".zfs", // file systems
	".gitkeep", ".gitignore", ".gitattributes", ".keep", ".placeholder", ".empty", // version control
	".DS_Store", "._*", ".localized", ".fseventsd", ".Spotlight-V100", ".Trashes", ".TemporaryItems", // macOS
	"Thumbs.db", "desktop.ini", "System Volume Information", "$RECYCLE.BIN", // Windows
	".directory", ".Trash-*", ".hidden", // desktops of Linux
}

// isLeftover tells whether a folder that holds a file of this name can still be a
// new data dir.
func isLeftover(name string) bool {
	return slices.ContainsFunc(leftovers, func(l string) bool {
		if prefix, ok := strings.CutSuffix(l, "*"); ok {
			return strings.HasPrefix(name, prefix)
		}
		return strings.EqualFold(name, l)
	})
}
