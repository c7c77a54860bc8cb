package datadir

import (
	"errors"
	"testing"

	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// The placeholder file at member/snap/db is readable in every format that a release, or a shell command
// suggested by its errors, has written.
func TestPlaceholderFormats(t *testing.T) {
	const text = "This data dir is MetaStore's, not etcd's. The file tells scripts that a member has used it.\n"
	for content, want := range map[string]etcdDBPlaceholder{
		text:                {},
		`{"id":"B"}` + "\n": {ID: "B"},
		text + `{"id":"B","previous":"A","cluster_id":"c1","member_id":"a1","data_dir":"/data"}` + "\n": {"B", "A", "c1", "a1", "/data"},
	} {
		d := &Dir{fs: memdisk.New(1), path: "data"}
		if err := errors.Join(d.fs.MkdirAll("data/member/snap"),
			disk.WriteFileAtomic(d.fs, "data/member/snap", "db", []byte(content))); err != nil {
			t.Fatal(err)
		}
		if got, err := d.readEtcdDBPlaceholder(); err != nil || *got != want {
			t.Errorf("%q: got %+v: %v", content, got, err)
		}
	}
}
