package rpc

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.uber.org/goleak"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// TestMain also checks for leaked goroutines. Some tests embed an etcd, which does not always stop the
// goroutines of its internal lock client.
func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m,
		goleak.IgnoreAnyFunction("go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc.(*LeaseServer).LeaseKeepAlive"),
		goleak.IgnoreAnyFunction("go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc.(*LeaseServer).leaseKeepAlive"),
		goleak.IgnoreAnyFunction("go.etcd.io/etcd/client/v3.(*lessor).recvKeepAliveLoop"),
		goleak.IgnoreAnyFunction("go.etcd.io/etcd/client/v3.(*lessor).sendKeepAliveLoop"),
		goleak.IgnoreAnyFunction("go.etcd.io/etcd/client/v3.(*lessor).deadlineLoop"),
		goleak.IgnoreAnyFunction("go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc.(*watchServer).Watch"),
		goleak.IgnoreAnyFunction("go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc.(*serverWatchStream).sendLoop"),
		goleak.IgnoreAnyFunction("go.etcd.io/etcd/server/v3/proxy/grpcproxy/adapter.(*chanStream).RecvMsg"),
		goleak.IgnoreAnyFunction("go.etcd.io/etcd/client/v3.(*watchGRPCStream).run"),
		goleak.IgnoreTopFunction("context.(*cancelCtx).propagateCancel.func2"), // started by a watch of etcd's internal lock client
	)
}

const (
	testCluster = 0xc1
	testMember  = 0xa1
)

// member is a single-member Backend that applies proposals immediately.
type member struct {
	// beforeRenewals, if set, stands for the quorum round of a renewal.
	beforeRenewals atomic.Pointer[func()]

	m   *state.Machine
	hub *watch.Hub

	mu      sync.Mutex // stands in for the apply goroutine
	index   uint64
	status  raftgroup.Status
	changed chan struct{}
	// old is set while the member has not yet caught up after its start. The channel current is closed once
	// it has.
	old     atomic.Bool
	current chan struct{}
	// fail, if not nil, is returned by proposals and read barriers.
	fail error
	// hold, if not nil, blocks proposals and read barriers until it is closed.
	hold     chan struct{}
	barriers int
	// held counts the calls that hold has blocked.
	held atomic.Int64
	// needsBarrier makes linearizable reads require a ReadBarrier.
	needsBarrier bool
	// blockUntilCanceled makes read barriers block until their context is canceled.
	blockUntilCanceled bool
	bodies             [][]byte // the bodies of all applied commands
}

