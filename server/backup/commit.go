package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// manifestCommitTimeout limits the last step of a backup, which writes the manifest. The timeout is shorter
// than the five minutes that Kubernetes waits before replacing a pod on an unresponsive node. The old pod
// therefore never starts a manifest upload after its replacement has started.
//
// An upload that started earlier may still arrive late. Object stores with conditional writes reject it.
// Others accept it, which is safe because deleteFilesOfEarlierAttempts keeps the objects that such a manifest
// refers to.
const manifestCommitTimeout = 2 * time.Minute

// commitManifest writes the manifest, which makes the backup visible. From then on, the backup may be the
// only copy of the data. commitManifest therefore checks both before and after the write that all objects
// exist, in case the backup is being deleted concurrently.
func (t *backupWriter) commitManifest(ctx context.Context) error {
	t.manifest.FormatVersion = t.manifest.minFormatVersion()
	b, err := t.manifest.encode()
	if err != nil {
		return failure.WithReason(failure.Failed, err)
	}
	ctx, cancel := context.WithTimeout(ctx, manifestCommitTimeout)
	defer cancel()
	if err := t.dest.Put(ctx, t.manifest.commitMarkerName(), bytes.NewReader([]byte(t.nameLockContent)), maxManifestBytes); err != nil {
		return err
	}
	if err := t.checkNameLockHeld(ctx); err != nil {
		return errors.Join(err, t.dest.Delete(ctx, t.manifest.commitMarkerName()))
	}
	if err := checkObjectsExist(ctx, t.dest, &t.manifest); err != nil {
		return fmt.Errorf("check the objects before writing the manifest: %w", err)
	}
	manifest := path.Join(t.opts.BackupName, manifestFile)
	err = t.dest.Put(ctx, manifest, bytes.NewReader(b), int64(len(b)))
	if err == nil {
		if checkErr := checkObjectsExist(ctx, t.dest, &t.manifest); failure.ReasonOf(checkErr) == failure.Corrupt {
			return errors.Join(failure.Errorf(failure.Failed, "the backup was deleted while it was being taken: %w", checkErr),
				t.dest.Delete(ctx, manifest))
		}
		return nil
	}
	t.manifestMayExist = failure.ReasonOf(err) == failure.Unreachable || ctx.Err() != nil
	if failure.ReasonOf(err) == failure.AlreadyExists { // this may be our own manifest, stored by a request whose response was lost
		if m, _ := readManifest(ctx, t.dest, t.opts.BackupName, ""); m != nil && m.ManifestSHA256 == t.manifest.ManifestSHA256 {
			return nil
		}
	}
	return err
}

// checkObjectsExist returns an error if an object of a backup is missing or its size differs from the manifest.
func checkObjectsExist(ctx context.Context, s destination.Store, m *Manifest) error {
	for _, o := range m.dataObjects() {
		r, err := openObject(ctx, s, m, o)
		if err != nil {
			return err
		}
		_ = r.Close() // the object was only opened, so a close error is harmless
	}
	return nil
}
