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

// Events is a WatchResponse whose events are encoded once for all watchers. For each watcher, only
// the fields before the events are encoded.
type Events struct {
	Header  *pb.ResponseHeader
	WatchID int64
	Parts   []*watch.Events
	// start and encoded are the buffers of encode.
	start   []byte
	encoded [][]byte
}

// encode returns the response in parts. The first one has all fields before the events, and the next
// call overwrites it. The others have the events.
func (e *Events) encode() [][]byte {
	e.start = protowire.AppendTag(AppendHeader(e.start[:0], e.Header), 2, protowire.VarintType)
	e.start = protowire.AppendVarint(e.start, uint64(e.WatchID))
	e.encoded = append(e.encoded[:0], e.start)
	for _, p := range e.Parts {
		e.encoded = append(e.encoded, p.Coded(encodeEvents))
	}
	return e.encoded
}

// maxKeptParts is the largest number of parts for which the buffer is kept and used again.
const maxKeptParts = 64

// Release forgets the events, so that a silent stream does not keep them.
func (e *Events) Release() {
	e.Parts = nil
	clear(e.encoded)
	if cap(e.encoded) > maxKeptParts {
		e.encoded = nil
	}
}

// marshal copies the first part, for servers that keep the parts until they are sent.
func (e *Events) marshal() mem.BufferSlice {
	parts := e.encode()
	out := mem.BufferSlice{mem.SliceBuffer(bytes.Clone(parts[0]))}
	for _, p := range parts[1:] {
		out = append(out, mem.SliceBuffer(p))
	}
	return out
}

// encodeEvents encodes events as fields of a WatchResponse. Protobuf reads encoded messages that
// follow each other as a single message with all their fields.
func encodeEvents(events []*mvccpb.Event) []byte {
	all := &pb.WatchResponse{Events: events}
	b, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, 0, proto.Size(all)), all)
	if err != nil {
		panic(err) // keys and values are bytes, which can always be encoded
	}
	return b
}
