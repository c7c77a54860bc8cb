package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/sys/disk"
)

// A snapshot can be restored into a directory that contains only ignored files. A new member also tolerates
// other files, but not etcd's.
func TestIgnoredFilesCountAsEmpty(t *testing.T) {
	for name, unused := range map[string]bool{
		".gitkeep": true, "lost+found": true, ".DS_Store": true, "._data": true, ".nfs000000000000a1": true, ".Trash-1000": true,
		"thumbs.db": true, "System Volume Information": true, ".snapshot": true,
		"member": false, "notes": false, ".git": false, ".ssh": false, ".gitkeep.txt": false, "nfs": false, "": true,
	} {
		dir := t.TempDir()
		if name != "" {
			if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		var coded *exit.Error
		if err := RequireEmpty(disk.OS(), dir); (err == nil) != unused ||
			err != nil && (!errors.As(err, &coded) || coded.Code != exit.WrongDataDir) {
			t.Errorf("a restore beside %q: %v", name, err)
		}
		d, err := Open(disk.OS(), dir)
		if (err == nil) != (name != "member") || err != nil && (!errors.As(err, &coded) || coded.Code != exit.WrongDataDir) {
			t.Errorf("a start beside %q: %v", name, err)
		}
		if err == nil {
			err = d.Close()
		}
		if name != "member" && err != nil {
			t.Error(err)
		}
	}
}
