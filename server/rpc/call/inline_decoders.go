package call

import (
	"bytes"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/codec"
	"metastore.io/metastore/server/store/fastpb"
)

// inlineDecoder decodes a request on the goroutine that reads the connection. It may reuse the memory of
// reusable, which is an earlier request. For a write, it also returns a copy of the encoded request. If it
// fails, the regular gRPC handler serves the RPC.
type inlineDecoder func(request []byte, reusable any) (r proto.Message, encoded []byte, err error)

// inlineDecoderByMethod lists the methods that can start on the goroutine that reads the connection.
var inlineDecoderByMethod = map[string]inlineDecoder{
	pb.KV_Range_FullMethodName:       decodeInlineRange,
	pb.KV_Put_FullMethodName:         decodeInlinePut,
	pb.KV_DeleteRange_FullMethodName: decodeInlineDeleteRange,
	pb.KV_Txn_FullMethodName:         decodeInlineTxn,
}

// CanRunInline reports whether NewInlineHandler supports the method.
func (m *Method) CanRunInline() bool { return inlineDecoderByMethod[m.FullName] != nil }

func decodeInlineRange(request []byte, reusable any) (proto.Message, []byte, error) {
	r, ok := reusable.(*pb.RangeRequest)
	if !ok {
		r = new(pb.RangeRequest)
	}
	if err := codec.DecodeRangeRequest(request, r); err != nil || len(r.RangeEnd) > 0 {
		return nil, nil, errRequestNeedsGoroutine
	}
	return r, nil, nil
}

func decodeInlinePut(request []byte, _ any) (proto.Message, []byte, error) {
	r := new(pb.PutRequest)
	encoded := bytes.Clone(request)
	return r, encoded, fastpb.DecodePut(encoded, r)
}

func decodeInlineDeleteRange(request []byte, _ any) (proto.Message, []byte, error) {
	r := new(pb.DeleteRangeRequest)
	return r, bytes.Clone(request), proto.Unmarshal(request, r)
}

func decodeInlineTxn(request []byte, _ any) (proto.Message, []byte, error) {
	encoded := bytes.Clone(request)
	r, err := fastpb.DecodeTxn(encoded)
	if err != nil || !isSmallTxn(r) {
		return nil, nil, errRequestNeedsGoroutine
	}
	return r, encoded, nil
}

var errRequestNeedsGoroutine = errors.New("rpc: request is too expensive to handle on the goroutine that reads the connection")

// maxOpsInSmallTxn is the largest total number of compares and operations in a transaction that is served on
// the goroutine that reads the connection.
const maxOpsInSmallTxn = 16

// isSmallTxn reports whether a transaction is small enough to be validated within microseconds, so that it
// can be served on the goroutine that reads the connection.
func isSmallTxn(r *pb.TxnRequest) bool {
	isNested := func(op *pb.RequestOp) bool { return op.GetRequestTxn() != nil }
	return len(r.Compare)+len(r.Success)+len(r.Failure) <= maxOpsInSmallTxn &&
		!slices.ContainsFunc(r.Success, isNested) && !slices.ContainsFunc(r.Failure, isNested)
}
