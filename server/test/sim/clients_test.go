package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// requestTimeout is how long a client waits.
const requestTimeout = 5 * second

// client issues operations whose history is checked. It has its own random number generator, so that it
// behaves the same when shrinking omits other parts of the run.
type client struct {
	id  int
	rng *rand.Rand
	// count numbers its operations.
	count int
}

// clients is the state shared by all clients.
type clients struct {
	values  int
	pending int
}

// observedValue is a value and the revision that wrote it. The revision is 0 if it is unknown.
type observedValue struct {
	value string
	rev   int64
}

func (w *world) startClients() {
	for i := range w.p.clients {
		c := &client{id: i, rng: rand.New(rand.NewPCG(w.seed, uint64(1000+i)))}
		w.after(w.jitter(w.p.pause), func() { w.runNextOp(c) })
	}
}

// runNextOp issues a client's next operation.
func (w *world) runNextOp(c *client) {
	if w.healing {
		return
	}
	c.count++
	n, pause := c.rng.IntN(100), int64(c.rng.ExpFloat64()*float64(w.p.pause))
	again := func(*op) { w.after(min(pause, 20*w.p.pause), func() { w.runNextOp(c) }) }
	o := w.newOp(n, w.randomKeyspace(c.rng), c.rng)
	o.onDone = again
	if c.rng.IntN(20) == 0 {
		o.timeout = 1 + c.rng.Int64N(second) // This client times out early.
	}
	r := w.randomProcess()
	if r == nil || w.shouldOmit(c.id, c.count) {
		again(nil)
		return
	}
	if n == 0 {
		w.serializableRead(r)
		again(nil)
		return
	}
	w.submit(r, o)
}

// newOp returns a random operation in a keyspace.
func (w *world) newOp(n int, in *keyspace, rng *rand.Rand) *op {
	key, other := rng.IntN(w.p.keys), rng.IntN(w.p.keys)
	g := in.lastObserved[key]
	switch {
	case n < 30:
		return &op{keyspace: in, kind: opPut, writes: []pair{{key, w.freshValue()}}}
	case n < 38:
		return &op{keyspace: in, kind: opDelete, writes: []pair{{key, ""}}}
	case n < 50:
		return &op{
			keyspace: in, kind: opSwap, compares: []compare{{key: key, want: g}}, writes: []pair{{key, w.freshValue()}}, reads: []int{key},
		}
	case n < 75 || !w.p.txns:
		return &op{keyspace: in, kind: opGet, reads: []int{key}}
	case n < 90:
		o := &op{keyspace: in, kind: opTxn, nested: rng.IntN(5) == 0, reads: w.allKeys()}
		o.compares = []compare{{key: key, want: g, target: rng.IntN(3)}}
		if rng.IntN(3) == 0 && other != key {
			o.compares = append(o.compares, compare{key: other, want: in.lastObserved[other]})
		}
		o.writes = []pair{{other, w.freshValue()}}
		if key != other {
			o.writes = append(o.writes, pair{key, []string{"", w.freshValue()}[rng.IntN(2)]})
		}
		return o
	}
	return &op{keyspace: in, kind: opRange, reads: w.allKeys()}
}

func (w *world) allKeys() (all []int) {
	for k := range w.p.keys {
		all = append(all, k)
	}
	return all
}

func (w *world) freshValue() string {
	w.clients.values++
	return fmt.Sprintf("v%d", w.clients.values)
}

