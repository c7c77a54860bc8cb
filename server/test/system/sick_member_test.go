package system

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"

	"metastore.io/metastore/hack/test/fault"
	"metastore.io/metastore/server/test/system/member"
)

// Watches that require a leader wait for the election that follows a crash. A paused voter prolongs that election.
func TestWatchesSurviveLeaderCrash(t *testing.T) {
	t.Parallel()
	members := member.StartCluster(t, member.StorageEngines()[0], 3, slowElectionFlags...)
	leader := member.Leader(t, members)
	followers := member.AllExcept(members, leader)
	survivor, paused := followers[0], followers[1]
	ctx := member.ContextWithTimeout(t, time.Minute)
	c := member.Connect(t, leader)
	resumed := openWatch(clientv3.WithRequireLeader(ctx), t, c)
	c.SetEndpoints(leader.ClientAddr, survivor.ClientAddr)

	paused.Signal(syscall.SIGSTOP)
	leader.Kill()
	direct := member.Connect(t, survivor)
	awaitNoLeader(ctx, t, direct)
	// The first watch may have resumed before the survivor noticed the crash. This one arrives during the election.
	late := must(pb.NewWatchClient(direct.ActiveConnection()).Watch(clientv3.WithRequireLeader(ctx)))(t)
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}
	_ = late.Send(&pb.WatchRequest{RequestUnion: create})      // Recv returns the stream's error.
	must(direct.Get(ctx, "k", clientv3.WithSerializable()))(t) // a round trip on the same connection
	paused.Signal(syscall.SIGCONT)

	if r, err := late.Recv(); err != nil || r.Canceled {
		t.Fatalf("a watch during the election got %v, %v", r, err)
	}
	must(direct.Put(ctx, "k", "v"))(t)
	expectVersions(t, resumed, 1)
}

func TestCutOffFollowerRedirectsClients(t *testing.T) {
	t.Parallel()
	members, follower, cutOff := startWithFollowerToCutOff(t)
	ctx := member.ContextWithTimeout(t, time.Minute)
	followerID := member.ID(t, follower)
	// The client learns of the other members only once its streams are open on the follower.
	c := member.Connect(t, follower)
	watch := openWatch(ctx, t, c)
	lease := must(c.Grant(ctx, 24))(t)
	renewals := must(c.KeepAlive(clientv3.WithRequireLeader(ctx), lease.ID))(t) // "no leader" would close the channel
	<-renewals
	c.SetEndpoints(members[0].ClientAddr, members[1].ClientAddr, members[2].ClientAddr)
	pinned, heal := cutOff(ctx)

	const requests = 6 // Round robin sends some of each kind to the follower.
	for range requests {
		must(c.Put(ctx, "k", "v"))(t)
	}
	for range requests {
		expectVersion(ctx, t, c, requests)
	}
	for servedBy := followerID; servedBy == followerID; {
		r, ok := <-renewals
		if !ok {
			t.Fatal("the keep-alives have ended")
		}
		servedBy = r.MemberId
	}

	must(pinned.Get(ctx, "k", clientv3.WithSerializable()))(t)
	must(pinned.Status(ctx, follower.ClientAddr))(t)
	if err := takeSnapshot(ctx, pinned); err != nil {
		t.Errorf("snapshot: %v", err)
	}
	if _, err := pinned.Put(clientv3.WithRequireLeader(ctx), "k", "v"); !errors.Is(err, rpctypes.ErrNoLeader) {
		t.Errorf("a put that requires a leader got %v", err)
	}
	if r := <-pinned.Watch(clientv3.WithRequireLeader(ctx), "k"); !errors.Is(r.Err(), rpctypes.ErrNoLeader) {
		t.Errorf("a watch that requires a leader got %v", r.Err())
	}

	// Like etcd's gRPC proxy, a plain gRPC client does not say that it retries.
	plain := must(grpc.NewClient(follower.ClientAddr, grpc.WithTransportCredentials(insecure.NewCredentials())))(t)
	defer plain.Close()
	member.Eventually(t, time.Minute, func() error {
		_, err := pb.NewKVClient(plain).Range(member.ContextWithTimeout(t, time.Second), &pb.RangeRequest{Key: []byte("k")})
		if !strings.Contains(fmt.Sprint(err), "there is no connection available") {
			return fmt.Errorf("a plain client got %w", err)
		}
		return nil
	})

	heal()
	expectVersions(t, watch, requests) // A watch that requires no leader stays.
	must(pinned.Put(ctx, "k", "v"))(t) // It follows any proposal that the follower has kept.
	expectVersion(ctx, t, pinned, requests+1)
}

