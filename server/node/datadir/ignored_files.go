package datadir

import (
	"slices"
	"strings"
)

// ignoredFileNames lists names that operating systems and tools may leave in any directory. They hold no data. A
// trailing asterisk matches any suffix.
var ignoredFileNames = []string{
	// File systems create these files.
	"lost+found", "aquota.user", "aquota.group", ".nfs*", ".fuse_hidden*", ".snapshot", ".snapshots", ".zfs",
	// These files keep an empty directory in version control or configure Git.
	".gitkeep", ".gitignore", ".gitattributes", ".keep", ".placeholder", ".empty",
	".DS_Store", "._*", ".localized", ".fseventsd", ".Spotlight-V100", ".Trashes", ".TemporaryItems", // macOS creates these files.
	"Thumbs.db", "desktop.ini", "System Volume Information", "$RECYCLE.BIN", // Windows creates these files.
	".directory", ".Trash-*", ".hidden", // Linux desktops create these files.
}

// isIgnoredFile reports whether name matches ignoredFileNames. A directory that contains only such files
// counts as empty.
func isIgnoredFile(name string) bool {
	return slices.ContainsFunc(ignoredFileNames, func(l string) bool {
		if prefix, ok := strings.CutSuffix(l, "*"); ok {
			return strings.HasPrefix(name, prefix)
		}
		return strings.EqualFold(name, l)
	})
}
