package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"path"
	"slices"
	"strings"

	"metastore.io/metastore/server/backup/failure"
)

// lockPrefix, followed by a cluster ID, is the file name of a name lock.
const lockPrefix = "taking-"

// acquireNameLock reserves the backup's name, so that two clusters that use the same name concurrently do not
// mix their objects.
//
// Not every object store has locks or conditional writes, so each cluster first writes its own lock file and
// then looks for others. If two clusters use the same name, at least one of them sees the other's lock or
// manifest and aborts; both may do so. The lock of a killed process remains, and blocks other clusters but
// not its own.
//
// Two processes of the same cluster can therefore take the same backup, for example when a Job replaces a pod
// on an unresponsive node. The later process writes its own ID into the lock. The earlier process rereads the
// lock before each object becomes visible, and aborts. One of its requests may still arrive much later, so
// the later process uses different object names. The later process also deletes the earlier one's objects,
// because they could fill the destination. The lock lists which files those are; see fileOwnership.
//
// If a retention policy prevents overwriting the earlier lock, the later process continues under that lock
// and deletes nothing. Both processes may then finish, and the backup is that of one of them.
func (t *backupWriter) acquireNameLock(ctx context.Context) error {
	id := rand.Text()
	earlier, err := t.dest.Files(ctx, t.opts.Name)
	if err != nil {
		return err
	}
	t.lockName = path.Join(t.opts.Name, lockPrefix+t.manifest.ClusterID)
	if t.previousLockContent, err = t.readLock(ctx); err != nil { // read the lock directly: the listing may be stale
		return err
	}
	t.requestsMayBeInFlight = t.previousLockContent != ""
	var own ownership
	own.addMarker(t.previousLockContent)
	next := own // keep the old reservations, in case this process is killed before it deletes those files
	if t.requestsMayBeInFlight || len(earlier) > 0 {
		t.manifest.Attempt = id
	} else {
		next.reserve(t.manifest.snapshotObject().name, t.manifest.keyspacesObject().name, t.manifest.commitMarkerName())
	}
	t.lockContent = next.marker(t.manifest.ClusterID, id)
	lockErr := t.writeLock(ctx)
	if failure.ReasonOf(lockErr) == failure.DestinationFull {
		if err := t.freeSpaceForLock(ctx, earlier, own); err != nil {
			return err
		}
		lockErr = t.writeLock(ctx)
	}
	if lockErr != nil && (t.previousLockContent == "" || failure.ReasonOf(lockErr) == failure.Unreachable) {
		return lockErr
	}
	files, err := t.dest.Files(ctx, t.opts.Name)
	if err != nil {
		return err
	}
	if err := t.checkNoConflict(files); err != nil {
		return err
	}
	if err = lockErr; err == nil {
		err = t.deleteEarlierAttempts(ctx, earlier, own)
	}
	if err != nil {
		t.opts.Logger.Warn("could not delete the files of an earlier attempt; they remain until the backup is deleted", "error", err)
	}
	return nil
}

func (t *backupWriter) writeLock(ctx context.Context) error {
	return t.dest.Put(ctx, t.lockName, bytes.NewReader([]byte(t.lockContent)), maxManifestBytes)
}

// freeSpaceForLock deletes the files of earlier attempts when the destination is too full to write the name
// lock. It deletes their lock first, so that an earlier process that is still running notices and aborts.
func (t *backupWriter) freeSpaceForLock(ctx context.Context, earlier []string, own ownership) error {
	if err := t.checkNoConflict(earlier); err != nil {
		return err
	}
	if err := t.dest.Delete(ctx, t.lockName); err != nil {
		return err
	}
	t.previousLockContent = ""
	return t.deleteEarlierAttempts(ctx, earlier, own)
}

// checkNoConflict returns an error if files contains a manifest or another cluster's name lock.
func (t *backupWriter) checkNoConflict(files []string) error {
	for _, file := range files {
		if file == manifestFile {
			return failure.Errorf(failure.AlreadyExists, "backup %q was created in %s by another process in the meantime", t.opts.Name, t.dest)
		}
		if other, ok := strings.CutPrefix(file, lockPrefix); ok && other != t.manifest.ClusterID && lockPattern.MatchString(file) {
			return failure.Errorf(failure.AlreadyExists, "cluster %s has already started backup %q in %s: use another name or prefix, "+
				"or delete that backup if it is no longer running",
				other, t.opts.Name, t.dest)
		}
	}
	return nil
}

