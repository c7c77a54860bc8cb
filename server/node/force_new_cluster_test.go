package node

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/discovery"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// oneOfThree creates the data directory of one member of a three-member cluster with three Raft groups.
func oneOfThree(t *testing.T) *memdisk.FS {
	t.Helper()
	groups := []state.Command{state.NewAddGroupCommand(2), state.NewAddGroupCommand(3)}
	return stored(t, []uint64{1, 2, 3}, state.Entry{Index: 2, Term: 1, Commands: groups})
}

// stored returns an in-memory disk with the data directory of member 1 after it has applied entries. first
// lists the IDs of the initial members.
func stored(t *testing.T, first []uint64, entries ...state.Entry) *memdisk.FS {
	t.Helper()
	d := memdisk.New(1)
	n := onDisk(t, d, "")
	id := discovery.MemberIdentity{ClusterID: 7, MemberID: 1}
	for _, i := range first {
		id.InitialMembers = append(id.InitialMembers,
			state.Member{ID: i, Name: fmt.Sprint("m", i), PeerURLs: []string{fmt.Sprint("http://127.0.0.1:", i)}})
	}
	m := datadir.MemberMetadata{
		FeatureLevel: int(state.MaxSupportedFeatureLevel), StorageEngine: config.EngineMemory, ClusterID: "7", MemberID: "1",
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(n.dataDir.WriteMetadata(m))
	check(n.storage.Open())
	check(n.storage.Bootstrap(id))
	_, err := n.storage.FirstGroupStateMachine().Apply(entries)
	check(err)
	_, err = n.storage.FirstGroupStateMachine().Flush()
	check(err)
	m.IsInitialized, m.StartCount = true, 1
	check(n.dataDir.WriteMetadata(m))
	check(n.storage.Close())
	check(d.SyncDir(".")) // Sync the parent, or the data directory itself would be lost in a crash.
	return d
}

// onDisk opens the data directory on d as a start with --force-new-cluster-once=word does.
func onDisk(t *testing.T, d *memdisk.FS, word string) *Node {
	t.Helper()
	c := config.Default()
	c.DataDir, c.StorageEngine, c.ForceNewClusterToken, c.Logger = "data", config.EngineMemory, word, slog.New(slog.DiscardHandler)
	n := newNode(&c)
	dir, err := datadir.Open(d, c.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	n.attachDataDir(dir)
	return n
}

// votersOf starts a member as far as possible without its peers, and returns the voters of each group.
func votersOf(t *testing.T, d *memdisk.FS, word string) (all [][]uint64) {
	t.Helper()
	n := onDisk(t, d, word)
	if err := n.recoverOrBootstrap(t.Context(), peer.Dialer{}); err != nil {
		t.Fatal(err)
	}
	all = append(all, n.initialStateMachine.ConfState().Voters)
	for _, i := range n.initialStateMachine.AdditionalGroups() {
		g, err := n.storage.OpenGroup(i)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, g.Machine().ConfState().Voters)
	}
	if err := n.storage.Close(); err != nil {
		t.Fatal(err)
	}
	return all
}

// expectRevisions starts a member like votersOf, and checks the revision of the default keyspace and of all
// keyspaces in other groups. It returns the number of those keyspaces.
func expectRevisions(t *testing.T, d *memdisk.FS, word string, want int64) (count int) {
	t.Helper()
	n := onDisk(t, d, word)
	if err := n.recoverOrBootstrap(t.Context(), peer.Dialer{}); err != nil {
		t.Fatal(err)
	}
	all := []*state.Keyspace{n.initialStateMachine.Keyspace}
	for _, i := range n.initialStateMachine.AdditionalGroups() {
		g, err := n.storage.OpenGroup(i)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, g.Machine().Keyspaces()...)
	}
	for _, k := range all {
		if rev := k.KV().Rev(); rev != want {
			t.Errorf("keyspace %d is at revision %d, want %d", k.ID(), rev, want)
		}
	}
	if err := n.storage.Close(); err != nil {
		t.Fatal(err)
	}
	return len(all) - 1
}

