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
	BackupName string
	Source     destination.Location
	Codec      CodecOptions
	// IsEtcdSnapshot means that BackupName is a raw snapshot file from etcd or MetaStore, without a manifest.
	// The file is verified in the same way as during a restore.
	IsEtcdSnapshot bool
	// RecoveryTarget selects the recovery point that VerifyArchive verifies.
	RecoveryTarget pitr.RecoveryTarget
	// TargetKeyspace is the keyspace that RecoveryTarget.Revision refers to; empty means the default keyspace.
	TargetKeyspace string
	// OnlyTargetKeyspace makes VerifyArchive verify the recovery point only for TargetKeyspace.
	OnlyTargetKeyspace bool
	// RunRestoreTest restores the backup, starts a temporary member on it, and compares the member's contents
	// with the manifest.
	RunRestoreTest bool
	// ScratchDir is the directory for temporary files, and defaults to the system's temporary directory. It
	// is needed for a restore test, for replaying a change archive, and for downloading a raw snapshot file
	// from a bucket.
	ScratchDir        string
	ExpectedClusterID string
	Logger            *slog.Logger
}

// Verify reads a whole backup and checks it against its manifest. In the returned manifest,
// VerificationMethod names the method that was used.
func Verify(ctx context.Context, o VerifyOptions) (*Manifest, error) {
	if err := errors.Join(validateSourceName(o.BackupName), validateClusterID(o.ExpectedClusterID)); err != nil {
		return nil, err
	}
	v := backupVerifier{logger: o.Logger}
	var err error
	if v.ageIdentities, err = o.Codec.loadAgeIdentities(); err != nil {
		return nil, err
	}
	if v.sourceStore, err = o.Source.Open(); err != nil {
		return nil, err
	}
	if err := v.sourceStore.CheckAccess(ctx, false); err != nil {
		return nil, err
	}
	if o.IsEtcdSnapshot {
		return v.verifyRawSnapshot(ctx, o)
	}
	if v.manifest, err = findManifest(ctx, v.sourceStore, o.BackupName, o.ExpectedClusterID); err != nil {
		return nil, err
	}
	method := VerifyByChecksum
	if o.RunRestoreTest {
		method = VerifyByRestoreTest
		if v.scratch, err = newScratchDir(o.ScratchDir); err != nil {
			return nil, err
		}
		defer v.scratch.remove(o.Logger)
	}
	return v.manifest, v.verify(ctx, method)
}

// verifyRawSnapshot verifies a snapshot file that has no manifest. The returned manifest has only the name,
// the revision and the sizes.
func (v *backupVerifier) verifyRawSnapshot(ctx context.Context, o VerifyOptions) (*Manifest, error) {
	if o.RunRestoreTest {
		return nil, failure.Errorf(failure.InvalidArgument, "--restore-test cannot be used with --etcd-snapshot: a snapshot file "+
			"has no manifest to compare against")
	}
	// Create the scratch directory lazily, because a local, uncompressed file does not need one.
	ensureScratch := sync.OnceValues(func() (_ string, err error) {
		if v.scratch, err = newScratchDir(o.ScratchDir); err != nil {
			return "", err
		}
		return v.scratch.path, nil
	})
	defer func() {
		if v.scratch != nil {
			v.scratch.remove(o.Logger)
		}
	}()
	if _, ok := v.sourceStore.LocalPath(o.BackupName); !ok {
		if _, err := ensureScratch(); err != nil {
			return nil, err
		}
	}
	file, size, err := v.fetchRawSnapshot(ctx, o.BackupName)
	if err == nil {
		file, err = decompressSnapshotFile(ctx, file, ensureScratch)
	}
	if err != nil {
		return nil, err
	}
	plain, err := os.Stat(file)
	if err != nil {
		return nil, failure.WrapSnapshotFileError(err)
	}
	c, err := inspectSnapshot(file, etcdsnap.HashIfPresent)
	if err != nil {
		return nil, replaceTempPathInError(failure.WrapSnapshotFileError(err), file, v.sourceStore, o.BackupName)
	}
	return &Manifest{
		Name: o.BackupName, Revision: max(c.Revision, 1), SnapshotBytes: plain.Size(), StoredBytes: size,
		VerificationMethod: VerifyByChecksum,
	}, nil
}

