package codec

import (
	"runtime"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/mvcc"
)

// A response takes memory until its last byte has been written to the connection. That may be long
// after the call's handler has returned. So gRPC gets the response together with its reservation.
// The codec makes buffers for both, and the reservation ends when gRPC frees the last buffer.

// Pairs are the encoded pairs of a large RangeResponse that follow the message itself, see
// state.RangeEncoded.
type Pairs [][]byte

// SizeBytes is the size of all pairs.
func (p Pairs) SizeBytes() (n int) {
	for _, piece := range p {
		n += len(piece)
	}
	return n
}

// Reserve returns a response as gRPC gets it: together with its reservation if it is large. The
// response is never refused for lack of memory, since a write has taken effect by now.
func Reserve(m proto.Message, more Pairs, d *budget.Reservation) any {
	size := proto.Size(m) + more.SizeBytes()
	if size <= budget.FreeBytes && len(more) == 0 {
		d.Release()
		return m
	}
	r := &reserved{m: m, sizeBytes: size, more: more, held: d.HandOver(size)}
	// gRPC forgets buffers without freeing them when a connection breaks.
	runtime.AddCleanup(r, (*budget.Reservation).Release, r.held)
	return r
}

// reserved is a large response. It is also the mem.BufferPool of its buffers.
type reserved struct {
	m         proto.Message
	sizeBytes int
	held      *budget.Reservation
	// encoded: the buffers have pairs or rows that were encoded when they were read. more has the pairs that
	// follow the message.
	encoded bool
	more    Pairs
	// unsent counts the buffers that gRPC has.
	unsent atomic.Int32
}

// Get implements mem.BufferPool.
func (r *reserved) Get(n int) *[]byte {
	b := make([]byte, n)
	return &b
}

// Put implements mem.BufferPool: gRPC has no more use for the buffer.
func (r *reserved) Put(b *[]byte) {
	if r.unsent.Add(-1) == 0 {
		r.held.Release()
	}
	if r.encoded {
		mvcc.Recycle(*b)
		*b = nil // or r.more would keep it
	}
}

func (r *reserved) marshal(c encoding.CodecV2) (mem.BufferSlice, error) {
	if pairs := takeEncoded(r.m); pairs != nil {
		b, err := c.Marshal(r.m)
		r.m, r.encoded = nil, true
		r.unsent.Store(int32(1 + len(r.more)))
		b = append(b, mem.NewBuffer(&pairs, r))
		for i := range r.more {
			b = append(b, mem.NewBuffer(&r.more[i], r))
		}
		return b, err
	}
	if m, ok := r.m.(*metastorepb.ChangesResponse); ok && slices.ContainsFunc(m.Keyspaces, hasManyRows) {
		return r.marshalChanges(m)
	}
	// Reserve has just computed the size. gRPC's own codec also uses the cached size.
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(make([]byte, 0, r.sizeBytes), r.m)
	if err != nil {
		r.held.Release()
		return nil, err
	}
	r.m = nil // from here on, only the encoded bytes are needed
	r.unsent.Store(1)
	return mem.BufferSlice{mem.NewBuffer(&b, r)}, nil
}

// takeEncoded removes the encoded pairs from a response. They are sent as they are, after the rest
// of the response. It returns nil if there are none.
func takeEncoded(m proto.Message) []byte {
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

// IsSmall recognizes most responses that need no budget. It does not compute their exact size, which
// would take as long as encoding them.
func IsSmall(m proto.Message) bool {
	size, ok := smallSize(m)
	return ok && size < budget.FreeBytes/2
}

// AboutBytes is about the size of a response.
func AboutBytes(m proto.Message) int {
	if size, ok := smallSize(m); ok {
		return size
	}
	return proto.Size(m)
}

// maxSmallResults is how many results a transaction may have whose response IsSmall looks at.
const maxSmallResults = 16

// smallSize returns about how large a response is. ok is false if the response may have more than
// one pair that is not encoded yet, or is of another kind.
func smallSize(m proto.Message) (bytes int, ok bool) {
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
		bytes = len(r.ProtoReflect().GetUnknown()) // see takeEncoded
		for _, kv := range r.Kvs {
			bytes += len(kv.Key) + len(kv.Value)
		}
		return bytes, true
	case *pb.TxnResponse:
		if r == nil || len(r.Responses) > maxSmallResults {
			return 0, false
		}
		for _, op := range r.Responses {
			n, ok := smallSize(resultOf(op))
			if !ok {
				return 0, false
			}
			bytes += n
		}
		return bytes, true
	}
	return 0, false
}

// resultOf returns the response to an operation of a transaction.
func resultOf(op *pb.ResponseOp) proto.Message {
	switch r := op.GetResponse().(type) {
	case *pb.ResponseOp_ResponsePut:
		return r.ResponsePut
	case *pb.ResponseOp_ResponseRange:
		return r.ResponseRange
	case *pb.ResponseOp_ResponseDeleteRange:
		return r.ResponseDeleteRange
	}
	return nil // a nested transaction is never small
}
