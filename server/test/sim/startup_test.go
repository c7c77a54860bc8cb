package sim

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
	"metastore.io/metastore/server/sys/disk"
)

// This file simulates the startup of a process, up to running its drivers, as package node does it.

// discardLogger is the members' logger.
var discardLogger = slog.New(slog.DiscardHandler)

// open opens the WAL and the first group's state machine, and creates the group's driver. An initial member
// bootstraps its state on the first start.
func (r *process) open() error {
	ready, starts, err := r.readMarker()
	if err != nil {
		return err
	}
	if !ready {
		if err := errors.Join(r.fs.RemoveAll(logDir), r.fs.RemoveAll(engineDir), r.fs.SyncDir(dataDir)); err != nil {
			return err
		}
	}
	if err := r.openLog(); err != nil {
		return err
	}
	g := r.newGroupDriver(firstGroup)
	r.first, r.all = g, driver.NewGroups(r.openGroup)
	if err := g.openState(state.Options{}); err != nil {
		return err
	}
	r.needsAdmission = !ready && r.m.initialCluster != nil && r.w.bug != bugNoAdmission
	r.m.awaitsAdmission = r.needsAdmission
	if !ready && r.m.initialCluster != nil {
		if err := g.bootstrap(r.m.initialCluster); err != nil {
			return err
		}
	}
	if err := g.recover(); err != nil {
		return err
	}
	if starts == 0 {
		starts = uint64(r.w.rng.Uint32()) << 32 // The disk may be empty because of data loss.
	}
	r.incarnation = starts + 1
	if r.w.bug == bugSameIncarnation {
		r.incarnation = 1
	}
	if err := r.writeMarker(!r.needsAdmission); err != nil {
		return err
	}
	g.hub = watch.NewHub(g.source(g.opened), watch.Options{MaxOutboxEvents: r.w.p.outboxEvents, MaxReplayStepBytes: r.w.p.replayBytes})
	return g.start()
}

func (r *process) readMarker() (ready bool, starts uint64, err error) {
	b, err := disk.ReadFile(r.fs, dataDir+"/"+marker, 64)
	if errors.Is(err, fs.ErrNotExist) {
		return false, 0, nil
	}
	if err == nil {
		_, err = fmt.Sscanf(string(b), "%t %d", &ready, &starts)
	}
	return ready, starts, err
}

// writeMarker persists the incarnation, and whether the data directory is initialized.
func (r *process) writeMarker(ready bool) error {
	return disk.WriteFileAtomic(r.fs, dataDir, marker, fmt.Appendf(nil, "%t %d\n", ready, r.incarnation))
}

func (r *process) openLog() (err error) {
	w := r.w
	r.forgeWALChecksums()
	r.log, err = wal.Open(wal.Options{
		FS: r.fs, Dir: logDir, PageBytes: w.p.pageBytes(), SegmentSizeBytes: w.p.segmentBytes, EntryCacheBytes: w.p.cacheBytes,
		SaltSource: saltReader{w},
	})
	if err != nil {
		return fmt.Errorf("open the log: %w", err)
	}
	return nil
}

// saltReader is the seeded source of randomness for a member's WAL.
type saltReader struct{ w *world }

func (s saltReader) Read(b []byte) (int, error) {
	for i := range b {
		b[i] = byte(s.w.rng.Uint32())
	}
	return len(b), nil
}

func (r *process) newGroupDriver(id state.GroupID) *groupDriver {
	return &groupDriver{r: r, id: id, durable: r.m.durableOf(id), oracle: r.w.oracle.group(id)}
}

// openState opens the engine and the state of the group.
func (g *groupDriver) openState(o state.Options) (err error) {
	r := g.r
	if g.engines, o.Engine, err = raftgroup.OpenEngines(r.fs, groupDir(g.id), checkedOpener{memory.Opener{FS: r.fs}, g}); err != nil {
		return err
	}
	g.forgeIndexCheckpoint(o.Engine)
	o.Engine.(*checkedEngine).enableChecks()
	o.Group = g.id
	if g.opened, err = g.engines.OpenStateMachine(o); err != nil {
		return fmt.Errorf("open the state: %w", err)
	}
	return g.checkIndexCheckpoint(o.Engine)
}

// checkIndexCheckpoint compares an index that was loaded from a checkpoint with one rebuilt from the rows.
func (g *groupDriver) checkIndexCheckpoint(e engine.Engine) error {
	if g.opened.CheckpointAppliedIndex() == 0 {
		return nil
	}
	g.r.w.stats[checkpointsCount]++
	kv, err := mvcc.Open(e, g.id.Prefix())
	if err != nil {
		return err
	}
	if err := g.opened.KV().CompareIndex(kv); err != nil {
		g.r.w.failf("member %s starts with an image that is not of its rows: %v", g, err)
	}
	return nil
}

// groupDir returns the directory of a group's engines.
func groupDir(id state.GroupID) string {
	if id == firstGroup {
		return engineDir
	}
	return fmt.Sprintf("%s-%d", engineDir, id)
}

