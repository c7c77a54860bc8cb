package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"filippo.io/age"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/sys/disk"
)

// VerifyOptions specifies which backup or change archive to verify, and how.
type VerifyOptions struct {
	Name  string
	From  destination.Location
	Codec Codec
	// IsEtcdSnapshot means that BackupName is a raw snapshot file from etcd or MetaStore, without a manifest.
	// It gets the same checks as in a restore.
	EtcdSnapshot bool
	// These fields apply to VerifyArchive. RecoveryTarget selects the recovery point, and TargetKeyspace is
	// the keyspace that its revision refers to; empty means the default keyspace. OnlyTargetKeyspace
	// restricts the check to that keyspace.
	Until        pitr.Target
	Keyspace     string
	OnlyKeyspace bool
	// RestoreTest restores the backup, starts a temporary member on it, and compares the member's contents
	// with the manifest.
	RestoreTest bool
	// ScratchDir is the directory for temporary files. It defaults to the system's temporary directory. It is
	// used for a restore test, for a RecoveryTarget, and for a raw snapshot file in a bucket.
	Scratch   string
	ClusterID string
	Logger    *slog.Logger
}

// Verify reads a whole backup and checks it against its manifest. In the returned manifest,
// VerificationMethod names the method that was used.
func Verify(ctx context.Context, o VerifyOptions) (*Manifest, error) {
	if err := errors.Join(checkSourceName(o.Name), checkClusterID(o.ClusterID)); err != nil {
		return nil, err
	}
	v := verifier{logger: o.Logger}
	var err error
	if v.identities, err = o.Codec.identities(); err != nil {
		return nil, err
	}
	if v.from, err = o.From.Open(); err != nil {
		return nil, err
	}
	if err := v.from.Check(ctx, false); err != nil {
		return nil, err
	}
	if o.EtcdSnapshot {
		return v.verifyRawSnapshot(ctx, o)
	}
	if v.manifest, err = findManifest(ctx, v.from, o.Name, o.ClusterID); err != nil {
		return nil, err
	}
	method := VerifiedChecksum
	if o.RestoreTest {
		method = VerifiedRestoreTest
		if v.scratch, err = newScratchDir(o.Scratch); err != nil {
			return nil, err
		}
		defer v.scratch.close(o.Logger)
	}
	return v.manifest, v.verify(ctx, method)
}

// verifyRawSnapshot verifies a snapshot file that has no manifest. The returned manifest has only the name,
// the revision and the sizes.
func (v *verifier) verifyRawSnapshot(ctx context.Context, o VerifyOptions) (*Manifest, error) {
	if o.RestoreTest {
		return nil, failure.Errorf(failure.InvalidArgument, "--restore-test cannot be used with --etcd-snapshot: a snapshot file "+
			"has no manifest to compare against")
	}
	// Create the scratch directory lazily, because a local, uncompressed file does not need one.
	ensureScratch := sync.OnceValues(func() (_ string, err error) {
		if v.scratch, err = newScratchDir(o.Scratch); err != nil {
			return "", err
		}
		return v.scratch.dir, nil
	})
	defer func() {
		if v.scratch != nil {
			v.scratch.close(o.Logger)
		}
	}()
	if _, ok := v.from.LocalPath(o.Name); !ok {
		if _, err := ensureScratch(); err != nil {
			return nil, err
		}
	}
	file, size, err := v.fetchRawSnapshot(ctx, o.Name)
	if err == nil {
		file, err = decompress(ctx, file, ensureScratch)
	}
	if err != nil {
		return nil, err
	}
	plain, err := os.Stat(file)
	if err != nil {
		return nil, failure.SnapshotFile(err)
	}
	c, err := inspectSnapshot(file, etcdsnap.HashIfPresent)
	if err != nil {
		return nil, replaceTempPath(failure.SnapshotFile(err), file, v.from, o.Name)
	}
	return &Manifest{Name: o.Name, Revision: max(c.Revision, 1), SnapshotBytes: plain.Size(), StoredBytes: size, Verified: VerifiedChecksum}, nil
}

// fetchRawSnapshot returns the local path and the size of a raw snapshot file. A file in a bucket is first
// downloaded to the scratch directory.
func (v *verifier) fetchRawSnapshot(ctx context.Context, name string) (file string, size int64, err error) {
	source, size, err := v.from.Open(ctx, name)
	if err != nil {
		return "", 0, err
	}
	defer func() { _ = source.Close() }() // read-only
	if file, ok := v.from.LocalPath(name); ok {
		return file, size, nil
	}
	file = filepath.Join(v.scratch.dir, snapshotFile)
	return file, size, errors.Join(checkFreeSpace(v.scratch.dir, size), downloadToFile(ctx, source, file))
}

// verifier verifies a backup at its destination.
type verifier struct {
	from       destination.Store
	manifest   *Manifest
	identities []age.Identity
	scratch    *scratchDir
	logger     *slog.Logger
}

func (v *verifier) verify(ctx context.Context, method string) error {
	var err error
	if method == VerifiedRestoreTest {
		err = v.restoreTest(ctx)
	} else {
		err = v.verifyChecksums(ctx)
	}
	if err == nil {
		v.manifest.Verified = method
	}
	return err
}

