package rpc

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/watch"
)

var faults = []raftgroup.ServingState{raftgroup.CutOff, raftgroup.CatchingUp, raftgroup.DiskHung}

// In each fault, the member still knows its leader.
func TestWatchThatRequiresALeaderEndsOnAFault(t *testing.T) {
	s := serve(t, Options{RedirectClients: true, LeaderLossTimeout: time.Millisecond}, watch.Options{})
	ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(t.Context()), 30*time.Second)
	defer cancel()
	for _, fault := range faults {
		s.set(func(st *raftgroup.Status) { st.ServingState = raftgroup.Serving })
		open := clientv3.NewWatcher(s.client).Watch(ctx, "k")
		s.set(func(st *raftgroup.Status) { st.ServingState = fault })
		for _, w := range []clientv3.WatchChan{open, clientv3.NewWatcher(s.client).Watch(ctx, "k")} {
			if r := <-w; !errors.Is(r.Err(), rpctypes.ErrNoLeader) {
				t.Errorf("while the member %s, a watch got %v", fault, r.Err())
			}
		}
	}
}

func TestRequestsLeaveAMemberWithAFault(t *testing.T) {
	sick := serve(t, Options{RedirectClients: true}, watch.Options{})
	healthy := serve(t, Options{}, watch.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := healthy.client.Put(ctx, "healthy", "v"); err != nil {
		t.Fatal(err)
	}
	c := sick.client
	c.SetEndpoints(sick.addr, healthy.addr)
	for isHealthyConnected := false; !isHealthyConnected; {
		r, err := c.Get(ctx, "healthy")
		if err != nil {
			t.Fatal(err)
		}
		isHealthyConnected = r.Count == 1
	}
	for _, fault := range faults {
		sick.set(func(st *raftgroup.Status) { st.ServingState = fault })
		for _, ctx := range []context.Context{ctx, ctx, clientv3.WithRequireLeader(ctx), clientv3.WithRequireLeader(ctx)} {
			if r, err := c.Put(ctx, "healthy", "v", clientv3.WithPrevKV()); err != nil || r.PrevKv == nil {
				t.Fatalf("while a member %s, a put got %v, %v", fault, r, err)
			}
		}
	}
	for range 2 { // Round robin sends one of them to the sick member.
		chunks, err := c.GetStream(ctx, "healthy")
		if err != nil {
			t.Fatal(err)
		}
		if r, err := clientv3.GetStreamToGetResponse(chunks); err != nil || r.Count != 1 {
			t.Errorf("a RangeStream got %v, %v", r, err)
		}
	}
}

// A client may know no other member.
func TestMemberWithAFaultServesWhatItCan(t *testing.T) {
	s := serve(t, Options{RedirectClients: true, LeaderLossTimeout: time.Millisecond}, watch.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	lease, err := s.client.Grant(ctx, 100)
	if err != nil {
		t.Fatal(err)
	}
	for _, fault := range []raftgroup.ServingState{raftgroup.CatchingUp, raftgroup.DiskHung} {
		s.set(func(st *raftgroup.Status) { st.ServingState = fault })
		if _, err := s.client.KeepAliveOnce(clientv3.WithRequireLeader(ctx), lease.ID); err != nil {
			t.Errorf("while the member %s, a renewal got %v", fault, err)
		}
		chunks, err := s.client.GetStream(ctx, "k", clientv3.WithSerializable())
		if err == nil {
			_, err = clientv3.GetStreamToGetResponse(chunks)
		}
		if err != nil {
			t.Errorf("while the member %s, a serializable RangeStream got %v", fault, err)
		}
	}
}

func TestMemberThatIsBehindInAnyGroupIsAliveButNotReady(t *testing.T) {
	s := serve(t, Options{ServingState: func() raftgroup.ServingState { return raftgroup.CatchingUp }}, watch.Options{})
	for path, want := range map[string]string{"/livez": "ok\n", "/readyz": "the member is catching up", "/health": "is catching up"} {
		w := httptest.NewRecorder()
		s.s.HTTPHandler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if !strings.Contains(w.Body.String(), want) || (w.Code == http.StatusOK) != (path == "/livez") {
			t.Errorf("%s: %d, %s", path, w.Code, w.Body)
		}
	}
}

func TestRenewalsOfAStreamShareRoundTrips(t *testing.T) {
	s := serve(t, Options{}, watch.Options{})
	if _, err := pb.NewLeaseClient(s.conn).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: 7, TTL: 100}); err != nil {
		t.Fatal(err)
	}
	const renewals = 10_000
	var rounds atomic.Int64
	s.beforeRenewals.Store(new(func() {
		if rounds.Add(1) < renewals/10 {
			time.Sleep(5 * time.Millisecond)
		}
	}))
	stream, err := pb.NewLeaseClient(s.conn).LeaseKeepAlive(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for id := range int64(renewals) {
			_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv returns the stream's error.
		}
		_ = stream.CloseSend()
	}()
	for id := range int64(renewals) {
		if r, err := stream.Recv(); err != nil || r.ID != id || (r.TTL == 100) != (id == 7) {
			t.Fatalf("response %d is %v, %v", id, r, err)
		}
	}
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) || rounds.Load() >= renewals/10 {
		t.Errorf("the stream ended with %v after %d round trips", err, rounds.Load())
	}
}
