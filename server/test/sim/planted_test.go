package sim

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// injectedBug is a bug that the simulator adds to its own part of a member, or wraps around production code,
// to prove that its checks would find it. The values are the arguments of -sim.plant.
type planted string

const (
	plantNone planted = ""
	// bugNoSync makes File.Sync a no-op for the WAL.
	plantNoSync planted = "sync skipped"
	// bugAckBeforeSync reports an append to Raft as durable before it is written.
	plantAckBeforeSync planted = "acknowledged before written"
	// bugStaleRead serves reads from the applied state, without ReadIndex.
	plantStaleRead planted = "read without ReadIndex"
	// bugFollowerExpires makes a former leader keep expiring leases, in any term.
	plantFollowerExpires planted = "lease expired by a follower"
	// bugNoLogReset installs a snapshot without resetting the Raft log.
	plantNoLogReset planted = "snapshot without resetting the log"
	// bugForgetVote does not persist votes.
	plantForgetVote planted = "vote not persisted"
	// bugSameIncarnation makes a member reuse its proposal IDs after a restart.
	plantSameIdentity planted = "proposal identity reused after restart"
	// bugDuplicateProposal lets the network duplicate a forwarded proposal.
	plantDoubleProposal planted = "forwarded proposal delivered twice"
	// bugLostEvents occasionally fails to publish the events of a revision.
	plantLostEvents planted = "events not published"
	// bugWatchOldStore does not notify watchers of an installed snapshot.
	plantWatchOldStore planted = "watchers stay on the replaced store"
	// bugNoFlush truncates the Raft log without flushing the engine.
	plantNoFlush planted = "log shortened before the engine is durable"
	// bugSplitBatch writes the applied index one batch late.
	plantSplitBatch planted = "applied index outside the batch"
	// bugDropLagging occasionally makes an unsynced watcher miss a revision.
	plantDropLagging planted = "watch dropping on a full outbox"
	// bugRecycledSegment accepts stale records in a recycled WAL segment.
	plantRecycled planted = "recycled segment replayed"
	// bugNoConfState sends snapshots without the membership.
	plantNoConf planted = "snapshot without conf state"
	// bugTornTail accepts a torn record at the end of the WAL.
	plantTornTail planted = "torn tail accepted"
	// bugStaleCompare evaluates compares on the member that received the request.
	plantStaleCompare planted = "txn compare against stale state"
	// bugReorder makes a member apply two entries in the wrong order.
	plantReorder planted = "apply order changed"
	// bugLeaseNotExtended makes a new leader keep the lease deadlines, although it has not seen the
	// keep-alives.
	plantOldClocks planted = "lease not prolonged by a new leader"
	// bugStaleCheckpoint loads an index checkpoint regardless of the engine's state.
	plantOldImage planted = "index image of another moment"
	// bugNoPeerDiscovery lets a member know only the peers in its own state machine.
	plantStrangers planted = "returning member not told of newcomers"
	// bugServeOldState makes a member serve requests before it knows that its state is current.
	plantOldState planted = "answers from before a restart's replay"
	// bugNoEngineSync makes File.Sync a no-op for the engine's files.
	plantNoDumpSync planted = "engine dump not synced"
	// bugMisdirectedEvents occasionally publishes a keyspace's events to another keyspace.
	plantMisdirected planted = "events published to another keyspace"
	// bugSnapshotOmitsKeyspaces includes only the rows of the default keyspace in a snapshot.
	plantNoKeyspaces planted = "snapshot without the rows of keyspaces"
	// bugExpiryInWrongKeyspace revokes all expired leases in the default keyspace.
	plantStrayExpiry planted = "lease revoked in another keyspace"
	// bugRemoveUnknown makes the leader of an additional group remove every member that the first group did
	// not have when the leader opened the group.
	plantUnknown planted = "group removes a member that its leader does not know yet"
	// bugRemovalOrder removes a member from the first group before the other groups.
	plantFirstFirst planted = "member removed from the first group first"
	// bugLateFreeze copies the remainder of a moving keyspace while clients are still writing.
	plantLateFreeze planted = "keyspace copied before it is frozen"
	// bugEarlySwitch switches to a restored keyspace while clients are still writing to the old one.
	plantEarlySwitch planted = "keyspace restored without the freeze"
	// bugNoRevisionGap makes a restored keyspace continue right after the revisions of its backup.
	plantNoGap planted = "keyspace restored without a gap of revisions"
	// bugPartialRestore omits part of the backup from a restore.
	plantHalfRestored planted = "keyspace restored in part"
	// bugCompactionNotReported does not tell watchers that their next revision is compacted.
	plantUntold planted = "watchers go on over a restore"
	// bugForgetRevs forgets the revisions of a deleted keyspace when its name is reused.
	plantForgetRevs planted = "revisions of a deleted keyspace forgotten"
	// bugOrphanedImports never aborts the restores and imports of members that have stopped.
	plantLeftovers planted = "unfinished restores and imports stay"
	// bugHungLeader keeps a leader with a hung disk from stepping down.
	plantHungLeader planted = "leader stays while its disk hangs"
	// bugStalledLeader keeps a leader with a stalled apply loop from stepping down.
	plantIdleLeader planted = "leader stays while it applies nothing"
	// bugLateWrites keeps retrying a forwarded proposal that cannot be sent.
	plantLateWrites planted = "writes take effect long after their clients gave up"
	// bugEndlessSnapshots truncates entries that a follower needs after its snapshot.
	plantEndlessSnapshots planted = "log shortened during a snapshot"
	// bugElectionOnDisconnect causes a leader change when a member's connections close.
	plantDeposed planted = "leader replaced when connections end"
	// bugNoAdmission lets a member without data participate immediately.
	plantUnasked planted = "empty member begins without asking"
	// bugSilentPeerIsEmpty treats an unresponsive peer as one that has never started.
	plantForgetful planted = "empty member begins while its peers are silent"
	// bugSoleMemberNoWait keeps the member that bootstrapped the cluster from waiting for peers to connect.
	plantForgetfulFirst planted = "empty first member begins anew"
	// bugStaleChanges reads the change feed of additional groups without a read barrier.
	plantStaleChanges planted = "changes read from a group that lags"
	// bugSkippedRow skips a row after a change feed response that ended in the middle of a revision.
	plantSkippedRow planted = "changes skip a row within a revision"
)

