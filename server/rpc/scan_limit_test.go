package rpc

import (
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/service"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// withSettings is a backend that knows only the settings of its keyspace.
type withSettings struct {
	service.Backend
	info *state.KeyspaceInfo
}

func (b withSettings) Info() *state.KeyspaceInfo { return b.info }

// A write transaction blocks all other commands while it scans keys, so a tenant may compare and read only a
// limited number of them. Counts and deletes are not limited, because they need not visit each key.
func TestTxnScanLimit(t *testing.T) {
	b := newMember(t, watch.Options{})
	s, err := New(b, Options{Keyspaces: withInfo{oneKeyspace{b: b}, &state.KeyspaceInfo{}}, KeyspaceDomains: []string{"example.org"}})
	if err != nil {
		t.Fatal(err)
	}
	const perTxn = 100
	owner, keyspace := kvOf(s.defaultKeyspace), kvOf(s.findTenant("a").keyspace)
	maxScannedKeys := int(s.findTenant("a").limits.MaxScannedKeys())
	put := func(key string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key), Value: []byte("v")}}}
	}
	list := func(r *pb.RangeRequest) *pb.RequestOp {
		r.Key, r.RangeEnd = []byte("k"), []byte("l")
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
	}
	for from := 0; from <= maxScannedKeys; from += perTxn {
		r := &pb.TxnRequest{}
		for i := range perTxn {
			r.Success = append(r.Success, put(fmt.Sprintf("k%06d", from+i)))
		}
		must[*pb.TxnResponse](t)(owner.Txn(t.Context(), r))
	}
	equal := func(end string) *pb.Compare {
		return &pb.Compare{
			Key: []byte("k"), RangeEnd: []byte(end), Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: []byte("v")},
		}
	}
	few := fmt.Sprintf("k%06d", maxScannedKeys/2)
	ops := func(o ...*pb.RequestOp) []*pb.RequestOp { return o }
	compares := func(c ...*pb.Compare) []*pb.Compare { return c }
	for name, c := range map[string]struct {
		request *pb.TxnRequest
		refused bool
	}{
		"a compare":    {&pb.TxnRequest{Compare: compares(equal("l")), Success: ops(put("other"))}, true},
		"few compared": {&pb.TxnRequest{Compare: compares(equal(few), equal(few)), Success: ops(put("other"))}, false},
		"few compared too often": {
			&pb.TxnRequest{Compare: compares(equal(few), equal(few), equal("k000001")), Success: ops(put("other"))}, true,
		},
		"a list": {&pb.TxnRequest{Success: ops(put("other"), list(&pb.RangeRequest{}))}, true},
		"a nested list": {&pb.TxnRequest{Success: ops(put("other"), &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{
			RequestTxn: &pb.TxnRequest{Success: ops(list(&pb.RangeRequest{}))},
		}})}, true},
		"the other branch": {&pb.TxnRequest{Success: ops(put("other")), Failure: ops(list(&pb.RangeRequest{}))}, true},
		"a short list":     {&pb.TxnRequest{Success: ops(put("other"), list(&pb.RangeRequest{Limit: 10}))}, false},
		"a count":          {&pb.TxnRequest{Success: ops(put("other"), list(&pb.RangeRequest{CountOnly: true}))}, false},
		"an old count":     {&pb.TxnRequest{Success: ops(put("other"), list(&pb.RangeRequest{CountOnly: true, Revision: 800}))}, true},
		"only reads":       {&pb.TxnRequest{Compare: compares(equal("l")), Success: ops(list(&pb.RangeRequest{}))}, false},
	} {
		_, err := keyspace.Txn(t.Context(), c.request)
		if refused := status.Code(err) == codes.InvalidArgument &&
			strings.Contains(err.Error(), "100000 keys"); refused != c.refused || err != nil && !refused {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := owner.Txn(t.Context(), c.request); err != nil {
			t.Errorf("%s, of the cluster's owner: %v", name, err)
		}
	}
}

// withInfo is like oneKeyspace, but its keyspace has settings.
type withInfo struct {
	oneKeyspace
	info *state.KeyspaceInfo
}

func (w withInfo) BackendFor(*state.Keyspace) service.Backend { return withSettings{w.b, w.info} }

// The size of a write's response counts toward its keyspace's rate limit.
func TestWriteResponsesCountTowardRateLimit(t *testing.T) {
	s, a := serveLimitedTenant(t)
	const keys = 100
	s.fill(t, "k", keys, access.BytesPerRateLimitToken)
	kv := pb.NewKVClient(dial(t, s.addr, grpc.WithAuthority("a.ks.test")))
	all := &pb.DeleteRangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true}
	must[*pb.DeleteRangeResponse](t)(kv.DeleteRange(t.Context(), all, grpc.MaxCallRecvMsgSize(1<<30)))
	if debt := a.limits.Policy().RangeThrottleDelay(); debt < 29*time.Second {
		t.Errorf("after an answer with %d values of %d bytes, a list waits for %v", keys, access.BytesPerRateLimitToken, debt)
	}
}
