package sim

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// injectedBug is a bug that the simulator adds to its own part of a member, or wraps around production code,
// to prove that its checks would find it. The values are the arguments of -sim.plant.
type injectedBug string

const (
	bugNone injectedBug = ""
	// bugNoSync makes File.Sync a no-op for the WAL.
	bugNoSync injectedBug = "sync skipped"
	// bugAckBeforeSync reports an append to Raft as durable before it is written.
	bugAckBeforeSync injectedBug = "acknowledged before written"
	// bugStaleRead serves reads from the applied state, without ReadIndex.
	bugStaleRead injectedBug = "read without ReadIndex"
	// bugFollowerExpires makes a former leader keep expiring leases, in any term.
	bugFollowerExpires injectedBug = "lease expired by a follower"
	// bugNoLogReset installs a snapshot without resetting the Raft log.
	bugNoLogReset injectedBug = "snapshot without resetting the log"
	// bugForgetVote does not persist votes.
	bugForgetVote injectedBug = "vote not persisted"
	// bugSameIncarnation makes a member reuse its proposal IDs after a restart.
	bugSameIncarnation injectedBug = "proposal identity reused after restart"
	// bugDuplicateProposal lets the network duplicate a forwarded proposal.
	bugDuplicateProposal injectedBug = "forwarded proposal delivered twice"
	// bugLostEvents occasionally fails to publish the events of a revision.
	bugLostEvents injectedBug = "events not published"
	// bugWatchOldStore does not notify watchers of an installed snapshot.
	bugWatchOldStore injectedBug = "watchers stay on the replaced store"
	// bugNoFlush truncates the Raft log without flushing the engine.
	bugNoFlush injectedBug = "log shortened before the engine is durable"
	// bugSplitBatch writes the applied index one batch late.
	bugSplitBatch injectedBug = "applied index outside the batch"
	// bugDropLagging occasionally makes an unsynced watcher miss a revision.
	bugDropLagging injectedBug = "watch dropping on a full outbox"
	// bugRecycledSegment accepts stale records in a recycled WAL segment.
	bugRecycledSegment injectedBug = "recycled segment replayed"
	// bugNoConfState sends snapshots without the membership.
	bugNoConfState injectedBug = "snapshot without conf state"
	// bugTornTail accepts a torn record at the end of the WAL.
	bugTornTail injectedBug = "torn tail accepted"
	// bugStaleCompare evaluates compares on the member that received the request.
	bugStaleCompare injectedBug = "txn compare against stale state"
	// bugReorder makes a member apply two entries in the wrong order.
	bugReorder injectedBug = "apply order changed"
	// bugLeaseNotExtended makes a new leader keep the lease deadlines, although it has not seen the
	// keep-alives.
	bugLeaseNotExtended injectedBug = "lease not prolonged by a new leader"
	// bugStaleCheckpoint loads an index checkpoint regardless of the engine's state.
	bugStaleCheckpoint injectedBug = "index image of another moment"
	// bugNoPeerDiscovery lets a member know only the peers in its own state machine.
	bugNoPeerDiscovery injectedBug = "returning member not told of newcomers"
	// bugServeOldState makes a member serve requests before it knows that its state is current.
	bugServeOldState injectedBug = "answers from before a restart's replay"
	// bugNoEngineSync makes File.Sync a no-op for the engine's files.
	bugNoEngineSync injectedBug = "engine dump not synced"
	// bugMisdirectedEvents occasionally publishes a keyspace's events to another keyspace.
	bugMisdirectedEvents injectedBug = "events published to another keyspace"
	// bugSnapshotOmitsKeyspaces includes only the rows of the default keyspace in a snapshot.
	bugSnapshotOmitsKeyspaces injectedBug = "snapshot without the rows of keyspaces"
	// bugExpiryInWrongKeyspace revokes all expired leases in the default keyspace.
	bugExpiryInWrongKeyspace injectedBug = "lease revoked in another keyspace"
	// bugRemoveUnknown makes the leader of an additional group remove every member that the first group did
	// not have when the leader opened the group.
	bugRemoveUnknown injectedBug = "group removes a member that its leader does not know yet"
	// bugRemovalOrder removes a member from the first group before the other groups.
	bugRemovalOrder injectedBug = "member removed from the first group first"
	// bugLateFreeze copies the remainder of a moving keyspace while clients are still writing.
	bugLateFreeze injectedBug = "keyspace copied before it is frozen"
	// bugEarlySwitch switches to a restored keyspace while clients are still writing to the old one.
	bugEarlySwitch injectedBug = "keyspace restored without the freeze"
	// bugNoRevisionGap makes a restored keyspace continue right after the revisions of its backup.
	bugNoRevisionGap injectedBug = "keyspace restored without a gap of revisions"
	// bugPartialRestore omits part of the backup from a restore.
	bugPartialRestore injectedBug = "keyspace restored in part"
	// bugCompactionNotReported does not tell watchers that their next revision is compacted.
	bugCompactionNotReported injectedBug = "watchers go on over a restore"
	// bugForgetRevs forgets the revisions of a deleted keyspace when its name is reused.
	bugForgetRevs injectedBug = "revisions of a deleted keyspace forgotten"
	// bugOrphanedImports never aborts the restores and imports of members that have stopped.
	bugOrphanedImports injectedBug = "unfinished restores and imports stay"
	// bugHungLeader keeps a leader with a hung disk from stepping down.
	bugHungLeader injectedBug = "leader stays while its disk hangs"
	// bugStalledLeader keeps a leader with a stalled apply loop from stepping down.
	bugStalledLeader injectedBug = "leader stays while it applies nothing"
	// bugApplyUncommitted makes a member with a slow WAL apply entries as soon as it receives them.
	bugApplyUncommitted injectedBug = "entries applied ahead of their commit"
	// bugWaitForOwnWAL applies an entry only once it is in the member's own WAL.
	bugWaitForOwnWAL injectedBug = "apply waits for the local WAL"
	// bugLateWrites keeps retrying a forwarded proposal that cannot be sent.
	bugLateWrites injectedBug = "writes take effect long after their clients gave up"
	// bugEndlessSnapshots truncates entries that a follower needs after its snapshot.
	bugEndlessSnapshots injectedBug = "log shortened during a snapshot"
	// bugElectionOnDisconnect causes a leader change when a member's connections close.
	bugElectionOnDisconnect injectedBug = "leader replaced when connections end"
	// bugNoAdmission lets a member without data participate immediately.
	bugNoAdmission injectedBug = "empty member begins without asking"
	// bugSilentPeerIsEmpty treats an unresponsive peer as one that has never started.
	bugSilentPeerIsEmpty injectedBug = "empty member begins while its peers are silent"
	// bugSoleMemberNoWait keeps the member that bootstrapped the cluster from waiting for peers to connect.
	bugSoleMemberNoWait injectedBug = "empty first member begins anew"
	// bugStaleChanges reads the change feed of additional groups without a read barrier.
	bugStaleChanges injectedBug = "changes read from a group that lags"
	// bugSkippedRow skips a row after a change feed response that ended in the middle of a revision.
	bugSkippedRow injectedBug = "changes skip a row within a revision"
)

