package sim

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
)

// This file completes client operations and checks each individual response.

// completeOps completes the operations whose result is available. It is called after each step of a process.
func (r *process) completeOps() {
	for _, o := range slices.Clone(r.ops) {
		switch {
		case o.ended, o.retrying:
		case o.read != nil:
			select {
			case err := <-o.read:
				r.completeRead(o, err)
			default: // not yet
			}
		default:
			select {
			case reply := <-o.waiter.Done():
				r.completeWrite(o, reply)
			default: // not yet
			}
		}
	}
	r.ops = slices.DeleteFunc(r.ops, func(o *op) bool { return o.ended })
	r.advanceChange()
}

func (r *process) completeRead(o *op, err error) {
	if applied := r.group(o.placement.group.id).applied(); err == nil && applied < o.minIndex {
		r.w.failf("%s on member %d answers from index %d, but %d was acknowledged before the call", o, r.m.id, applied, o.minIndex)
	}
	if err != nil {
		r.w.failf("member %d: %s: %v", r.m.id, o, err)
	}
	if o.keyspaceLeft() {
		r.retryRead(o)
		return
	}
	r.read(o)
}

// read serves a linearizable read from the current state.
func (r *process) read(o *op) {
	s := r.clientView(o.keyspace)
	if s == nil {
		r.rejectNotFound(o)
		return
	}
	resp, err := s.Range(o.rangeRequest())
	if err != nil {
		r.w.failf("member %d: %s: %v", r.m.id, o, err)
	}
	o.outcomeKnown, o.rev = true, resp.Header.Revision
	r.readKVs(&o.got, resp)
	r.w.stats[readsCount]++
	r.w.finishOp(o)
}

func (r *process) completeWrite(o *op, reply raftgroup.ProposalReply) {
	w := r.w
	if errors.Is(reply.Err, raftgroup.ErrConnectionLost) {
		w.finishOp(o) // The outcome is unknown.
		return
	}
	if reply.Err != nil {
		w.failf("member %d answers %s with %v", r.m.id, o, reply.Err)
	}
	o.placement.group.ackedIndex = max(o.placement.group.ackedIndex, reply.Index)
	refused := o.keyspace != w.oracle.defaultKeyspace && w.checkRejection(o, reply)
	if refused && !errors.Is(reply.CommandResult.Err, state.ErrNoSpace) {
		r.retryProposal(o)
		return
	}
	o.index, o.term = reply.Index, reply.Term
	reply.Term += o.placement.termBase
	r.completeAppliedWrite(o, reply)
}

// rejectNotFound completes an operation whose keyspace was deleted.
func (r *process) rejectNotFound(o *op) {
	if !o.keyspace.mayHaveBeenMissing(o.call) {
		r.w.failf("member %d says that there is no keyspace%s", r.m.id, o.keyspace)
	}
	o.outcomeKnown, o.rejected = true, true
	r.w.finishOp(o)
}

// completeAppliedWrite completes a write that was applied. reply.Term is the term that clients see.
func (r *process) completeAppliedWrite(o *op, reply raftgroup.ProposalReply) {
	w := r.w
	if errors.Is(reply.CommandResult.Err, state.ErrKeyspaceNotFound) {
		r.rejectNotFound(o)
		return
	}
	if reply.Term < o.minTerm {
		w.failf("%s on member %d is answered in term %d, but %d was answered before the call", o, r.m.id, reply.Term, o.minTerm)
	}
	o.outcomeKnown, o.keyspace.ackedTerm = true, max(o.keyspace.ackedTerm, reply.Term)
	if o.rejected = o.keyspace != w.oracle.defaultKeyspace && errors.Is(reply.CommandResult.Err, state.ErrNoSpace); o.rejected {
		w.finishOp(o)
		return
	}
	switch resp := reply.CommandResult.Response.(type) {
	case *pb.PutResponse:
		o.rev, o.succeeded = resp.Header.Revision, true
	case *pb.DeleteRangeResponse:
		o.rev, o.succeeded = resp.Header.Revision, resp.Deleted > 0
	case *pb.TxnResponse:
		o.rev, o.succeeded = resp.Header.Revision, resp.Succeeded
		if o.returnsValues() {
			r.readKVs(&o.got, resp.Responses[len(resp.Responses)-1].GetResponseRange())
		}
	default:
		o.err = reply.CommandResult.Err
		o.succeeded = o.err == nil
		if o.kind != opOther {
			w.failf("member %d answers %s with %v and %v", r.m.id, o, resp, reply.CommandResult.Err)
		}
	}
	if o.kind != opOther {
		w.stats[ackedCount]++
	}
	w.finishOp(o)
}

