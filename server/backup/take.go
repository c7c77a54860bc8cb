package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"filippo.io/age"

	"metastore.io/metastore/server/backup/codec"
	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/sys/disk"
)

// TakeOptions specifies the cluster to back up and the destination.
type TakeOptions struct {
	BackupName  string
	Destination destination.Location
	Connection  ClusterConnection
	Codec       CodecOptions
	// VerificationMethod is VerifyByChecksum, VerifyByRestoreTest or empty.
	VerificationMethod string
	// ScratchDir is the directory for temporary files. It defaults to the system's temporary directory. A
	// restore test needs free space for twice the snapshot size there. The backup itself needs space for one
	// snapshot only if the member sends no snapshot metadata, as is the case with etcd.
	ScratchDir string
	// ExpectedClusterID, if not empty, is the hexadecimal ID that the cluster must have.
	ExpectedClusterID string
	Logger            *slog.Logger
}

// maxCompactionRetries is how many times a snapshot is retaken if the member compacts the snapshot's revision
// before computing its hash (HashKV). After that, the backup is stored without a hash.
const maxCompactionRetries = 2

// Take takes a backup. If a backup with the same name exists, Take fails with AlreadyExists. It then also
// returns that backup's manifest, unless the backup belongs to a cluster other than ExpectedClusterID.
func Take(ctx context.Context, o TakeOptions) (*Manifest, error) {
	t, err := newBackupWriter(o)
	if err != nil {
		return nil, err
	}
	return t.run(ctx)
}

func (t *backupWriter) run(ctx context.Context) (*Manifest, error) {
	if err := t.dest.CheckAccess(ctx, true); err != nil {
		return nil, err
	}
	if m, err := t.checkBackupAbsent(ctx); err != nil {
		return m, err
	}
	var err error
	if t.scratch, err = newScratchDir(t.opts.ScratchDir); err != nil {
		return nil, err
	}
	defer t.scratch.remove(t.opts.Logger)
	if err = t.takeBackup(ctx); err == nil {
		return &t.manifest, nil
	}
	if err = errors.Join(err, t.deleteIncompleteBackup(ctx)); failure.ReasonOf(err) == failure.AlreadyExists {
		if m, existsErr := t.checkBackupAbsent(ctx); existsErr != nil { // another process completed this backup in the meantime
			return m, existsErr
		}
	}
	return nil, err
}

// checkBackupAbsent returns nil if no backup with this name exists. If a complete backup exists, it returns
// that backup's manifest and an AlreadyExists error. If completeness cannot be confirmed, because an object
// is missing or the destination does not respond, the error has a different reason so that the caller
// retries.
func (t *backupWriter) checkBackupAbsent(ctx context.Context) (*Manifest, error) {
	m, err := readManifest(ctx, t.dest, t.opts.BackupName, "")
	switch failure.ReasonOf(err) {
	case failure.NotFound:
		return nil, nil
	case failure.NewerFormat, failure.Corrupt:
		return nil, failure.Errorf(failure.AlreadyExists, "%q already exists in %s and is not a readable backup: %w",
			t.opts.BackupName, t.dest, err)
	}
	if err != nil {
		return nil, err
	}
	err = failure.Errorf(failure.AlreadyExists, "backup %q already exists in %s (cluster %s, created at %s)",
		t.opts.BackupName, t.dest, m.ClusterID, m.CreatedAt.Format(time.RFC3339))
	if failure.CheckClusterID(m.ClusterID, t.opts.ExpectedClusterID) != nil {
		return nil, err // omit the manifest, so that the caller does not mistake it for a backup of this cluster
	}
	if checkErr := checkObjectsExist(ctx, t.dest, m); checkErr != nil {
		return nil, fmt.Errorf("backup %q already exists: %w", t.opts.BackupName, checkErr)
	}
	return m, err
}

