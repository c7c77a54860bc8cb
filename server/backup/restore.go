package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// RestoreOptions name the backup to restore, and the member for which it is restored.
type RestoreOptions struct {
	Name  string
	From  destination.Location
	Codec Codec
	// EtcdSnapshot says that Name is a snapshot file of etcd or MetaStore without a
	// manifest.
	EtcdSnapshot bool
	// ClusterID, if it is not empty, is the cluster that the backup must be of, in
	// hexadecimal.
	ClusterID string
	// Until, if it is set, says that Name has changes, and chooses a moment of them. Keyspace is the keyspace of
	// its revision; empty: the default one.
	Until    pitr.Target
	Keyspace string
	// Member is the configuration of the member, with its cluster, engine and data dir.
	Member config.Config
	// BumpRevision, if it is not 0, is added to the revision, and everything up to there
	// is marked as compacted.
	BumpRevision uint64
	// MaxLevel is storage.RestoreOptions.MaxLevel.
	MaxLevel state.Level
	// Once is the name that the caller gives this restore. With it the data dir may exist
	// already. A restore with the name of a completed one does nothing, and fails if it asks for
	// something else or its source was replaced.
	Once   string
	Logger *slog.Logger
}

// Restored is the result of a restore.
type Restored struct {
	// Manifest is nil for a bare snapshot file.
	Manifest *Manifest `json:"manifest,omitempty"`
	// Revision is the newest revision in the data dir.
	Revision int64 `json:"revision"`
	// Until is the moment of stored changes; nil for a backup.
	Until *pitr.Point `json:"until,omitempty"`
	// Spans are the times that can be restored, if all stored changes were verified.
	Spans []pitr.Window `json:"-"`
}

// Restore makes a data dir. It builds the new data dir beside the old one, and does not touch
// the old one until the new one is complete.
func Restore(ctx context.Context, o RestoreOptions) (*Restored, error) {
	r, err := newRestorer(o)
	if err != nil {
		return nil, err
	}
	return r.restore(ctx)
}

// restorer makes one data dir.
type restorer struct {
	o       RestoreOptions
	from    destination.Store
	swap    *swap
	request request
	// fingerprint identifies a bare snapshot file, once it is open.
	fingerprint string
	// keyspaces are the keyspaces beside the default one. Their files are in the work directory.
	keyspaces []keyspace
}

func newRestorer(o RestoreOptions) (*restorer, error) {
	if err := errors.Join(checkClusterID(o.ClusterID), checkSourceName(o.Name), checkUntil(o.Until, o.EtcdSnapshot), checkKeyspaceOf(o.Until, o.Keyspace)); err != nil {
		return nil, err
	}
	if o.EtcdSnapshot && o.ClusterID != "" {
		return nil, failure.Errorf(failure.InvalidArgument, "--cluster-id does not go with --etcd-snapshot: a bare snapshot does not say of which cluster it is")
	}
	r := &restorer{o: o}
	var err error
	if r.from, err = o.From.Open(); err != nil {
		return nil, err
	}
	if r.swap, err = newSwap(disk.OS(), o.Member.DataDir, o.Once); err != nil {
		return nil, err
	}
	r.request, r.o.Member.DataDir = newRequest(o, r.from), r.swap.fresh
	if err := r.o.Member.Validate(); err != nil {
		return nil, failure.WithReason(failure.InvalidArgument, err)
	}
	return r, nil
}

func (r *restorer) restore(ctx context.Context) (*Restored, error) {
	found, err := r.swap.done()
	if err != nil {
		return nil, err
	}
	if found != nil {
		return r.repeat(ctx, found)
	}
	if err := r.from.Check(ctx, false); err != nil {
		return nil, err
	}
	lock, err := r.swap.prepare()
	if err != nil {
		return nil, err
	}
	done, err := r.buildAndReplace(ctx)
	if err := errors.Join(err, lock.Close(), r.swap.removeWork()); err != nil {
		return nil, err
	}
	return done, nil
}