// openMissing opens the groups that the first group lists and the process has not opened yet.
func (r *process) openMissing() {
	if r.openAgain = true; r.opening {
		return
	}
	r.opening = true
	r.spawn(func() {
		for r.openAgain {
			r.openAgain = false
			if err := r.all.OpenMissingGroups(); err != nil {
				r.fail(err)
				return
			}
		}
		r.opening = false
	})
}

// openGroup opens an additional group and starts its driver.
func (r *process) openGroup(i state.GroupInfo) (*driver.Driver, error) {
	g := r.newGroupDriver(i.ID)
	g.confAtOpen = r.first.machine().ConfState()
	if err := g.openState(state.Options{FirstGroupMachine: r.first.machine}); err != nil {
		return nil, err
	}
	if err := r.fs.SyncDir(dataDir); err != nil { // The state must be durable before the WAL refers to it.
		return nil, err
	}
	err := r.withLog(func() error {
		if err := g.join(i.InitialMembers); err != nil {
			return err
		}
		return g.recover()
	})
	if err != nil {
		return nil, err
	}
	g.hub = r.first.hub.NewHubWithSharedLimits(g.opened.KV())
	if err := g.start(); err != nil {
		return nil, err
	}
	r.w.tracef("%s opens the group, applied %d, log %d–%d", g, g.appliedIndex, g.log().FirstIndex(), g.log().LastIndex())
	g.startTicking()
	return g.driver.Driver, nil
}

// join bootstraps a group that is new on this member, if the member is one of the group's initial members.
// Any other member receives its state from the group's leader.
func (g *groupDriver) join(first []state.Member) error {
	log := g.log()
	applied, _ := g.opened.AppliedIndexAndTerm()
	began := slices.ContainsFunc(first, func(m state.Member) bool { return m.ID == g.r.m.id })
	switch {
	case !began || log.HardState() != nil || log.LastIndex() > 0 || applied > state.BootstrapEntry.Index:
		return nil
	case applied == 0:
		return g.bootstrap(first)
	}
	return g.initLog()
}

// bootstrap writes the state that all initial members of the group start with.
func (g *groupDriver) bootstrap(first []state.Member) error {
	if err := g.opened.Bootstrap(clusterID, first); err != nil {
		return err
	}
	g.durable.flushedIndex, _ = g.opened.AppliedIndexAndTerm()
	return g.initLog()
}

// initLog positions the empty Raft log after the initial state.
func (g *groupDriver) initLog() error {
	index, term := g.opened.AppliedIndexAndTerm()
	return g.r.log.Append([]wal.Write{{
		GroupID:   g.log().ID(),
		ResetTo:   &wal.Position{Index: index, Term: term},
		HardState: &raftpb.HardState{Term: &term, Commit: &index},
	}})
}

// recover reconciles the Raft log with the state machine, and checks that nothing durable is missing.
func (g *groupDriver) recover() error {
	g.checkRecovered()
	for index := g.log().FirstIndex(); index <= g.log().LastIndex(); index++ { // An interrupted append may have survived.
		term, _ := g.log().Term(index)
		g.recordSynced(wal.Position{Index: index, Term: term})
	}
	applied, _ := g.opened.AppliedIndexAndTerm() // Everything in a newly opened engine is durable.
	g.durable.flushedIndex = max(g.durable.flushedIndex, applied)
	if err := raftgroup.ReconcileLogWithState(g.r.log, g.opened); err != nil {
		return err
	}
	// Recover may have reset the log to an installed snapshot, which is then durable.
	g.durable.flushedIndex = max(g.durable.flushedIndex, g.log().FirstIndex()-1)
	return nil
}

// checkRecovered checks that everything that was durable has survived the restart.
func (g *groupDriver) checkRecovered() {
	w, d := g.r.w, g.durable
	applied, _ := g.opened.AppliedIndexAndTerm()
	if applied < d.flushedIndex {
		w.failf("member %s starts at applied index %d, but %d was made durable", g, applied, d.flushedIndex)
	}
	if applied > g.log().LastIndex() {
		w.stats[startsAheadCount]++
	}
	hard := g.log().HardState()
	switch {
	case hard.GetTerm() < d.hard.GetTerm():
		w.failf("member %s starts in term %d, but %d was made durable", g, hard.GetTerm(), d.hard.GetTerm())
	case hard.GetTerm() == d.hard.GetTerm() && d.hard.GetVote() != 0 && hard.GetVote() != d.hard.GetVote():
		w.failf("member %s starts with the vote %d in term %d, but %d was made durable", g, hard.GetVote(),
			hard.GetTerm(), d.hard.GetVote())
	}
	if hard != nil {
		d.hard.Term, d.hard.Vote = hard.Term, hard.Vote
	}
}

// start creates the driver in manual mode, in which the world runs its steps.
func (g *groupDriver) start() error {
	r := g.r
	g.appliedIndex, _ = g.opened.AppliedIndexAndTerm()
	h, err := driver.New(g.config())
	if err != nil {
		return err
	}
	var contacts map[uint64][]string
	if g.id == firstGroup && g.appliedIndex == 0 {
		contacts = r.m.contacts
	}
	g.driver, err = h.StartManually(simTransport{g}, contacts)
	g.raftGroup = g.driver.RaftGroup()
	r.groups = append(r.groups, g)
	return err
}