// backupWriter holds the state of one call of Take.
type backupWriter struct {
	opts          TakeOptions
	dest          destination.Store
	selector      *memberSelector
	ageRecipients []age.Recipient
	ageIdentities []age.Identity
	scratch       *scratchDir
	manifest      Manifest
	// nameLockPath is the object name of the lock file that reserves the backup's name, or empty before the
	// lock is acquired. nameLockContent is what this process writes to that file. previousNameLockContent is
	// what an earlier process had written to it, or empty.
	nameLockPath, nameLockContent, previousNameLockContent string
	// publishedObjectNames lists the objects that this process may have uploaded under a plain name such as
	// snapshot.db. A user's file could have the same name, so each object's SHA-256 is recorded in a separate
	// file to identify it during cleanup. checksumFileNames lists those files; see writeChecksumFile.
	publishedObjectNames, checksumFileNames []string
	// uploadStarted is set once the destination may contain an incomplete backup.
	uploadStarted bool
	// spoolBeforeUpload makes the backup copy each snapshot to a local file before uploading it. It is set
	// after a member has failed during an upload, and for destinations whose uploads must not stall.
	spoolBeforeUpload bool
	// requestsMayBeInFlight is true if a put or delete request, sent by this process or an earlier backup
	// attempt, may still take effect at the destination.
	requestsMayBeInFlight bool
	// manifestMayExist is set when the manifest upload may have succeeded or may still arrive.
	manifestMayExist bool
}

func newBackupWriter(o TakeOptions) (*backupWriter, error) {
	if o.VerificationMethod != "" && o.VerificationMethod != VerifyByChecksum && o.VerificationMethod != VerifyByRestoreTest {
		return nil, failure.Errorf(failure.InvalidArgument,
			"--verify=%s is not valid: expected checksum or restore-test", o.VerificationMethod)
	}
	if err := errors.Join(validateNewName(o.BackupName), validateClusterID(o.ExpectedClusterID),
		o.Connection.validate(), o.Codec.validate()); err != nil {
		return nil, err
	}
	t := &backupWriter{opts: o, manifest: Manifest{Name: o.BackupName, Compression: o.Codec.Compression}}
	var err error
	if t.ageRecipients, err = o.Codec.loadAgeRecipients(); err != nil {
		return nil, err
	}
	if t.ageIdentities, err = o.Codec.loadAgeIdentities(); err != nil {
		return nil, err
	}
	if len(t.ageRecipients) > 0 {
		t.manifest.Encryption = EncryptionAge
		if o.VerificationMethod == VerifyByRestoreTest && len(t.ageIdentities) == 0 {
			return nil, failure.Errorf(failure.InvalidArgument,
				"--verify=restore-test requires --age-identity-file for an encrypted backup")
		}
	}
	if t.dest, err = o.Destination.Open(); err != nil {
		return nil, err
	}
	t.spoolBeforeUpload = destination.UploadsInSingleRequest(t.dest)
	t.selector, err = newMemberSelector(o.Connection, o.Logger)
	return t, err
}

func (t *backupWriter) takeBackup(ctx context.Context) error {
	if err := t.takeSnapshot(ctx); err != nil {
		return err
	}
	if err := t.backUpKeyspaces(ctx); err != nil {
		return err
	}
	if err := t.verifyUploadedBackup(ctx); err != nil {
		return err
	}
	if err := t.commitManifest(ctx); err != nil {
		return err
	}
	var cleanupErr error
	for _, name := range append(t.checksumFileNames, t.manifest.commitMarkerName()) {
		cleanupErr = errors.Join(cleanupErr, t.dest.Delete(ctx, name))
	}
	if err := errors.Join(cleanupErr, t.releaseNameLock(ctx)); err != nil {
		t.opts.Logger.Warn("could not delete the backup's temporary lock or marker files; the backup is not affected", "error", err)
	}
	return nil
}

// takeSnapshot uploads a member's snapshot and fills in the manifest. If the member fails, it retries with
// another member.
func (t *backupWriter) takeSnapshot(ctx context.Context) error {
	for attempt, compacted := 1, 0; ; attempt++ {
		s, err := t.selector.selectForSnapshot(ctx)
		if err != nil {
			return err
		}
		err = t.takeSnapshotFrom(ctx, s, compacted < maxCompactionRetries)
		_ = s.client.Close() // a close error does not affect the result
		if errors.Is(err, errCompactedDuringSnapshot) {
			compacted++
			t.opts.Logger.Info("retaking the snapshot", "reason", err)
			continue
		}
		if err == nil {
			return nil
		}
		if err := t.handleMemberFailure(ctx, s, attempt, err); err != nil {
			return err
		}
	}
}

// handleMemberFailure returns the error that fails the backup, or nil if the caller should retry with another
// member.
func (t *backupWriter) handleMemberFailure(ctx context.Context, s *sourceMember, attempt int, err error) error {
	var cause sourceMemberError
	if ctx.Err() == nil && errors.As(err, &cause) {
		err = cause.error
	}
	var final *failure.Error
	if ctx.Err() != nil || errors.As(err, &final) {
		return failure.WithReason(failure.Failed, err)
	}
	if reason := memberFailureReason(err); reason == failure.AccessDenied || attempt == maxSnapshotAttempts {
		return failure.Errorf(reason, "take a snapshot from %s: %w", s.endpoint, err)
	}
	t.opts.Logger.Warn("snapshot from member failed; retrying", "endpoint", s.endpoint, "error", err)
	t.selector.failedEndpoints[s.endpoint] = true
	t.spoolBeforeUpload = t.spoolBeforeUpload || t.uploadStarted
	return nil
}

