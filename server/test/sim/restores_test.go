package sim

import (
	"context"
	"slices"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// This file simulates in-place restores of keyspaces that clients are using.

// keyspaceBackup is the content of a keyspace at one point in time.
type keyspaceBackup struct {
	rows   []mvcc.Row
	leases []lease.Lease
	// values has the value of each key.
	values map[string]string
}

// restoreRandom restores a random keyspace from its backup, or takes a backup for later.
func (w *world) restoreRandom() {
	if w.healing {
		return
	}
	w.after(jitter(w.adminRand, 800*millisecond), w.restoreRandom)
	r, all := w.randomProcess(), w.oracle.current
	if r == nil || len(all) == 0 {
		return
	}
	k := all[w.adminRand.IntN(len(all))]
	if k.backup == nil || w.adminRand.IntN(10) < 3 {
		if s := r.clientView(k); s != nil {
			k.backup = w.takeBackup(k, s)
		}
		return
	}
	(&restore{r: r, k: k, from: k.backup, end: r.all.Catalog().BeginImport(k.name)}).begin()
}

// takeBackup copies a keyspace from a member.
func (w *world) takeBackup(k *keyspace, s *state.Keyspace) *keyspaceBackup {
	c := &keyspaceBackup{values: map[string]string{}}
	rev, err := s.CopyRevisions(0, noLimit, func(f state.ImportChunk) error {
		c.rows = append(c.rows, f.RevisionRows...)
		return nil
	})
	if err != nil {
		w.failf("copy the keyspace%s: %v", k, err)
	}
	for key := range k.versions {
		c.values[key] = k.valueAt(key, rev)
	}
	for _, id := range s.Leases().ListIDs() {
		l, _ := s.Leases().Lookup(id)
		c.leases = append(c.leases, l)
	}
	return c
}

// parts returns the batches that import the backup into target.
func (c *keyspaceBackup) parts(w *world, target state.KeyspaceID) (parts []state.ImportChunk) {
	b := engine.NewBatch()
	for _, l := range c.leases {
		l.WriteToBatch(b, state.KeyspacePrefix(target))
	}
	others, err := state.MetadataRowsFromBatch(b)
	if err != nil {
		w.failf("stage leases: %v", err)
	}
	parts = []state.ImportChunk{{MetadataRows: others}}
	for rows := range slices.Chunk(c.rows, 10) {
		parts = append(parts, state.ImportChunk{RevisionRows: rows})
	}
	return parts
}

// restore is an in-place restore on one member, with the same steps as in package rpc. After any step, the
// member may stop or the administrator may abort.
type restore struct {
	r    *process
	k    *keyspace
	from *keyspaceBackup
	// target is the keyspace that will replace k, and placement is its placement.
	target    *state.Keyspace
	placement *placement
	end       func()
}

// request runs do on the member, occasionally with a very short timeout.
func (x *restore) request(name string, do func(context.Context) error, then func(error)) {
	limit := laneTimeout
	if w := x.r.w; w.chance(0.05) {
		limit = 1 + w.rng.Int64N(100*millisecond)
	}
	x.r.requestInLane(restoreLane, name+x.k.String(), func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, duration(limit))
		defer cancel()
		return do(ctx)
	}, then)
}

// step runs do, and then either calls next or aborts the restore.
func (x *restore) step(name string, do func(context.Context) error, next func()) {
	x.request(name, do, func(err error) {
		switch {
		case x.r.m.process != x.r:
		case err != nil || x.r.w.chance(0.03):
			x.abandon()
		default:
			next()
		}
	})
}

func (x *restore) begin() {
	w := x.r.w
	x.step("begin the restore", func(ctx context.Context) (err error) {
		x.target, err = x.r.all.Catalog().BeginRestore(ctx, auth.Identity{}, x.k.name)
		return err
	}, func() {
		if x.placement = w.oracle.placements[x.target.ID()]; x.placement == nil || x.placement.keyspace != x.k {
			x.abandon() // Another keyspace has the name now.
			return
		}
		x.placement.restoredFrom = x.from
		x.fill(x.from.parts(w, x.target.ID()))
	})
}

func (x *restore) fill(parts []state.ImportChunk) {
	if len(parts) == 0 {
		x.finish()
		return
	}
	x.step("fill the target of the restore", func(ctx context.Context) error {
		return x.r.all.Catalog().ProposeImport(ctx, auth.Identity{}, x.target, state.NewImportRowsCommand(x.target.ID(), parts[0]))
	}, func() { x.fill(parts[1:]) })
}

func (x *restore) finish() {
	x.request("finish the restore", func(ctx context.Context) error {
		return x.r.all.Catalog().FinishRestore(ctx, auth.Identity{}, x.target)
	}, func(err error) {
		switch {
		case err == nil && x.placement.isPending():
			x.r.w.failf("member %d says that it has finished the restore%s, but the keyspace is as it was", x.r.m.id, x.k)
		case x.r.m.process != x.r:
		case err != nil:
			x.abandon()
		default:
			x.end()
		}
	})
}

// abandon deletes the target, unless the restore has already taken effect.
func (x *restore) abandon() {
	if x.target == nil {
		x.end()
		return
	}
	x.request("give up the restore", func(ctx context.Context) error {
		return x.r.all.Catalog().AbortRestore(ctx, x.target)
	}, func(err error) {
		if p := x.placement; err == nil && p != nil && !p.isPending() && p.inCatalog.deleted == never {
			x.r.w.failf("member %d says that it has given up the restore%s, but it took effect", x.r.m.id, x.k)
		}
		x.end()
	})
}

// recordRestore records that the keyspace was restored into its current placement. No client could write
// since the previous placement was frozen.
func (k *keyspace) recordRestore(w *world) {
	p := k.placement
	if p.restoredFrom == nil || p.compacted <= k.rev {
		w.failf("the restored keyspace%s goes on after revision %d, but %d was published", k, p.compacted, k.rev)
	}
	p.leases.inherit(w, p.from.leases)
	k.skipToRev(p.compacted)
	o := &op{keyspace: k, kind: opRestore, placement: p, outcomeKnown: true, succeeded: true, rev: k.rev, call: w.nextTimestamp()}
	for key := range k.versions {
		value := p.restoredFrom.values[key]
		k.versions[key] = append(k.versions[key], version{rev: k.rev, value: value, deleted: value == ""})
	}
	for i := range maxKeys {
		o.writes = append(o.writes, pair{i, p.restoredFrom.values[keyName(i)]})
	}
	o.ret = w.nextTimestamp()
	k.history = append(k.history, o)
	w.stats[restoredCount]++
	w.tracef("the keyspace%s is restored, and goes on after revision %d", k, k.rev)
}
