package datadir

import (
	"slices"
	"strings"
)

// ignoredFileNames lists names that operating systems and tools may leave in any directory. They hold no data. A
// trailing asterisk matches any suffix.
var ignoredFileNames = []string{
	"lost+found", "aquota.user", "aquota.group", ".nfs*", ".fuse_hidden*", ".snapshot", ".snapshots", ".zfs", // created by file systems
	".gitkeep", ".gitignore", ".gitattributes", ".keep", ".placeholder", ".empty", // used with version control
	".DS_Store", "._*", ".localized", ".fseventsd", ".Spotlight-V100", ".Trashes", ".TemporaryItems", // created by macOS
	"Thumbs.db", "desktop.ini", "System Volume Information", "$RECYCLE.BIN", // created by Windows
	".directory", ".Trash-*", ".hidden", // created by Linux desktops
}

// isIgnoredFile reports whether a directory that contains an entry with this name still counts as empty.
func isIgnoredFile(name string) bool {
	return slices.ContainsFunc(ignoredFileNames, func(l string) bool {
		if prefix, ok := strings.CutSuffix(l, "*"); ok {
			return strings.HasPrefix(name, prefix)
		}
		return strings.EqualFold(name, l)
	})
}