// takeSnapshotFrom uploads one member's snapshot and fills in the manifest. An error of type failure.Error is
// permanent: retrying with another member would not help. If needsHash is true, it returns
// errCompactedDuringSnapshot when the member compacts the snapshot's revision before computing its hash.
func (t *backupWriter) takeSnapshotFrom(ctx context.Context, s *sourceMember, needsHash bool) (err error) {
	if err := t.checkMemberClusterID(s); err != nil {
		return err
	}
	// Lock the backup's name before requesting the snapshot, so that a slow destination does not keep the snapshot
	// open.
	if t.nameLockPath == "" {
		t.manifest.ClusterID = s.clusterID()
		if err := t.acquireNameLock(ctx); err != nil {
			return err
		}
	}
	if err := s.waitUntilCaughtUp(ctx); err != nil {
		return err
	}
	t.opts.Logger.Info("taking a snapshot", "endpoint", s.endpoint, "member", s.memberID(), "leader", s.preferenceRank() == 1)
	receiving, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	file := filepath.Join(t.scratch.path, snapshotFile)
	in, err := s.openSnapshotStream(receiving, file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, in.close()) }()
	t.manifest.CreatedAt = time.Now().UTC().Truncate(time.Second)
	t.manifest.MemberID = s.memberID()
	t.manifest.MetaStoreVersion = s.metaStoreVersion
	t.manifest.EtcdVersion = s.status.Version
	t.manifest.Revision = max(in.Revision, 1)
	t.manifest.CompactRevision = max(in.Compaction.ScheduledRev, 0)
	t.manifest.RaftIndex = in.RaftIndex
	t.manifest.RaftTerm = in.RaftTerm
	h := t.startHashKV(receiving, s, needsHash, stop)
	if err = t.spoolIfNeeded(in, file); err == nil && in.spoolFile != nil {
		err = h.wait() // wait for HashKV before uploading, because a HashKV failure cancels only the member's stream, not a local file read
	}
	if err == nil {
		t.manifest.StoredBytes, t.manifest.StoredSHA256, err = t.uploadObject(ctx, snapshotFile,
			&eofHookReader{in, h.wait}, in.sizeBytes, func() { stop(nil) })
	}
	stop(nil)
	_ = h.wait() // wait for the HashKV goroutine to exit; its error was handled above
	t.manifest.KVHash = h.hash
	t.manifest.KeyCount = h.keyCount
	t.manifest.SnapshotBytes = in.sizeBytes
	t.manifest.SnapshotSHA256 = in.sha256Hex
	return err
}

// spoolIfNeeded copies the snapshot to a local file if spoolBeforeUpload is set, so that the member does not
// have to keep its snapshot open during a slow upload. It does nothing if there is not enough free space for
// the file.
func (t *backupWriter) spoolIfNeeded(in *snapshotStream, file string) error {
	if !t.spoolBeforeUpload || in.spoolFile != nil || checkFreeSpace(t.scratch.path, in.sizeBytes) != nil {
		return nil
	}
	return in.spoolToFile(file)
}

// hashKVResult is the hash and key count that a member computes for its snapshot. The fields are valid after
// done is closed.
type hashKVResult struct {
	done     chan struct{}
	hash     uint32
	keyCount int64
	err      error
}

// startHashKV requests the member's HashKV and key count while the snapshot is still being received, because
// the revision may be compacted by the time the snapshot is finished. If the request fails, it calls stop to
// cancel the snapshot.
func (t *backupWriter) startHashKV(ctx context.Context, s *sourceMember, needed bool, stop context.CancelCauseFunc) *hashKVResult {
	h := &hashKVResult{done: make(chan struct{})}
	rev := t.manifest.Revision
	compactRev := t.manifest.CompactRevision
	go func() {
		defer close(h.done)
		h.hash, h.keyCount, h.err = s.fetchHashAndKeyCount(ctx, rev, compactRev)
		if errors.Is(h.err, errCompactedDuringSnapshot) && !needed {
			t.opts.Logger.Warn("could not compute the key-value hash; storing the backup without a hash", "reason", h.err)
			h.err = nil
		}
		if h.err != nil {
			stop(h.err)
		}
	}()
	return h
}

