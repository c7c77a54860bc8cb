package node

import (
	"context"
	"errors"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// stopAndWipe stops a member and removes its data.
func stopAndWipe(t *testing.T, n *Node) {
	t.Helper()
	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(n.cfg.DataDir); err != nil {
		t.Fatal(err)
	}
}

// listenSilently accepts connections at a URL and never responds.
func listenSilently(t *testing.T, u url.URL) {
	t.Helper()
	l, err := net.Listen("tcp", u.Host)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
}

func wantDataLostError(t *testing.T, err error) {
	t.Helper()
	var exitErr *exit.Error
	if !errors.As(err, &exitErr) || exitErr.Code != exit.DataLost ||
		!strings.Contains(err.Error(), "has started before and its data is gone") {
		t.Fatalf("the member without its data ends with %v", err)
	}
}

// A member with an empty data directory does not join Raft until its peers confirm that it has never started
// before. A peer that accepts the connection but never responds is not a confirmation.
func TestEmptyMemberWaitsForPeerConfirmation(t *testing.T) {
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		configs := threeConfigs(t)
		for i := range configs {
			configs[i].StorageEngine, configs[i].ElectionTimeoutMillis = engine, 500
		}
		nodes := startReady(t, configs...)
		stopAndWipe(t, nodes[1])
		for _, n := range []*Node{nodes[0], nodes[2]} {
			if err := n.Stop(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		listenSilently(t, configs[0].ListenPeerURLs[0])
		empty, err := Start(t.Context(), configs[1])
		if err != nil {
			t.Fatal(err)
		}
		// The member has failed as expected, so Stop's error is ignored.
		defer func() { _ = empty.Stop(context.Background()) }()
		if s := empty.firstGroupDriver.Status(); s.LeaderID != 0 || s.Term != 1 {
			t.Errorf("it takes part before anybody has answered: %+v", s)
		}
		behind, err := Start(t.Context(), configs[2])
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = behind.Stop(context.Background()) }()
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		wantDataLostError(t, empty.Wait(ctx))
		if s := behind.firstGroupDriver.Status(); s.LeaderID != 0 {
			t.Errorf("an empty member has helped to elect %x", s.LeaderID)
		}
	})
}

// Two members that have lost their data form a majority, but must not bootstrap a second history. The member
// that has the data always responds last, because it first waits for a leader.
func TestEmptyMajorityWaitsForTheMemberWithData(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	nodes := startReady(t, configs...)
	stopAndWipe(t, nodes[0])
	stopAndWipe(t, nodes[1])
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	errs := make(chan error, 2)
	for _, c := range configs[:2] {
		go func() {
			empty, err := Start(ctx, c)
			if err == nil {
				err = empty.Wait(ctx)
				_ = empty.Stop(context.Background()) // The error of Wait is the one that matters.
			}
			errs <- err
		}()
	}
	for _, err := range []error{<-errs, <-errs} {
		wantDataLostError(t, err)
	}
}

// startGrownCluster starts a single-member cluster and then adds two members.
func startGrownCluster(t *testing.T, engine string) []*Node {
	t.Helper()
	configs := threeConfigs(t)
	for i := range configs {
		// The strict check would reject adding members this quickly.
		configs[i].StorageEngine, configs[i].StrictReconfigCheck = engine, false
	}
	first := configs[0].Name + "=" + configs[0].AdvertisePeerURLs[0].String()
	configs[0].InitialCluster = first
	nodes := startReady(t, configs[0])
	c := clientOf(t, configs[0].ListenClientURLs[0].Host)
	for _, config := range configs[1:] {
		if _, err := c.MemberAdd(t.Context(), []string{config.AdvertisePeerURLs[0].String()}); err != nil {
			t.Fatal(err)
		}
		first += "," + config.Name + "=" + config.AdvertisePeerURLs[0].String()
		config.InitialCluster, config.InitialClusterState = first, "existing"
		nodes = append(nodes, startReady(t, config)...)
	}
	return nodes
}