// fetchRawSnapshot returns the local path and the size of a raw snapshot file. A file in a bucket is first
// downloaded to the scratch directory.
func (v *backupVerifier) fetchRawSnapshot(ctx context.Context, name string) (file string, size int64, err error) {
	source, size, err := v.sourceStore.Open(ctx, name)
	if err != nil {
		return "", 0, err
	}
	defer func() { _ = source.Close() }() // a close error is harmless after only reading
	if file, ok := v.sourceStore.LocalPath(name); ok {
		return file, size, nil
	}
	file = filepath.Join(v.scratch.path, snapshotFile)
	return file, size, errors.Join(checkFreeSpace(v.scratch.path, size), downloadToFile(ctx, source, file))
}

// backupVerifier verifies a backup at its destination.
type backupVerifier struct {
	sourceStore   destination.Store
	manifest      *Manifest
	ageIdentities []age.Identity
	scratch       *scratchDir
	logger        *slog.Logger
}

func (v *backupVerifier) verify(ctx context.Context, method string) error {
	var err error
	if method == VerifyByRestoreTest {
		err = v.runRestoreTest(ctx)
	} else {
		err = v.verifyChecksums(ctx)
	}
	if err == nil {
		v.manifest.VerificationMethod = method
	}
	return err
}

// verifyChecksums reads the backup and compares its checksums with the manifest. If the backup is encrypted
// and there are no age identities to decrypt it, only the checksums of the encrypted objects are compared.
func (v *backupVerifier) verifyChecksums(ctx context.Context) error {
	m := *v.manifest
	encrypted := m.Encryption != "" && len(v.ageIdentities) == 0
	for _, o := range m.dataObjects() {
		if encrypted {
			m.Compression = CompressionNone
			m.Encryption = ""
			o.plainBytes = o.storedBytes
			o.plainSHA256 = o.storedSHA256
		}
		if err := readObject(ctx, v.sourceStore, &m, o, v.ageIdentities, io.Discard); err != nil {
			return err
		}
	}
	return nil
}

// runRestoreTest restores the backup into the scratch directory, starts a temporary member on it, and compares
// the member's contents with the manifest.
func (v *backupVerifier) runRestoreTest(ctx context.Context) error {
	if err := requireAgeIdentity(v.manifest, v.ageIdentities); err != nil {
		return err
	}
	if err := checkFreeSpace(v.scratch.path, v.manifest.requiredRestoreSpaceBytes()); err != nil {
		return err
	}
	file := filepath.Join(v.scratch.path, snapshotFile)
	if err := extractSnapshot(ctx, v.sourceStore, v.manifest, v.ageIdentities, file); err != nil {
		return err
	}
	if err := checkSnapshotMatchesManifest(v.manifest, file); err != nil {
		return err
	}
	others, err := extractKeyspaces(ctx, v.sourceStore, v.manifest, v.ageIdentities, filepath.Join(v.scratch.path, "keyspaces"))
	if err != nil {
		return err
	}
	got, err := v.restoreAndSummarize(ctx, file, others)
	if err != nil {
		return err
	}
	return v.compareWithManifest(got)
}

// restoreAndSummarize runs a temporary member on the snapshots and returns a summary of its contents.
func (v *backupVerifier) restoreAndSummarize(ctx context.Context, file string, others []keyspaceTarEntry) (keyspaceSummary, error) {
	got, err := runTestMember(ctx, file, others, filepath.Join(v.scratch.path, "data"), v.manifest.Revision, v.logger)
	switch {
	case err == nil:
		return got, nil
	case disk.IsDiskFullError(err):
		return got, failure.Errorf(failure.NoSpace, "restore test: %w", err)
	case ctx.Err() != nil:
		return got, failure.WithReason(failure.Failed, err)
	}
	return got, failure.Errorf(failure.RestoreTestFailed, "restore test: %w", err)
}

