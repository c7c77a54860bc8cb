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

// TakeOptions say which cluster is backed up, and where to.
type TakeOptions struct {
	Name    string
	To      destination.Location
	Members Members
	Codec   Codec
	// Verify is VerifiedChecksum, VerifiedRestoreTest or empty.
	Verify string
	// Scratch is the directory for temporary files; empty means the system's. A restore test needs
	// twice the size of the snapshot there. A backup needs its size only if the member does not send
	// headerSnapshot, as etcd does not.
	Scratch string
	// ClusterID, if it is not empty, is the cluster that must be backed up, in
	// hexadecimal.
	ClusterID string
	Logger    *slog.Logger
}

// maxCompacted is how often a snapshot is taken again because its member was compacted
// before it returned the hash. After that, the backup has no hash.
const maxCompacted = 2

// Take takes a backup. If there is one with the same name, it returns an error with the reason
// AlreadyExists, and the manifest, unless that backup is of another cluster than ClusterID.
func Take(ctx context.Context, o TakeOptions) (*Manifest, error) {
	t, err := newTaker(o)
	if err != nil {
		return nil, err
	}
	return t.run(ctx)
}

func (t *taker) run(ctx context.Context) (*Manifest, error) {
	if err := t.to.Check(ctx, true); err != nil {
		return nil, err
	}
	if m, err := t.existing(ctx); err != nil {
		return m, err
	}
	var err error
	if t.scratch, err = newScratch(t.o.Scratch); err != nil {
		return nil, err
	}
	defer t.scratch.close(t.o.Logger)
	if err = t.take(ctx); err == nil {
		return &t.m, nil
	}
	if err = errors.Join(err, t.takeBack(ctx)); failure.ReasonOf(err) == failure.AlreadyExists {
		if m, exists := t.existing(ctx); exists != nil { // another process has taken this backup meanwhile
			return m, exists
		}
	}
	return nil, err
}

// existing returns an error if there is already a backup with the name. Like Take, it then also
// returns the manifest. If an object of the backup is not there, or if the storage does not answer,
// the reason is not AlreadyExists: a later try may find the complete backup.
func (t *taker) existing(ctx context.Context) (*Manifest, error) {
	m, err := readManifest(ctx, t.to, t.o.Name, "")
	switch failure.ReasonOf(err) {
	case failure.NotFound:
		return nil, nil
	case failure.NewerFormat, failure.Corrupt:
		return nil, failure.Errorf(failure.AlreadyExists, "there is something else at %q in %s: %w", t.o.Name, t.to, err)
	}
	if err != nil {
		return nil, err
	}
	err = failure.Errorf(failure.AlreadyExists, "there is a backup %q in %s, of cluster %s, created at %s", t.o.Name, t.to, m.ClusterID, m.CreatedAt.Format(time.RFC3339))
	if failure.CheckCluster(m.ClusterID, t.o.ClusterID) != nil {
		return nil, err // without its manifest, so that nobody takes it for a backup of this cluster
	}
	if damaged := checkObjects(ctx, t.to, m); damaged != nil {
		return nil, fmt.Errorf("there is a backup %q already: %w", t.o.Name, damaged)
	}
	return m, err
}

// taker takes one backup.
type taker struct {
	o       TakeOptions
	to      destination.Store
	cluster *cluster
	crypt   []age.Recipient
	keys    []age.Identity
	scratch *scratch
	m       Manifest
	// claimed is the object that reserves the name, once there is one. process is the content that
	// this process writes to it. replaced is the content that an earlier process has written; empty
	// if there was none.
	claimed, process, replaced string
	// published are the objects without an attempt ID that this process may have made visible, and
	// receipts are their receipts.
	published, receipts []string
	// stored is set when there may be an incomplete backup at the destination.
	stored bool
	// copyFirst is set once a member was lost while its snapshot was stored, and for storage that wants
	// an object without pauses. See copyIfWanted.
	copyFirst bool
	// late is set when a request that stores or removes an object may still be on its way, of this
	// process or of an earlier one.
	late bool
	// unanswered is set when the storage may have the manifest, or may still get it.
	unanswered bool
}

func newTaker(o TakeOptions) (*taker, error) {
	if o.Verify != "" && o.Verify != VerifiedChecksum && o.Verify != VerifiedRestoreTest {
		return nil, failure.Errorf(failure.InvalidArgument, "--verify=%s is not valid: checksum or restore-test is allowed", o.Verify)
	}
	if err := errors.Join(checkName(o.Name), checkClusterID(o.ClusterID), o.Members.validate(), o.Codec.validate()); err != nil {
		return nil, err
	}
	t := &taker{o: o, m: Manifest{Name: o.Name, Compression: o.Codec.Compression}}
	var err error
	if t.crypt, err = o.Codec.recipients(); err != nil {
		return nil, err
	}
	if t.keys, err = o.Codec.identities(); err != nil {
		return nil, err
	}
	if len(t.crypt) > 0 {
		t.m.Encryption = EncryptionAge
		if o.Verify == VerifiedRestoreTest && len(t.keys) == 0 {
			return nil, failure.Errorf(failure.InvalidArgument, "--verify=restore-test of an encrypted backup needs --age-identity-file")
		}
	}
	if t.to, err = o.To.Open(); err != nil {
		return nil, err
	}
	t.copyFirst = destination.NeedsSteadyUpload(t.to)
	t.cluster, err = newCluster(o.Members, o.Logger)
	return t, err
}

