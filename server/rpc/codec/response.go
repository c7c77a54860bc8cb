package codec

import (
	"runtime"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/mvcc"
)

// A response occupies memory until its last byte is written to the connection, which can be long after the
// handler has returned. A large response is therefore passed to gRPC together with its reservation. The codec
// releases the reservation when gRPC frees the response's last buffer.

// EncodedKVs holds the encoded key-value pairs of a large RangeResponse or RangeStreamResponse, which are sent
// after the message itself (see state.RangeEncoded).
type EncodedKVs [][]byte

// SizeBytes returns the total encoded size.
func (p EncodedKVs) SizeBytes() (n int) {
	for _, piece := range p {
		n += len(piece)
	}
	return n
}

// WrapWithReservation returns the value that a handler passes to gRPC as its response. A small response is
// returned unchanged. A large one is wrapped with its memory reservation, which is released once the response
// is sent. The call succeeds even if the memory budget is exhausted, because the response may be for a write
// that has already taken effect.
func WrapWithReservation(m proto.Message, extraKVs EncodedKVs, d *budget.Reservation) any {
	size := proto.Size(m) + extraKVs.SizeBytes()
	if size <= budget.MaxBudgetExemptBytes && len(extraKVs) == 0 {
		d.Release()
		return m
	}
	r := &largeResponse{message: m, sizeBytes: size, preEncodedKVs: extraKVs, reservation: d.DetachWithSize(size)}
	// If a connection breaks, gRPC drops its buffers without calling Put. Release the reservation when r is
	// garbage-collected in that case.
	runtime.AddCleanup(r, (*budget.Reservation).Release, r.reservation)
	return r
}

// ResponseBytes returns the encoded size of a message or of a result of WrapWithReservation.
func ResponseBytes(response any) int {
	if r, ok := response.(*largeResponse); ok {
		return r.sizeBytes
	}
	m, _ := response.(proto.Message)
	return proto.Size(m)
}

// largeResponse is a response together with the memory that is reserved for it. It implements mem.BufferPool
// so that gRPC notifies it when a buffer has been sent.
type largeResponse struct {
	message     proto.Message
	sizeBytes   int
	reservation *budget.Reservation
	// hasPreEncodedBuffers is set if the response includes buffers that the store filled with encoded
	// key-value pairs or change feed rows. Put returns those buffers to the store's pool.
	hasPreEncodedBuffers bool
	// preEncodedKVs holds the encoded key-value pairs that are sent after the message.
	preEncodedKVs EncodedKVs
	// unsentBufferCount counts the buffers that gRPC has not freed yet.
	unsentBufferCount atomic.Int32
}

// IsWithinBudget implements grpcserver.BudgetedResponse.
func (r *largeResponse) IsWithinBudget() bool { return !r.reservation.IsOverdraft() }

// Get implements mem.BufferPool.
func (r *largeResponse) Get(n int) *[]byte {
	b := make([]byte, n)
	return &b
}

// Put implements mem.BufferPool. gRPC calls it when it has finished with a buffer.
func (r *largeResponse) Put(b *[]byte) {
	if r.unsentBufferCount.Add(-1) == 0 {
		r.reservation.Release()
	}
	if r.hasPreEncodedBuffers {
		mvcc.ReleaseResponseBuffer(*b)
		*b = nil // otherwise r.preEncodedKVs would retain the buffer
	}
}

func (r *largeResponse) marshal(c encoding.CodecV2) (mem.BufferSlice, error) {
	if pairs := extractEncodedKVs(r.message); pairs != nil {
		b, err := marshalBeforeKVs(c, r.message, len(pairs)+r.preEncodedKVs.SizeBytes())
		r.message = nil
		r.hasPreEncodedBuffers = true
		r.unsentBufferCount.Store(int32(1 + len(r.preEncodedKVs)))
		b = append(b, mem.NewBuffer(&pairs, r))
		for i := range r.preEncodedKVs {
			b = append(b, mem.NewBuffer(&r.preEncodedKVs[i], r))
		}
		return b, err
	}
	if m, ok := r.message.(*metastorepb.ChangesResponse); ok && slices.ContainsFunc(m.Keyspaces, canSendRowsWithoutCopy) {
		return r.marshalChanges(m)
	}
	// Use the size that WrapWithReservation has just computed and cached, as gRPC's own codec does.
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(make([]byte, 0, r.sizeBytes), r.message)
	if err != nil {
		r.reservation.Release()
		return nil, err
	}
	r.message = nil // from here on, only the encoded bytes are needed
	r.unsentBufferCount.Store(1)
	return mem.BufferSlice{mem.NewBuffer(&b, r)}, nil
}

