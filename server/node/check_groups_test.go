package node

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/tools/check"
)

// `metastore check` reads the keyspaces of all Raft groups, after both a graceful shutdown and a kill, and
// finds corruption in any of them.
func TestCheckCoversAllGroups(t *testing.T) {
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		closed, killed := filepath.Join(t.TempDir(), "closed"), filepath.Join(t.TempDir(), "killed")
		n := startReady(t, singleMemberConfig(engine, closed))[0]
		addGroups(t, n, 3)
		if err := os.CopyFS(killed, os.DirFS(closed)); err != nil {
			t.Fatal(err)
		}
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, dir := range []string{closed, killed} {
			before := hashDir(t, dir)
			r, err := check.Run(check.Options{DataDir: dir})
			if err != nil {
				t.Fatal(err)
			}
			if hashDir(t, dir) != before {
				t.Errorf("%s has changed", dir)
			}
			if len(r.OtherRaftGroups) != 2 || len(r.Keyspaces) != 3 || len(r.Notes) != 0 {
				t.Fatalf("the report is %+v", r)
			}
			for i, k := range r.Keyspaces {
				group := uint32(i + 1)
				if group == 1 {
					group = 0
				}
				if k.Name != fmt.Sprint("g", i+1) || k.GroupID != group || k.ImportInProgress || k.KeyCount != 1 ||
					k.Revision != 2 || k.KVHash != r.Keyspaces[0].KVHash {
					t.Errorf("keyspace %d is %+v", i+1, k)
				}
			}
			for i, g := range r.OtherRaftGroups {
				if g.ID != uint32(i+2) || g.AppliedIndex < 2 || g.AppliedIndex != g.LastIndex {
					t.Errorf("group %d is %+v", i+2, g)
				}
			}
		}
		files, err := filepath.Glob(filepath.Join(closed, "engine-3", "*",
			map[string]string{config.EngineMemory: "dump", config.EngineRocksDB: "*.sst"}[engine]))
		if err != nil || len(files) == 0 {
			t.Fatalf("group 3 has the files %v, %v", files, err)
		}
		flipBit(t, files[0], 8*40)
		wantCode(t, closed, check.Options{DataDir: closed}, exit.DataCorrupt, files[0])
	})
}