// The power fails at each disk operation of a start that forces a new cluster, and the member is forced again.
func TestSoakForceBumpsRevisionsOnceDespitePowerFailures(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	self := state.Member{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}}
	joined := state.Entry{Index: 3, Term: 1, MemberChange: &state.MemberChange{Kind: state.AddVoter, Member: self}}
	groups := state.Entry{Index: 2, Term: 1, Commands: []state.Command{
		state.NewAddGroupCommand(2), state.NewCreateKeyspaceInGroupCommand(2, "a", state.KeyspaceSettings{}, false),
	}}
	for name, c := range map[string]struct {
		base      *memdisk.FS
		keyspaces int
	}{
		"one group":            {stored(t, []uint64{1, 2, 3}), 0},
		"two groups":           {stored(t, []uint64{1, 2, 3}, groups), 1},
		"a group without data": {stored(t, []uint64{2, 3}, groups, joined), 1},
	} {
		for operations, done := 0, false; !done; operations++ {
			d := c.base.Clone(uint64(operations))
			n := onDisk(t, d, "word")
			d.CrashAfterOperations(operations)
			err := n.recoverOrBootstrap(t.Context(), peer.Dialer{})
			if done = err == nil; !done && !errors.Is(err, memdisk.ErrCrashed) {
				t.Fatal(err)
			}
			_ = n.storage.Close() // Close is expected to fail after the simulated power failure.
			d.Crash()
			got := expectRevisions(t, d, "again", 1+state.ForcedClusterRevisionBump)
			if got != c.keyspaces || t.Failed() {
				t.Fatalf("%s, after %d operations: %d keyspaces", name, operations, got)
			}
		}
	}
}

// TestForceSurvivesPowerFailures cuts the power at each disk operation of a start that forces a new cluster.
// After a restart without the flag, either all groups have the old members or all have only this member.
func TestForceSurvivesPowerFailures(t *testing.T) {
	t.Parallel()
	base := oneOfThree(t)
	before, after := 0, 0
	for operations := 0; ; operations++ {
		d := base.Clone(uint64(operations))
		n := onDisk(t, d, "word")
		d.CrashAfterOperations(operations)
		err := n.recoverOrBootstrap(t.Context(), peer.Dialer{})
		if err != nil && !errors.Is(err, memdisk.ErrCrashed) {
			t.Fatal(err)
		}
		_ = n.storage.Close() // Close is expected to fail after the simulated power failure.
		d.Crash()
		groups := votersOf(t, d, "")
		if len(groups) != 3 || !slices.Equal(groups[1], groups[0]) || !slices.Equal(groups[2], groups[0]) {
			t.Fatalf("after %d operations the groups have the voters %v", operations, groups)
		}
		if len(groups[0]) == 3 {
			before++
		} else {
			after++
		}
		if err == nil {
			if len(groups[0]) != 1 {
				t.Errorf("in the end the groups have the voters %v", groups)
			}
			break
		}
	}
	if before == 0 || after < 10 {
		t.Errorf("%d starts found the old members, and %d the new one: the power is not cut where it matters", before, after)
	}
}

// When the other members are lost, the surviving member may have received the data of only the first Raft
// group. After it forces a new cluster, the other group starts empty.
func TestForceWithoutAGroupsData(t *testing.T) {
	joined := state.MemberChange{Kind: state.AddVoter, Member: state.Member{ID: 1, PeerURLs: []string{"http://127.0.0.1:1"}}}
	d := stored(t, []uint64{2, 3},
		state.Entry{Index: 2, Term: 1, Commands: []state.Command{state.NewAddGroupCommand(2)}},
		state.Entry{Index: 3, Term: 1, MemberChange: &joined})
	if got := votersOf(t, d, ""); len(got[1]) != 0 {
		t.Fatalf("the member has group 2 with the voters %v before anybody sent it", got[1])
	}
	for _, word := range []string{"word", ""} {
		if got := votersOf(t, d, word); !slices.Equal(got[0], []uint64{1}) || !slices.Equal(got[1], []uint64{1}) {
			t.Errorf("started with the word %q, the groups have the voters %v", word, got)
		}
	}
}

// A --force-new-cluster-once token takes effect only once, even if --force-new-cluster was used in between.
func TestForceTokenTakesEffectOnce(t *testing.T) {
	d := oneOfThree(t)
	votersOf(t, d, "word")
	n := onDisk(t, d, "")
	n.cfg.ForceNewCluster = true
	if err := errors.Join(n.recoverOrBootstrap(t.Context(), peer.Dialer{}), n.storage.Close()); err != nil {
		t.Fatal(err)
	}
	n = onDisk(t, d, "word")
	if m := n.dataDir.Metadata(); m.ForceNewClusterToken != "word" || m.ForceNewClusterPending || shouldForceNewCluster(n.cfg, m) {
		t.Errorf("the marker is %+v", m)
	}
	if err := n.storage.Close(); err != nil {
		t.Fatal(err)
	}
}

// After the last surviving member of three forces a new cluster, it serves the keyspaces of all Raft groups.
func TestForceCoversAllGroups(t *testing.T) {
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		configs := engineConfigs(t, engine)
		nodes := startReady(t, configs...)
		addGroups(t, nodes[0], 3)
		last := nodes[2]
		for id := 1; id <= 3; id++ {
			until(t, "the last member has all keyspaces", func() bool { return valueIn(t, last, fmt.Sprint("g", id), "k") == "v" })
		}
		for _, n := range nodes {
			if err := n.Stop(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		configs[2].ForceNewClusterToken = "word"
		n := startReady(t, configs[2])[0]
		for id := 1; id <= 3; id++ {
			name := fmt.Sprint("g", id)
			until(t, "the keyspaces are there", func() bool { return valueIn(t, n, name, "k") == "v" })
			putIn(t, n, name, "k", "new")
		}
		for _, h := range n.raftGroups.Drivers() {
			if c := h.Machine().ConfState(); len(c.Voters)+len(c.Learners) != 1 {
				t.Errorf("group %d has the members %v", h.Machine().Group(), c)
			}
		}
	})
}

