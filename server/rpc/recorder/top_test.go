package recorder

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestFailedComparisonCountsAsWrite(t *testing.T) {
	put := []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("w")}}}}
	get := []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("r")}}}}
	failed := &pb.TxnResponse{}
	if key, isWrite := mainKey(&pb.TxnRequest{Success: put, Failure: get}, failed); string(key) != "w" || !isWrite {
		t.Errorf("a conflict: key %q, write %v", key, isWrite)
	}
	if key, isWrite := mainKey(&pb.TxnRequest{Success: get, Failure: get}, failed); string(key) != "r" || isWrite {
		t.Errorf("a read-only transaction: key %q, write %v", key, isWrite)
	}
}
