package raftgroup

import (
	"errors"
	"fmt"
	"hash/fnv"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// This file has the comparisons of TestMetamorphic.

// revision is a revision of a keyspace.
type revision struct {
	in  state.KeyspaceID
	rev int64
}

// inBoth returns a keyspace from both of the members that are compared. ok is false if it cannot serve
// requests.
func (r *metamorphic) inBoth(id state.KeyspaceID) (both [2]*state.Keyspace, ok bool) {
	var usable [2]bool
	for i, s := range r.sides {
		both[i] = s.machine.KeyspaceByID(id)
		usable[i] = both[i] != nil && both[i].IsServable()
	}
	if usable[0] != usable[1] {
		r.failf("the keyspace %d can be used: %v", id, usable)
	}
	return both, usable[0]
}

// compareCatalogs checks that both members have the same keyspaces, with the same contents.
func (r *metamorphic) compareCatalogs() {
	var texts [2]string
	for i, s := range r.sides {
		for _, k := range s.machine.Keyspaces() {
			texts[i] += fmt.Sprintf("%+v", *k.Info())
			if k.IsServable() {
				hash, err := k.Hash()
				r.must(err)
				texts[i] += fmt.Sprintf(" with hash %x, %d bytes, leases %v", hash, k.Size().UsedBytes, k.Leases().ListIDs())
			}
			texts[i] += "\n"
		}
	}
	if texts[0] != texts[1] {
		r.failf("the keyspaces are\n%sand\n%s", texts[0], texts[1])
	}
}

func compareResponses[Q, A proto.Message](r *metamorphic, q Q, ask func(*state.Keyspace, Q) (A, error)) {
	r.t.Helper()
	in, ok := r.inBoth(r.gen.id)
	if !ok {
		return
	}
	a, err1 := ask(in[0], q)
	b, err2 := ask(in[1], q)
	if r.gen.id != state.DefaultKeyspace && err1 == nil {
		r.others++
	}
	if fmt.Sprint(err1) != fmt.Sprint(err2) || err1 == nil && !proto.Equal(a, b) {
		r.failf("%s\nis answered on one side by\n%s%v\nand on the other by\n%s%v", prototext.Format(q),
			prototext.Format(a), err1, prototext.Format(b), err2)
	}
}

// compareHashKV checks that both members return the same HashKV result. For a revision that is already
// compacted, a member has only the hashes that it cached since its last restart. Two such hashes are compared
// only if they cover the same rows.
func (r *metamorphic) compareHashKV(id state.KeyspaceID, rev int64) {
	in, ok := r.inBoth(id)
	if !ok {
		return
	}
	r.hashes++
	var answers [2]string
	var compacted [2]int64
	var remembered bool
	for i, k := range in {
		hash, c, current, err := k.KV().HashKV(rev)
		for errors.Is(err, mvcc.ErrDeletePending) {
			_, err = r.sides[i].machine.BackgroundStep(10, nil)
			r.must(err)
			hash, c, current, err = k.KV().HashKV(rev)
		}
		answers[i], compacted[i] = fmt.Sprint(hash, c, current, err), c
		remembered = remembered || c < k.KV().CompactRev()
	}
	if remembered && compacted[0] != compacted[1] && rev <= in[0].KV().CompactRev() {
		return
	}
	if answers[0] != answers[1] {
		r.failf("HashKV of %d in keyspace %d: %s and %s", rev, id, answers[0], answers[1])
	}
}

// compareStates checks that both members have identical rows once background work is done.
func (r *metamorphic) compareStates() {
	r.compareHashKV(state.DefaultKeyspace, 0)
	var hashes [2]uint32
	for i, s := range r.sides {
		s.sweep()
		var err error
		hashes[i], err = s.machine.Hash()
		r.must(err)
	}
	for _, k := range keyspacesOf(r.sides[0].machine) {
		r.compareHashKV(k.ID(), 0)
	}
	r.compareCatalogs()
	if hashes[0] != hashes[1] {
		a, b := rowsOf(r.t, r.sides[0].view()), rowsOf(r.t, r.sides[1].view())
		for i := range min(len(a), len(b)) {
			if a[i] != b[i] {
				r.failf("row %d is %s and %s", i, a[i], b[i])
			}
		}
		r.failf("there are %d rows and %d rows", len(a), len(b))
	}
}

// checkResults checks that an entry has the same results whichever member applies it, and however often it is
// replayed.
func (r *metamorphic) checkResults(l *logged, got state.EntryResult) {
	h := fnv.New64a()
	fmt.Fprint(h, got.MemberChangeResult.Applied, got.MemberChangeResult.Err)
	for _, res := range got.CommandResults {
		if res.Err != nil {
			fmt.Fprint(h, res.Err)
			continue
		}
		if res.DeferredReads != nil {
			r.must(res.DeferredReads.CompleteResponse(nil))
		}
		b, err := proto.MarshalOptions{Deterministic: true}.Marshal(res.Response)
		r.must(err)
		_, _ = h.Write(b) // writing to a hash never fails
	}
	if d := digest(h.Sum64()); !l.known {
		l.answer, l.known = d, true
		for i, res := range got.CommandResults {
			if res.Err != nil {
				r.refused++
			} else if l.entry.Commands[i].Kind == state.KindImportFinish {
				r.imports++
			}
		}
	} else if d != l.answer {
		r.failf("entry %d of %d commands has other answers than before: %+v", l.entry.Index, len(l.entry.Commands), got)
	}
}

// checkEvents checks that a revision has the same watch events whichever member applies it, and however often
// it is replayed.
func (r *metamorphic) checkEvents(in state.KeyspaceID, e state.RevisionEvents) {
	// A large range delete has no events in memory. Watchers read them from the rows, which the hash comparison
	// covers.
	if len(e.LargeDeletes) > 0 {
		r.deletions++
		return
	}
	h := fnv.New64a()
	for _, ev := range e.Events {
		b, err := proto.MarshalOptions{Deterministic: true}.Marshal(ev)
		r.must(err)
		_, _ = h.Write(b) // writing to a hash never fails
	}
	d, at := digest(h.Sum64()), revision{in, e.Rev}
	if want, known := r.events[at]; known && want != d {
		r.failf("revision %+v has other events than before: %v", at, e.Events)
	}
	r.events[at] = d
}

// forgetEvents deletes the events of compacted revisions and of deleted keyspaces.
func (r *metamorphic) forgetEvents() {
	for e := range r.events {
		if k := r.sides[0].machine.KeyspaceByID(e.in); k == nil || e.rev < k.KV().CompactRev() {
			delete(r.events, e)
		}
	}
}
