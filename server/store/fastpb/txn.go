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
	if t := new(singleCompareTxn); t.decode(body) {
		return &t.request, nil
	}
	r := new(pb.TxnRequest)
	return r, proto.Unmarshal(body, r)
}

// singleCompareTxn holds a transaction with at most one compare and one operation per branch in a single allocation.
type singleCompareTxn struct {
	request         pb.TxnRequest
	comparePointers [1]*pb.Compare
	compare         pb.Compare
	opPointers      [2]*pb.RequestOp
	branchOps       [2]pb.RequestOp
}

// decode decodes an encoded TxnRequest into t. It returns false if the transaction does not fit into a
// singleCompareTxn or has an unusual encoding.
func (t *singleCompareTxn) decode(body []byte) bool {
	if compare, rest, ok := cutBytesField(body, 1); ok {
		if !tryDecodeCompare(compare, &t.compare) {
			return false
		}
		t.comparePointers[0] = &t.compare
		t.request.Compare = t.comparePointers[:]
		body = rest
	}
	for i, branch := range []*[]*pb.RequestOp{&t.request.Success, &t.request.Failure} {
		if op, rest, ok := cutBytesField(body, protowire.Number(2+i)); ok {
			if !tryDecodeOp(op, &t.branchOps[i]) {
				return false
			}
			t.opPointers[i] = &t.branchOps[i]
			*branch = t.opPointers[i : i+1 : i+1]
			body = rest
		}
	}
	return len(body) == 0
}

// tryDecodeCompare decodes a compare of a single key's version or revision.
func tryDecodeCompare(body []byte, c *pb.Compare) bool {
	result, body, _ := cutVarintField(body, 1)
	target, body, _ := cutVarintField(body, 2)
	key, body, hasKey := cutBytesField(body, 3)
	c.Result = pb.Compare_CompareResult(result)
	c.Key = key
	var ok bool
	var n uint64
	switch target {
	case uint64(pb.Compare_VERSION):
		n, body, ok = cutVarintField(body, 4)
		c.TargetUnion = &pb.Compare_Version{Version: int64(n)}
	case uint64(pb.Compare_CREATE):
		n, body, ok = cutVarintField(body, 5)
		c.Target = pb.Compare_CREATE
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: int64(n)}
	case uint64(pb.Compare_MOD):
		n, body, ok = cutVarintField(body, 6)
		c.Target = pb.Compare_MOD
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: int64(n)}
	}
	return ok && hasKey && len(body) == 0
}

// tryDecodeOp decodes a put, or a single-key range without options.
func tryDecodeOp(body []byte, op *pb.RequestOp) bool {
	if put, rest, ok := cutBytesField(body, 2); ok && len(rest) == 0 {
		r := new(pb.PutRequest)
		op.Request = &pb.RequestOp_RequestPut{RequestPut: r}
		return tryDecodePut(put, r)
	}
	read, rest, isRead := cutBytesField(body, 1)
	key, options, hasKey := cutBytesField(read, 1)
	op.Request = &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}
	return isRead && hasKey && len(rest) == 0 && len(options) == 0
}

// cutBytesField removes a non-empty length-delimited field from the start of message, if it is there.
func cutBytesField(message []byte, number protowire.Number) (field, rest []byte, ok bool) {
	if len(message) > 0 && message[0] == byte(protowire.EncodeTag(number, protowire.BytesType)) {
		if field, n := protowire.ConsumeBytes(message[1:]); len(field) > 0 {
			return field[:len(field):len(field)], message[1+n:], true
		}
	}
	return nil, message, false
}

// cutVarintField is like cutBytesField for a varint field.
func cutVarintField(message []byte, number protowire.Number) (field uint64, rest []byte, ok bool) {
	if len(message) > 0 && message[0] == byte(protowire.EncodeTag(number, protowire.VarintType)) {
		if field, n := protowire.ConsumeVarint(message[1:]); n > 0 {
			return field, message[1+n:], true
		}
	}
	return 0, message, false
}
