package rpc

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// alarm raises or clears the NOSPACE alarm of another member.
func (b *member) alarm(t *testing.T, action pb.AlarmRequest_AlarmAction) {
	t.Helper()
	body, err := proto.Marshal(&pb.AlarmRequest{Action: action, MemberID: testMember + 1, Alarm: pb.AlarmType_NOSPACE})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := b.Propose(t.Context(), state.Command{Kind: state.KindAlarm, Body: body}); err != nil {
		t.Fatal(err)
	}
}

// During the alarm, requests that add data are rejected before they are proposed, so they do not grow the
// Raft log. It does not matter which member raised the alarm. Requests that free space are served.
func TestRefusedPutsAreNotProposed(t *testing.T) {
	s := serve(t, Options{}, watch.Options{})
	ctx, c := t.Context(), s.client
	must[*clientv3.PutResponse](t)(c.Put(ctx, "a", "v"))
	s.alarm(t, pb.AlarmRequest_ACTIVATE)
	before, _ := s.m.AppliedIndexAndTerm()
	for name, add := range map[string]func() error{
		"put":   func() error { _, err := c.Put(ctx, "a", "v"); return err },
		"large": func() error { _, err := c.Put(ctx, "a", strings.Repeat("v", 1<<20)); return err },
		"txn":   func() error { _, err := c.Txn(ctx).Then(clientv3.OpPut("a", "v")).Commit(); return err },
		"branch not taken": func() error {
			_, err := c.Txn(ctx).Then(clientv3.OpGet("a")).Else(clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut("a", "v")}, nil)).Commit()
			return err
		},
		"lease": func() error { _, err := c.Grant(ctx, 60); return err },
	} {
		if err := add(); !errors.Is(err, rpctypes.ErrNoSpace) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if now, _ := s.m.AppliedIndexAndTerm(); now != before {
		t.Errorf("%d refused requests are in the log", now-before)
	}
	must[*clientv3.TxnResponse](t)(c.Txn(ctx).Then(clientv3.OpDelete("a")).Commit())
	must[*clientv3.DeleteResponse](t)(c.Delete(ctx, "a"))
}

// Once the store has too many keys, a put is rejected even on the fast path that runs on the connection's
// reader.
func TestPutsToAStoreFullOfKeys(t *testing.T) {
	s := serve(t, Options{}, watch.Options{})
	// Lower the key limit to two, because writing the real limit of 234 million keys would take too long.
	most := reflect.ValueOf(s.m.KV()).Elem().FieldByName("maxKeys")
	*(*int)(most.Addr().UnsafePointer()) = 2
	ctx, c := t.Context(), s.client
	for _, key := range []string{"a", "b"} {
		must[*clientv3.PutResponse](t)(c.Put(ctx, key, "v"))
	}
	if _, err := c.Put(ctx, "c", "v"); !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Errorf("the third key of two: %v", err)
	}
	must[*clientv3.AlarmResponse](t)(c.AlarmDisarm(ctx, &clientv3.AlarmMember{}))
	if _, err := c.Txn(ctx).Then(clientv3.OpPut("c", "v")).Commit(); !errors.Is(err, rpctypes.ErrNoSpace) {
		t.Errorf("the third key of two, in a transaction: %v", err)
	}
	must[*clientv3.TxnResponse](t)(c.Txn(ctx).Then(clientv3.OpDelete("a")).Commit())
}

// A client cannot exhaust memory by granting leases, and puts still succeed.
func TestTooManyLeases(t *testing.T) {
	const quota = 512 << 10
	s := serve(t, Options{QuotaBytes: quota}, watch.Options{})
	ctx, c := t.Context(), s.client
	var granted []clientv3.LeaseID
	var err error
	for err == nil && len(granted) <= quota/access.MemoryBytesPerLease {
		var l *clientv3.LeaseGrantResponse
		if l, err = c.Grant(ctx, 60); err == nil {
			granted = append(granted, l.ID)
		}
	}
	if !errors.Is(err, rpctypes.ErrNoSpace) || len(granted) < quota/access.MemoryBytesPerLease/2 {
		t.Errorf("after %d leases: %v", len(granted), err)
	}
	must[*clientv3.PutResponse](t)(c.Put(ctx, "a", "v"))
	if alarms := must[*clientv3.AlarmResponse](t)(c.AlarmList(ctx)); len(alarms.Alarms) > 0 {
		t.Errorf("alarms %v", alarms.Alarms)
	}
	for _, id := range granted[:len(granted)/2] {
		must[*clientv3.LeaseRevokeResponse](t)(c.Revoke(ctx, id))
	}
	must[*clientv3.LeaseGrantResponse](t)(c.Grant(ctx, 60))
}

// disarmed is a member that learns at its first read barrier that the alarm was disarmed.
type disarmed struct {
	*member
	t *testing.T
}

func (d disarmed) ReadBarrier(ctx context.Context) error {
	d.alarm(d.t, pb.AlarmRequest_DEACTIVATE)
	return d.member.ReadBarrier(ctx)
}

// A member may not know yet that the alarm was disarmed, so it catches up before it rejects a put.
func TestPutAfterAlarmDisarmed(t *testing.T) {
	m := newMember(t, watch.Options{})
	s, err := New(disarmed{m, t}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	m.alarm(t, pb.AlarmRequest_ACTIVATE)
	kv := kvOf(s.defaultKeyspace)
	if _, err := kv.Put(t.Context(), &pb.PutRequest{Key: []byte("a")}); err != nil {
		t.Errorf("put after the alarm was taken back: %v", err)
	}
}
