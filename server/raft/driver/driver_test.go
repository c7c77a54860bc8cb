package driver

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// TestMain also checks for leaked goroutines.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// withFakeTime runs test in a synctest bubble. A timer cannot enter or leave one, so two collections empty timerPool.
func withFakeTime(t *testing.T, test func(*testing.T)) {
	emptyPool := func() {
		runtime.GC()
		runtime.GC()
	}
	emptyPool()
	defer emptyPool()
	synctest.Test(t, test)
}

// noPeers is the transport of a member that cannot reach any peer.
type noPeers struct{ sent atomic.Int64 }

func (*noPeers) SetPeers(map[uint64][]string) {}

func (n *noPeers) Send(m []*raftpb.Message) { n.sent.Add(int64(len(m))) }

func (*noPeers) SendSnapshot(context.Context, *raftpb.Message, func(io.Writer) error) error {
	return raftgroup.ErrStopped
}

func (*noPeers) Call(context.Context, uint64, string, []byte) ([]byte, error) {
	return nil, raftgroup.ErrStopped
}

func (*noPeers) ConnectedSince(uint64) time.Time { return time.Time{} }

func (*noPeers) FetchMemberPeerURLs(context.Context) (map[uint64][]string, error) {
	return nil, raftgroup.ErrStopped
}

// newDriver creates the driver of member 1 on a disk. members lists all members of the cluster. If it is
// empty, the member is joining and has no state yet.
func newDriver(t *testing.T, d *memdisk.FS, incarnation uint64, members ...uint64) *Driver {
	t.Helper()
	return newDriverWithEngine(t, memory.Opener{FS: d}, d, incarnation, members...)
}

