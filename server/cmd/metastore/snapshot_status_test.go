package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Command lines from guides for etcdutl, and for etcdctl before v3.6, either work or fail with an error.
func TestSnapshotCommandsOfGuides(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "restored")
	paths := strings.NewReplacer("GOOD", filepath.Join("testdata", "etcd-v3.6.16.db.gz"), "BAD", "main.go", "DIR", dir)
	for _, c := range []struct {
		args, want string
		fails      bool
	}{
		{args: "--write-out=table snapshot status GOOD", want: "TOTAL KEYS"},
		{args: "-w table snapshot status GOOD", want: "TOTAL KEYS"},
		{args: "snapshot status GOOD -w fields", want: `"Version" : 3.6.0`},
		{args: "ctl --endpoints=unix://unused --write-out=table snapshot status GOOD", want: "TOTAL KEYS"},
		{args: "ctl snapshot status BAD", want: "not a bbolt file", fails: true},
		{args: "ctl snapshot restore GOOD --storage-engine=memory --data-dir=DIR", want: "restored"},
		{args: "ctl snapshot verify GOOD", want: `unknown command "verify"`, fails: true},
		{args: "ctl snapshot", want: "status"},
	} {
		out, errs, code := command(t, strings.Fields(paths.Replace(c.args))...)
		if (code != 0) != c.fails || !strings.Contains(out+errs, c.want) {
			t.Errorf("%s: exit code %d, want %q in:\n%s%s", c.args, code, c.want, out, errs)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "MARKER")); err != nil {
		t.Error(err)
	}
}