// readKVs copies the key-value pairs of a range response into got.
func (r *process) readKVs(got *kvs, resp *pb.RangeResponse) {
	for _, kv := range resp.Kvs {
		var k int
		if _, err := fmt.Sscanf(string(kv.Key), "k%d", &k); err != nil || k >= r.w.p.keys {
			r.w.failf("member %d answers with the key %q", r.m.id, kv.Key)
		}
		got[k] = observedValue{string(kv.Value), kv.ModRevision}
	}
}

// finishOp finishes an operation, whether or not its outcome is known.
func (w *world) finishOp(o *op) {
	o.ended, o.ret = true, w.nextTimestamp()
	w.clients.pending--
	w.tracef("%d answers %s: known %v, revision %d, did %v, got %v", o.process.m.id, o, o.outcomeKnown, o.rev, o.succeeded, o.got)
	if o.kind != opOther && !o.rejected {
		o.keyspace.history = append(o.keyspace.history, o)
		if o.outcomeKnown {
			w.checkResponse(o)
			w.recordResponse(o)
		} else if !o.isReadOnly() {
			w.stats[unknownCount]++
		}
	}
	if o.onDone != nil {
		o.onDone(o)
	}
}

// recordResponse records what clients learn from a response.
func (w *world) recordResponse(o *op) {
	in := o.keyspace
	in.ackedRev = max(in.ackedRev, o.rev)
	if o.returnsValues() {
		for _, k := range o.reads {
			in.lastObserved[k] = o.got[k]
		}
	}
	if o.succeeded {
		for _, p := range o.writes {
			in.lastObserved[p.key] = observedValue{p.value, o.rev}
		}
	}
}

// checkResponse checks a response against the revision history, and against what was acknowledged before the
// request.
func (w *world) checkResponse(o *op) {
	if at := o.keyspace.deletedAt; at != 0 && at < o.call {
		w.failf("%s on member %d is answered, but the keyspace was deleted before the call", o, o.process.m.id)
	}
	wrote := o.succeeded && len(o.writes) > 0
	if o.rev < o.minRev || (wrote && o.rev == o.minRev) {
		w.failf("%s on member %d answers from revision %d, but %d was acknowledged before the call", o, o.process.m.id, o.rev, o.minRev)
	}
	answered := o.process.m.servedRev
	answered[o.keyspace.id] = max(answered[o.keyspace.id], o.rev)
	now := func(k int) string { return o.keyspace.valueAt(keyName(k), o.rev) }
	before := func(k int) string { return o.keyspace.valueAt(keyName(k), o.rev-1) }
	wrong := func(k int, what string) {
		w.failf("%s on member %d answers at revision %d: did %v, got %v; %s %s: it is %q there and %q before",
			o, o.process.m.id, o.rev, o.succeeded, o.got, keyName(k), what, now(k), before(k))
	}
	if o.returnsValues() {
		for _, k := range o.reads {
			if o.got[k].value != now(k) {
				wrong(k, "was read")
			}
		}
	}
	at := now
	if wrote {
		at = before
		for _, p := range o.writes {
			if now(p.key) != p.value || (o.kind == opDelete && before(p.key) == "") {
				wrong(p.key, "was written")
			}
		}
	} else if o.kind == opDelete && now(o.writes[0].key) != "" {
		wrong(o.writes[0].key, "was not there")
	}
	hold := !slices.ContainsFunc(o.compares, func(c compare) bool { return at(c.key) != c.want.value })
	if len(o.compares) > 0 && hold != o.succeeded {
		wrong(o.compares[0].key, "was compared")
	}
}

// abortOps finishes the pending operations of a process that has exited. Their outcome is unknown.
func (w *world) abortOps(r *process) {
	for _, o := range r.ops {
		if !o.ended {
			w.finishOp(o)
		}
	}
	r.ops = nil
	r.pendingChange = nil
}