// newDriverWithEngine is newDriver with a custom engine.
func newDriverWithEngine(t *testing.T, opener engine.Opener, fs *memdisk.FS, incarnation uint64, members ...uint64) *Driver {
	t.Helper()
	l, err := wal.Open(wal.Options{FS: fs, Dir: "/log", SegmentSizeBytes: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() }) // Close returns an error if the test made the WAL fail
	engines, e, err := raftgroup.OpenEngines(fs, "/engine", opener)
	if err != nil {
		t.Fatal(err)
	}
	m, err := state.Open(state.Options{Engine: e, Group: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() }) // nothing needs to be persisted, so the error is ignored
	if index, _ := m.AppliedIndexAndTerm(); index == 0 && len(members) > 0 {
		var first []state.Member
		for _, id := range members {
			first = append(first, state.Member{ID: id, PeerURLs: []string{"http://h:1"}})
		}
		start := &wal.Position{Index: 1, Term: 1}
		err := errors.Join(m.Bootstrap(7, first), l.Append([]wal.Write{{
			GroupID: 1, ResetTo: start, HardState: &raftpb.HardState{Term: &start.Term, Commit: &start.Index},
		}}))
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := raftgroup.ReconcileLogWithState(l, m); err != nil {
		t.Fatal(err)
	}
	d, err := New(Config{
		ID: 1, ClusterID: 7, GroupID: 1, IncarnationID: incarnation, Log: l, Engines: engines, StateMachine: m,
		WatchHub: watch.NewHub(m.KV(), watch.Options{}), Logger: slog.New(slog.DiscardHandler),
		TickInterval: 5 * time.Millisecond, ElectionTicks: 10, FlushAfterEntries: 5, SnapshotCatchUpEntries: 2,
		RequestTimeout: 30 * time.Second, PreVote: true,
	})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func put(t *testing.T, key string) state.Command { return putValue(t, key, []byte("v")) }

func putValue(t *testing.T, key string, value []byte) state.Command {
	t.Helper()
	body, err := proto.Marshal(&pb.PutRequest{Key: []byte(key), Value: value})
	if err != nil {
		t.Fatal(err)
	}
	return state.Command{Kind: state.KindPut, Body: body}
}

// A driver that is writing, flushing and truncating its log can be closed, and a new driver resumes from its
// state.
func TestCloseAndReopen(t *testing.T) {
	fs := memdisk.New(1)
	for run := range uint64(3) {
		d := newDriver(t, fs, run+1, 1)
		d.Start(&noPeers{}, nil)
		for range 20 {
			if r, _, err := d.Propose(t.Context(), put(t, "k")); err != nil || r.Err != nil {
				t.Fatal(err, r.Err)
			}
		}
		if err := d.ReadBarrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		if rev := d.Machine().KV().Rev(); rev != int64(run+1)*20+1 {
			t.Fatalf("run %d ends at revision %d", run, rev)
		}
		d.Close()
		if err := d.Err(); err != nil {
			t.Fatal(err)
		}
		if _, _, err := d.Propose(t.Context(), put(t, "k")); err == nil {
			t.Error("a closed host takes proposals")
		}
		if err := d.cfg.Log.(*wal.Log).Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A joining member counts as a learner until it knows its role.
func TestJoiningMemberReportsLearner(t *testing.T) {
	for _, c := range []struct {
		members []uint64
		want    bool
	}{{nil, true}, {[]uint64{1}, false}, {[]uint64{1, 2}, false}} {
		d := newDriver(t, memdisk.New(1), 1, c.members...)
		d.Start(&noPeers{}, nil)
		if got := d.Status().IsLearner; got != c.want {
			t.Errorf("members %v: learner %v, want %v", c.members, got, c.want)
		}
		d.Close()
	}
}

// Closing the driver fails the requests that are waiting for a leader.
func TestCloseFailsPendingRequests(t *testing.T) {
	p := &noPeers{}
	d := newDriver(t, memdisk.New(1), 1, 1, 2, 3)
	d.Start(p, nil)
	failed := make(chan error, 2)
	go func() {
		_, _, err := d.Propose(t.Context(), put(t, "k"))
		failed <- err
	}()
	go func() { failed <- d.ReadBarrier(t.Context()) }()
	// Wait until the member campaigns.
	for p.sent.Load() == 0 {
		select {
		case <-t.Context().Done():
			t.Fatal("it never asks for votes")
		case <-time.After(time.Millisecond):
		}
	}
	d.Close()
	for range 2 {
		if err := <-failed; err == nil {
			t.Error("a request succeeds without a quorum")
		}
	}
}

// replyRecorder is a raftgroup.ReplyReceiver that passes replies to the test.
type replyRecorder chan raftgroup.ProposalReply

func (c replyRecorder) Receive(r raftgroup.ProposalReply) { c <- r }

// The receiver of an asynchronous proposal gets exactly one reply.
func TestProposeAsync(t *testing.T) {
	propose := func(d *Driver) (heard replyRecorder, giveUp func(error)) {
		t.Helper()
		heard, w := make(replyRecorder, 2), new(raftgroup.ProposalWaiter)
		if err := d.ProposeAsync(w, put(t, "k"), heard); err != nil {
			t.Fatal(err)
		}
		return heard, func(err error) { w.Cancel(raftgroup.ProposalReply{Err: err}) }
	}
	alone := newDriver(t, memdisk.New(1), 1, 1)
	alone.Start(&noPeers{}, nil)
	heard, giveUp := propose(alone)
	if o := <-heard; o.Err != nil || o.CommandResult.Err != nil || o.CommandResult.Response == nil {
		t.Errorf("alone: got %+v", o)
	}
	giveUp(context.Canceled) // canceling after the reply has no effect
	alone.Close()
	if err := alone.ProposeAsync(new(raftgroup.ProposalWaiter), put(t, "k"), nil); !errors.Is(err, raftgroup.ErrStopped) {
		t.Errorf("a closed host: %v", err)
	}

	lost := newDriver(t, memdisk.New(1), 1, 1, 2, 3)
	lost.cfg.RequestTimeout = 20 * time.Millisecond
	lost.Start(&noPeers{}, nil)
	late, _ := propose(lost)
	if o := <-late; !errors.Is(o.Err, raftgroup.ErrTimeout) {
		t.Errorf("without a quorum: got %+v", o)
	}
	lost.cfg.RequestTimeout = time.Hour
	left, giveUp := propose(lost)
	giveUp(context.Canceled)
	if o := <-left; !errors.Is(o.Err, context.Canceled) {
		t.Errorf("given up: got %+v", o)
	}
	stopped, _ := propose(lost)
	lost.Close()
	if o := <-stopped; !errors.Is(o.Err, raftgroup.ErrStopped) {
		t.Errorf("closed: got %+v", o)
	}
	for _, heard := range []replyRecorder{heard, late, left, stopped} {
		select {
		case o := <-heard:
			t.Errorf("one outcome too many: %+v", o)
		default:
		}
	}
	if n, _ := lost.raftGroup.Proposals.PendingAndFailedCounts(); n != 0 {
		t.Errorf("%d proposals are left", n)
	}
}

// Each of several proposals fails after the request timeout, and not earlier.
func TestProposalTimeouts(t *testing.T) {
	lost := newDriver(t, memdisk.New(1), 1, 1, 2, 3)
	const timeout = 60 * time.Millisecond
	lost.cfg.RequestTimeout = timeout
	lost.Start(&noPeers{}, nil)
	defer lost.Close()
	var all [3]struct {
		raftgroup.ProposalWaiter
		heard replyRecorder
	}
	for i := range all {
		all[i].heard = make(replyRecorder, 1)
		if err := lost.ProposeAsync(&all[i].ProposalWaiter, put(t, "k"), all[i].heard); err != nil {
			t.Fatal(err)
		}
		time.Sleep(timeout / 3)
	}
	for i := range all {
		r := <-all[i].heard
		if took := time.Since(all[i].StartedAt); !errors.Is(r.Err, raftgroup.ErrTimeout) || took < timeout {
			t.Errorf("proposal %d: %v after %v", i, r.Err, took)
		}
	}
}

// A client's cancellation may be lost. Its proposal must not take effect long after its deadline.
func TestProposalFailsAtItsDeadline(t *testing.T) {
	lost := newDriver(t, memdisk.New(1), 1, 1, 2, 3)
	lost.cfg.RequestTimeout = 20 * time.Second
	lost.Start(&noPeers{}, nil)
	defer lost.Close()
	w, heard := &raftgroup.ProposalWaiter{Deadline: time.Now().Add(time.Millisecond)}, make(replyRecorder, 1)
	if err := lost.ProposeAsync(w, put(t, "k"), heard); err != nil {
		t.Fatal(err)
	}
	if r := <-heard; !errors.Is(r.Err, context.DeadlineExceeded) {
		t.Errorf("got %v, want %v", r.Err, context.DeadlineExceeded)
	}
}

// A WAL failure stops the driver, and Err returns the cause.
func TestWALFailureStopsDriver(t *testing.T) {
	fs := memdisk.New(1)
	d := newDriver(t, fs, 1, 1)
	d.Start(&noPeers{}, nil)
	if _, _, err := d.Propose(t.Context(), put(t, "k")); err != nil {
		t.Fatal(err)
	}
	fs.FailSyncAfter(0)
	if _, _, err := d.Propose(t.Context(), put(t, "k")); err == nil {
		t.Error("a put is acknowledged that was not synced")
	}
	<-d.Done()
	if d.Err() == nil {
		t.Error("the host does not say what failed")
	}
	d.Close()
}
