package backup

import (
	"os"
	"path/filepath"
	"testing"

	"metastore.io/metastore/server/backup/failure"
)

func TestOnceWithReplacedSource(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 5)
	for _, bare := range []bool{false, true} {
		dest := t.TempDir()
		uncompressed := func(o *TakeOptions) { o.Codec.Compression = CompressionNone }
		m := take(t, endpoint, "b", dest, uncompressed)
		k := newSwapFixture(t, dest, true)
		if bare {
			k.options.BackupName, k.options.IsEtcdSnapshot = m.snapshotObject().name, true
		}
		k.mustRestore()
		k.mustRestore()
		if err := os.RemoveAll(filepath.Join(dest, "b")); err != nil {
			t.Fatal(err)
		}
		k.mustRestore() // a repeated restore succeeds without its source
		if _, err := client.Put(t.Context(), "later", "x"); err != nil {
			t.Fatal(err)
		}
		take(t, endpoint, "b", dest, uncompressed)
		_, err := k.restore(-1)
		wantReason(t, "a replaced source", err, failure.AlreadyExists)
	}
}