// missedID is the ID of a keyspace that exists in Raft group 2 but is missing from the first group's keyspace
// catalog.
const missedID = state.KeyspaceID(engine.FirstKeyspacePrefix) + 16

// A member that forces a new cluster may lack the latest entries of the first Raft group but have those of
// another group. A keyspace that only the other group knows is kept, and no new keyspace gets its ID or its
// data. The test simulates a power failure at each disk operation of the start.
func TestSoakForceKeepsAKeyspaceThatTheFirstGroupMissed(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	for _, level := range []state.FeatureLevel{state.FeatureLevelRaftGroups, state.MaxSupportedFeatureLevel} {
		base := oneThatMissedAKeyspace(t, level)
		for operations, done := 0, false; !done; operations++ {
			d := base.Clone(uint64(operations))
			n := onDisk(t, d, "word")
			d.CrashAfterOperations(operations)
			err := n.recoverOrBootstrap(t.Context(), peer.Dialer{})
			if done = err == nil; !done && !errors.Is(err, memdisk.ErrCrashed) {
				t.Fatal(err)
			}
			_ = n.storage.Close() // Close is expected to fail after the simulated power failure.
			d.Crash()
			if voters := votersOf(t, d, "")[0]; len(voters) == 1 {
				checkMissed(t, d)
			} else if done {
				t.Errorf("in the end the first group has the voters %v", voters)
			}
			if t.Failed() {
				t.Fatalf("at level %d, after %d operations", level, operations)
			}
		}
	}
}

func oneThatMissedAKeyspace(t *testing.T, level state.FeatureLevel) *memdisk.FS {
	t.Helper()
	d := stored(t, []uint64{1, 2, 3}, state.Entry{
		Index: 2, Term: 1,
		Commands: []state.Command{state.NewAddGroupCommand(2), state.NewRaiseFeatureLevelCommand(level, []uint64{1, 2, 3})},
	})
	n := onDisk(t, d, "")
	if err := n.recoverOrBootstrap(t.Context(), peer.Dialer{}); err != nil {
		t.Fatal(err)
	}
	g, err := n.storage.OpenGroup(n.initialStateMachine.AdditionalGroups()[0])
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range []state.Command{
		state.NewRemovePlacementCommand(900, missedID-1),
		state.NewPlaceKeyspaceCommand(900, &state.KeyspaceInfo{ID: missedID, Name: "missed"}),
	} {
		out, err := g.Machine().Apply([]state.Entry{{Index: uint64(i) + 2, Term: 1, Commands: []state.Command{c}}})
		if err != nil || out.EntryResults[0].CommandResults[0].Err != nil {
			t.Fatal(out, err)
		}
	}
	if _, err := g.Machine().Flush(); errors.Join(err, n.storage.Close()) != nil {
		t.Fatal(err)
	}
	return d
}

// checkMissed checks that, after a new cluster was forced, the surviving member has kept the keyspace
// missedID.
func checkMissed(t *testing.T, d *memdisk.FS) {
	t.Helper()
	n := onDisk(t, d, "")
	if err := n.recoverOrBootstrap(t.Context(), peer.Dialer{}); err != nil {
		t.Fatal(err)
	}
	first := n.initialStateMachine
	if k := first.SoftDeletedKeyspaceByID(missedID); k == nil || k.Info().Name != "missed" || k.Info().Group != 2 ||
		first.IsPermanentlyDeleted(missedID) {
		t.Errorf("the keyspace is lost: %+v", k)
	}
	g, err := n.storage.OpenGroup(first.AdditionalGroups()[0])
	if err != nil {
		t.Fatal(err)
	}
	index, term := first.AppliedIndexAndTerm()
	if at := g.Machine().MinPlacementIndex(); at > index {
		t.Errorf("group 2 accepts no keyspace before index %d of the first group, which is at %d", at, index)
	}
	create := state.NewCreateKeyspaceInGroupCommand(2, "new", state.KeyspaceSettings{}, false)
	out, err := first.Apply([]state.Entry{{Index: index + 1, Term: term, Commands: []state.Command{create}}})
	if err != nil || state.CreatedKeyspaceID(out.EntryResults[0].CommandResults[0]) <= missedID {
		t.Errorf("a new keyspace gets the ID of an old one: %+v, %v", out, err)
	}
	if err := n.storage.Close(); err != nil {
		t.Fatal(err)
	}
}
