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

// This file has how administrators restore keyspaces in place while clients use them.

// earlierState is what a keyspace held at some moment.
type earlierState struct {
	rows   []mvcc.Row
	leases []lease.Lease
	// values has the value of each key.
	values map[string]string
}

// restoreAny restores a keyspace from an earlier state, or keeps a state for later.
func (w *world) restoreAny() {
	if w.calm {
		return
	}
	w.after(about(w.admins, 800*millisecond), w.restoreAny)
	r, all := w.anyProcess(), w.truth.current
	if r == nil || len(all) == 0 {
		return
	}
	k := all[w.admins.IntN(len(all))]
	if k.copy == nil || w.admins.IntN(10) < 3 {
		if s := r.seen(k); s != nil {
			k.copy = w.keep(k, s)
		}
		return
	}
	(&restore{r: r, k: k, from: k.copy, end: r.all.BeginImport(k.name)}).begin()
}

// keep copies what a member has of a keyspace.
func (w *world) keep(k *keyspace, s *state.Keyspace) *earlierState {
	c := &earlierState{values: map[string]string{}}
	rev, err := s.CopyRevisions(0, noLimit, func(f state.Filling) error {
		c.rows = append(c.rows, f.Revisions...)
		return nil
	})
	if err != nil {
		w.failf("copy the keyspace%s: %v", k, err)
	}
	for key := range k.versions {
		c.values[key] = k.at(key, rev)
	}
	for _, id := range s.Leases().List() {
		l, _ := s.Leases().Lookup(id)
		c.leases = append(c.leases, l)
	}
	return c
}

// parts are what the keyspace target is filled with.
func (c *earlierState) parts(w *world, target state.KeyspaceID) (parts []state.Filling) {
	b := engine.NewBatch()
	for _, l := range c.leases {
		l.Stage(b, state.KeyspacePrefix(target))
	}
	others, err := state.FillBatch(b)
	if err != nil {
		w.failf("stage leases: %v", err)
	}
	parts = []state.Filling{{Others: others}}
	for rows := range slices.Chunk(c.rows, 10) {
		parts = append(parts, state.Filling{Revisions: rows})
	}
	return parts
}

// restore is how one member restores a keyspace, step by step as rpc does it. After any step, the
// member may have stopped, or the administrator gives up.
type restore struct {
	r    *process
	k    *keyspace
	from *earlierState
	// target is the keyspace that is to replace k, and place where it is.
	target *state.Keyspace
	place  *place
	end    func()
}

// ask has the member do something. Some administrators give up before it is done.
func (x *restore) ask(name string, do func(context.Context) error, then func(error)) {
	limit := patience
	if w := x.r.w; w.chance(0.05) {
		limit = 1 + w.rng.Int64N(100*millisecond)
	}
	x.r.ask(restoreLane, name+x.k.String(), func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, duration(limit))
		defer cancel()
		return do(ctx)
	}, then)
}

// step runs one step, and then the next one.
func (x *restore) step(name string, do func(context.Context) error, next func()) {
	x.ask(name, do, func(err error) {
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
		x.target, err = x.r.all.BeginRestore(ctx, auth.Identity{}, x.k.name)
		return err
	}, func() {
		if x.place = w.truth.places[x.target.ID()]; x.place == nil || x.place.in != x.k {
			x.abandon() // another keyspace has the name now
			return
		}
		x.place.restored = x.from
		x.fill(x.from.parts(w, x.target.ID()))
	})
}

func (x *restore) fill(parts []state.Filling) {
	if len(parts) == 0 {
		x.finish()
		return
	}
	x.step("fill the target of the restore", func(ctx context.Context) error {
		return x.r.all.ProposeFor(ctx, auth.Identity{}, x.target, state.FillKeyspace(x.target.ID(), parts[0]))
	}, func() { x.fill(parts[1:]) })
}

func (x *restore) finish() {
	x.ask("finish the restore", func(ctx context.Context) error {
		return x.r.all.FinishRestore(ctx, auth.Identity{}, x.target)
	}, func(err error) {
		switch {
		case err == nil && x.place.filling():
			x.r.w.failf("member %d says that it has finished the restore%s, but the keyspace is as it was", x.r.m.id, x.k)
		case x.r.m.process != x.r:
		case err != nil:
			x.abandon()
		default:
			x.end()
		}
	})
}

// abandon deletes the target, unless it is in place already.
func (x *restore) abandon() {
	if x.target == nil {
		x.end()
		return
	}
	x.ask("give up the restore", func(ctx context.Context) error {
		return x.r.all.AbandonRestore(ctx, x.target)
	}, func(err error) {
		if p := x.place; err == nil && p != nil && !p.filling() && p.home.deleted == never {
			x.r.w.failf("member %d says that it has given up the restore%s, but it took effect", x.r.m.id, x.k)
		}
		x.end()
	})
}

// restored notes that the keyspace was restored at its present place. No client could write since
// the earlier place was frozen.
func (k *keyspace) restored(w *world) {
	p := k.place
	if p.restored == nil || p.compacted <= k.rev {
		w.failf("the restored keyspace%s goes on after revision %d, but %d was published", k, p.compacted, k.rev)
	}
	p.leases.restart(w, p.from.leases)
	k.goesOn(p.compacted)
	o := &op{in: k, kind: opRestore, at: p, known: true, did: true, rev: k.rev, call: w.stamp()}
	for key := range k.versions {
		value := p.restored.values[key]
		k.versions[key] = append(k.versions[key], version{rev: k.rev, value: value, gone: value == ""})
	}
	for i := range maxKeys {
		o.writes = append(o.writes, pair{i, p.restored.values[keyName(i)]})
	}
	o.ret = w.stamp()
	k.history = append(k.history, o)
	w.stats[restoredCount]++
	w.tracef("the keyspace%s is restored, and goes on after revision %d", k, k.rev)
}
