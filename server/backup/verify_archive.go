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
func VerifyArchive(ctx context.Context, o VerifyOptions) (*Result, error) {
	if err := errors.Join(checkSourceName(o.Name), checkClusterID(o.ClusterID), checkTarget(o.Until, o.EtcdSnapshot)); err != nil {
		return nil, err
	}
	a := pitr.Archive{Name: o.Name}
	var err error
	if a.Identities, err = o.Codec.identities(); err != nil {
		return nil, err
	}
	if a.Store, err = o.From.Open(); err != nil {
		return nil, err
	}
	if err := a.Store.Check(ctx, false); err != nil {
		return nil, err
	}
	switch {
	case o.RestoreTest:
		if !o.Until.IsSet() {
			o.Until.Latest = true
		}
		return restoreTestPoint(ctx, a, o)
	case o.Until.IsSet():
		r, err := replay(ctx, a, pitr.NewQuery(o.Until, o.Keyspace, o.OnlyKeyspace), o.ClusterID, changefeed.ContentsOptions{Dir: o.Scratch, SizesOnly: true}, o.Logger)
		if err != nil {
			return nil, err
		}
		r.manifest.Verified = VerifiedChecksum
		return &Result{Manifest: r.manifest, Point: &r.Point}, r.Close()
	}
	windows, err := a.VerifyAll(ctx)
	return &Result{Windows: windows}, err
}

// restoreTestPoint restores a recovery point into the scratch directory, starts a temporary member on it, and
// checks the key count.
func restoreTestPoint(ctx context.Context, a pitr.Archive, o VerifyOptions) (*Result, error) {
	scratch, err := newScratchDir(o.Scratch)
	if err != nil {
		return nil, err
	}
	defer scratch.close(o.Logger)
	file := filepath.Join(scratch.dir, snapshotFile)
	done, others, err := extractPoint(ctx, a, pitr.NewQuery(o.Until, o.Keyspace, o.OnlyKeyspace), o.ClusterID, file, filepath.Join(scratch.dir, "keyspaces"), o.Logger)
	if err != nil {
		return nil, err
	}
	v := verifier{manifest: done.Manifest, scratch: scratch, logger: o.Logger}
	got, err := v.summarizeRestored(ctx, file, others)
	if err != nil {
		return nil, err
	}
	v.manifest.Hash, v.manifest.Verified = got.hash, VerifiedRestoreTest // the replay renumbers the rows, so there is no earlier hash to compare with
	return done, v.compare(got)
}
