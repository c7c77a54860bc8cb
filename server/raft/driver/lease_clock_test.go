package driver

import (
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// advanceableClock is a clock that a test can advance.
type advanceableClock struct {
	systemRuntime
	ahead atomic.Int64
}

func (r *advanceableClock) Now() time.Time { return time.Now().Add(time.Duration(r.ahead.Load())) }

// stallingApplier blocks in the next Apply after stallNext is set, until resume is closed.
type stallingApplier struct {
	Applier
	stallNext       atomic.Bool
	stalled, resume chan struct{}
}

func (a *stallingApplier) Apply(entries *raftgroup.ApplyBatch) (raftgroup.ApplyResult, error) {
	if a.stallNext.Swap(false) {
		close(a.stalled)
		<-a.resume
	}
	return a.Applier.Apply(entries)
}

// While apply is stalled, no lease can be renewed. So no lease expires, and each has the same TTL left
// afterwards.
func TestLeaseClockPausesWhileApplyStalls(t *testing.T) {
	const ttl = 5
	d := newDriver(t, memdisk.New(1), 1, 1)
	clock := &advanceableClock{}
	a := &stallingApplier{Applier: d.applier, stalled: make(chan struct{}), resume: make(chan struct{})}
	d.cfg.Runtime, d.applier = clock, a
	d.Start(&noPeers{}, nil)
	defer d.Close()
	grant, err := proto.Marshal(&pb.LeaseGrantRequest{ID: 7, TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	if r, _, err := d.Propose(t.Context(), state.Command{Kind: state.KindLeaseGrant, Body: grant}); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	if ttl, err := renew(t, d, 7); ttl == 0 || err != nil {
		t.Fatal(ttl, err)
	}
	a.stallNext.Store(true)
	written := make(chan error, 1)
	go func() {
		_, _, err := d.Propose(t.Context(), put(t, "k"))
		written <- err
	}()
	<-a.stalled
	clock.ahead.Add(int64(10 * ttl * time.Second))
	time.Sleep(10 * d.cfg.TickInterval) // the leader checks for expired leases on every tick
	close(a.resume)
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	if left, err := d.LeaseRemaining(t.Context(), 7); err != nil || left < ttl/2*time.Second {
		t.Errorf("the lease has %v left, %v", left, err)
	}
	for end := time.Now().Add(30 * time.Second); d.Machine().Leases().Len() > 0; {
		// Advance the clock in small steps, because a large jump between two Raft steps would look like a
		// suspended process.
		turn := make(chan struct{})
		d.inbox.scheduleCallback(func(*raftgroup.Group) error {
			clock.ahead.Add(int64(50 * time.Millisecond))
			close(turn)
			return nil
		})
		<-turn
		if time.Now().After(end) {
			t.Fatal("the lease never expires")
		}
	}
}

// A client is told that its lease has expired only after the lease and its keys are deleted.
func TestLeaseIsRevokedBeforeExpiryIsReported(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.cfg.TickInterval = 200 * time.Millisecond // the leader checks for expired leases on every tick
	d.Start(&noPeers{}, nil)
	defer d.Close()
	grant, err := proto.Marshal(&pb.LeaseGrantRequest{ID: 7, TTL: 1})
	if err != nil {
		t.Fatal(err)
	}
	if r, _, err := d.Propose(t.Context(), state.Command{Kind: state.KindLeaseGrant, Body: grant}); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	for left := time.Second; left > 0 && err == nil; {
		left, err = d.LeaseRemaining(t.Context(), 7)
	}
	time.Sleep(2 * time.Millisecond) // the remaining TTL is rounded down, so wait until the lease has really expired
	if ttl, err := renew(t, d, 7); ttl != 0 || err != nil {
		t.Errorf("renewed for %d s: %v", ttl, err)
	}
	if n := d.Machine().Leases().Len(); n > 0 {
		t.Error("the lease is still there")
	}
}
