package requests

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func ops(o ...*pb.RequestOp) []*pb.RequestOp { return o }

func putOp(key string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}}}
}

func delOp(key, end string) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}}}
}

func txnOp(success, failure []*pb.RequestOp) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{Success: success, Failure: failure}}}
}

func TestCheckDuplicateKeys(t *testing.T) {
	for _, tc := range []struct {
		name string
		ok   bool
		ops  []*pb.RequestOp
	}{
		{"different keys", true, ops(putOp("a"), putOp("b"), delOp("c", "d"))},
		{"put twice", false, ops(putOp("a"), putOp("a"))},
		{"delete and put", false, ops(delOp("a", ""), putOp("a"))},
		{"put and delete", false, ops(putOp("b"), delOp("a", "c"))},
		{"end is outside", true, ops(putOp("c"), delOp("a", "c"))},
		{"delete twice", true, ops(delOp("a", "c"), delOp("a", "c"), delOp("b", ""))},
		{"delete all", true, ops(delOp("\x00", "\x00"), putOp("a"))},
		{"put nested", false, ops(putOp("a"), txnOp(ops(putOp("a")), nil))},
		{"put nested in failure", false, ops(putOp("a"), txnOp(nil, ops(putOp("a"))))},
		{"both branches", true, ops(txnOp(ops(putOp("a")), ops(putOp("a"))))},
		{"branch deletes, branch puts", true, ops(txnOp(ops(delOp("a", "")), ops(putOp("a"))))},
		{"both branches and outside", false, ops(txnOp(ops(putOp("a")), ops(putOp("a"))), putOp("a"))},
		{"siblings put", false, ops(txnOp(ops(putOp("a")), nil), txnOp(nil, ops(putOp("a"))))},
		{"sibling deletes, then puts", false, ops(txnOp(ops(delOp("a", "b")), nil), txnOp(ops(putOp("a")), nil))},
		{"sibling puts, then deletes", true, ops(txnOp(ops(putOp("a")), nil), txnOp(ops(delOp("a", "b")), nil))},
		{"delete outside, put nested", false, ops(txnOp(ops(putOp("a")), nil), delOp("A", "b"))},
		{"delete nested deep, put outside", false, ops(txnOp(nil, ops(txnOp(ops(delOp("a", "b")), nil))), putOp("a"))},
	} {
		err := CheckDuplicateKeys(tc.ops)
		if ok := err == nil; ok != tc.ok || (!ok && !errors.Is(err, rpctypes.ErrGRPCDuplicateKey)) {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
}