// marshalBeforeKVs encodes a response that will be followed by kvBytes of encoded key-value pairs. In a
// RangeStreamResponse, the pairs belong to the nested RangeResponse, so its length must include them.
func marshalBeforeKVs(c encoding.CodecV2, m proto.Message, kvBytes int) (mem.BufferSlice, error) {
	chunk, ok := m.(*pb.RangeStreamResponse)
	if !ok {
		return c.Marshal(m)
	}
	const rangeResponseTag = 1<<3 | byte(protowire.BytesType)
	b := protowire.AppendVarint([]byte{rangeResponseTag}, uint64(proto.Size(chunk.RangeResponse)+kvBytes))
	b, err := proto.MarshalOptions{}.MarshalAppend(b, chunk.RangeResponse)
	return mem.BufferSlice{mem.SliceBuffer(b)}, err
}

// extractEncodedKVs removes the pre-encoded key-value pairs from a response and returns them, or nil if there
// are none. They are sent unchanged after the rest of the response.
func extractEncodedKVs(m proto.Message) []byte {
	if chunk, ok := m.(*pb.RangeStreamResponse); ok {
		m = chunk.RangeResponse
	}
	r, ok := m.(*pb.RangeResponse)
	if !ok {
		return nil
	}
	pairs := r.ProtoReflect().GetUnknown()
	if len(pairs) > 0 {
		r.ProtoReflect().SetUnknown(nil)
	}
	return pairs
}

// IsSmallResponse reports whether a response is certainly small enough to be exempt from the memory budget.
// It uses a cheap estimate, and so returns false for some small responses; computing the exact size would
// take as long as encoding the response.
func IsSmallResponse(m proto.Message) bool {
	size, ok := tryEstimateResponseBytes(m)
	return ok && size < budget.MaxBudgetExemptBytes/2
}

// EstimateResponseBytes returns the approximate encoded size of a response.
func EstimateResponseBytes(m proto.Message) int {
	if size, ok := tryEstimateResponseBytes(m); ok {
		return size
	}
	return proto.Size(m)
}

// maxOpsInSmallTxnResponse is the largest number of operations that a transaction may have for its response to
// count as small in IsSmallResponse.
const maxOpsInSmallTxnResponse = 16

// tryEstimateResponseBytes estimates the size of a response without iterating over key-value pairs. ok is
// false if that is not possible, or if the response has an unsupported type.
func tryEstimateResponseBytes(m proto.Message) (bytes int, ok bool) {
	switch r := m.(type) {
	case *pb.LeaseKeepAliveResponse:
		return 0, r != nil
	case *pb.PutResponse:
		return 0, r != nil && r.PrevKv == nil
	case *pb.DeleteRangeResponse:
		return 0, r != nil && len(r.PrevKvs) == 0
	case *pb.RangeResponse:
		if r == nil || len(r.Kvs) > 1 {
			return 0, false
		}
		// Key-value pairs that are already encoded are stored as unknown fields (see extractEncodedKVs).
		bytes = len(r.ProtoReflect().GetUnknown())
		for _, kv := range r.Kvs {
			bytes += len(kv.Key) + len(kv.Value)
		}
		return bytes, true
	case *pb.TxnResponse:
		if r == nil || len(r.Responses) > maxOpsInSmallTxnResponse {
			return 0, false
		}
		for _, op := range r.Responses {
			n, ok := tryEstimateResponseBytes(unwrapResponseOp(op))
			if !ok {
				return 0, false
			}
			bytes += n
		}
		return bytes, true
	}
	return 0, false
}

// unwrapResponseOp unwraps the response to one operation of a transaction.
func unwrapResponseOp(op *pb.ResponseOp) proto.Message {
	switch r := op.GetResponse().(type) {
	case *pb.ResponseOp_ResponsePut:
		return r.ResponsePut
	case *pb.ResponseOp_ResponseRange:
		return r.ResponseRange
	case *pb.ResponseOp_ResponseDeleteRange:
		return r.ResponseDeleteRange
	}
	return nil // nested transactions are not unwrapped, so their responses never count as small
}
