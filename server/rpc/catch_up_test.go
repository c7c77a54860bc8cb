package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"metastore.io/metastore/server/store/watch"
)

// After a restart, a member's state may lack writes that it had acknowledged, so RPCs wait until it has
// caught up. In the meantime, Status fails but still reports the last Raft log entry in its gRPC headers.
func TestRequestsWaitForCatchUp(t *testing.T) {
	s := serve(t, Options{}, watch.Options{})
	s.old.Store(true)
	var header metadata.MD
	_, err := pb.NewMaintenanceClient(s.conn).Status(t.Context(), &pb.StatusRequest{}, grpc.Header(&header))
	if !errors.Is(rpctypes.Error(err), rpctypes.ErrNoLeader) || strings.Join(header[headerLastLogIndex], "") != "42" ||
		strings.Join(header[headerMemberID], "") != fmt.Sprint(testMember) {
		t.Errorf("status: %v, with %v", err, header)
	}
	c := s.client
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	calls := map[string]func() error{
		"put":                 func() error { _, err := c.Put(ctx, "a", "1"); return err },
		"a serializable read": func() error { _, err := c.Get(ctx, "a", clientv3.WithSerializable()); return err },
		"hash":                func() error { _, err := c.HashKV(ctx, s.addr, 0); return err },
		"watch":               func() error { c.Watch(ctx, "a"); return ctx.Err() }, // returns when the watch is created
	}
	answered := make(chan string, len(calls))
	for name, call := range calls {
		go func() {
			if err := call(); err != nil {
				name += ": " + err.Error()
			}
			answered <- name
		}()
	}
	select {
	case name := <-answered:
		t.Errorf("answered too early: %s", name)
	case <-time.After(100 * time.Millisecond):
	}
	s.old.Store(false)
	close(s.current)
	for range calls {
		if name := <-answered; calls[name] == nil {
			t.Error(name)
		}
	}
}
