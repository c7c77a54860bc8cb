package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

// completeTimeout is how long the last step of a backup may take. Kubernetes waits for more than
// five minutes before it replaces a pod whose node is silent. So the old pod sends no manifest
// after its successor has begun. A manifest that it has sent before may still arrive. Storage with
// conditional writes refuses it then. In other storage, the objects that it describes are still
// there; see removeEarlier.
const completeTimeout = 2 * time.Minute

// complete stores the manifest. Nobody reads the backup before that, and from then on it may be the
// only copy of the data. So it checks before and afterwards that all objects are there: somebody
// may have deleted the backup at the same time.
func (t *taker) complete(ctx context.Context) error {
	t.m.Format = t.m.format()
	b, err := t.m.encode()
	if err != nil {
		return failure.WithReason(failure.Failed, err)
	}
	ctx, cancel := context.WithTimeout(ctx, completeTimeout)
	defer cancel()
	if err := t.to.Put(ctx, t.m.lastStep(), bytes.NewReader([]byte(t.process)), maxManifestBytes); err != nil {
		return err
	}
	if err := t.checkClaim(ctx); err != nil {
		return errors.Join(err, t.to.Delete(ctx, t.m.lastStep()))
	}
	if err := checkObjects(ctx, t.to, &t.m); err != nil {
		return fmt.Errorf("before the backup is complete: %w", err)
	}
	manifest := path.Join(t.o.Name, manifestFile)
	err = t.to.Put(ctx, manifest, bytes.NewReader(b), int64(len(b)))
	if err == nil {
		if lost := checkObjects(ctx, t.to, &t.m); failure.ReasonOf(lost) == failure.Corrupt {
			return errors.Join(failure.Errorf(failure.Failed, "the backup was deleted meanwhile: %w", lost), t.to.Delete(ctx, manifest))
		}
		return nil
	}
	t.unanswered = failure.ReasonOf(err) == failure.Unreachable || ctx.Err() != nil
	if failure.ReasonOf(err) == failure.AlreadyExists { // it may be this one: the answer to a first request was lost
		if m, _ := readManifest(ctx, t.to, t.o.Name, ""); m != nil && m.Sum == t.m.Sum {
			return nil
		}
	}
	return err
}

// checkObjects returns an error if an object of a backup is missing, or if its size does not
// match the manifest.
func checkObjects(ctx context.Context, s destination.Store, m *Manifest) error {
	for _, o := range m.objects() {
		r, err := openObject(ctx, s, m, o)
		if err != nil {
			return err
		}
		_ = r.Close() // nothing was read
	}
	return nil
}