// readLock returns the content of the name lock, or "" if the lock does not exist.
func (t *backupWriter) readLock(ctx context.Context) (string, error) {
	return readMarker(ctx, t.dest, t.lockName)
}

// holdsLock reports whether this process may continue, given the content of the name lock. It may continue if
// it wrote that content, or if that is the content it tried to replace: some object stores refuse to
// overwrite an object, or return the old version for a while.
func (t *backupWriter) holdsLock(content string) bool {
	return content == t.lockContent || content != "" && content == t.previousLockContent
}

// checkLock returns an error if this process has lost the name lock, because another process is taking, has
// completed, or has deleted the backup.
func (t *backupWriter) checkLock(ctx context.Context) error {
	content, err := t.readLock(ctx)
	if err != nil || t.holdsLock(content) {
		return err
	}
	if _, err := t.checkNotExists(ctx); err != nil {
		return err
	}
	return failure.Errorf(failure.Failed, "aborting because another process has started to take or delete backup %q in %s", t.opts.Name, t.dest)
}

// checkBeforePublish is called just before an object becomes visible. In addition to checking the lock, it
// fails if a complete backup exists, whose objects must not be overwritten.
func (t *backupWriter) checkBeforePublish(ctx context.Context) error {
	if err := t.checkLock(ctx); err != nil {
		return err
	}
	if _, err := t.checkNotExists(ctx); err != nil {
		return err
	}
	t.requestsMayBeInFlight = true
	return nil
}

// writeChecksumFile records the SHA-256 of an object whose name has no attempt ID, before the object becomes
// visible. A later cleanup uses it to tell the object from a user's file of the same name; see fileOwnership.
func (t *backupWriter) writeReceipt(ctx context.Context, object, sha256 string) error {
	receipt := path.Join(t.opts.Name, receiptPrefix+sha256)
	if t.manifest.Attempt != "" || slices.Contains(t.receipts, receipt) {
		return nil
	}
	t.receipts, t.published = append(t.receipts, receipt), append(t.published, path.Base(object))
	return t.dest.Put(ctx, receipt, strings.NewReader(t.lockContent), maxManifestBytes)
}

// eofCheckingReader calls checkAtEOF when r reaches EOF, and returns that call's error instead of EOF. The
// destination then discards the upload.
type guardedReader struct {
	r     io.Reader
	check func() error
}

func (g *guardedReader) Read(b []byte) (int, error) {
	n, err := g.r.Read(b)
	if errors.Is(err, io.EOF) {
		if err := g.check(); err != nil {
			return n, err
		}
	}
	return n, err
}

// releaseNameLock deletes the name lock, unless a later deletion still needs the lock to identify files left
// by an earlier process.
func (t *backupWriter) releaseNameLock(ctx context.Context) error {
	if t.lockName == "" {
		return nil
	}
	if own := new(ownership); own.addMarker(t.previousLockContent) {
		files, err := t.dest.Files(ctx, t.opts.Name)
		if err == nil {
			err = own.prove(ctx, t.dest, t.opts.Name, files)
		}
		if err != nil || slices.ContainsFunc(files, func(file string) bool {
			attempt, ok := own.attemptOf(file)
			return ok && attempt == ""
		}) {
			return err
		}
	}
	return t.dest.Delete(ctx, t.lockName)
}

// checkLockOwner returns an error unless an incomplete backup has a name lock of the given cluster, and of no
// other cluster.
func checkLockOwner(locks []string, clusterID string) error {
	if len(locks) == 0 {
		return failure.Errorf(failure.WrongCluster, "cannot determine which cluster wrote these files: there is neither a manifest nor a name lock")
	}
	for _, file := range locks {
		if err := failure.CheckCluster(strings.TrimPrefix(file, lockPrefix), clusterID); err != nil {
			return err
		}
	}
	return nil
}