func TestCutOffFollowerRedirectsLogins(t *testing.T) {
	t.Parallel()
	members, follower, cutOff := startWithFollowerToCutOff(t, "--bcrypt-cost=4")
	ctx := member.ContextWithTimeout(t, time.Minute)
	c := member.Connect(t, members...)
	cutOff(ctx)
	member.EnableAuth(t, member.Connect(t, member.AllExcept(members, follower)...))
	for range 2 * len(members) {
		must(c.Authenticate(ctx, "root", "top"))(t)
	}
}

func TestCutOffFollowerKeepsClientsWithoutRedirects(t *testing.T) {
	t.Parallel()
	members, follower, cutOff := startWithFollowerToCutOff(t, "--redirect-clients=false")
	ctx := member.ContextWithTimeout(t, time.Minute)
	c, _ := cutOff(ctx)
	c.SetEndpoints(follower.ClientAddr, member.AllExcept(members, follower)[0].ClientAddr)
	member.Eventually(t, member.RequestTimeout, func() error { return errOnly(c.Put(clientv3.WithRequireLeader(ctx), "k", "v")) })
	for range 10 {
		if _, err := c.Put(member.ContextWithTimeout(t, 2*time.Second), "k", "v"); err != nil {
			if !errors.Is(err, context.DeadlineExceeded) && !strings.Contains(err.Error(), "deadline") {
				t.Errorf("got %v, want a timeout", err)
			}
			return
		}
	}
	t.Error("no put waited on the follower")
}

func TestMemberHoldsClientsWhileItCatchesUp(t *testing.T) {
	t.Parallel()
	members := member.NewCluster(t, member.StorageEngines()[0], 3, "--snapshot-count=20", "--snapshot-catchup-entries=10")
	links := connectByRelays(t, members)
	member.StartAll(members)
	ctx := member.ContextWithTimeout(t, 2*time.Minute)
	leader := member.Leader(t, members)
	late := member.AllExcept(members, leader)[0]
	late.Kill()
	c := member.Connect(t, leader)
	for range 100 {
		value := make([]byte, 30<<10)
		must(rand.Read(value))(t)
		must(c.Put(ctx, "k", string(value)))(t)
	}
	links.SetFault(len(members), fault.Link{Rate: 20 << 10}, fault.LinksTo(slices.Index(members, late)))
	late.Start()
	member.Eventually(t, member.StartTimeout, func() error {
		r, err := (&http.Client{Timeout: 5 * time.Second}).Get(late.ClientURL() + "/readyz")
		if err != nil {
			return err
		}
		defer r.Body.Close()
		if body := must(io.ReadAll(r.Body))(t); !strings.Contains(string(body), "the member is catching up") {
			return fmt.Errorf("/readyz says %s", body)
		}
		return nil
	})
	if got := member.HTTPGet(t, late.ClientURL()+"/livez"); got != "ok\n" {
		t.Errorf("/livez says %s", got)
	}

	// A client that follows no redirects uses an endpoint as soon as its connection is ready.
	plain := must(grpc.NewClient(late.ClientAddr, grpc.WithTransportCredentials(insecure.NewCredentials())))(t)
	defer plain.Close()
	plain.Connect()
	plain.WaitForStateChange(ctx, connectivity.Idle)
	if plain.WaitForStateChange(member.ContextWithTimeout(t, 500*time.Millisecond), connectivity.Connecting) {
		t.Errorf("a client's connection is %v", plain.GetState())
	}
	links.Heal()
	must(pb.NewKVClient(plain).Put(ctx, &pb.PutRequest{Key: []byte("k")}, grpc.WaitForReady(true)))(t)
}

