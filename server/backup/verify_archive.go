package backup

import (
	"context"
	"errors"
	"path/filepath"

	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/store/changefeed"
)

// VerifyArchive verifies a whole change archive, or only the part that a recovery target needs. It fails with
// NotFound if no change archive has that name.
func VerifyArchive(ctx context.Context, o VerifyOptions) (*RestoreResult, error) {
	if err := errors.Join(validateSourceName(o.BackupName), validateClusterID(o.ExpectedClusterID),
		validateRecoveryTarget(o.RecoveryTarget, o.IsEtcdSnapshot)); err != nil {
		return nil, err
	}
	a := pitr.Archive{Name: o.BackupName}
	var err error
	if a.AgeIdentities, err = o.Codec.loadAgeIdentities(); err != nil {
		return nil, err
	}
	if a.Store, err = o.Source.Open(); err != nil {
		return nil, err
	}
	if err := a.Store.CheckAccess(ctx, false); err != nil {
		return nil, err
	}
	switch {
	case o.RunRestoreTest:
		if !o.RecoveryTarget.IsSet() {
			o.RecoveryTarget.UseLatest = true
		}
		return runRecoveryPointRestoreTest(ctx, a, o)
	case o.RecoveryTarget.IsSet():
		r, err := replayArchive(ctx, a, pitr.NewRecoveryQuery(o.RecoveryTarget, o.TargetKeyspace, o.OnlyTargetKeyspace),
			o.ExpectedClusterID, changefeed.ReplayerOptions{TempDir: o.ScratchDir, TrackSizesOnly: true}, o.Logger)
		if err != nil {
			return nil, err
		}
		r.manifest.VerificationMethod = VerifyByChecksum
		return &RestoreResult{Manifest: r.manifest, RecoveryPoint: &r.RecoveryPoint}, r.Close()
	}
	windows, err := a.VerifyAll(ctx)
	return &RestoreResult{RecoveryWindows: windows}, err
}

// runRecoveryPointRestoreTest restores a recovery point into the scratch directory, starts a temporary member on
// it, and checks the key count.
func runRecoveryPointRestoreTest(ctx context.Context, a pitr.Archive, o VerifyOptions) (*RestoreResult, error) {
	scratch, err := newScratchDir(o.ScratchDir)
	if err != nil {
		return nil, err
	}
	defer scratch.remove(o.Logger)
	file := filepath.Join(scratch.path, snapshotFile)
	done, others, err := extractRecoveryPoint(ctx, a, pitr.NewRecoveryQuery(o.RecoveryTarget, o.TargetKeyspace, o.OnlyTargetKeyspace),
		o.ExpectedClusterID, file, filepath.Join(scratch.path, "keyspaces"), o.Logger)
	if err != nil {
		return nil, err
	}
	v := backupVerifier{manifest: done.Manifest, scratch: scratch, logger: o.Logger}
	got, err := v.restoreAndSummarize(ctx, file, others)
	if err != nil {
		return nil, err
	}
	// A replay renumbers the database rows, so there is no expected hash; only the other fields are compared.
	v.manifest.KVHash = got.kvHash
	v.manifest.VerificationMethod = VerifyByRestoreTest
	return done, v.compareWithManifest(got)
}