func (t *taker) take(ctx context.Context) error {
	if err := t.takeSnapshot(ctx); err != nil {
		return err
	}
	if err := t.takeKeyspaces(ctx); err != nil {
		return err
	}
	if err := t.verify(ctx); err != nil {
		return err
	}
	if err := t.complete(ctx); err != nil {
		return err
	}
	var left error
	for _, name := range append(t.receipts, t.m.lastStep()) {
		left = errors.Join(left, t.to.Delete(ctx, name))
	}
	if err := errors.Join(left, t.unclaim(ctx)); err != nil {
		t.o.Logger.Warn("a small file stays beside the backup, where it does no harm", "error", err)
	}
	return nil
}

// takeSnapshot stores the snapshot of a member and fills the manifest. If the member fails, it
// tries another.
func (t *taker) takeSnapshot(ctx context.Context) error {
	for try, compacted := 1, 0; ; try++ {
		s, err := t.cluster.next(ctx)
		if err != nil {
			return err
		}
		err = t.takeFrom(ctx, s, compacted < maxCompacted)
		_ = s.client.Close() // its error would change nothing
		if errors.Is(err, errCompacted) {
			compacted++
			t.o.Logger.Info("taking the snapshot again", "reason", err)
			continue
		}
		if err == nil {
			return nil
		}
		if err := t.lost(ctx, s, try, err); err != nil {
			return err
		}
	}
}

// lost returns the error that ends the backup after a member has failed, or nil if another
// member may do better.
func (t *taker) lost(ctx context.Context, s *source, try int, err error) error {
	var cause memberError
	if ctx.Err() == nil && errors.As(err, &cause) {
		err = cause.error
	}
	var final *failure.Error
	if ctx.Err() != nil || errors.As(err, &final) {
		return failure.WithReason(failure.Failed, err)
	}
	if reason := memberReason(err); reason == failure.AccessDenied || try == maxTries {
		return failure.Errorf(reason, "snapshot of %s: %w", s.endpoint, err)
	}
	t.o.Logger.Warn("a member was lost", "endpoint", s.endpoint, "error", err)
	t.cluster.failed[s.endpoint] = true
	t.copyFirst = t.copyFirst || t.stored
	return nil
}

// takeFrom stores the snapshot of a member and fills the manifest. If it returns an Error,
// another member would not help. With needsHash, it returns errCompacted if the member has no
// hash for the snapshot any more.
func (t *taker) takeFrom(ctx context.Context, s *source, needsHash bool) (err error) {
	if err := t.checkSource(s); err != nil {
		return err
	}
	if t.claimed == "" { // before the member makes the snapshot, since the destination may be slow
		t.m.ClusterID = s.clusterID()
		if err := t.claim(ctx); err != nil {
			return err
		}
	}
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	t.o.Logger.Info("taking a snapshot", "endpoint", s.endpoint, "member", s.memberID(), "leader", s.rank() == 1)
	receiving, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	file := filepath.Join(t.scratch.dir, snapshotFile)
	in, err := s.snapshot(receiving, file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, in.close()) }()
	t.m.CreatedAt = time.Now().UTC().Truncate(time.Second)
	t.m.MemberID, t.m.Version, t.m.EtcdVersion = s.memberID(), s.version, s.status.Version
	t.m.Revision, t.m.CompactRevision = max(in.Revision, 1), max(in.Compaction.Scheduled, 0)
	t.m.RaftIndex, t.m.RaftTerm = in.Index, in.Term
	h := t.askHash(receiving, s, needsHash, stop)
	if err = t.copyIfWanted(in, file); err == nil && in.file != nil {
		err = h.wait() // nothing would end the upload of a copy
	}
	var o object
	if err == nil {
		o, err = t.store(ctx, snapshotFile, &guardedReader{in, h.wait}, in.sizeBytes, func() { stop(nil) })
	}
	stop(nil)
	_ = h.wait() // its error was returned above
	t.m.Hash, t.m.Keys = h.hash, h.keys
	t.m.SnapshotBytes, t.m.SnapshotSHA256, t.m.StoredBytes, t.m.StoredSHA256 = o.bytes, o.sha256, o.storedBytes, o.storedSHA256
	return err
}