// A member that bootstrapped a single-member cluster knows no peers. If it has lost its data, requests from
// the members that joined it reveal that.
func TestEmptyFirstMemberDetectsDataLoss(t *testing.T) {
	t.Parallel()
	eachEngine(t, func(t *testing.T, engine string) {
		nodes := startGrownCluster(t, engine)
		stopAndWipe(t, nodes[0])
		empty, err := Start(t.Context(), *nodes[0].cfg)
		if err == nil { // On a busy machine, the peers' requests may arrive after Start has returned.
			ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
			defer cancel()
			err = empty.Wait(ctx)
			_ = empty.Stop(ctx) // The member has failed as expected, so Stop's error is ignored.
		}
		wantDataLostError(t, err)
	})
}

// A member that bootstrapped a single-member cluster and then lost its data bootstraps again if the members
// that joined it are down. Their requests stop it later, and it refuses to start again.
func TestEmptyFirstMemberDetectsDataLossLater(t *testing.T) {
	t.Parallel()
	nodes := startGrownCluster(t, "memory")
	for _, n := range nodes[1:] {
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	stopAndWipe(t, nodes[0])
	again := startReady(t, *nodes[0].cfg)[0]
	if err := again.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	again = startReady(t, *nodes[0].cfg)[0]
	other, err := Start(t.Context(), *nodes[1].cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = other.Stop(context.Background()) }()
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	wantDataLostError(t, again.Wait(ctx))
	_ = again.Stop(ctx) // The member has failed as expected, so Stop's error is ignored.
	_, err = Start(ctx, *again.cfg)
	wantDataLostError(t, err)
}

// A member with an empty data directory finds a peer whose address has changed since the member was
// configured, because that peer contacts it from the new address.
func TestEmptyMemberFindsMovedPeer(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	nodes := startReady(t, configs...)
	moved := configs[2]
	moved.ListenPeerURLs = []url.URL{freeURL()}
	moved.AdvertisePeerURLs = moved.ListenPeerURLs
	_, id, err := nodes[2].dataDir.Metadata().ParseClusterAndMemberID()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := clientOf(t, configs[0].ListenClientURLs[0].Host).
		MemberUpdate(t.Context(), id, config.URLStrings(moved.AdvertisePeerURLs)); err != nil {
		t.Fatal(err)
	}
	if err := nodes[2].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	startReady(t, moved)
	stopAndWipe(t, nodes[1])
	if err := nodes[0].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	empty, err := Start(t.Context(), configs[1])
	if err == nil {
		// The member has failed as expected, so Stop's error is ignored.
		defer func() { _ = empty.Stop(context.Background()) }()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		err = empty.Wait(ctx)
	}
	wantDataLostError(t, err)
}

// The member's WAL and engine files were deleted to get a fresh copy of the data, but its MARKER file was
// kept.
func TestMemberWithNothingButItsMarker(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	nodes := startReady(t, configs...)
	if err := nodes[1].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"log", "engine"} {
		if err := os.RemoveAll(filepath.Join(configs[1].DataDir, dir)); err != nil {
			t.Fatal(err)
		}
	}
	empty, err := Start(t.Context(), configs[1])
	if err == nil {
		_ = empty.Stop(context.Background())
	}
	wantDataLostError(t, err)
}