// wait blocks until the hash request has finished. It returns the request's error, if any, as a
// sourceMemberError.
func (h *hashKVResult) wait() error {
	<-h.done
	if h.err != nil {
		return sourceMemberError{h.err}
	}
	return nil
}

// checkMemberClusterID returns an error if the member belongs to a different cluster than the backup.
func (t *backupWriter) checkMemberClusterID(s *sourceMember) error {
	if t.nameLockPath != "" && s.clusterID() != t.manifest.ClusterID {
		return failure.Errorf(failure.WrongCluster, "%s belongs to cluster %s, but the other members belong to cluster %s",
			s.endpoint, s.clusterID(), t.manifest.ClusterID)
	}
	if err := failure.CheckClusterID(s.clusterID(), t.opts.ExpectedClusterID); err != nil {
		return fmt.Errorf("%s: %w", s.endpoint, err)
	}
	return nil
}

// inspectSnapshot returns the revision, compaction state, Raft index and term of a snapshot file.
func inspectSnapshot(file string, check etcdsnap.HashCheck) (c etcdsnap.SnapshotMetadata, err error) {
	f, err := etcdsnap.Open(file, check)
	if err != nil {
		return c, err
	}
	c, err = f.ValidateForRestore(0)
	return c, errors.Join(err, f.Close())
}

// uploadObject compresses, encrypts and uploads the contents of r, which must not exceed maxBytes, and returns
// the size and SHA-256 of the stored object. Before returning, it calls stop, which must unblock any pending
// Read on r.
func (t *backupWriter) uploadObject(
	ctx context.Context, file string, r io.Reader, maxBytes int64, stop func(),
) (sizeBytes int64, sha256Hex string, err error) {
	encoded := newEncodingReader(r, t.opts.Codec.Compression, t.ageRecipients)
	defer func() { _ = encoded.Close() }() // Put has already read the pipe to the end or failed
	defer stop()
	stored := newDigestReader(encoded)
	t.uploadStarted = true
	name := t.manifest.objectName(file)
	beforeVisible := func() error {
		if err := t.checkBeforePublish(ctx); err != nil {
			return err
		}
		return t.writeChecksumFile(ctx, name, stored.sha256Hex())
	}
	// Leave a margin for zstd and age, which add at most 0.1%.
	if err := t.dest.Put(ctx, name, &eofHookReader{stored, beforeVisible}, maxBytes+maxBytes/100+codec.CopyBufferBytes); err != nil {
		return 0, "", err
	}
	t.opts.Logger.Info("stored", "object", name, "bytes", stored.bytesRead)
	return stored.bytesRead, stored.sha256Hex(), nil
}

// verifyUploadedBackup reads the uploaded backup back, if TakeOptions.VerificationMethod requests it.
func (t *backupWriter) verifyUploadedBackup(ctx context.Context) error {
	if t.opts.VerificationMethod == "" {
		return nil
	}
	v := backupVerifier{
		sourceStore: t.dest, manifest: &t.manifest, ageIdentities: t.ageIdentities, scratch: t.scratch, logger: t.opts.Logger,
	}
	return v.verify(ctx, t.opts.VerificationMethod)
}

// scratchDir is a command's directory for temporary files.
type scratchDir struct{ path string }

func newScratchDir(in string) (*scratchDir, error) {
	if in == "" {
		in = os.TempDir()
	}
	dir, err := os.MkdirTemp(in, "metastore-backup-")
	if err != nil {
		return nil, failure.WrapLocalIOError("create a temporary directory (use --scratch to choose the location)", err)
	}
	return &scratchDir{path: dir}, nil
}

func (s *scratchDir) remove(logger *slog.Logger) {
	if err := os.RemoveAll(s.path); err != nil {
		logger.Warn("failed to remove temporary files", "error", err)
	}
}

// checkFreeSpace returns a NoSpace error if the file system of dir has less than the given number of bytes
// free.
func checkFreeSpace(dir string, bytes int64) error {
	v, err := disk.VolumeOf(dir)
	if err != nil {
		return failure.WrapLocalIOError("check free space in "+dir, err)
	}
	if v.SizeBytes > 0 && v.FreeBytes < bytes {
		return failure.Errorf(failure.NoSpace, "%s has %d bytes free, but %d are required", dir, v.FreeBytes, bytes)
	}
	return nil
}