// copyIfWanted copies a snapshot to a file if copyFirst is set, so that the member can close its view
// sooner. It does nothing if there is not enough free space for the file.
func (t *taker) copyIfWanted(in *incoming, file string) error {
	if !t.copyFirst || in.file != nil || checkFree(t.scratch.dir, in.sizeBytes) != nil {
		return nil
	}
	return in.copyTo(file)
}

// hashAnswer is a member's answer about the keys in its snapshot. It is valid once done is
// closed.
type hashAnswer struct {
	done chan struct{}
	hash uint32
	keys int64
	err  error
}

// askHash asks the member for the hash while it sends the snapshot: afterwards, it may have been
// compacted. An error ends the snapshot at once.
func (t *taker) askHash(ctx context.Context, s *source, needed bool, stop context.CancelCauseFunc) *hashAnswer {
	h, rev, compactRev := &hashAnswer{done: make(chan struct{})}, t.m.Revision, t.m.CompactRevision
	go func() {
		defer close(h.done)
		h.hash, h.keys, h.err = s.describe(ctx, rev, compactRev)
		if errors.Is(h.err, errCompacted) && !needed {
			t.o.Logger.Warn("the backup has no hash", "reason", h.err)
			h.err = nil
		}
		if h.err != nil {
			stop(h.err)
		}
	}()
	return h
}

// wait returns the error of the member.
func (h *hashAnswer) wait() error {
	<-h.done
	if h.err != nil {
		return memberError{h.err}
	}
	return nil
}

// checkSource returns an error if the member is of another cluster than the backup.
func (t *taker) checkSource(s *source) error {
	if t.claimed != "" && s.clusterID() != t.m.ClusterID {
		return failure.Errorf(failure.WrongCluster, "%s is of cluster %s, the other members are of %s", s.endpoint, s.clusterID(), t.m.ClusterID)
	}
	if err := failure.CheckCluster(s.clusterID(), t.o.ClusterID); err != nil {
		return fmt.Errorf("%s: %w", s.endpoint, err)
	}
	return nil
}

// inspect returns the revision, compaction and place in the log of a snapshot.
func inspect(file string, check etcdsnap.HashCheck) (c etcdsnap.Contents, err error) {
	f, err := etcdsnap.Open(file, check)
	if err != nil {
		return c, err
	}
	c, err = f.Inspect(0)
	return c, errors.Join(err, f.Close())
}

// store compresses, encrypts and stores the contents of r, which are at most mostBytes long. It calls
// stop when it needs no more of them. A Read of r that waits for a member has to end then.
func (t *taker) store(ctx context.Context, file string, r io.Reader, mostBytes int64, stop func()) (object, error) {
	plain := newDigest(r)
	code := encode(plain, t.o.Codec.Compression, t.crypt)
	defer func() { _ = code.Close() }() // put has read all of it, or failed
	defer stop()
	stored := newDigest(code)
	t.stored = true
	name := t.m.objectName(file)
	beforeVisible := func() error {
		if err := t.checkStored(ctx); err != nil {
			return err
		}
		return t.storeReceipt(ctx, name, stored.hex())
	}
	// zstd and age make it longer by a thousandth at most.
	if err := t.to.Put(ctx, name, &guardedReader{stored, beforeVisible}, mostBytes+mostBytes/100+codec.BufferBytes); err != nil {
		return object{}, err
	}
	t.o.Logger.Info("stored", "object", name, "bytes", stored.bytes)
	return object{name, plain.bytes, stored.bytes, plain.hex(), stored.hex()}, nil
}

// verify reads the stored backup again, if that is wanted.
func (t *taker) verify(ctx context.Context) error {
	if t.o.Verify == "" {
		return nil
	}
	v := verifier{from: t.to, m: &t.m, keys: t.keys, scratch: t.scratch, logger: t.o.Logger}
	return v.verify(ctx, t.o.Verify)
}

// scratch is a folder for the temporary files of a command.
type scratch struct{ dir string }

func newScratch(in string) (*scratch, error) {
	if in == "" {
		in = os.TempDir()
	}
	dir, err := os.MkdirTemp(in, "metastore-backup-")
	if err != nil {
		return nil, failure.LocalIO("make a folder for temporary files (--scratch says where)", err)
	}
	return &scratch{dir: dir}, nil
}

func (s *scratch) close(logger *slog.Logger) {
	if err := os.RemoveAll(s.dir); err != nil {
		logger.Warn("temporary files not removed", "error", err)
	}
}

// checkFree returns an error if the file system of a folder has less room than bytes.
func checkFree(dir string, bytes int64) error {
	v, err := disk.VolumeOf(dir)
	if err != nil {
		return failure.LocalIO("look for free space in "+dir, err)
	}
	if v.SizeBytes > 0 && v.FreeBytes < bytes {
		return failure.Errorf(failure.NoSpace, "%s has %d bytes free, %d are needed", dir, v.FreeBytes, bytes)
	}
	return nil
}
