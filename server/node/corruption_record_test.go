package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/tools/check"
)

// wantStaysDown expects a start and the offline check to fail with the code for corruption, and to name cause.
func wantStaysDown(t *testing.T, c config.Config, cause string) {
	t.Helper()
	n, err := Start(t.Context(), c)
	if err == nil {
		t.Fatalf("the member started again; stopping it returned %v", n.Stop(t.Context()))
	}
	if !exit.IsDataCorrupt(err) || !strings.Contains(err.Error(), cause) {
		t.Errorf("start: %v, want exit code %d and %q", err, exit.DataCorrupt, cause)
	}
	wantCode(t, c.DataDir, check.Options{DataDir: c.DataDir}, exit.DataCorrupt, cause)
}

func deleteCorruptionRecord(t *testing.T, c config.Config) {
	t.Helper()
	if err := os.Remove(filepath.Join(c.DataDir, "log", "CORRUPT")); err != nil {
		t.Fatal(err)
	}
}

func TestCorruptMemberStaysDownUntilRecordIsDeleted(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"killed after Wait", "stopped without Wait"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			c := singleMemberConfig(config.EngineMemory, filepath.Join(t.TempDir(), "data"))
			n := startReady(t, c)[0]
			addGroups(t, n, 2)
			n.raftGroups.DriverByID(2).Fail(fmt.Errorf("entry 7: %w", wal.ErrCorrupt))
			if how == "killed after Wait" {
				if err := n.Wait(t.Context()); !exit.IsDataCorrupt(err) {
					t.Fatalf("the member exits with %v", err)
				}
				killed := filepath.Join(t.TempDir(), "killed")
				copyRunning(t, c.DataDir, killed)
				c.DataDir = killed
			} else if err := n.Stop(t.Context()); err != nil {
				t.Fatal(err)
			}
			wantStaysDown(t, c, "entry 7")
			forced := c
			forced.ForceNewCluster = true
			wantStaysDown(t, forced, "entry 7")

			deleteCorruptionRecord(t, c)
			putIn(t, startReady(t, c)[0], "g1", "k", "v")
		})
	}
}

func TestMemberRestartsAfterOtherFailure(t *testing.T) {
	t.Parallel()
	c := singleMemberConfig(config.EngineMemory, t.TempDir())
	n := startReady(t, c)[0]
	failure := errors.New("input/output error")
	n.firstGroupDriver.Fail(failure)
	if err := errors.Join(n.Wait(t.Context()), n.Stop(t.Context())); !errors.Is(err, failure) {
		t.Fatalf("the member exits with %v", err)
	}
	startReady(t, c)
}

func TestMemberStartsOnceMissingWALSegmentIsBack(t *testing.T) {
	t.Parallel()
	c := singleMemberConfig(config.EngineMemory, t.TempDir())
	segment, aside := filepath.Join(c.DataDir, "log", "00000000000000000001.log"), filepath.Join(c.DataDir, "aside")
	if err := errors.Join(startReady(t, c)[0].Stop(t.Context()), os.Rename(segment, aside)); err != nil {
		t.Fatal(err)
	}
	wantStaysDown(t, c, "the log is empty")
	if err := os.Rename(aside, segment); err != nil {
		t.Fatal(err)
	}
	startReady(t, c)
}
