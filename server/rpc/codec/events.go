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

// WatchEventsResponse is a WatchResponse whose events are encoded once and shared by all watchers. Only the fields before
// the events are encoded per watcher.
type WatchEventsResponse struct {
	Header  *pb.ResponseHeader
	WatchID int64
	Parts   []*watch.SharedEvents
	// encodedPrefix and encodedParts are buffers that encodeParts reuses.
	encodedPrefix []byte
	encodedParts  [][]byte
}

// encodeParts returns the response as a list of parts. The first part holds the fields before the events and is
// overwritten by the next call. The other parts hold the events.
func (e *WatchEventsResponse) encodeParts() [][]byte {
	e.encodedPrefix = protowire.AppendTag(AppendResponseHeader(e.encodedPrefix[:0], e.Header), 2, protowire.VarintType)
	e.encodedPrefix = protowire.AppendVarint(e.encodedPrefix, uint64(e.WatchID))
	e.encodedParts = append(e.encodedParts[:0], e.encodedPrefix)
	for _, p := range e.Parts {
		e.encodedParts = append(e.encodedParts, p.Encoded(encodeEvents))
	}
	return e.encodedParts
}

// maxReusedPartsCapacity is the largest capacity at which WatchEventsResponse.encodedParts is reused.
const maxReusedPartsCapacity = 64

// ReleaseEvents drops the references to the events, so that an idle stream does not retain them.
func (e *WatchEventsResponse) ReleaseEvents() {
	e.Parts = nil
	clear(e.encodedParts)
	if cap(e.encodedParts) > maxReusedPartsCapacity {
		e.encodedParts = nil
	}
}

// marshal encodes the response with a copy of the first part, for servers that retain the parts until they
// are sent.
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
		panic(err) // keys and values are bytes, which can always be encoded
	}
	return b
}
