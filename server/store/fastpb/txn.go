package fastpb

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// DecodeTxn decodes a TxnRequest. Its keys and values may alias body.
//
// Kubernetes writes with transactions that have one compare and at most one single-key operation per branch.
// proto.Unmarshal needs 16 allocations for them, in the RPC server and again on each member, which would add
// a third to their CPU cost (make bench WORKLOAD=txn-64).
func DecodeTxn(body []byte) (*pb.TxnRequest, error) {
	if t := new(smallTxn); t.decode(body) {
		return &t.request, nil
	}
	r := new(pb.TxnRequest)
	return r, proto.Unmarshal(body, r)
}

// smallTxn holds a transaction with at most one compare and one operation per branch in a single allocation.
type smallTxn struct {
	request  pb.TxnRequest
	compares [1]*pb.Compare
	compare  pb.Compare
	ops      [2]*pb.RequestOp
	op       [2]pb.RequestOp
}

// decode returns false if body is any other transaction or has an unusual encoding.
func (t *smallTxn) decode(body []byte) bool {
	if compare, rest, ok := cutBytes(body, 1); ok {
		if !tryDecodeCompare(compare, &t.compare) {
			return false
		}
		t.compares[0] = &t.compare
		t.request.Compare, body = t.compares[:], rest
	}
	for i, branch := range []*[]*pb.RequestOp{&t.request.Success, &t.request.Failure} {
		if op, rest, ok := cutBytes(body, protowire.Number(2+i)); ok {
			if !tryDecodeOp(op, &t.op[i]) {
				return false
			}
			t.ops[i] = &t.op[i]
			*branch, body = t.ops[i:i+1:i+1], rest
		}
	}
	return len(body) == 0
}

// tryDecodeCompare decodes a compare of a single key's version or revision.
func tryDecodeCompare(body []byte, c *pb.Compare) bool {
	result, body, _ := cutVarint(body, 1)
	target, body, _ := cutVarint(body, 2)
	key, body, hasKey := cutBytes(body, 3)
	c.Result, c.Key = pb.Compare_CompareResult(result), key
	var ok bool
	var n uint64
	switch target {
	case uint64(pb.Compare_VERSION):
		n, body, ok = cutVarint(body, 4)
		c.TargetUnion = &pb.Compare_Version{Version: int64(n)}
	case uint64(pb.Compare_CREATE):
		n, body, ok = cutVarint(body, 5)
		c.Target, c.TargetUnion = pb.Compare_CREATE, &pb.Compare_CreateRevision{CreateRevision: int64(n)}
	case uint64(pb.Compare_MOD):
		n, body, ok = cutVarint(body, 6)
		c.Target, c.TargetUnion = pb.Compare_MOD, &pb.Compare_ModRevision{ModRevision: int64(n)}
	}
	return ok && hasKey && len(body) == 0
}

// tryDecodeOp decodes a put, or a single-key range without options.
func tryDecodeOp(body []byte, op *pb.RequestOp) bool {
	if put, rest, ok := cutBytes(body, 2); ok && len(rest) == 0 {
		r := new(pb.PutRequest)
		op.Request = &pb.RequestOp_RequestPut{RequestPut: r}
		return tryDecodePut(put, r)
	}
	read, rest, isRead := cutBytes(body, 1)
	key, options, hasKey := cutBytes(read, 1)
	op.Request = &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}
	return isRead && hasKey && len(rest) == 0 && len(options) == 0
}

// cutBytes removes a non-empty length-delimited field from the start of message, if it is there.
func cutBytes(message []byte, number protowire.Number) (field, rest []byte, ok bool) {
	if len(message) > 0 && message[0] == byte(protowire.EncodeTag(number, protowire.BytesType)) {
		if field, n := protowire.ConsumeBytes(message[1:]); len(field) > 0 {
			return field[:len(field):len(field)], message[1+n:], true
		}
	}
	return nil, message, false
}

// cutVarint is like cutBytes for a varint field.
func cutVarint(message []byte, number protowire.Number) (field uint64, rest []byte, ok bool) {
	if len(message) > 0 && message[0] == byte(protowire.EncodeTag(number, protowire.VarintType)) {
		if field, n := protowire.ConsumeVarint(message[1:]); n > 0 {
			return field, message[1+n:], true
		}
	}
	return 0, message, false
}
