package codec

import (
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// snapshotBufferPool provides the buffers for encoded snapshot chunks. gRPC's own pool zeroes buffers before reuse,
// which took 10% of a snapshot's time.
type snapshotBufferPool struct{ sync.Pool }

var snapshotBuffers = &snapshotBufferPool{sync.Pool{New: func() any { return new([]byte) }}}

// Get implements mem.BufferPool. The buffer is not zeroed, because marshalSnapshot overwrites all of it.
func (p *snapshotBufferPool) Get(length int) *[]byte {
	b := p.Pool.Get().(*[]byte)
	*b = slices.Grow((*b)[:0], length)[:length]
	return b
}

// Put implements mem.BufferPool.
func (p *snapshotBufferPool) Put(b *[]byte) { p.Pool.Put(b) }

func marshalSnapshot(m *pb.SnapshotResponse) (mem.BufferSlice, error) {
	b := snapshotBuffers.Get(proto.Size(m))
	var err error
	if *b, err = (proto.MarshalOptions{UseCachedSize: true}).MarshalAppend((*b)[:0], m); err != nil {
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(b, snapshotBuffers)}, nil
}
