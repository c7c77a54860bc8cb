package backup

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
)

// These constants are the format versions of a change archive.
const flatFormat, segmentFormat = 1, 2

// goldenArchives holds a change archive of each format, written by the first version that supported it.
var goldenArchives = map[int]string{flatFormat: "pitr/testdata/changes1", segmentFormat: "pitr/testdata/changes2"}

var writeChanges = flag.Bool("changes.write", false, "write the change archive of the newest format to testdata, if it is missing")

func writeGoldenArchive(t *testing.T) {
	must(t)(nil, os.Mkdir(goldenArchives[segmentFormat], 0o755))
	endpoint, client := startMember(t, 2)
	a := addKeyspace(t, endpoint, client, "a", 1)
	f := startArchiver(t, archiverOptions(goldenArchives[segmentFormat], ClusterConnection{Endpoints: []string{endpoint}}))
	f.flushedPoint()
	must(t)(client.Delete(t.Context(), "k0"))
	f.ForceCheckpoint(2) // write a pack with a checkpoint, followed by an unpacked segment
	f.flushedPoint()
	must(t)(a.Txn(t.Context()).Then(clientv3.OpPut("x", "1"), clientv3.OpPut("y", "2")).Commit())
	f.flushedPoint()
	f.flushedPoint()
	must(t)(nil, f.Prune(t.Context()))
}

func TestArchiveOfEachFormat(t *testing.T) {
	if *writeChanges {
		writeGoldenArchive(t)
	}
	for format, length := range map[int]time.Duration{flatFormat: 3 * time.Second, segmentFormat: 4 * time.Second} {
		dir, first, last := goldenArchives[format], longAgo.Add(1001*time.Millisecond), longAgo.Add(length+time.Millisecond)
		firstKeys := map[string]string{"": "revision 3: k0=value 0(2 2 1 0) k1=value 1(3 3 1 0)", "a": "revision 2: k0=a(2 2 1 0)"}
		lastKeys := map[string]string{"": "revision 4: k1=value 1(3 3 1 0)", "a": "revision 3: k0=a(2 2 1 0) x=1(3 3 1 0) y=2(3 3 1 0)"}
		wantPoint(t, dir, withTarget(pitr.RecoveryTarget{Time: first}), first, firstKeys)
		wantPoint(t, dir, withTarget(pitr.RecoveryTarget{Revision: 3}), first, firstKeys)
		wantPoint(t, dir, withTarget(pitr.RecoveryTarget{UseLatest: true}), last, lastKeys)
		wantPoint(t, dir, withTarget(pitr.RecoveryTarget{Revision: 4}), last, lastKeys)
		_, _, err := restoreUntil(t, dir, withTarget(pitr.RecoveryTarget{}), nil)
		if failure.ReasonOf(err) != failure.InvalidArgument || !strings.Contains(err.Error(), "specify --until") {
			t.Errorf("format %d without a point: %v", format, err)
		}
	}
}

// goldenObjects returns the paths of the objects in a change archive, oldest first.
func goldenObjects(t testing.TB, dest string) (files []string) {
	all, err := pitr.Archive{Store: openDir(t, dest), Name: "all"}.ListObjectNames(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		files = append(files, filepath.Join(dest, s))
	}
	return files
}

// Both verify and restore reject an archive whose second segment is corrupt or missing.
func TestCorruptArchive(t *testing.T) {
	t.Parallel()
	resealed := func(b []byte) []byte {
		sum := sha256.Sum256(b[:len(b)-sha256.Size])
		return append(b[:len(b)-sha256.Size], sum[:]...)
	}
	for name, c := range map[string]struct {
		change func(second, third []byte) []byte // returning nil deletes the segment
		verify failure.Reason
	}{
		"a flipped bit":     {func(b, _ []byte) []byte { b[len(b)/2] ^= 1; return b }, failure.Corrupt},
		"cut off":           {func(b, _ []byte) []byte { return b[:len(b)-1] }, failure.Corrupt},
		"empty":             {func(b, _ []byte) []byte { return b[:0] }, failure.Corrupt},
		"another segment":   {func(_, third []byte) []byte { return third }, failure.Corrupt},
		"of a newer format": {func(b, _ []byte) []byte { b[len("MSCHANGE")] = segmentFormat + 1; return resealed(b) }, failure.NewerFormat},
		"missing":           {func(_, _ []byte) []byte { return nil }, failure.Corrupt},
	} {
		for format, golden := range goldenArchives {
			dest, name := t.TempDir(), fmt.Sprint("format ", format, ", ", name)
			must(t)(nil, os.CopyFS(dest, os.DirFS(golden)))
			files := goldenObjects(t, dest)
			b := c.change(read(t, files[1]), read(t, files[2]))
			if write(t, files[1], b); b == nil {
				must(t)(nil, os.Remove(files[1]))
			}
			_, err := VerifyArchive(t.Context(),
				VerifyOptions{BackupName: "all", Source: destination.Location{URL: dest}, Logger: discardLogger})
			wantReason(t, "verify, "+name, err, c.verify)
			for _, u := range []pitr.RecoveryTarget{{UseLatest: true}, {Time: longAgo.Add(5 * time.Second)}, {Revision: 4}} {
				_, _, err = restoreUntil(t, dest, withTarget(u), nil)
				if u.Revision != 0 && b == nil {
					wantReason(t, "restore a revision, "+name, err, failure.NoRecoveryPoint)
					continue
				}
				wantReason(t, "restore, "+name, err, c.verify)
			}
		}
	}
}

func TestDeleteKeepsForeignFilesInAnArchive(t *testing.T) {
	t.Parallel()
	dest := t.TempDir()
	for _, golden := range goldenArchives {
		must(t)(nil, os.CopyFS(dest, os.DirFS(golden)))
	}
	objects := goldenObjects(t, dest)
	for _, object := range objects {
		write(t, object+destination.TempFileInfix+"123", nil)
		write(t, filepath.Join(filepath.Dir(object), "notes.changes"), nil)
	}
	must(t)(nil, Delete(t.Context(), "all", destination.Location{URL: dest}, ""))
	for _, object := range objects {
		left, _ := filepath.Glob(filepath.Join(filepath.Dir(object), "*.*"))
		if len(left) != 1 || filepath.Base(left[0]) != "notes.changes" {
			t.Errorf("%v is left", left)
		}
	}
}