var allInjectedBugs = []injectedBug{
	bugNoSync, bugAckBeforeSync, bugSplitBatch, bugStaleRead, bugFollowerExpires, bugDropLagging,
	bugRecycledSegment, bugNoConfState, bugForgetVote, bugSameIncarnation, bugTornTail, bugStaleCompare, bugReorder,
	bugNoLogReset, bugDuplicateProposal, bugLostEvents, bugWatchOldStore, bugNoFlush, bugLeaseNotExtended,
	bugNoEngineSync, bugStaleCheckpoint, bugNoPeerDiscovery, bugServeOldState,
	bugMisdirectedEvents, bugSnapshotOmitsKeyspaces, bugExpiryInWrongKeyspace, bugRemoveUnknown, bugRemovalOrder, bugLateFreeze,
	bugEarlySwitch, bugNoRevisionGap, bugPartialRestore, bugCompactionNotReported, bugForgetRevs, bugOrphanedImports,
	bugHungLeader, bugStalledLeader, bugLateWrites, bugEndlessSnapshots, bugElectionOnDisconnect, bugNoAdmission,
	bugSilentPeerIsEmpty, bugSoleMemberNoWait,
	bugStaleChanges, bugSkippedRow, bugApplyUncommitted, bugWaitForOwnWAL,
}

// injectLogBugs implements bugNoLogReset and bugForgetVote.
func (w *world) injectLogBugs(write wal.Write) wal.Write {
	switch {
	case w.bug == bugNoLogReset:
		write.ResetTo = nil
	case w.bug == bugForgetVote && write.HardState != nil:
		write.HardState = &raftpb.HardState{Term: write.HardState.Term, Vote: new(uint64), Commit: write.HardState.Commit}
	}
	return write
}

// injectReorder implements bugReorder.
func (w *world) injectReorder(a *raftgroup.ApplyBatch) *raftgroup.ApplyBatch {
	if w.bug != bugReorder || len(a.Entries) < 2 || !w.chance(0.3) {
		return a
	}
	swapped := *a
	swapped.Entries = slices.Clone(a.Entries)
	first, second := proto.CloneOf(a.Entries[0]), proto.CloneOf(a.Entries[1])
	if first.GetType() != raftpb.EntryNormal || second.GetType() != raftpb.EntryNormal {
		return a
	}
	first.Data, second.Data = second.Data, first.Data
	swapped.Entries[0], swapped.Entries[1] = first, second
	return &swapped
}

