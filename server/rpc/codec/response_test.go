package codec

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/api/v3/mvccpb"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/rpc/budget"
)

func TestIsSmall(t *testing.T) {
	pair := &mvccpb.KeyValue{Key: []byte("k"), Value: make([]byte, budget.MaxBudgetExemptBytes/3)}
	one := &pb.RangeResponse{Kvs: []*mvccpb.KeyValue{pair}}
	got := &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: one}}
	put := &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: &pb.PutResponse{}}}
	deleted := &pb.ResponseOp{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: &pb.DeleteRangeResponse{Deleted: 3}}}
	txn := func(results ...*pb.ResponseOp) *pb.TxnResponse { return &pb.TxnResponse{Responses: results} }
	many := make([]*pb.ResponseOp, maxOpsInSmallTxnResponse+1)
	for i := range many {
		many[i] = put
	}
	for name, c := range map[string]struct {
		m    proto.Message
		want bool
	}{
		"put":                         {&pb.PutResponse{}, true},
		"put with the previous pair":  {&pb.PutResponse{PrevKv: pair}, false},
		"no put":                      {(*pb.PutResponse)(nil), false},
		"one pair":                    {one, true},
		"two pairs":                   {&pb.RangeResponse{Kvs: []*mvccpb.KeyValue{pair, pair}}, false},
		"delete":                      {&pb.DeleteRangeResponse{}, true},
		"delete with previous pairs":  {&pb.DeleteRangeResponse{PrevKvs: []*mvccpb.KeyValue{pair}}, false},
		"empty transaction":           {txn(), true},
		"transaction":                 {txn(put, got, deleted), true},
		"transaction with much data":  {txn(got, got), false},
		"transaction in another one":  {txn(&pb.ResponseOp{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: txn()}}), false},
		"transaction with many parts": {txn(many...), false},
		"another response":            {&pb.LeaseGrantResponse{}, false},
	} {
		if got := IsSmallResponse(c.m); got != c.want {
			t.Errorf("%s: IsSmall = %v, want %v", name, got, c.want)
		}
		if c.want && proto.Size(c.m) > budget.MaxBudgetExemptBytes {
			t.Errorf("%s: it has %d bytes, which need a budget", name, proto.Size(c.m))
		}
	}
}