// A member joined and was stopped before it received its initial state. Its configuration names no other
// member that could send it.
func TestMemberWithoutStateOrPeers(t *testing.T) {
	t.Parallel()
	c := memoryConfig(t)
	d, err := datadir.Open(disk.OS(), c.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(d.WriteMetadata(datadir.MemberMetadata{
		FeatureLevel: int(state.FeatureLevelInitial), StorageEngine: config.EngineMemory, ClusterID: "1",
		MemberID: "1", IsInitialized: true, StartCount: 1,
	}), d.Close()); err != nil {
		t.Fatal(err)
	}
	var exitErr *exit.Error
	if _, err := Start(t.Context(), c); !errors.As(err, &exitErr) || exitErr.Code != exit.DataLost {
		t.Errorf("the start ends with %v", err)
	}
}

// A new member does not force a new cluster, even if its configuration still has the --force-new-cluster-once
// value of an earlier recovery.
func TestNewMemberDoesNotForce(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	configs[1].ForceNewClusterToken = "after-the-fire"
	nodes := startReady(t, configs...)
	if err := nodes[1].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	again := startReady(t, configs[1])[0]
	if n := len(again.firstGroupDriver.Machine().Members()); n != 3 {
		t.Errorf("after its second start, the cluster has %d members", n)
	}
}

// A member that was restored from a backup does not force a new cluster, even if its configuration still has
// the --force-new-cluster-once value of an earlier recovery.
func TestRestoredMemberDoesNotForce(t *testing.T) {
	t.Parallel()
	configs, file := threeConfigs(t), emptySnapshot(t)
	configs[1].ForceNewClusterToken = "after-the-fire"
	for _, c := range configs {
		if err := storage.Restore(t.Context(), c, storage.RestoreOptions{SnapshotPath: file}); err != nil {
			t.Fatal(err)
		}
	}
	restored := startReady(t, configs...)[1]
	if n := len(restored.firstGroupDriver.Machine().Members()); n != 3 {
		t.Errorf("after its first start, the cluster has %d members", n)
	}
	if m := restored.dataDir.Metadata(); shouldForceNewCluster(restored.cfg, m) {
		t.Errorf("the next start forces a new cluster; the marker is %+v", m)
	}
}

// The peers' logs may contain proposals from before a member lost its data. The member must not mistake them
// for its own.
func TestEmptyMemberIsANewIncarnation(t *testing.T) {
	t.Parallel()
	c := threeConfigs(t)[0]
	c.InitialCluster = ""
	first := startReady(t, c)[0]
	stopAndWipe(t, first)
	second := startReady(t, c)[0]
	stopAndWipe(t, second)
	if i := first.dataDir.Metadata().IncarnationID(); i == second.dataDir.Metadata().IncarnationID() {
		t.Errorf("the member proposes as %x again", i)
	}
}

// An older version preserves StartCount in the MARKER file but drops RandomEpoch. The next start of this
// version must choose a new RandomEpoch.
func TestIncarnationAfterAnOlderVersion(t *testing.T) {
	t.Parallel()
	c := threeConfigs(t)[0]
	c.InitialCluster = ""
	n := startReady(t, c)[0]
	if err := n.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	d, err := datadir.Open(disk.OS(), c.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	older := d.Metadata()
	older.RandomEpoch = 0
	if err := errors.Join(d.WriteMetadata(older), d.Close()); err != nil {
		t.Fatal(err)
	}
	if m := startReady(t, c)[0].dataDir.Metadata(); m.RandomEpoch == 0 || m.StartCount != older.StartCount+1 {
		t.Errorf("the marker has epoch %d and %d starts", m.RandomEpoch, m.StartCount)
	}
}

// A request from an unknown member may arrive long after a single-member cluster has started. The receiver
// then stops but keeps its data, because only an administrator can decide whether that data is correct.
func TestRequestFromUnknownMember(t *testing.T) {
	t.Parallel()
	c := threeConfigs(t)[0]
	c.InitialCluster = ""
	n := startReady(t, c)[0]
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	n.recordPeerRequest(0xabc, []string{"http://127.0.0.1:1"})
	wantDataLostError(t, n.Wait(ctx))
	_ = n.Stop(ctx) // The member has failed as expected, so Stop's error is ignored.
	_, err := Start(ctx, c)
	wantDataLostError(t, err)
	c.ForceNewCluster = true
	n = startReady(t, c)[0]
	if err := n.Stop(ctx); err != nil {
		t.Fatal(err)
	}
	c.ForceNewCluster = false
	startReady(t, c)
}

// A member's first request may arrive after the member was removed. It must not stop the receiver.
func TestRequestFromRemovedMember(t *testing.T) {
	t.Parallel()
	c := threeConfigs(t)[0]
	c.InitialCluster = ""
	n := startReady(t, c)[0]
	client := clientOf(t, c.ListenClientURLs[0].Host)
	added, err := client.MemberAddAsLearner(t.Context(), []string{"http://127.0.0.1:1"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.MemberRemove(t.Context(), added.Member.ID); err != nil {
		t.Fatal(err)
	}
	n.recordPeerRequest(added.Member.ID, added.Member.PeerURLs)
	if err := n.firstGroupDriver.Err(); err != nil {
		t.Errorf("the only member stops: %v", err)
	}
}

// The first of two voters cannot reach the second, which was started with a wrong address. No quorum could
// remove the second voter, so it may restart with an empty data directory.
func TestSecondVoterRejoinsEmpty(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	second := configs[1]
	configs[0].InitialCluster = configs[0].Name + "=" + configs[0].AdvertisePeerURLs[0].String()
	second.InitialCluster, second.InitialClusterState =
		configs[0].InitialCluster+","+second.Name+"="+second.AdvertisePeerURLs[0].String(), "existing"
	first := startReady(t, configs[0])[0]
	added, err := clientOf(t, configs[0].ListenClientURLs[0].Host).MemberAdd(t.Context(), config.URLStrings(second.AdvertisePeerURLs))
	if err != nil {
		t.Fatal(err)
	}
	wrong := second
	wrong.ListenPeerURLs = []url.URL{freeURL()}
	unreachable, err := Start(t.Context(), wrong)
	if err != nil {
		t.Fatal(err)
	}
	until(t, "the second voter calls the first one", func() bool { return first.seenPeers.has(added.Member.ID) })
	stopAndWipe(t, unreachable)
	startReady(t, second)
}

// A learner may lose its data before it has published its name. It may start again, unless the leader knows
// that it had entries.
func TestLearnerThatLostItsData(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	learner := configs[1]
	configs[0].InitialCluster = configs[0].Name + "=" + configs[0].AdvertisePeerURLs[0].String()
	learner.InitialCluster, learner.InitialClusterState =
		configs[0].InitialCluster+","+learner.Name+"="+learner.AdvertisePeerURLs[0].String(), "existing"
	first := startReady(t, configs[0])[0]
	if _, err := clientOf(t, configs[0].ListenClientURLs[0].Host).
		MemberAddAsLearner(t.Context(), config.URLStrings(learner.AdvertisePeerURLs)); err != nil {
		t.Fatal(err)
	}
	unreachable := learner
	// The real leader must not reach the learner: the test sends its messages.
	unreachable.ListenPeerURLs = []url.URL{freeURL()}
	n, err := Start(t.Context(), unreachable)
	if err != nil {
		t.Fatal(err)
	}
	leader := first.firstGroupDriver.Status()
	hear := func(commit uint64) {
		n.firstGroupDriver.ReceiveMessage(&raftpb.Message{
			Type: raftpb.MsgHeartbeat.Enum(), From: &leader.ID, To: proto.Uint64(n.firstGroupDriver.Status().ID),
			Term: &leader.Term, Commit: &commit,
		})
	}
	hear(0)
	until(t, "the learner follows the leader", func() bool { return n.firstGroupDriver.Status().LeaderID == leader.ID })
	if err := n.firstGroupDriver.Err(); err != nil {
		t.Errorf("a learner that never had anything: %v", err)
	}
	hear(5)
	wantDataLostError(t, n.Wait(t.Context()))
	_ = n.Stop(t.Context()) // The member has failed as expected, so Stop's error is ignored.
}
