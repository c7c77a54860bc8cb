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

// planted is a defect that the simulator builds into its own part of a member,
// or around the production code, to prove that it would be found.
type planted string

const (
	plantNone planted = ""
	// plantNoSync: the log's File.Sync does nothing.
	plantNoSync planted = "sync skipped"
	// plantAckBeforeSync: raft hears that an append is durable before it is
	// written.
	plantAckBeforeSync planted = "acknowledged before written"
	// plantStaleRead: a read is served from what is applied, without ReadIndex.
	plantStaleRead planted = "read without ReadIndex"
	// plantFollowerExpires: a member whose leadership ended goes on to expire
	// leases, in whatever term it is.
	plantFollowerExpires planted = "lease expired by a follower"
	// plantNoLogReset: a snapshot is installed and the log stays.
	plantNoLogReset planted = "snapshot without resetting the log"
	// plantForgetVote: votes are not written.
	plantForgetVote planted = "vote not persisted"
	// plantSameIdentity: every run of a member proposes under the same identity.
	plantSameIdentity planted = "proposal identity reused after restart"
	// plantDoubleProposal: the network may double a forwarded proposal.
	plantDoubleProposal planted = "forwarded proposal delivered twice"
	// plantLostEvents: now and then the events of a revision are not published.
	plantLostEvents planted = "events not published"
	// plantWatchOldStore: watchers are not told of an installed snapshot.
	plantWatchOldStore planted = "watchers stay on the replaced store"
	// plantNoFlush: the log is shortened without flushing the engine.
	plantNoFlush planted = "log shortened before the engine is durable"
	// plantSplitBatch: the applied index is written one batch late.
	plantSplitBatch planted = "applied index outside the batch"
	// plantDropLagging: now and then a watcher that lags misses a revision.
	plantDropLagging planted = "watch dropping on a full outbox"
	// plantRecycled: records from a recycled segment's earlier life verify.
	plantRecycled planted = "recycled segment replayed"
	// plantNoConf: a snapshot does not tell the members.
	plantNoConf planted = "snapshot without conf state"
	// plantTornTail: a torn record at the log's end verifies.
	plantTornTail planted = "torn tail accepted"
	// plantStaleCompare: compares are evaluated where the client asked.
	plantStaleCompare planted = "txn compare against stale state"
	// plantReorder: a member applies two entries in the wrong order.
	plantReorder planted = "apply order changed"
	// plantOldClocks: a new leader lets leases run on, although it does not know their renewals.
	plantOldClocks planted = "lease not prolonged by a new leader"
	// plantOldImage: the image of an index is used for whatever the engine holds.
	plantOldImage planted = "index image of another moment"
	// plantStrangers: a member knows only the members in its state, and nobody tells it of others.
	plantStrangers planted = "returning member not told of newcomers"
	// plantOldState: a member answers before it knows that its state is current.
	plantOldState planted = "answers from before a restart's replay"
	// plantNoDumpSync: File.Sync of the engine's files does nothing.
	plantNoDumpSync planted = "engine dump not synced"
	// plantMisdirected: now and then another keyspace gets the events of one.
	plantMisdirected planted = "events published to another keyspace"
	// plantNoKeyspaces: a snapshot has only the rows of the default keyspace.
	plantNoKeyspaces planted = "snapshot without the rows of keyspaces"
	// plantStrayExpiry: leases that have expired are revoked in the default keyspace.
	plantStrayExpiry planted = "lease revoked in another keyspace"
	// plantUnknown: the leader of a further group goes by the members that the first group had
	// when it opened the group, and removes all others.
	plantUnknown planted = "group removes a member that its leader does not know yet"
	// plantFirstFirst: a member leaves the first group before the others.
	plantFirstFirst planted = "member removed from the first group first"
	// plantLateFreeze: the rest of a keyspace that moves is copied while clients still write.
	plantLateFreeze planted = "keyspace copied before it is frozen"
	// plantEarlySwitch: a restored keyspace is put in place while clients still write to the old one.
	plantEarlySwitch planted = "keyspace restored without the freeze"
	// plantNoGap: a restored keyspace goes on after the revisions of its copy.
	plantNoGap planted = "keyspace restored without a gap of revisions"
	// plantHalfRestored: a part of the copy is left out.
	plantHalfRestored planted = "keyspace restored in part"
	// plantUntold: watchers do not hear that their next revision is compacted.
	plantUntold planted = "watchers go on over a restore"
	// plantForgetRevs: nobody knows the revisions of a deleted keyspace when its name is used again.
	plantForgetRevs planted = "revisions of a deleted keyspace forgotten"
	// plantLeftovers: nobody ends the restores and imports of members that have stopped.
	plantLeftovers planted = "unfinished restores and imports stay"
	// plantHungLeader: a leader whose disk hangs stays leader.
	plantHungLeader planted = "leader stays while its disk hangs"
	// plantIdleLeader: a leader whose applying hangs stays leader.
	plantIdleLeader planted = "leader stays while it applies nothing"
	// plantLateWrites: a forwarded proposal that cannot be sent is kept until it can.
	plantLateWrites planted = "writes take effect long after their clients gave up"
	// plantEndlessSnapshots: the log keeps nothing for followers that are sent a snapshot.
	plantEndlessSnapshots planted = "log shortened during a snapshot"
	// plantDeposed: a member whose connections end takes its peers' leadership.
	plantDeposed planted = "leader replaced when connections end"
	// plantUnasked: a member without data takes part at once.
	plantUnasked planted = "empty member begins without asking"
	// plantForgetful: a peer that is silent counts as one that has never started.
	plantForgetful planted = "empty member begins while its peers are silent"
	// plantForgetfulFirst: the member with which the cluster began does not wait for calls.
	plantForgetfulFirst planted = "empty first member begins anew"
	// plantStaleChanges: changes are read without a read barrier in the further groups.
	plantStaleChanges planted = "changes read from a group that lags"
	// plantSkippedRow: an answer that was cut within a revision goes on one row too late.
	plantSkippedRow planted = "changes skip a row within a revision"
)

