package backup

import (
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node/config"
)

// A raw snapshot file may be compressed.
func TestCompressedRawSnapshot(t *testing.T) {
	t.Parallel()
	content, err := os.ReadFile("../cmd/metastore/testdata/etcd-v3.6.16.db.gz")
	if err != nil {
		t.Fatal(err)
	}
	from := destination.Location{URL: t.TempDir()}
	for name, want := range map[string]failure.Reason{"whole": "", "truncated": failure.Corrupt} {
		stored := content
		if want != "" {
			stored = content[:len(content)/2]
		}
		if err := os.WriteFile(filepath.Join(from.URL, name), stored, 0o600); err != nil {
			t.Fatal(err)
		}
		_, verifyErr := Verify(t.Context(),
			VerifyOptions{BackupName: name, Source: from, IsEtcdSnapshot: true, ScratchDir: t.TempDir(), Logger: discardLogger})
		o := RestoreOptions{BackupName: name, Source: from, IsEtcdSnapshot: true, MemberConfig: config.Default(), Logger: discardLogger}
		o.MemberConfig.StorageEngine, o.MemberConfig.DataDir, o.MemberConfig.Logger =
			config.EngineMemory, filepath.Join(t.TempDir(), "data"), discardLogger
		_, restoreErr := Restore(t.Context(), o)
		for _, err := range []error{verifyErr, restoreErr} {
			if (err == nil) != (want == "") || err != nil && failure.ReasonOf(err) != want {
				t.Errorf("%s: got %v, want reason %q", name, err, want)
			}
		}
	}
}

func TestErrorNamesCompressedFile(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write(make([]byte, 10240)); errors.Join(err, w.Close()) != nil {
		t.Fatal(err)
	}
	o := restoreOptions("s.tgz", t.TempDir(), filepath.Join(t.TempDir(), "data"))
	o.IsEtcdSnapshot = true
	file := filepath.Join(o.Source.URL, o.BackupName)
	write(t, file, b.Bytes())
	_, restoreErr := Restore(t.Context(), o)
	_, verifyErr := Verify(t.Context(), VerifyOptions{
		BackupName: o.BackupName, Source: o.Source, IsEtcdSnapshot: true, ScratchDir: t.TempDir(), Logger: discardLogger,
	})
	for _, err := range []error{restoreErr, verifyErr} {
		if failure.ReasonOf(err) != failure.Corrupt || !strings.Contains(err.Error(), file) {
			t.Errorf("the error does not name %s: %v", file, err)
		}
	}
}
