package backup

import (
	"path/filepath"
	"strings"
	"testing"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// The last path element of a backup's name distinguishes the backups of different clusters. It may be omitted
// unless several backups match.
func TestShortNames(t *testing.T) {
	t.Parallel()
	first, _ := startMember(t, 1)
	second, _ := startMember(t, 2)
	dest := t.TempDir()
	verify := func(name, clusterID string) (*Manifest, error) {
		return Verify(t.Context(), VerifyOptions{
			BackupName: name, Source: destination.Location{URL: dest}, ExpectedClusterID: clusterID, Logger: discardLogger,
		})
	}
	a := take(t, first, "apps/store/b/1", dest, nil)
	a.VerificationMethod = VerifyByChecksum // Verify sets this field in its result
	if m, err := verify("apps/store/b", ""); err != nil || *m != *a {
		t.Errorf("the only backup is %+v: %v", m, err)
	}
	_, err := verify("apps/store", "")
	wantReason(t, "a directory of backups", err, failure.NotFound)
	_, err = verify("apps/store/b", "5")
	wantReason(t, "the backup of no such cluster", err, failure.NotFound)

	b := take(t, second, "apps/store/b/2", dest, nil)
	_, err = verify("apps/store/b", "")
	wantReason(t, "one of two", err, failure.InvalidArgument)
	if err == nil || !strings.Contains(err.Error(), "apps/store/b/1, apps/store/b/2") {
		t.Errorf("the error does not name them: %v", err)
	}
	r := restoreOptions("apps/store/b", dest, filepath.Join(t.TempDir(), "data"))
	r.ExpectedClusterID = b.ClusterID
	if done, err := Restore(t.Context(), r); err != nil || done.Manifest.Name != b.Name {
		t.Errorf("restored is %+v: %v", done, err)
	}

	// This backup uses the layout of an older operator.
	old := take(t, first, "apps/store/b", dest, nil)
	if m, err := verify("apps/store/b", ""); err != nil || m.Name != old.Name {
		t.Errorf("the backup with exactly this name is %+v: %v", m, err)
	}
	if m, err := verify("apps/store/b", b.ClusterID); err != nil || m.Name != b.Name {
		t.Errorf("the backup of the second cluster is %+v: %v", m, err)
	}
}
