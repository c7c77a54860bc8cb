package keyrecovery

import (
	"context"
	"errors"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"metastore.io/metastore/server/backup/history"
)

// Outcome is what became of a key that a plan writes. It is empty if the write was not tried.
type Outcome string

// These are the outcomes.
const (
	Written Outcome = "written"
	// Conflict means that the key was left alone, because it has changed since it was planned.
	Conflict Outcome = "conflict"
	// Lost means that Kubernetes has deleted the object again.
	Lost Outcome = "lost"
	// Unknown means that the request has failed, so the key may or may not have been written.
	Unknown Outcome = "unknown"
)

// writeBatchSize is how many keys are recorded together, and then written concurrently. Each has its own
// transaction, so that no limit on transactions is reached, and a conflict affects one key.
const writeBatchSize = 32

// ErrBlocked is returned by Apply if the plan has blockers.
var ErrBlocked = errors.New("nothing can be written yet")

// Apply writes the keys of the plan, and sets the Outcome of their items.
func (p *Plan) Apply(ctx context.Context, record *Record) error {
	if len(p.Blockers) > 0 {
		return ErrBlocked
	}
	writes := slices.DeleteFunc(slices.Clone(p.Items), func(i *Item) bool { return !i.Writes() })
	for rest := writes; len(rest) > 0; {
		n := 1
		for n < len(rest) && n < writeBatchSize && rest[n].stage == rest[0].stage {
			n++
		}
		p.options.Report("wrote %d of %d keys", len(writes)-len(rest), len(writes))
		batch := rest[:n]
		rest = rest[n:]
		if err := p.writeBatch(ctx, batch, record); err != nil {
			return err
		}
		endsStage := len(rest) == 0 || rest[0].stage != batch[0].stage
		if endsStage && p.HasKubernetesObjects() {
			if err := sleep(ctx, p.options.StagePause); err != nil {
				return err
			}
		}
	}
	return p.findLosses(ctx, writes)
}

func (p *Plan) writeBatch(ctx context.Context, batch []*Item, record *Record) error {
	if err := record.addIntents(batch); err != nil {
		return err
	}
	revisions := make([]int64, len(batch))
	var group errgroup.Group
	for n, i := range batch {
		group.Go(func() (err error) {
			revisions[n], err = p.write(ctx, i)
			return err
		})
	}
	if err := errors.Join(group.Wait(), record.addOutcomes(batch, revisions)); err != nil {
		return err
	}
	for _, i := range batch {
		if i.Outcome == Conflict && i.object != nil { // later objects may depend on it
			return fmt.Errorf("%s has changed since it was planned", history.FormatKey(i.Key))
		}
	}
	return nil
}

// write puts a key if it is as it was planned. A missing key has the revision 0.
func (p *Plan) write(ctx context.Context, i *Item) (revision int64, err error) {
	var options []clientv3.OpOption
	if i.live.GetLease() != 0 {
		options = append(options, clientv3.WithIgnoreLease())
	}
	ctx, cancel := context.WithTimeout(ctx, history.RequestTimeout)
	defer cancel()
	r, err := p.options.Live.Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(i.Key), "=", i.live.GetModRevision())).
		Then(clientv3.OpPut(i.Key, string(i.Value), options...)).
		Commit()
	if err != nil {
		i.Outcome = Unknown
		return 0, fmt.Errorf("write %s: %w", history.FormatKey(i.Key), err)
	}
	if !r.Succeeded {
		i.Outcome = Conflict
		return 0, nil
	}
	i.Outcome = Written
	return r.Header.Revision, nil
}

func (p *Plan) findLosses(ctx context.Context, writes []*Item) error {
	for _, i := range writes {
		if i.object == nil {
			continue
		}
		kv, err := p.options.Live.Current(ctx, i.Key)
		if err != nil {
			return err
		}
		if kv == nil || p.options.isTerminating(i.Key, kv.Value) {
			i.Outcome = Lost
		}
	}
	return nil
}
