package main

import (
	"regexp"
	"testing"

	"metastore.io/metastore/server/store/engine/rocksdb"
)

func TestVersionEndsWithRocksDBVersion(t *testing.T) {
	t.Parallel()
	want := `\nRocksDB Version: none\n$`
	if rocksdb.IsCompiledIn {
		want = `\nRocksDB Version: \d+\.\d+\.\d+\n$`
	}
	if out, errs, code := command(t, "version"); code != 0 || !regexp.MustCompile(want).MatchString(out) {
		t.Errorf("version exits with %d and prints %q%q, want a match of %s", code, out, errs, want)
	}
}
