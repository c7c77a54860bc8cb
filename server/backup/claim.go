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
const claimPrefix = "taking-"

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
// because they could fill the destination. The lock proves which files those are; see ownership.
//
// If a retention policy prevents overwriting the earlier lock, the later process continues under that lock
// and deletes nothing. Both processes may then finish, and the backup is that of one of them.
func (t *taker) claim(ctx context.Context) error {
	id := rand.Text()
	earlier, err := t.to.Files(ctx, t.o.Name)
	if err != nil {
		return err
	}
	t.claimed = path.Join(t.o.Name, claimPrefix+t.m.ClusterID)
	if t.replaced, err = t.claimedBy(ctx); err != nil { // read the lock directly: the listing may be stale
		return err
	}
	t.late = t.replaced != ""
	var own ownership
	own.addMarker(t.replaced)
	next := own // keep the old reservations, in case this process is killed before it deletes those files
	if t.late || len(earlier) > 0 {
		t.m.Attempt = id
	} else {
		next.reserve(t.m.snapshot().name, t.m.keyspaces().name, t.m.lastStep())
	}
	t.process = next.marker(t.m.ClusterID, id)
	refused := t.storeClaim(ctx)
	if failure.ReasonOf(refused) == failure.DestinationFull {
		if err := t.makeRoom(ctx, earlier, own); err != nil {
			return err
		}
		refused = t.storeClaim(ctx)
	}
	if refused != nil && (t.replaced == "" || failure.ReasonOf(refused) == failure.Unreachable) {
		return refused
	}
	files, err := t.to.Files(ctx, t.o.Name)
	if err != nil {
		return err
	}
	if err := t.checkAlone(files); err != nil {
		return err
	}
	if err = refused; err == nil {
		err = t.removeEarlier(ctx, earlier, own)
	}
	if err != nil {
		t.o.Logger.Warn("could not delete the files of an earlier attempt; they remain until the backup is deleted", "error", err)
	}
	return nil
}

func (t *taker) storeClaim(ctx context.Context) error {
	return t.to.Put(ctx, t.claimed, bytes.NewReader([]byte(t.process)), maxManifestBytes)
}

// freeSpaceForLock deletes the files of earlier attempts when the destination is too full to write the name
// lock. It deletes their lock first, so that an earlier process that is still running notices and aborts.
func (t *taker) makeRoom(ctx context.Context, earlier []string, own ownership) error {
	if err := t.checkAlone(earlier); err != nil {
		return err
	}
	if err := t.to.Delete(ctx, t.claimed); err != nil {
		return err
	}
	t.replaced = ""
	return t.removeEarlier(ctx, earlier, own)
}

// checkNoConflict returns an error if files contains a manifest or another cluster's name lock.
func (t *taker) checkAlone(files []string) error {
	for _, file := range files {
		if file == manifestFile {
			return failure.Errorf(failure.AlreadyExists, "backup %q was created in %s by another process in the meantime", t.o.Name, t.to)
		}
		if other, ok := strings.CutPrefix(file, claimPrefix); ok && other != t.m.ClusterID && claimPattern.MatchString(file) {
			return failure.Errorf(failure.AlreadyExists, "cluster %s has already started backup %q in %s: use another name or prefix, "+
				"or delete that backup if it is no longer running",
				other, t.o.Name, t.to)
		}
	}
	return nil
}

// readLock returns the content of the name lock, or "" if the lock does not exist.
func (t *taker) claimedBy(ctx context.Context) (string, error) {
	return readMarker(ctx, t.to, t.claimed)
}

// holdsLock reports whether this process may continue, given the content of the name lock. It may continue if
// it wrote that content, or if that is the content it tried to replace: some object stores refuse to
// overwrite an object, or return the old version for a while.
func (t *taker) mayGoOn(by string) bool {
	return by == t.process || by != "" && by == t.replaced
}

// checkLock returns an error if this process has lost the name lock, because another process is taking, has
// completed, or has deleted the backup.
func (t *taker) checkClaim(ctx context.Context) error {
	by, err := t.claimedBy(ctx)
	if err != nil || t.mayGoOn(by) {
		return err
	}
	if _, err := t.existing(ctx); err != nil {
		return err
	}
	return failure.Errorf(failure.Failed, "aborting because another process has started to take or delete backup %q in %s", t.o.Name, t.to)
}

// checkBeforePublish is called just before an object becomes visible. In addition to checking the lock, it
// fails if a complete backup exists, whose objects must not be overwritten.
func (t *taker) checkStored(ctx context.Context) error {
	if err := t.checkClaim(ctx); err != nil {
		return err
	}
	if _, err := t.existing(ctx); err != nil {
		return err
	}
	t.late = true
	return nil
}

// writeReceipt records the checksum of an object without an attempt ID, before the object becomes visible;
// see ownership.
func (t *taker) storeReceipt(ctx context.Context, object, sha256 string) error {
	receipt := path.Join(t.o.Name, receiptPrefix+sha256)
	if t.m.Attempt != "" || slices.Contains(t.receipts, receipt) {
		return nil
	}
	t.receipts, t.published = append(t.receipts, receipt), append(t.published, path.Base(object))
	return t.to.Put(ctx, receipt, strings.NewReader(t.process), maxManifestBytes)
}

// guardedReader calls check when r reaches EOF, and returns the error of check instead of EOF. The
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

// releaseNameLock deletes the name lock, unless the lock is still needed to prove ownership of files left by
// an earlier process.
func (t *taker) unclaim(ctx context.Context) error {
	if t.claimed == "" {
		return nil
	}
	if own := new(ownership); own.addMarker(t.replaced) {
		files, err := t.to.Files(ctx, t.o.Name)
		if err == nil {
			err = own.prove(ctx, t.to, t.o.Name, files)
		}
		if err != nil || slices.ContainsFunc(files, func(file string) bool {
			attempt, ok := own.attemptOf(file)
			return ok && attempt == ""
		}) {
			return err
		}
	}
	return t.to.Delete(ctx, t.claimed)
}

// checkLockOwner returns an error unless an incomplete backup has a name lock of the given cluster, and of no
// other cluster.
func checkClaims(claims []string, clusterID string) error {
	if len(claims) == 0 {
		return failure.Errorf(failure.WrongCluster, "cannot determine which cluster wrote these files: there is neither a manifest nor a name lock")
	}
	for _, file := range claims {
		if err := failure.CheckCluster(strings.TrimPrefix(file, claimPrefix), clusterID); err != nil {
			return err
		}
	}
	return nil
}