// compareWithManifest returns an error if the restored contents differ from the manifest. If the manifest has
// no hash, it fills in the hash and key count of the restored member.
func (v *backupVerifier) compareWithManifest(got keyspaceSummary) error {
	m := v.manifest
	if m.KVHash == 0 && m.KeyCount == 0 {
		m.KVHash = got.kvHash
		m.KeyCount = got.keyCount
	}
	want := keyspaceSummary{compactRevision: m.CompactRevision, keyCount: m.KeyCount, kvHash: m.KVHash}
	if got != want {
		return failure.Errorf(failure.RestoreTestFailed, "restore test: the restored member has %s, but the manifest lists %s", got, want)
	}
	v.logger.Info("restore test passed", "backup", m.Name, "held", got.String(), "keyspaces", 1+m.KeyspacesTar.KeyspaceCount)
	return nil
}

// keyspaceSummary summarizes the contents of a restored member at the backup's revision.
type keyspaceSummary struct {
	compactRevision, keyCount int64
	kvHash                    uint32
}

func (h keyspaceSummary) String() string {
	return fmt.Sprintf("%d keys, hash %d, compact revision %d", h.keyCount, h.kvHash, h.compactRevision)
}

// extractSnapshot decodes the default keyspace's snapshot of a backup into a new file.
func extractSnapshot(ctx context.Context, s destination.Store, m *Manifest, keys []age.Identity, name string) error {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return failure.WrapLocalIOError("create file", err)
	}
	err = readObject(ctx, s, m, m.snapshotObject(), keys, f)
	return errors.Join(err, f.Close())
}

// requiredRestoreSpaceBytes returns the disk space that a restore needs: the snapshot size once for the snapshot file
// and once for the data directory, plus a margin.
func requiredRestoreSpaceBytes(snapshotBytes int64) int64 { return 2*snapshotBytes + 64<<20 }

func (m *Manifest) requiredRestoreSpaceBytes() int64 {
	return requiredRestoreSpaceBytes(m.SnapshotBytes + m.KeyspacesTar.TarBytes)
}

// requiredRocksDBRestoreSpaceBytes is like requiredRestoreSpaceBytes, but expects RocksDB to compress the default
// keyspace to twice the size that zstd reached, and to no less than a quarter. This is only an estimate, because
// RocksDB compresses each block by itself. If it is too low, the restore fails later, with the same reason.
func (m *Manifest) requiredRocksDBRestoreSpaceBytes() int64 {
	compressedBytes := min(max(2*m.StoredBytes, m.SnapshotBytes/4), m.SnapshotBytes)
	return m.requiredRestoreSpaceBytes() - m.SnapshotBytes + compressedBytes
}

// checkSnapshotMatchesManifest returns an error if the revision, compact revision, Raft index or term of an extracted
// snapshot differs from the manifest.
func checkSnapshotMatchesManifest(m *Manifest, file string) error {
	c, err := inspectSnapshot(file, etcdsnap.HashVerifiedByCaller)
	if err != nil {
		return failure.WrapSnapshotFileError(err)
	}
	if max(c.Revision, 1) != m.Revision || max(c.Compaction.ScheduledRev, 0) != m.CompactRevision ||
		c.RaftIndex != m.RaftIndex || c.RaftTerm != m.RaftTerm {
		return failure.Errorf(failure.Corrupt, "backup %q does not match its manifest: the snapshot has revision %d, compact "+
			"revision %d, Raft index %d and term %d",
			m.Name, c.Revision, c.Compaction.ScheduledRev, c.RaftIndex, c.RaftTerm)
	}
	return nil
}