// Of equal members, the one with the lowest ID would campaign first.
func TestRemoteMemberDoesNotWinAfterLeaderCrash(t *testing.T) {
	t.Parallel()
	members := member.StartCluster(t, member.StorageEngines()[0], 3, slowElectionFlags...)
	leader := member.Leader(t, members)
	followers := member.AllExcept(members, leader)
	slices.SortFunc(followers, func(a, b *member.Member) int { return cmp.Compare(member.ID(t, a), member.ID(t, b)) })
	remote, local := followers[0], followers[1]
	connections := func() int { return strings.Count(remote.Output.String(), "established TCP streaming connection") }
	remote.Kill()
	before := connections()
	remote.StartWithArgs(append(remote.Args(), "--election-timeout=50000"))
	member.Eventually(t, member.StartTimeout, func() error {
		if connections() < before+2 {
			return errors.New("the remote member has not connected to both peers")
		}
		return nil
	})
	member.RequireEqualKVHashes(t, members)
	leader.Kill()
	if next := member.Leader(t, followers); next != local {
		t.Errorf("%s leads", next.Name)
	}
}

func TestFarLeaderHandsOverAllGroups(t *testing.T) {
	t.Parallel()
	members := member.NewCluster(t, member.StorageEngines()[0], 3, "--election-timeout=3000")
	links := connectByRelays(t, members)
	member.StartAll(members)
	for range members { // With four groups, some member leads two.
		runCLI(t, members[0], true, "group", "add")
	}
	var far *member.Member
	member.Eventually(t, member.StartTimeout, func() error {
		for _, far = range members {
			if groupsLedBy(t, far) >= 2 {
				return nil
			}
		}
		return errors.New("no member leads two groups")
	})
	links.SetFault(len(members), fault.Link{Delay: 200 * time.Millisecond}, fault.LinksOf(slices.Index(members, far)))
	member.Eventually(t, 2*time.Minute, func() error {
		rest := member.AllExcept(members, far)
		if n := groupsLedBy(t, rest[0]) + groupsLedBy(t, rest[1]); n != len(members)+1 {
			return fmt.Errorf("the other members lead only %d groups", n)
		}
		return nil
	})
	metric := regexp.MustCompile(`(?m)^metastore_slow_leader_transfers_total (\d+)`)
	transfers := must(strconv.Atoi(metric.FindStringSubmatch(member.HTTPGet(t, far.ClientURL()+"/metrics"))[1]))(t)
	balanced := strings.Count(far.Output.String(), "to a member that leads fewer groups")
	if transfers == 0 || transfers+balanced < 2 {
		t.Errorf("the metric counts %d transfers, and leader balancing made %d", transfers, balanced)
	}
}

// A follower serves writes while its fsyncs hang, so its engine can become durable ahead of its WAL. An older copy of
// the WAL stands in for the power loss at that moment.
func TestEngineAheadOfWAL(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.StartCluster(t, engine, 3, append([]string{"--slow-leader-transfer=false"}, slowElectionFlags...)...)
		ctx := member.ContextWithTimeout(t, 2*time.Minute)
		followers := member.AllExcept(members, member.Leader(t, members))
		m := followers[0]
		wal := filepath.Join(m.Dir, "log")
		oldWAL := filepath.Join(t.TempDir(), "log")
		m.Terminate()
		mustRun(t, "cp", "-a", wal, oldWAL)
		m.Disk = &fault.Disk{}
		m.Start()
		m.WaitServing()

		const puts = 20
		c := member.Connect(t, m)
		defer m.Disk.SetSyncDelay(0)
		// After a restart, the leader probes the follower, and waits for its fsync before it sends more.
		member.Eventually(t, member.RequestTimeout, func() error {
			m.Disk.SetSyncDelay(0)
			must(c.Put(ctx, "probe", ""))(t)
			m.Disk.SetSyncDelay(time.Hour)
			return errOnly(c.Put(member.ContextWithTimeout(t, 2*time.Second), "probe", ""))
		})
		for range puts {
			must(c.Put(ctx, "k", "v"))(t)
		}
		if r, err := (&http.Client{Timeout: time.Second}).Get(m.ClientURL() + "/readyz"); err == nil {
			if r.Body.Close(); r.StatusCode == http.StatusOK {
				t.Error("the member is ready while its disk hangs")
			}
		}
		m.Disk.SetSyncDelay(0)
		// A graceful shutdown flushes the engine if the WAL has grown by a MiB. The quorum for this put includes m.
		followers[1].Kill()
		must(c.Put(ctx, "large", strings.Repeat("x", 1200<<10)))(t)
		m.Terminate()
		for _, other := range members {
			other.Kill()
		}
		if err := errors.Join(os.RemoveAll(wal), os.Rename(oldWAL, wal)); err != nil {
			t.Fatal(err)
		}

		if out, err := member.Command("check", m.Dir).CombinedOutput(); err != nil {
			t.Errorf("metastore check: %v\n%s", err, out)
		}
		m.StartWithArgs(append(m.Args(), "--force-new-cluster"))
		m.WaitServing()
		must(c.Put(ctx, "k", "v"))(t)
		expectVersion(ctx, t, c, puts+1)
	})
}

