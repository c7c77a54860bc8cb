package backup

import (
	"path/filepath"
	"testing"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// A raw snapshot file gets the same checks from Verify as from Restore.
func TestVerifyRawSnapshot(t *testing.T) {
	t.Parallel()
	endpoint, _ := startMember(t, 5)
	dest := t.TempDir()
	m := take(t, endpoint, "b", dest, func(o *TakeOptions) { o.Codec.Compression = CompressionNone })
	whole := read(t, filepath.Join(dest, m.snapshotObject().name))
	verify := func(name string) (*Manifest, error) {
		return Verify(t.Context(), VerifyOptions{
			BackupName: name, Source: destination.Location{URL: dest}, IsEtcdSnapshot: true, ScratchDir: t.TempDir(), Logger: discardLogger,
		})
	}
	got, err := verify(m.snapshotObject().name)
	if err != nil || got.Revision != m.Revision || got.VerificationMethod != VerifyByChecksum {
		t.Fatalf("%+v, %v; want revision %d", got, err, m.Revision)
	}
	write(t, filepath.Join(dest, "short.db"), whole[:len(whole)/2])
	_, err = verify("short.db")
	wantReason(t, "half a file", err, failure.Corrupt)
	flipped := append([]byte(nil), whole...)
	flipped[len(flipped)/2] ^= 1
	write(t, filepath.Join(dest, "flipped.db"), flipped)
	_, err = verify("flipped.db")
	wantReason(t, "a flipped bit", err, failure.Corrupt)
	_, err = verify("none.db")
	wantReason(t, "no file", err, failure.NotFound)
	_, err = Verify(t.Context(), VerifyOptions{
		BackupName: "flipped.db", Source: destination.Location{URL: dest}, IsEtcdSnapshot: true, RunRestoreTest: true,
		Logger: discardLogger,
	})
	wantReason(t, "a restore test of it", err, failure.InvalidArgument)
}
