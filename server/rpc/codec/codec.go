// Package codec encodes and decodes client messages.
//
// It wraps gRPC's protobuf codec with fast paths for the largest and most frequent messages: key-value pairs
// and watch events that are already encoded are sent without re-encoding. It also counts the bytes sent and
// received, and releases the memory reservation of a large response once the response has been sent.
//
// Package rpc passes the codec to grpcserver, and package service builds the responses that use the fast paths.
package codec

import (
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Codec implements encoding.CodecV2 and grpcserver.FastPathCodec. It is safe for concurrent use.
type Codec struct {
	encoding.CodecV2
	// SentBytes and ReceivedBytes count the uncompressed bytes of all messages.
	SentBytes, ReceivedBytes atomic.Uint64
}

// New creates a Codec.
func New() *Codec { return &Codec{CodecV2: encoding.GetCodecV2(grpcproto.Name)} }

// Marshal implements encoding.CodecV2.
func (c *Codec) Marshal(v any) (mem.BufferSlice, error) {
	b, err := c.marshal(v)
	c.SentBytes.Add(uint64(b.Len()))
	return b, err
}

func (c *Codec) marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case *WatchEventsResponse:
		return m.marshal(), nil
	case *pb.SnapshotResponse:
		return marshalSnapshot(m)
	case *largeResponse:
		return m.marshal(c.CodecV2)
	}
	return c.CodecV2.Marshal(v)
}

// AppendSmallResponse implements grpcserver.FastPathCodec.
func (c *Codec) AppendSmallResponse(to []byte, v any) ([]byte, bool) {
	m, ok := v.(proto.Message)
	if !ok || !IsSmallResponse(m) {
		return to, false
	}
	b, err := appendEncodedResponse(to, m)
	if err != nil {
		return to, false // the caller falls back to Marshal, which reports the error
	}
	c.SentBytes.Add(uint64(len(b)))
	return b, true
}

// EncodeAsByteSlices implements grpcserver.FastPathCodec.
func (c *Codec) EncodeAsByteSlices(v any) [][]byte {
	e, ok := v.(*WatchEventsResponse)
	if !ok {
		return nil
	}
	parts := e.encodeParts()
	for _, p := range parts {
		c.SentBytes.Add(uint64(len(p)))
	}
	return parts
}

// Unmarshal implements encoding.CodecV2.
func (c *Codec) Unmarshal(data mem.BufferSlice, v any) error {
	c.ReceivedBytes.Add(uint64(data.Len()))
	return c.CodecV2.Unmarshal(data, v)
}

// DecodeRangeRequest decodes a RangeRequest into r, and may reuse the memory of r.Key. It bypasses the protobuf
// library for the common request that has only a key.
func DecodeRangeRequest(message []byte, r *pb.RangeRequest) error {
	const keyTag, serializable = 1<<3 | byte(protowire.BytesType), "\x38\x01"
	if len(message) > 0 && message[0] == keyTag {
		if key, n := protowire.ConsumeBytes(message[1:]); n > 0 {
			if rest := message[1+n:]; len(rest) == 0 || string(rest) == serializable {
				*r = pb.RangeRequest{Key: append(r.Key[:0], key...), Serializable: len(rest) > 0}
				return nil
			}
		}
	}
	return proto.Unmarshal(message, r)
}

// appendEncodedResponse appends an encoded response to the buffer. The most frequent response types are
// encoded by hand, because the protobuf library would add 5% CPU to a put and 10% to a lease renewal. For a
// get, encoding here and decoding in DecodeRangeRequest together save 7% (make bench
// WORKLOAD=put-1000,get-1000,lease-keepalive).
func appendEncodedResponse(to []byte, m proto.Message) ([]byte, error) {
	switch r := m.(type) {
	case *pb.RangeResponse:
		if len(r.Kvs) == 0 && r.Header != nil {
			to = append(AppendResponseHeader(to, r.Header), r.ProtoReflect().GetUnknown()...)
			return appendVarintField(appendVarintField(to, 3, protowire.EncodeBool(r.More)), 4, uint64(r.Count)), nil
		}
	case *pb.PutResponse:
		if r.PrevKv == nil && r.Header != nil {
			return AppendResponseHeader(to, r.Header), nil
		}
	case *pb.LeaseKeepAliveResponse:
		return appendVarintField(appendVarintField(AppendResponseHeader(to, r.Header), 2, uint64(r.ID)), 3, uint64(r.TTL)), nil
	}
	return proto.MarshalOptions{}.MarshalAppend(to, m)
}

func appendVarintField(to []byte, field protowire.Number, n uint64) []byte {
	if n == 0 {
		return to
	}
	return protowire.AppendVarint(protowire.AppendTag(to, field, protowire.VarintType), n)
}

// AppendResponseHeader encodes a header as field 1 of a response.
func AppendResponseHeader(b []byte, h *pb.ResponseHeader) []byte {
	b = append(protowire.AppendTag(b, 1, protowire.BytesType), 0)
	from := len(b)
	for i, v := range [...]uint64{h.ClusterId, h.MemberId, uint64(h.Revision), h.RaftTerm} {
		b = protowire.AppendTag(b, protowire.Number(i+1), protowire.VarintType)
		b = protowire.AppendVarint(b, v)
	}
	b[from-1] = byte(len(b) - from) // fill in the header's length, which is at most 44 and so fits into one byte
	return b
}