// startWithFollowerToCutOff starts three members. cutOff isolates the follower, waits until it has noticed, and
// returns a client that knows only the follower.
func startWithFollowerToCutOff(t *testing.T, flags ...string) (
	members []*member.Member, follower *member.Member, cutOff func(context.Context) (c *clientv3.Client, heal func()),
) {
	t.Helper()
	flags = append(flags, "--election-timeout=2000", "--slow-leader-transfer=false")
	members = member.NewCluster(t, member.StorageEngines()[0], 3, flags...)
	links := connectByRelays(t, members)
	member.StartAll(members)
	follower = member.AllExcept(members, member.Leader(t, members))[0]
	return members, follower, func(ctx context.Context) (*clientv3.Client, func()) {
		links.SetFault(len(members), cut, fault.LinksOf(slices.Index(members, follower)))
		c := member.Connect(t, follower)
		awaitNoLeader(ctx, t, c)
		// This request waits for as long as the follower still expects an election to succeed.
		if _, err := c.Delete(clientv3.WithRequireLeader(ctx), "none"); !errors.Is(err, rpctypes.ErrNoLeader) {
			t.Fatalf("a request that requires a leader got %v", err)
		}
		return c, links.Heal
	}
}

// awaitNoLeader waits until the client's only endpoint knows no leader.
func awaitNoLeader(ctx context.Context, t *testing.T, c *clientv3.Client) {
	t.Helper()
	member.Eventually(t, member.RequestTimeout, func() error {
		if s := must(c.Status(ctx, c.Endpoints()[0]))(t); s.Leader != 0 {
			return fmt.Errorf("%x is still the leader", s.Leader)
		}
		return nil
	})
}

func groupsLedBy(t *testing.T, m *member.Member) (count int) {
	t.Helper()
	id := member.ID(t, m)
	leaders, _ := groupLeaders(t, m) // The callers retry.
	for _, leader := range leaders {
		if leader == id {
			count++
		}
	}
	return count
}

// openWatch watches the key "k" from the first revision.
func openWatch(ctx context.Context, t *testing.T, c *clientv3.Client) clientv3.WatchChan {
	t.Helper()
	watch := c.Watch(ctx, "k", clientv3.WithRev(1), clientv3.WithCreatedNotify())
	if r := <-watch; !r.Created {
		t.Fatalf("create a watch: %v", r.Err())
	}
	return watch
}

// expectVersions checks that a watch delivers each version up to last once, in order.
func expectVersions(t *testing.T, watch clientv3.WatchChan, last int64) {
	t.Helper()
	for next := int64(1); next <= last; {
		r, ok := <-watch
		if !ok || r.Err() != nil {
			t.Fatalf("the watch was canceled before version %d: %v", next, r.Err())
		}
		for _, e := range r.Events {
			if e.Kv.Version != next {
				t.Fatalf("got version %d, want %d", e.Kv.Version, next)
			}
			next++
		}
	}
}

// expectVersion checks how often the key "k" was written.
func expectVersion(ctx context.Context, t *testing.T, c *clientv3.Client, want int64) {
	t.Helper()
	if r := must(c.Get(ctx, "k"))(t); len(r.Kvs) != 1 || r.Kvs[0].Version != want {
		t.Fatalf("got %v, want version %d", r.Kvs, want)
	}
}
