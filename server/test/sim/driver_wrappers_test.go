package sim

import (
	"context"
	"errors"
	"time"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// This file has the dependencies that a process passes to its drivers. Each wrapper checks what passes
// through it, and implements the injected bugs of that layer.

// simRuntime implements driver.Runtime with the member's clock, and with tasks instead of goroutines.
type simRuntime struct{ r *process }

func (t simRuntime) Now() time.Time { return t.r.m.time() }

func (t simRuntime) Go(do func()) { t.r.spawn(do) }

func (t simRuntime) Wait(_ context.Context, c <-chan struct{}) error {
	for {
		select {
		case <-c:
			return nil
		default:
		}
		if err := t.r.suspend(t.r.w.between(5, 200)); err != nil {
			return err
		}
	}
}

// checkedLog wraps the WAL and records what is durable.
type checkedLog struct {
	*wal.Log
	g *groupDriver
	// held has the writes that bugAckBeforeSync has acknowledged but not yet performed.
	held []wal.Write
}

func (l *checkedLog) Append(writes []wal.Write) error {
	g, w := l.g, l.g.r.w
	for i := range writes {
		writes[i] = w.injectLogBugs(writes[i])
	}
	if w.bug == bugAckBeforeSync {
		writes, l.held = l.held, writes
	}
	if err := g.r.append(writes); err != nil {
		return err
	}
	for _, done := range writes {
		if h := done.HardState; h != nil {
			g.durable.hard.Term, g.durable.hard.Vote = h.Term, h.Vote
		}
		for _, e := range done.Entries {
			g.recordSynced(wal.Position{Index: e.GetIndex(), Term: e.GetTerm()})
		}
	}
	w.tracef("%s wrote %d appends, log %d–%d", g, len(writes), g.log().FirstIndex(), g.log().LastIndex())
	return nil
}

func (l *checkedLog) TryAppend(writes []wal.Write) (done bool, err error) {
	if l.g.r.appending {
		return false, nil
	}
	return true, l.Append(writes)
}

// checkedApplier compares what a member applies with what other members have applied.
type checkedApplier struct {
	driver.Applier
	g *groupDriver
}

func (a checkedApplier) Apply(entries *raftgroup.ApplyBatch) (raftgroup.ApplyResult, error) {
	g, w := a.g, a.g.r.w
	last := entries.Entries[len(entries.Entries)-1]
	for w.bug == bugWaitForOwnWAL && last.GetIndex() > g.log().LastIndex() {
		if err := g.r.suspend(millisecond); err != nil {
			return raftgroup.ApplyResult{}, err
		}
	}
	if last.GetIndex() > g.log().LastIndex() {
		w.stats[appliedAheadCount]++
	}
	g.oracle.beforeApply(g, entries)
	done, err := a.Applier.Apply(w.alterCommands(w.injectReorder(entries)))
	w.letRequestsRun()
	if err != nil {
		return done, err
	}
	w.tracef("%s applied up to %d, revision %d", g, done.AppliedIndex, g.machine().KV().Rev())
	g.oracle.afterApply(g, termsOf(entries), done)
	g.appliedIndex = done.AppliedIndex
	return done, g.r.suspend(w.between(5, 100)) // Let the other loops run.
}

func (a checkedApplier) HandleSnapshotInstalled(index uint64) {
	g, w := a.g, a.g.r.w
	g.machine().Options().Engine.(*checkedEngine).enableChecks()
	a.Applier.HandleSnapshotInstalled(index)
	w.tracef("%s installs snapshot %d, revision %d", g, index, g.machine().KV().Rev())
	w.stats[snapshotsCount]++
	g.appliedIndex = index
	g.installs++
	g.durable.flushedIndex = max(g.durable.flushedIndex, index)
	g.oracle.afterSnapshotInstall(g, index)
}

func termsOf(entries *raftgroup.ApplyBatch) (terms []uint64) {
	for _, e := range entries.Entries {
		if n := len(terms); n == 0 || terms[n-1] != e.GetTerm() {
			terms = append(terms, e.GetTerm())
		}
	}
	return terms
}

// checkedEvents compares the events that a member publishes with what other members have published.
type checkedEvents struct {
	*watch.Hub
	g *groupDriver
}

func (e checkedEvents) Publish(revisions []state.RevisionEvents) {
	w := e.g.r.w
	if e.g != e.g.r.first {
		w.failf("member %s publishes events outside of any keyspace", e.g)
	}
	w.oracle.defaultKeyspace.recordPublished(e.g, revisions)
	if w.bug == bugLostEvents && w.chance(0.02) {
		revisions = []state.RevisionEvents{{Rev: revisions[len(revisions)-1].Rev}}
	}
	e.Hub.Publish(revisions)
}

// PrevKVFilter sometimes wrongly selects no key, as if a watcher had been created just after the call.
func (e checkedEvents) PrevKVFilter() state.PrevKVFilter {
	needed := e.Hub.PrevKVFilter()
	if needed == nil || e.g.r.w.chance(0.1) {
		return nil
	}
	return needed
}

func (e checkedEvents) Reset(watch.HistorySource) {
	if e.g.r.w.bug != bugWatchOldStore {
		e.Hub.Reset(e.g.source(e.g.machine()))
	}
}

// checkedKeyspaceEvents is like checkedEvents, for keyspaces other than the default one.
type checkedKeyspaceEvents struct {
	raftgroup.WatchEventSink
	g *groupDriver
}

func (e checkedKeyspaceEvents) PublishKeyspaces(events []state.KeyspaceEvents, deleted []*state.Keyspace) {
	for _, of := range events {
		p := e.g.oracle.placements[of.Keyspace.ID()]
		if p == nil {
			e.g.r.w.failf("member %s publishes events of the keyspace %d, which nobody uses", e.g, of.Keyspace.ID())
		}
		if p.isPending() {
			p.earlyEvents = append(p.earlyEvents, of.Events...)
			continue
		}
		p.recordPublished(e.g, of.Events)
	}
	e.WatchEventSink.PublishKeyspaces(e.g.misdirectEvents(events), deleted)
}

// expiryObserver records when a leader proposes to revoke expired leases.
type expiryObserver struct {
	driver.Observer
	g *groupDriver
}

func (o expiryObserver) ObserveExpiredLeases(in state.KeyspaceID, term uint64, ids []lease.ID) {
	o.g.recordExpiry(o.g.oracle.placements[in], term, ids)
}

var errLost = errors.New("sim: lost on the way")

// stopIfRemoved simulates the transport of a removed member. It stops the member once a voter that knows of
// the removal would refuse its connection.
func (r *process) stopIfRemoved() {
	if !r.first.machine().IsMemberRemoved(r.m.id) {
		return
	}
	for _, m := range r.w.members {
		if m != r.m && m.process != nil && r.w.connected(r.m.id, m.id) &&
			raftgroup.ShouldNotifyRemovedMember(m.process.first.machine(), m.id, r.m.id) {
			r.removedByPeers()
			return
		}
	}
}
