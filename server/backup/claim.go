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

// claimPrefix begins the name of a claim, which ends with the ID of a cluster.
const claimPrefix = "taking-"

// claim reserves the name of the backup, so that two clusters that use the same name at the
// same time do not mix their objects.
//
// Not every storage has locks or conditional writes. So each cluster first stores a claim, and
// then looks for others. If two clusters use the same name, at least one of them finds the
// claim or the manifest of the other, and gives way. Both may do so. The claim of a process
// that was killed stays: it holds up other clusters, but not its own.
//
// So two processes of the same cluster can take the same backup, for example when a Job replaces a
// pod whose node does not answer. The later process writes itself into the claim. The earlier one
// reads the claim before each object becomes visible, and gives way. But one of its requests may
// still arrive much later. So the later process gives its objects names of their own. It removes
// the earlier one's objects, since they may fill the destination. The claim proves which files these
// are, see ownership.
//
// If a retention policy protects the claim of an earlier process, the later one goes on with that
// claim and removes nothing. Both may then finish, and one of them has made the backup.
func (t *taker) claim(ctx context.Context) error {
	id := rand.Text()
	earlier, err := t.to.Files(ctx, t.o.Name)
	if err != nil {
		return err
	}
	t.claimed = path.Join(t.o.Name, claimPrefix+t.m.ClusterID)
	if t.replaced, err = t.claimedBy(ctx); err != nil { // the list may not show it yet
		return err
	}
	t.late = t.replaced != ""
	var own ownership
	own.addMarker(t.replaced)
	next := own // leftovers stay ours if this process is killed before it has removed them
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
		t.o.Logger.Warn("what an earlier process has stored stays until the backup is deleted", "error", err)
	}
	return nil
}

func (t *taker) storeClaim(ctx context.Context) error {
	return t.to.Put(ctx, t.claimed, bytes.NewReader([]byte(t.process)), maxManifestBytes)
}

// makeRoom removes what earlier processes have left if the destination is too full for a claim. It
// removes their claim first. If such a process still runs, it notices this and gives way.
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

// checkAlone returns an error if there is a backup, or a claim of another cluster.
func (t *taker) checkAlone(files []string) error {
	for _, file := range files {
		if file == manifestFile {
			return failure.Errorf(failure.AlreadyExists, "there is a backup %q in %s meanwhile", t.o.Name, t.to)
		}
		if other, ok := strings.CutPrefix(file, claimPrefix); ok && other != t.m.ClusterID && claimPattern.MatchString(file) {
			return failure.Errorf(failure.AlreadyExists, "cluster %s has begun a backup %q in %s: take this one with another name or prefix, or delete that one if nobody makes it any more",
				other, t.o.Name, t.to)
		}
	}
	return nil
}

// claimedBy returns the content of the claim, empty if there is none.
func (t *taker) claimedBy(ctx context.Context) (string, error) {
	return readMarker(ctx, t.to, t.claimed)
}

// mayGoOn tells whether this process may continue with this content of the claim. It may continue
// if it wrote the content itself, or if it has replaced that content: some storages refuse to
// replace an object, or return the old one for a while.
func (t *taker) mayGoOn(by string) bool {
	return by == t.process || by != "" && by == t.replaced
}

// checkClaim returns an error if this process may not go on: another one takes the backup, has
// taken it, or has deleted it.
func (t *taker) checkClaim(ctx context.Context) error {
	by, err := t.claimedBy(ctx)
	if err != nil || t.mayGoOn(by) {
		return err
	}
	if _, err := t.existing(ctx); err != nil {
		return err
	}
	return failure.Errorf(failure.Failed, "another process has begun to take or to delete the backup %q in %s: this one gives way", t.o.Name, t.to)
}

// checkStored is called before an object becomes visible. It returns an error also if there is a
// complete backup, whose objects must stay.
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

// storeReceipt is called before an object without an attempt ID becomes visible, see ownership.
func (t *taker) storeReceipt(ctx context.Context, object, sha256 string) error {
	receipt := path.Join(t.o.Name, receiptPrefix+sha256)
	if t.m.Attempt != "" || slices.Contains(t.receipts, receipt) {
		return nil
	}
	t.receipts, t.published = append(t.receipts, receipt), append(t.published, path.Base(object))
	return t.to.Put(ctx, receipt, strings.NewReader(t.process), maxManifestBytes)
}

// guardedReader asks check at its end. If that fails, the store drops what it has read.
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

// unclaim removes the claim, unless it is the proof for files that an earlier process has left.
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

// checkClaims returns an error unless an incomplete backup has the claim of the cluster and no other one.
func checkClaims(claims []string, clusterID string) error {
	if len(claims) == 0 {
		return failure.Errorf(failure.WrongCluster, "nobody knows which cluster made what is stored: it has neither a manifest nor a claim")
	}
	for _, file := range claims {
		if err := failure.CheckCluster(strings.TrimPrefix(file, claimPrefix), clusterID); err != nil {
			return err
		}
	}
	return nil
}
