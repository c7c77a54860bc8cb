package backup

import (
	"crypto/rand"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

// A full destination is reported, and no files of the backup remain there.
func TestFullDestination(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 200)
	dest := prereq.Tmpfs(t, 24<<10)
	o := takeOptions(t, endpoint, "ns/b", dest)
	o.Codec.Compression = CompressionNone
	_, err := Take(t.Context(), o)
	wantReason(t, "a full destination", err, failure.DestinationFull)
	if left := listDir(t, dest); len(left) > 0 {
		t.Errorf("the full destination keeps %v", left)
	}
}

// A read-only destination is reported before a snapshot is taken.
func TestReadOnlyDestination(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 3)
	dest := prereq.Tmpfs(t, 4096<<10)
	take(t, endpoint, "b", dest, nil)
	if err := unix.Mount("", dest, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
	_, err := Take(t.Context(), takeOptions(t, endpoint, "c", dest))
	wantReason(t, "take to a read-only destination", err, failure.DestinationReadOnly)
	wantReason(t, "delete there", Delete(t.Context(), "b", destination.Location{URL: dest}, ""), failure.DestinationReadOnly)
	dir := filepath.Join(t.TempDir(), "data")
	if _, err := Restore(t.Context(), restoreOptions("b", dest, dir)); err != nil {
		t.Errorf("restore from a read-only destination: %v", err)
	}
}

// A full scratch directory or data volume is reported with the reason NoSpace.
func TestNoSpace(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 200)
	o := takeOptions(t, endpoint, "b", t.TempDir())
	o.ScratchDir = prereq.Tmpfs(t, 24<<10)
	// Only a snapshot without metadata is copied to the scratch directory.
	o.Connection.Endpoints = []string{(&relay{to: client, omitHeader: true}).serve(t)}
	_, err := Take(t.Context(), o)
	wantReason(t, "a full scratch folder", err, failure.NoSpace)
	o.Connection.Endpoints = []string{endpoint}
	if _, err := Take(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	volume := prereq.Tmpfs(t, 512<<10)
	_, err = Restore(t.Context(), restoreOptions("b", o.Destination.URL, filepath.Join(volume, "data")))
	wantReason(t, "a full volume", err, failure.NoSpace)
	if left := listDir(t, volume); len(left) > 0 {
		t.Errorf("the full volume keeps %v", left)
	}
	_, err = Verify(t.Context(),
		VerifyOptions{BackupName: "b", Source: o.Destination, RunRestoreTest: true, ScratchDir: volume, Logger: discardLogger})
	wantReason(t, "a restore test in it", err, failure.NoSpace)
}

// A restore whose data compresses worse in RocksDB than estimated fails with NoSpace, and leaves nothing behind.
func TestSoakRestoreOutgrowsEstimate(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	if !rocksdb.IsCompiledIn {
		t.Skip("built without RocksDB")
	}
	endpoint, client := startMember(t, 0)
	value := make([]byte, 128<<10) // zstd stores the repetitions once, but RocksDB cannot compress them
	_, _ = rand.Read(value)        // never fails
	for i := range 1000 {
		if _, err := client.Put(t.Context(), strconv.Itoa(i), string(value)); err != nil {
			t.Fatal(err)
		}
	}
	dest := t.TempDir()
	m, err := Take(t.Context(), takeOptions(t, endpoint, "b", dest))
	if err != nil {
		t.Fatal(err)
	}
	volume := prereq.Tmpfs(t, m.requiredRocksDBRestoreSpaceBytes()+1<<20)
	o := restoreOptions("b", dest, filepath.Join(volume, "data"))
	o.MemberConfig.StorageEngine = config.EngineRocksDB
	_, err = Restore(t.Context(), o)
	wantReason(t, "a volume that fills up", err, failure.NoSpace)
	if err != nil && strings.Contains(err.Error(), "are required") {
		t.Errorf("the restore was refused in advance: %v", err)
	}
	if left := listDir(t, volume); len(left) > 0 {
		t.Errorf("the full volume keeps %v", left)
	}
}