// misdirectEvents implements bugMisdirectedEvents.
func (g *groupDriver) misdirectEvents(events []state.KeyspaceEvents) []state.KeyspaceEvents {
	others, w := g.machine().Keyspaces(), g.r.w
	if w.bug != bugMisdirectedEvents || len(events) == 0 || len(others) == 0 || !w.chance(0.2) {
		return events
	}
	events = slices.Clone(events)
	events[0].Keyspace = others[w.rng.IntN(len(others))]
	return events
}

// omitKeyspaces implements bugSnapshotOmitsKeyspaces.
func (g *groupDriver) omitKeyspaces(stream []byte) []byte {
	w := g.r.w
	if w.bug != bugSnapshotOmitsKeyspaces {
		return stream
	}
	e, err := memory.Opener{FS: memdisk.New(1)}.Open("/engine")
	if err != nil {
		w.failf("open an engine: %v", err)
	}
	index, term, err := raftgroup.ReadSnapshot(bytes.NewReader(stream), g.id, e)
	b := engine.NewBatch()
	for s := range engine.Space(engine.SpaceCount) {
		b.DeleteRange(s, engine.FirstKeyspacePrefix.NewKey(), engine.UnreplicatedRowsPrefix.NewKey())
	}
	var out bytes.Buffer
	if err := errors.Join(err, e.Apply(b),
		raftgroup.WriteSnapshot(&out, state.MaxSupportedFeatureLevel, g.id, index, term, e), e.Close()); err != nil {
		w.failf("write another snapshot: %v", err)
	}
	return out.Bytes()
}

// removeUnknown implements bugRemoveUnknown. It is called after each Raft step.
func (g *groupDriver) removeUnknown() {
	if g.r.w.bug != bugRemoveUnknown || g == g.r.first || !g.isLeader() {
		return
	}
	conf := g.machine().ConfState()
	for _, id := range slices.Concat(conf.Learners, conf.Voters) {
		if !confHasMember(g.confAtOpen, id) {
			if _, err := g.raftGroup.Proposals.AddMemberChange(state.MemberChange{
				Kind: state.RemoveMember, Member: state.Member{ID: id},
			}); err != nil {
				g.r.w.failf("propose: %v", err)
			}
			return
		}
	}
}

// TestInjectedBugs checks that the simulator finds a sample of the injected bugs, which need few seeds and
// trigger different checks. With -sim.plant, it checks that bug instead.
func TestInjectedBugs(t *testing.T) {
	bugs := []injectedBug{bugNoSync, bugStaleRead, bugDropLagging, bugReorder, bugHungLeader}
	if *flagPlant != "" {
		bugs = []injectedBug{injectedBug(*flagPlant)}
	}
	findInjectedBugs(t, bugs)
}

// lastFoundWith holds the seeds that last found the bugs which the first seeds miss. Each is tried first, which saves
// most of the search. If a change makes one miss, the search finds another, and the test's log shows it.
var lastFoundWith = map[injectedBug]uint64{
	bugApplyUncommitted:  15,
	bugEarlySwitch:       45,
	bugFollowerExpires:   25,
	bugNoAdmission:       9,
	bugNoPeerDiscovery:   75,
	bugPartialRestore:    33,
	bugRecycledSegment:   35,
	bugRemovalOrder:      14,
	bugSilentPeerIsEmpty: 21,
	bugStaleChanges:      131,
	bugTornTail:          11,
}

// maxSeedsPerBug is the highest seed that may be needed to find an injected bug.
const maxSeedsPerBug = 300

// findInjectedBugs checks that each bug is found, and prints with which seed.
func findInjectedBugs(t *testing.T, bugs []injectedBug) {
	table := fmt.Sprintf("%-45s %5s  %s\n", "injected bug", "seed", "failed check")
	for _, bug := range bugs {
		seed, failure := findInjectedBug(t, bug)
		if failure == "" {
			t.Errorf("%s: not found within %d seeds", bug, maxSeedsPerBug)
			continue
		}
		line, _, _ := strings.Cut(failure, "\n")
		table += fmt.Sprintf("%-45s %5d  %.110s\n", bug, seed, line)
	}
	t.Logf("%d injected bugs:\n%s", len(bugs), table)
}

// findInjectedBug returns a seed that fails with the bug, and its failure. The failure is empty if there is none.
func findInjectedBug(t *testing.T, bug injectedBug) (seed uint64, failure string) {
	first := cmp.Or(lastFoundWith[bug], 1)
	for i := range uint64(maxSeedsPerBug) {
		seed = (first-1+i)%maxSeedsPerBug + 1
		if failure = simulate(t, seed, bug, nil, nil).failure; failure != "" {
			break
		}
	}
	return seed, failure
}