func newMember(t testing.TB, o watch.Options) *member {
	t.Helper()
	e, err := memory.Opener{}.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	m, err := state.Open(state.Options{Engine: e, HashCompactions: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	self := state.Member{
		ID: testMember, Name: "one", PeerURLs: []string{"http://127.0.0.1:2380"}, ClientURLs: []string{"http://127.0.0.1:2379"},
	}
	if err := m.Bootstrap(testCluster, []state.Member{self}); err != nil {
		t.Fatal(err)
	}
	m.Leases().Promote(time.Now(), 0)
	return &member{
		m: m, hub: watch.NewHub(m.KV(), o), index: 1, changed: make(chan struct{}), current: make(chan struct{}),
		status: raftgroup.Status{
			ClusterID: testCluster, ID: testMember, LeaderID: testMember, Term: 5, CommitIndex: 1, AppliedIndex: 1, LeaderChangeCount: 1,
		},
	}
}

func (b *member) apply(e state.Entry) (state.EntryResult, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.fail != nil {
		return state.EntryResult{}, b.fail
	}
	for _, c := range e.Commands {
		b.bodies = append(b.bodies, c.Body)
	}
	b.index++
	e.Index, e.Term = b.index, 5
	out, err := b.m.Apply([]state.Entry{e})
	if err != nil {
		return state.EntryResult{}, err
	}
	b.hub.Publish(out.DefaultKeyspaceEvents)
	for more := true; more; {
		if more, err = b.m.BackgroundStep(1000, nil); err != nil {
			return state.EntryResult{}, err
		}
	}
	b.status.CommitIndex, b.status.AppliedIndex = b.index, b.index
	return out.EntryResults[0], nil
}

func (b *member) Propose(ctx context.Context, c state.Command) (state.CommandResult, uint64, error) {
	assertMayBlock(ctx)
	b.wait()
	r, err := b.apply(state.Entry{Commands: []state.Command{c}})
	if err != nil {
		return state.CommandResult{}, 0, err
	}
	return r.CommandResults[0], 5, nil
}

// assertMayBlock aborts the tests if an inline handler is about to block.
func assertMayBlock(ctx context.Context) {
	if call.UnaryFromContext(ctx).IsInline() {
		panic("an inline call waits")
	}
}

func (b *member) ProposeAsync(w *raftgroup.ProposalWaiter, c state.Command, receiver raftgroup.ReplyReceiver) error {
	if err := raftgroup.NewProposalTracker(state.ProposerID{}).AddAsync(w, c, receiver); err != nil {
		return err
	}
	go func() {
		r, _, err := b.Propose(context.Background(), c)
		w.Cancel(raftgroup.ProposalReply{CommandResult: r, Err: err})
	}()
	return nil
}

func (b *member) wait() {
	b.mu.Lock()
	hold := b.hold
	b.mu.Unlock()
	if hold != nil {
		b.held.Add(1)
		<-hold
	}
}

func (b *member) ReadBarrier(ctx context.Context) error {
	assertMayBlock(ctx)
	b.wait()
	if err := ctx.Err(); err != nil {
		return err
	}
	b.mu.Lock()
	b.barriers++
	err, untilGone := b.fail, b.blockUntilCanceled
	b.mu.Unlock()
	if untilGone {
		<-ctx.Done()
		return ctx.Err()
	}
	return err
}

func (b *member) CanReadNow() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.needsBarrier || b.fail != nil || b.hold != nil || !b.status.IsLeader() || b.status.IsLearner {
		return false
	}
	b.barriers++
	return true
}

func (b *member) Keyspace() *state.Keyspace { return b.m.Keyspace }

func (b *member) Info() *state.KeyspaceInfo { return b.m.Info() }
func (b *member) Defragment() error         { return b.m.Defragment() }
func (b *member) Hub() *watch.Hub           { return b.hub }

func (b *member) Status() raftgroup.Status {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.status
}

func (b *member) IsCaughtUp() bool { return !b.old.Load() }

func (b *member) CaughtUp() <-chan struct{} { return b.current }

func (b *member) LastLogPosition() (index, term uint64) { return 42, 7 }

func (b *member) ChangeMembers(_ context.Context, c state.MemberChange) ([]state.Member, error) {
	if err := b.m.CheckMemberChange(c); err != nil {
		return nil, err
	}
	r, err := b.apply(state.Entry{MemberChange: &c})
	if err != nil {
		return nil, err
	}
	return b.m.Members(), r.MemberChangeResult.Err
}

func (b *member) MoveLeader(_ context.Context, target uint64) error {
	if b.Status().LeaderID == target {
		return nil
	}
	return raftgroup.ErrLeaderTransferTimeout
}

func (b *member) MemberFeatureLevels(context.Context) (levels []state.MemberFeatureLevels) {
	for _, m := range b.m.Members() {
		levels = append(levels, state.MemberFeatureLevels{Member: m, MaxSupportedLevel: state.MaxSupportedFeatureLevel})
	}
	return levels
}

func (b *member) FinishUpgrade(ctx context.Context) (state.FeatureLevel, error) {
	err := b.raiseLevel(ctx, state.MaxSupportedFeatureLevel)
	return b.m.FeatureLevel(), err
}

func (b *member) raiseLevel(ctx context.Context, to state.FeatureLevel) error {
	var ids []uint64
	for _, m := range b.m.Members() {
		ids = append(ids, m.ID)
	}
	r, _, err := b.Propose(ctx, state.NewRaiseFeatureLevelCommand(to, ids))
	return errors.Join(r.Err, err)
}

// RenewLeases revokes an expired lease and reports it as not found, as a leader does.
func (b *member) RenewLeases(ctx context.Context, ids []lease.ID) ([]int64, error) {
	if wait := b.beforeRenewals.Load(); wait != nil {
		(*wait)()
	}
	ttls := make([]int64, len(ids))
	for i, id := range ids {
		var err error
		if ttls[i], err = b.m.Leases().Renew(id, time.Now()); errors.Is(err, lease.ErrExpired) {
			_, _, err = b.Propose(ctx, state.NewLeaseExpireCommand(b.Status().Term, []lease.ID{id}))
		}
		if err != nil && !errors.Is(err, lease.ErrNotFound) {
			return nil, err
		}
	}
	return ttls, nil
}

func (b *member) TryRenewLease(id lease.ID) (int64, bool) {
	if b.beforeRenewals.Load() != nil {
		return 0, false
	}
	ttl, err := b.m.Leases().Renew(id, time.Now())
	return ttl, err == nil
}

func (b *member) LeaseRemaining(_ context.Context, id lease.ID) (time.Duration, error) {
	return b.m.Leases().RemainingTTL(id, time.Now())
}

func (b *member) LeaderChanged() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.changed
}

