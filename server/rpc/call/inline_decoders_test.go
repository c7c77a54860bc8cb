package call

import (
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// Requests that may be slow to validate or read get their own goroutine. Otherwise they would block their
// connection, which may be shared by the gateway or a proxy.
func TestExpensiveRequestsAreNotInline(t *testing.T) {
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("k")}}}
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{}}}
	for _, c := range []struct {
		method  string
		request proto.Message
		inline  bool
	}{
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{put}, maxOpsInSmallTxn)}, true},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{put}, maxOpsInSmallTxn+1)}, false},
		{pb.KV_Txn_FullMethodName, &pb.TxnRequest{Failure: []*pb.RequestOp{nested}}, false},
		{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("k"), Limit: 1}, true},
		{pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}, false},
	} {
		encoded, err := proto.Marshal(c.request)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := inlineDecoderByMethod[c.method](encoded, nil); (err == nil) != c.inline {
			t.Errorf("%v: %v; want it inline: %t", c.request, err, c.inline)
		}
	}
}