// allPlanted is all of them.
var allPlanted = []planted{
	plantNoSync, plantAckBeforeSync, plantSplitBatch, plantStaleRead, plantFollowerExpires, plantDropLagging,
	plantRecycled, plantNoConf, plantForgetVote, plantSameIdentity, plantTornTail, plantStaleCompare, plantReorder,
	plantNoLogReset, plantDoubleProposal, plantLostEvents, plantWatchOldStore, plantNoFlush, plantOldClocks, plantNoDumpSync, plantOldImage, plantStrangers, plantOldState,
	plantMisdirected, plantNoKeyspaces, plantStrayExpiry, plantUnknown, plantFirstFirst, plantLateFreeze,
	plantEarlySwitch, plantNoGap, plantHalfRestored, plantUntold, plantForgetRevs, plantLeftovers,
	plantHungLeader, plantIdleLeader, plantLateWrites, plantEndlessSnapshots, plantDeposed, plantUnasked, plantForgetful, plantForgetfulFirst,
	plantStaleChanges, plantSkippedRow,
}

// faulty builds the planted defects of the log into a write.
func (w *world) faulty(write wal.Write) wal.Write {
	switch {
	case w.planted == plantNoLogReset:
		write.Reset = nil
	case w.planted == plantForgetVote && write.HardState != nil:
		write.HardState = &raftpb.HardState{Term: write.HardState.Term, Vote: new(uint64), Commit: write.HardState.Commit}
	}
	return write
}

// reordered builds the planted defect of the applier in.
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

// misdirected builds the planted defect of events of keyspaces in.
func (g *groupHost) misdirected(events []state.KeyspaceEvents) []state.KeyspaceEvents {
	others, w := g.machine().Keyspaces(), g.r.w
	if w.planted != plantMisdirected || len(events) == 0 || len(others) == 0 || !w.chance(0.2) {
		return events
	}
	events = slices.Clone(events)
	events[0].Keyspace = others[w.rng.IntN(len(others))]
	return events
}

// withoutKeyspaces builds the planted defect of snapshots in.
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

// removeUnknown builds the planted defect of a further group's members in, after a turn of raft.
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

// TestPlanted checks that the simulator finds a sample of the defects, which need few seeds and
// trigger different checks. With -sim.plant, it checks that defect instead.
func TestPlanted(t *testing.T) {
	defects := []planted{plantNoSync, plantStaleRead, plantDropLagging, plantReorder, plantHungLeader}
	if *flagPlant != "" {
		defects = []planted{planted(*flagPlant)}
	}
	findPlanted(t, defects)
}

func TestSoakPlanted(t *testing.T) { findPlanted(t, allPlanted) }

// findPlanted checks that each defect is found, and prints after how many seeds.
func findPlanted(t *testing.T, defects []planted) {
	const limit = 300
	table := fmt.Sprintf("%-45s %5s  %s\n", "planted defect", "seeds", "what found it")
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
			t.Errorf("%s: %d seeds do not find it", fault, limit)
		}
	}
	t.Logf("%d defects:\n%s", len(defects), table)
}
