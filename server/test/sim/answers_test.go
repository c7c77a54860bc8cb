package sim

import (
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/state"
)

// This file completes client operations and checks each individual response.

// completeOps completes the operations whose result is available. It is called after each step of a process.
func (r *process) answerClients() {
	for _, o := range slices.Clone(r.ops) {
		switch {
		case o.ended, o.waits:
		case o.read != nil:
			select {
			case err := <-o.read:
				r.answerRead(o, err)
			default: // not yet
			}
		default:
			select {
			case reply := <-o.waiter.Done():
				r.answerWrite(o, reply)
			default: // not yet
			}
		}
	}
	r.ops = slices.DeleteFunc(r.ops, func(o *op) bool { return o.ended })
	r.goOnChanging()
}

func (r *process) answerRead(o *op, err error) {
	if applied := r.in(o.at.group.id).applied(); err == nil && applied < o.floorIndex {
		r.w.failf("%s on member %d answers from index %d, but %d was acknowledged before the call", o, r.m.id, applied, o.floorIndex)
	}
	if err != nil {
		r.w.failf("member %d: %s: %v", r.m.id, o, err)
	}
	if o.hasLeft() {
		r.readAgain(o)
		return
	}
	r.read(o)
}

// read serves a linearizable read from the current state.
func (r *process) read(o *op) {
	s := r.seen(o.in)
	if s == nil {
		r.refuse(o)
		return
	}
	resp, err := s.Range(o.rangeRequest())
	if err != nil {
		r.w.failf("member %d: %s: %v", r.m.id, o, err)
	}
	o.known, o.rev = true, resp.Header.Revision
	r.fill(&o.got, resp)
	r.w.stats[readsCount]++
	r.w.end(o)
}

func (r *process) answerWrite(o *op, reply replica.Reply) {
	w := r.w
	if errors.Is(reply.Err, replica.ErrConnectionLost) {
		w.end(o) // The outcome is unknown.
		return
	}
	if reply.Err != nil {
		w.failf("member %d answers %s with %v", r.m.id, o, reply.Err)
	}
	o.at.group.ackedIndex = max(o.at.group.ackedIndex, reply.Index)
	refused := o.in != w.truth.first && w.checkRefusal(o, reply)
	if refused && !errors.Is(reply.Result.Err, state.ErrNoSpace) {
		r.proposeAgain(o)
		return
	}
	o.index, o.term = reply.Index, reply.Term
	reply.Term += o.at.termBase
	r.took(o, reply)
}

// rejectNotFound completes an operation whose keyspace was deleted.
func (r *process) refuse(o *op) {
	if !o.in.wasMissing(o.call) {
		r.w.failf("member %d says that there is no keyspace%s", r.m.id, o.in)
	}
	o.known, o.refused = true, true
	r.w.end(o)
}

// completeAppliedWrite completes a write that was applied. reply.Term is the term that clients see.
func (r *process) took(o *op, reply replica.Reply) {
	w := r.w
	if errors.Is(reply.Result.Err, state.ErrKeyspaceNotFound) {
		r.refuse(o)
		return
	}
	if reply.Term < o.floorTerm {
		w.failf("%s on member %d is answered in term %d, but %d was answered before the call", o, r.m.id, reply.Term, o.floorTerm)
	}
	o.known, o.in.ackedTerm = true, max(o.in.ackedTerm, reply.Term)
	if o.refused = o.in != w.truth.first && errors.Is(reply.Result.Err, state.ErrNoSpace); o.refused {
		w.end(o)
		return
	}
	switch resp := reply.Result.Response.(type) {
	case *pb.PutResponse:
		o.rev, o.did = resp.Header.Revision, true
	case *pb.DeleteRangeResponse:
		o.rev, o.did = resp.Header.Revision, resp.Deleted > 0
	case *pb.TxnResponse:
		o.rev, o.did = resp.Header.Revision, resp.Succeeded
		if o.sees() {
			r.fill(&o.got, resp.Responses[len(resp.Responses)-1].GetResponseRange())
		}
	default:
		o.err = reply.Result.Err
		o.did = o.err == nil
		if o.kind != opOther {
			w.failf("member %d answers %s with %v and %v", r.m.id, o, resp, reply.Result.Err)
		}
	}
	if o.kind != opOther {
		w.stats[ackedCount]++
	}
	w.end(o)
}

// readKVs copies the key-value pairs of a range response into got.
func (r *process) fill(got *kvs, resp *pb.RangeResponse) {
	for _, kv := range resp.Kvs {
		var k int
		if _, err := fmt.Sscanf(string(kv.Key), "k%d", &k); err != nil || k >= r.w.p.keys {
			r.w.failf("member %d answers with the key %q", r.m.id, kv.Key)
		}
		got[k] = guess{string(kv.Value), kv.ModRevision}
	}
}

// finishOp finishes an operation, whether or not its outcome is known.
func (w *world) end(o *op) {
	o.ended, o.ret = true, w.stamp()
	w.clients.pending--
	w.tracef("%d answers %s: known %v, revision %d, did %v, got %v", o.process.m.id, o, o.known, o.rev, o.did, o.got)
	if o.kind != opOther && !o.refused {
		o.in.history = append(o.in.history, o)
		if o.known {
			w.checkAnswer(o)
			w.learn(o)
		} else if !o.reading() {
			w.stats[unknownCount]++
		}
	}
	if o.then != nil {
		o.then(o)
	}
}

// recordResponse records what clients learn from a response.
func (w *world) learn(o *op) {
	in := o.in
	in.ackedRev = max(in.ackedRev, o.rev)
	if o.sees() {
		for _, k := range o.reads {
			in.guesses[k] = o.got[k]
		}
	}
	if o.did {
		for _, p := range o.writes {
			in.guesses[p.key] = guess{p.value, o.rev}
		}
	}
}

// checkResponse checks a response against the revision history, and against what was acknowledged before the
// request.
func (w *world) checkAnswer(o *op) {
	if at := o.in.deletedAt; at != 0 && at < o.call {
		w.failf("%s on member %d is answered, but the keyspace was deleted before the call", o, o.process.m.id)
	}
	wrote := o.did && len(o.writes) > 0
	if o.rev < o.floor || (wrote && o.rev == o.floor) {
		w.failf("%s on member %d answers from revision %d, but %d was acknowledged before the call", o, o.process.m.id, o.rev, o.floor)
	}
	answered := o.process.m.answeredRev
	answered[o.in.id] = max(answered[o.in.id], o.rev)
	now := func(k int) string { return o.in.at(keyName(k), o.rev) }
	before := func(k int) string { return o.in.at(keyName(k), o.rev-1) }
	wrong := func(k int, what string) {
		w.failf("%s on member %d answers at revision %d: did %v, got %v; %s %s: it is %q there and %q before",
			o, o.process.m.id, o.rev, o.did, o.got, keyName(k), what, now(k), before(k))
	}
	if o.sees() {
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
	hold := !slices.ContainsFunc(o.compares, func(c compare) bool { return at(c.key) != c.guess.value })
	if len(o.compares) > 0 && hold != o.did {
		wrong(o.compares[0].key, "was compared")
	}
}

// abortOps finishes the pending operations of a process that has exited. Their outcome is unknown.
func (w *world) lostProcess(r *process) {
	for _, o := range r.ops {
		if !o.ended {
			w.end(o)
		}
	}
	r.ops = nil
	r.changing = nil
}
