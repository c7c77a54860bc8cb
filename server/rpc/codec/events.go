package codec

import (
	"bytes"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/watch"
)

// WatchEventsResponse is a WatchResponse whose events are encoded once and shared by all watchers. Only the fields
// before the events are encoded per watcher.
type WatchEventsResponse struct {
	Header  *pb.ResponseHeader
	WatchID int64
	Parts   []*watch.SharedEvents
	// encodedPrefix and encodedParts are buffers that encodeParts reuses.
	encodedPrefix []byte
	encodedParts  [][]byte
}

// encodeParts returns the encoded response as byte slices that are sent in order. The first slice holds the
// header and the watch ID, and is overwritten by the next call. The others hold the events.
func (e *WatchEventsResponse) encodeParts() [][]byte {
	e.encodedPrefix = protowire.AppendTag(AppendResponseHeader(e.encodedPrefix[:0], e.Header), 2, protowire.VarintType)
	e.encodedPrefix = protowire.AppendVarint(e.encodedPrefix, uint64(e.WatchID))
	e.encodedParts = append(e.encodedParts[:0], e.encodedPrefix)
	for _, p := range e.Parts {
		e.encodedParts = append(e.encodedParts, p.Encoded(encodeEvents))
	}
	return e.encodedParts
}

// maxRetainedSliceCapacity is the largest capacity of the WatchEventsResponse.encodedParts slice that is kept
// for the next response. A larger slice is freed.
const maxRetainedSliceCapacity = 64

// ReleaseEvents drops the references to the events, so that an idle stream does not retain them.
func (e *WatchEventsResponse) ReleaseEvents() {
	e.Parts = nil
	clear(e.encodedParts)
	if cap(e.encodedParts) > maxRetainedSliceCapacity {
		e.encodedParts = nil
	}
}

// marshal encodes the response for a gRPC server that holds on to the returned buffers until they are sent.
// The header and watch ID are copied, because their buffer is reused for the next response.
func (e *WatchEventsResponse) marshal() mem.BufferSlice {
	parts := e.encodeParts()
	out := mem.BufferSlice{mem.SliceBuffer(bytes.Clone(parts[0]))}
	for _, p := range parts[1:] {
		out = append(out, mem.SliceBuffer(p))
	}
	return out
}

// encodeEvents encodes events as fields of a WatchResponse. The result can be appended to other fields,
// because protobuf merges concatenated messages into one.
func encodeEvents(events []*mvccpb.Event) []byte {
	all := &pb.WatchResponse{Events: events}
	b, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, 0, proto.Size(all)), all)
	if err != nil {
		panic(err) // events hold only bytes and integers, so encoding cannot fail
	}
	return b
}