// set changes the Raft status that the member reports.
func (b *member) set(change func(*raftgroup.Status)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	old := b.status
	change(&b.status)
	if b.status.LeaderID != old.LeaderID || b.status.ServingState != old.ServingState {
		close(b.changed)
		b.changed = make(chan struct{})
	}
}

func (b *member) setFail(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fail = err
}

// testServer is a member that listens on a port, with a client connected to it.
type testServer struct {
	*member
	s      *Server
	client *clientv3.Client
	conn   *grpc.ClientConn
	addr   string
}

func serve(t *testing.T, o Options, wo watch.Options) *testServer {
	t.Helper()
	return serveWith(t, o, wo, func(*grpcserver.Options) {})
}

func serveWith(t *testing.T, o Options, wo watch.Options, change func(*grpcserver.Options)) *testServer {
	t.Helper()
	b := newMember(t, wo)
	s, err := New(b, o)
	if err != nil {
		t.Fatal(err)
	}
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	to := s.TransportOptions(insecure.NewCredentials())
	change(&to)
	g := grpcserver.NewServer(to)
	s.Register(g)
	var wg sync.WaitGroup
	wg.Go(func() { _ = g.Serve(lis) })
	t.Cleanup(func() {
		b.hub.Close()
		g.Stop()
		wg.Wait()
	})
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{lis.Addr().String()}, Logger: zap.NewNop(), DialTimeout: 20 * time.Second,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return &testServer{member: b, s: s, client: c, conn: c.ActiveConnection(), addr: lis.Addr().String()}
}

// These functions return a keyspace's services, for calls that bypass the transport and the admission.

func kvOf(k *keyspace) pb.KVServer { return k.target.ServiceOf(pb.KV_Put_FullMethodName).(pb.KVServer) }

func authOf(k *keyspace) pb.AuthServer {
	return k.target.ServiceOf(pb.Auth_UserAdd_FullMethodName).(pb.AuthServer)
}

func maintenanceOf(k *keyspace) pb.MaintenanceServer {
	return k.target.ServiceOf(pb.Maintenance_Status_FullMethodName).(pb.MaintenanceServer)
}

func electionOf(k *keyspace) v3electionpb.ElectionServer {
	return k.target.ServiceOf(v3electionpb.Election_Leader_FullMethodName).(v3electionpb.ElectionServer)
}
