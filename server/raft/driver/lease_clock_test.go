package driver

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// advanceableClock is a clock that a test can advance.
type hurried struct {
	systemRuntime
	ahead atomic.Int64
}

func (r *hurried) Now() time.Time { return time.Now().Add(time.Duration(r.ahead.Load())) }

// stallingApplier blocks in the next Apply after stallNext is set, until resume is closed.
type hangingApplier struct {
	Applier
	hang        atomic.Bool
	hangs, goOn chan struct{}
}

func (a *hangingApplier) Apply(entries *replica.Apply) (replica.Applied, error) {
	if a.hang.Swap(false) {
		close(a.hangs)
		<-a.goOn
	}
	return a.Applier.Apply(entries)
}

// While apply is stalled, no lease can be renewed. So no lease expires, and each has the same TTL left
// afterwards.
func TestLeasesWaitWhileApplyingHangs(t *testing.T) {
	const ttl = 5
	h := newHost(t, memdisk.New(1), 1, 1)
	clock := &hurried{}
	a := &hangingApplier{Applier: h.applier, hangs: make(chan struct{}), goOn: make(chan struct{})}
	h.c.Runtime, h.applier = clock, a
	h.Start(&nobody{}, nil)
	defer h.Close()
	grant, err := proto.Marshal(&pb.LeaseGrantRequest{ID: 7, TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	if r, _, err := h.Propose(t.Context(), state.Command{Kind: state.KindLeaseGrant, Body: grant}); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	if _, err := h.RenewLease(t.Context(), 7); err != nil {
		t.Fatal(err)
	}
	a.hang.Store(true)
	written := make(chan error, 1)
	go func() {
		_, _, err := h.Propose(t.Context(), put(t, "k"))
		written <- err
	}()
	<-a.hangs
	clock.ahead.Add(int64(10 * ttl * time.Second))
	time.Sleep(10 * h.c.TickInterval) // the leader checks for expired leases on every tick
	close(a.goOn)
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	if left, err := h.LeaseRemaining(t.Context(), 7); err != nil || left < ttl/2*time.Second {
		t.Errorf("the lease has %v left, %v", left, err)
	}
	for end := time.Now().Add(30 * time.Second); h.Machine().Leases().Len() > 0; {
		// A larger jump in one step would look like a suspended process.
		turn := make(chan struct{})
		h.inbox.do(func(*replica.Replica) error {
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
func TestExpiredLeaseIsGoneWhenItsClientHears(t *testing.T) {
	h := newHost(t, memdisk.New(1), 1, 1)
	h.c.TickInterval = 200 * time.Millisecond // the leader checks for expired leases on every tick
	h.Start(&nobody{}, nil)
	defer h.Close()
	grant, err := proto.Marshal(&pb.LeaseGrantRequest{ID: 7, TTL: 1})
	if err != nil {
		t.Fatal(err)
	}
	if r, _, err := h.Propose(t.Context(), state.Command{Kind: state.KindLeaseGrant, Body: grant}); err != nil || r.Err != nil {
		t.Fatal(err, r.Err)
	}
	for left := time.Second; left > 0 && err == nil; {
		left, err = h.LeaseRemaining(t.Context(), 7)
	}
	time.Sleep(2 * time.Millisecond) // the remaining TTL was rounded down
	if _, err := h.RenewLease(t.Context(), 7); !errors.Is(err, lease.ErrNotFound) {
		t.Errorf("renewing it: %v", err)
	}
	if n := h.Machine().Leases().Len(); n > 0 {
		t.Error("the lease is still there")
	}
}