// verifyChecksums reads the backup and compares its checksums with the manifest. For an encrypted backup
// without identities, it can only check the stored bytes.
func (v *verifier) verifyChecksums(ctx context.Context) error {
	m := *v.manifest
	encrypted := m.Encryption != "" && len(v.identities) == 0
	for _, o := range m.objects() {
		if encrypted {
			m.Compression, m.Encryption = CompressionNone, ""
			o.bytes, o.sha256 = o.storedBytes, o.storedSHA256
		}
		if err := readObject(ctx, v.from, &m, o, v.identities, io.Discard); err != nil {
			return err
		}
	}
	return nil
}

// restoreTest restores the backup into the scratch directory, starts a temporary member on it, and compares
// the member's contents with the manifest.
func (v *verifier) restoreTest(ctx context.Context) error {
	if err := checkIdentities(v.manifest, v.identities); err != nil {
		return err
	}
	if err := checkFreeSpace(v.scratch.dir, v.manifest.restoreSpaceBytes()); err != nil {
		return err
	}
	file := filepath.Join(v.scratch.dir, snapshotFile)
	if err := extractSnapshot(ctx, v.from, v.manifest, v.identities, file); err != nil {
		return err
	}
	if err := checkContents(v.manifest, file); err != nil {
		return err
	}
	others, err := extractKeyspaces(ctx, v.from, v.manifest, v.identities, filepath.Join(v.scratch.dir, "keyspaces"))
	if err != nil {
		return err
	}
	got, err := v.summarizeRestored(ctx, file, others)
	if err != nil {
		return err
	}
	return v.compare(got)
}

// summarizeRestored runs a temporary member on the snapshots and returns a summary of its contents.
func (v *verifier) summarizeRestored(ctx context.Context, file string, others []keyspaceEntry) (contentSummary, error) {
	got, err := runTestMember(ctx, file, others, filepath.Join(v.scratch.dir, "data"), v.manifest.Revision, v.logger)
	switch {
	case err == nil:
		return got, nil
	case disk.IsFull(err):
		return got, failure.Errorf(failure.NoSpace, "restore test: %w", err)
	case ctx.Err() != nil:
		return got, failure.WithReason(failure.Failed, err)
	}
	return got, failure.Errorf(failure.RestoreTestFailed, "restore test: %w", err)
}

// compareWithManifest returns an error if the restored contents differ from the manifest. If the manifest has
// no hash, it fills in the hash and key count of the restored member.
func (v *verifier) compare(got contentSummary) error {
	m := v.manifest
	if m.Hash == 0 && m.Keys == 0 {
		m.Hash, m.Keys = got.hash, got.keys
	}
	want := contentSummary{compactRevision: m.CompactRevision, keys: m.Keys, hash: m.Hash}
	if got != want {
		return failure.Errorf(failure.RestoreTestFailed, "restore test: the restored member has %s, but the manifest lists %s", got, want)
	}
	v.logger.Info("restore test passed", "backup", m.Name, "held", got.String(), "keyspaces", 1+m.Keyspaces.Count)
	return nil
}

// contentSummary summarizes the contents of a restored member at the backup's revision.
type contentSummary struct {
	compactRevision, keys int64
	hash                  uint32
}

func (h contentSummary) String() string {
	return fmt.Sprintf("%d keys, hash %d, compact revision %d", h.keys, h.hash, h.compactRevision)
}

// extractSnapshot decodes the default keyspace's snapshot of a backup into a new file.
func extractSnapshot(ctx context.Context, s destination.Store, m *Manifest, keys []age.Identity, name string) error {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return failure.LocalIO("create file", err)
	}
	err = readObject(ctx, s, m, m.snapshotObject(), keys, f)
	return errors.Join(err, f.Close())
}

// restoreSpaceBytes returns the disk space that a restore needs: the snapshot size once for the snapshot file
// and once for the data directory, plus a margin.
func restoreSpaceBytes(snapshotBytes int64) int64 { return 2*snapshotBytes + 64<<20 }

func (m *Manifest) restoreSpaceBytes() int64 {
	return restoreSpaceBytes(m.SnapshotBytes + m.Keyspaces.ArchiveBytes)
}

// checkContents returns an error if the revision, compact revision, Raft index or term of an extracted
// snapshot differs from the manifest.
func checkContents(m *Manifest, file string) error {
	c, err := inspectSnapshot(file, etcdsnap.HashVerified)
	if err != nil {
		return failure.SnapshotFile(err)
	}
	if max(c.Revision, 1) != m.Revision || max(c.Compaction.Scheduled, 0) != m.CompactRevision || c.Index != m.RaftIndex || c.Term != m.RaftTerm {
		return failure.Errorf(failure.Corrupt, "backup %q does not match its manifest: the snapshot has revision %d, compact "+
			"revision %d, Raft index %d and term %d",
			m.Name, c.Revision, c.Compaction.Scheduled, c.Index, c.Term)
	}
	return nil
}