func (r *restorer) buildAndReplace(ctx context.Context) (*Restored, error) {
	source, _ := r.from.LocalPath(r.o.Name)
	if err := r.swap.checkReplaceable(source); err != nil {
		return nil, err
	}
	file, done, check, err := r.snapshot(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.buildFrom(ctx, file, check, done); err != nil {
		return nil, nameSource(err, file, r.from, r.o.Name)
	}
	return done, r.swap.replace()
}

func (r *restorer) buildFrom(ctx context.Context, file string, check etcdsnap.HashCheck, done *Restored) error {
	f, err := etcdsnap.Open(file, check)
	if err != nil {
		return failure.SnapshotFile(err)
	}
	var counters etcdsnap.Counters
	c, err := f.Inspect(0)
	if err == nil {
		counters, err = f.Counters()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return failure.SnapshotFile(err)
	}
	done.Revision = max(c.Revision, 1) + int64(r.o.BumpRevision)
	err = storage.Restore(ctx, r.o.Member, storage.RestoreOptions{
		File: file, Check: etcdsnap.HashVerified, BumpRevision: r.o.BumpRevision, Keyspaces: restored(r.keyspaces), MaxLevel: r.o.MaxLevel,
	})
	if err != nil {
		return r.failure(err)
	}
	return r.swap.seal(seal{Restored: *done, Request: r.request, Fingerprint: r.fingerprint, Counters: &counters})
}

func (r *restorer) failure(err error) error {
	var coded *exit.Error
	switch {
	case disk.IsFull(err):
		return failure.Errorf(failure.NoSpace, "restore: %w", err)
	case errors.As(err, &coded) && coded.Code == exit.Usage, strings.Contains(err.Error(), "--bump-revision="):
		return failure.Errorf(failure.InvalidArgument, "restore: %w", err)
	case errors.As(err, &coded) && coded.Code == exit.Corrupt:
		return failure.Errorf(failure.Corrupt, "restore: %w", err)
	}
	return failure.WithReason(failure.Failed, fmt.Errorf("restore: %w", err))
}

// snapshot returns the path of the snapshot file, after the whole backup was compared with
// its manifest.
func (r *restorer) snapshot(ctx context.Context) (string, *Restored, etcdsnap.HashCheck, error) {
	if r.o.EtcdSnapshot {
		file, err := r.bareFile(ctx)
		if err == nil {
			file, err = decompress(ctx, file, func() (string, error) { return r.swap.work, nil })
		}
		return file, &Restored{}, etcdsnap.HashIfPresent, err
	}
	keys, err := r.o.Codec.identities()
	if err != nil {
		return "", nil, 0, err
	}
	if r.o.Until.IsSet() {
		var done *Restored
		done, r.keyspaces, err = unpackPoint(ctx, pitr.Archive{Store: r.from, Name: r.o.Name, Identities: keys}, pitr.NewQuery(r.o.Until, r.o.Keyspace, false), r.o.ClusterID, r.swap.spool, r.swap.keyspaces, r.o.Logger)
		return r.swap.spool, done, etcdsnap.HashVerified, err
	}
	m, err := find(ctx, r.from, r.o.Name, r.o.ClusterID)
	if err != nil {
		return "", nil, 0, hintAtChanges(ctx, r.from, r.o.Name, err)
	}
	err = checkKeys(m, keys)
	if err == nil {
		err = checkFree(r.swap.parent(), m.restoreBytes())
	}
	if err == nil {
		err = unpackTo(ctx, r.from, m, keys, r.swap.spool)
	}
	if err == nil {
		err = checkContents(m, r.swap.spool)
	}
	if err == nil {
		r.keyspaces, err = unpackKeyspaces(ctx, r.from, m, keys, r.swap.keyspaces)
	}
	return r.swap.spool, &Restored{Manifest: m}, etcdsnap.HashVerified, err
}

// bareFile returns the path of a snapshot file without a manifest. It copies the file
// first unless it is on this machine.
func (r *restorer) bareFile(ctx context.Context) (string, error) {
	source, size, err := r.from.Open(ctx, r.o.Name)
	if err != nil {
		return "", err
	}
	defer func() { _ = source.Close() }() // only read from
	r.fingerprint = fingerprintOf(source, size)
	if err := checkFree(r.swap.parent(), restoreBytes(size)); err != nil {
		return "", err
	}
	if p, ok := r.from.LocalPath(r.o.Name); ok {
		return p, nil
	}
	return r.swap.spool, copyTo(ctx, source, r.swap.spool)
}

func copyTo(ctx context.Context, source io.Reader, file string) error {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return failure.LocalIO("make a file", err)
	}
	return errors.Join(copyBare(ctx, source, f), f.Close())
}