// serializableRead reads the newest or an earlier revision on a member. The result must be correct for that
// revision, and the member's newest revision must not be lower than in any earlier response.
func (w *world) serializableRead(r *process) {
	k := w.randomKeyspace(w.rng)
	if !r.canServe(k) {
		return // Package rpc would reject the read.
	}
	m := r.clientView(k)
	if m == nil {
		return
	}
	if now := m.KV().Rev(); now < r.m.servedRev[k.id] {
		w.failf("member %d answers from revision %d%s, but has answered from %d before", r.m.id, now, k, r.m.servedRev[k.id])
	}
	r.m.servedRev[k.id] = m.KV().Rev()
	rev := max(0, m.KV().Rev()-w.rng.Int64N(10))
	resp, err := m.Range(&pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: rev, Serializable: true})
	if errors.Is(err, mvcc.ErrCompacted) && rev < m.KV().CompactRev() {
		return
	}
	if err != nil {
		w.failf("member %d: read at revision %d%s: %v", r.m.id, rev, k, err)
	}
	if rev == 0 {
		rev = resp.Header.Revision
	}
	var got kvs
	r.readKVs(&got, resp)
	for i := range w.p.keys {
		if want := k.valueAt(keyName(i), rev); got[i].value != want {
			w.failf("member %d has %s = %q at revision %d%s, which is %q there", r.m.id, keyName(i), got[i].value, rev, k, want)
		}
	}
}

// randomProcess returns the process of a random running member, or nil if all members are down.
func (w *world) randomProcess() *process {
	var up []*process
	for _, m := range w.members {
		if m.process != nil {
			up = append(up, m.process)
		}
	}
	if len(up) == 0 {
		return nil
	}
	return up[w.rng.IntN(len(up))]
}

// submit submits an operation to a member. For a keyspace in an additional group, the member may first have
// to wait until it knows the keyspace, as in package rpc.
func (w *world) submit(r *process, o *op) {
	if r.clientView(o.keyspace) != nil {
		w.submitToDriver(r, o)
		return
	}
	known, asked := o.keyspace.inCatalog.opened != never, w.nextTimestamp()
	r.request("find "+o.keyspace.name, func(ctx context.Context) error {
		return r.all.Catalog().AwaitKeyspace(ctx, o.keyspace.name)
	}, func(err error) {
		switch {
		case err != nil:
		case r.clientView(o.keyspace) != nil:
			w.submitToDriver(r, o)
			return
		case known && !o.keyspace.mayHaveBeenMissing(asked):
			w.failf("member %d does not know the keyspace%s after it has waited for it", r.m.id, o.keyspace)
		}
		if o.rejected = true; o.onDone != nil {
			o.onDone(o)
		}
	})
}

// submitToDriver submits an operation to the driver of its keyspace's group.
func (w *world) submitToDriver(r *process, o *op) {
	if o.placement = o.keyspace.placement; o.keyspace != w.oracle.defaultKeyspace {
		o.handle = r.handleFor(o.keyspace)
		o.placement = w.oracle.placements[o.handle.Keyspace().ID()]
	}
	g := r.group(o.placement.group.id)
	o.process, o.minIndex, o.call = r, o.placement.group.ackedIndex, w.nextTimestamp()
	o.minRev, o.minTerm = o.keyspace.acked()
	w.clients.pending++
	w.tracef("%d is asked: %s", r.m.id, o)
	if o.isReadOnly() {
		done, err := g.raftGroup.Reads.Add()
		if err != nil {
			w.failf("read: %v", err)
		}
		if o.read = done; w.bug == bugStaleRead {
			o.read = skippedReadIndex()
		}
	} else {
		o.proposed = o.command(w)
		waiter, err := g.raftGroup.Proposals.Add(o.proposed)
		if err != nil {
			w.failf("propose: %v", err)
		}
		o.waiter = waiter
	}
	r.ops = append(r.ops, o)
	g.wake(raftLoop)
	w.after(cmp.Or(o.timeout, requestTimeout), func() {
		if !o.ended {
			o.timedOutAt = w.now
			if o.waiter != nil {
				g.raftGroup.Proposals.Abandon(o.waiter)
			}
			w.finishOp(o)
		}
	})
}

// skippedReadIndex returns a ReadIndex result that succeeds without contacting any member.
func skippedReadIndex() <-chan error {
	c := make(chan error, 1)
	c <- nil
	return c
}

func command(w *world, k state.CommandKind, m proto.Message) state.Command {
	b, err := proto.Marshal(m)
	if err != nil {
		w.failf("encode a command: %v", err)
	}
	return state.Command{Kind: k, Body: b}
}