var allPlanted = []planted{
	plantNoSync, plantAckBeforeSync, plantSplitBatch, plantStaleRead, plantFollowerExpires, plantDropLagging,
	plantRecycled, plantNoConf, plantForgetVote, plantSameIdentity, plantTornTail, plantStaleCompare, plantReorder,
	plantNoLogReset, plantDoubleProposal, plantLostEvents, plantWatchOldStore, plantNoFlush, plantOldClocks, plantNoDumpSync, plantOldImage, plantStrangers, plantOldState,
	plantMisdirected, plantNoKeyspaces, plantStrayExpiry, plantUnknown, plantFirstFirst, plantLateFreeze,
	plantEarlySwitch, plantNoGap, plantHalfRestored, plantUntold, plantForgetRevs, plantLeftovers,
	plantHungLeader, plantIdleLeader, plantLateWrites, plantEndlessSnapshots, plantDeposed, plantUnasked, plantForgetful, plantForgetfulFirst,
	plantStaleChanges, plantSkippedRow,
}

// injectLogBugs implements bugNoLogReset and bugForgetVote.
func (w *world) faulty(write wal.Write) wal.Write {
	switch {
	case w.planted == plantNoLogReset:
		write.Reset = nil
	case w.planted == plantForgetVote && write.HardState != nil:
		write.HardState = &raftpb.HardState{Term: write.HardState.Term, Vote: new(uint64), Commit: write.HardState.Commit}
	}
	return write
}

// injectReorder implements bugReorder.
func (w *world) reordered(a *replica.Apply) *replica.Apply {
	if w.planted != plantReorder || len(a.Entries) < 2 || !w.chance(0.3) {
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
func (g *groupHost) misdirected(events []state.KeyspaceEvents) []state.KeyspaceEvents {
	others, w := g.machine().Keyspaces(), g.r.w
	if w.planted != plantMisdirected || len(events) == 0 || len(others) == 0 || !w.chance(0.2) {
		return events
	}
	events = slices.Clone(events)
	events[0].Keyspace = others[w.rng.IntN(len(others))]
	return events
}

// omitKeyspaces implements bugSnapshotOmitsKeyspaces.
func (g *groupHost) withoutKeyspaces(stream []byte) []byte {
	w := g.r.w
	if w.planted != plantNoKeyspaces {
		return stream
	}
	e, err := memory.Opener{FS: memdisk.New(1)}.Open("/engine")
	if err != nil {
		w.failf("open an engine: %v", err)
	}
	index, term, err := replica.ReadSnapshot(bytes.NewReader(stream), g.id, e)
	b := engine.NewBatch()
	for s := range engine.Space(engine.SpaceCount) {
		b.DeleteRange(s, engine.FirstKeyspace.Key(), engine.LocalRows.Key())
	}
	var out bytes.Buffer
	if err := errors.Join(err, e.Apply(b), replica.WriteSnapshot(&out, g.id, index, term, e), e.Close()); err != nil {
		w.failf("write another snapshot: %v", err)
	}
	return out.Bytes()
}

// removeUnknown implements bugRemoveUnknown. It is called after each Raft step.
func (g *groupHost) removeUnknown() {
	if g.r.w.planted != plantUnknown || g == g.r.first || !g.isLeader() {
		return
	}
	conf := g.machine().ConfState()
	for _, id := range slices.Concat(conf.Learners, conf.Voters) {
		if !isIn(g.known, id) {
			if _, err := g.replica.Proposals.AddChange(state.MemberChange{Kind: state.Remove, Member: state.Member{ID: id}}); err != nil {
				g.r.w.failf("propose: %v", err)
			}
			return
		}
	}
}

// TestInjectedBugs checks that the simulator finds a sample of the injected bugs, which need few seeds and
// trigger different checks. With -sim.plant, it checks that bug instead.
func TestPlanted(t *testing.T) {
	defects := []planted{plantNoSync, plantStaleRead, plantDropLagging, plantReorder, plantHungLeader}
	if *flagPlant != "" {
		defects = []planted{planted(*flagPlant)}
	}
	findPlanted(t, defects)
}

func TestSoakPlanted(t *testing.T) { findPlanted(t, allPlanted) }

// findInjectedBugs checks that each bug is found, and prints how many seeds that took.
func findPlanted(t *testing.T, defects []planted) {
	const limit = 300
	table := fmt.Sprintf("%-45s %5s  %s\n", "injected bug", "seeds", "failed check")
	for _, fault := range defects {
		seed := uint64(1)
		for ; seed <= limit; seed++ {
			if out := simulate(t, seed, fault, nil, nil); out.failure != "" {
				line, _, _ := strings.Cut(out.failure, "\n")
				table += fmt.Sprintf("%-45s %5d  %.110s\n", fault, seed, line)
				break
			}
		}
		if seed > limit {
			t.Errorf("%s: not found within %d seeds", fault, limit)
		}
	}
	t.Logf("%d injected bugs:\n%s", len(defects), table)
}
