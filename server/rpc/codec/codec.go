// Package codec encodes and decodes the messages of clients.
//
// It is gRPC's own codec, with shorter ways for the largest and the most frequent messages: pairs
// and events that are encoded already are sent as they are. It also counts all bytes, and tells a
// budget when the memory of a large response is free again.
//
// rpc hands the codec to transport, and makes the responses for it.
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

// Codec is a transport.CopyingCodec. All methods may run concurrently.
type Codec struct {
	encoding.CodecV2
	// Sent and Received count the bytes of messages, before compression.
	Sent, Received atomic.Uint64
}

// New makes a codec.
func New() *Codec { return &Codec{CodecV2: encoding.GetCodecV2(grpcproto.Name)} }

// Marshal implements encoding.CodecV2.
func (c *Codec) Marshal(v any) (mem.BufferSlice, error) {
	b, err := c.marshal(v)
	c.Sent.Add(uint64(b.Len()))
	return b, err
}

func (c *Codec) marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case *Events:
		return m.marshal(), nil
	case *pb.SnapshotResponse:
		return marshalSnapshot(m)
	case *reserved:
		return m.marshal(c.CodecV2)
	}
	return c.CodecV2.Marshal(v)
}

// AppendSmall implements transport.CopyingCodec.
func (c *Codec) AppendSmall(to []byte, v any) ([]byte, bool) {
	m, ok := v.(proto.Message)
	if !ok || !IsSmall(m) {
		return to, false
	}
	b, err := appendMessage(to, m)
	if err != nil {
		return to, false // Marshal returns the error
	}
	c.Sent.Add(uint64(len(b)))
	return b, true
}

// Parts implements transport.CopyingCodec.
func (c *Codec) Parts(v any) [][]byte {
	e, ok := v.(*Events)
	if !ok {
		return nil
	}
	parts := e.encode()
	for _, p := range parts {
		c.Sent.Add(uint64(len(p)))
	}
	return parts
}

// Unmarshal implements encoding.CodecV2.
func (c *Codec) Unmarshal(data mem.BufferSlice, v any) error {
	c.Received.Add(uint64(data.Len()))
	return c.CodecV2.Unmarshal(data, v)
}

// DecodeRange decodes a read into r, and may use the memory of its key again. It needs no protobuf if the
// request has only a key, as most do.
func DecodeRange(message []byte, r *pb.RangeRequest) error {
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

// appendMessage encodes a response. Protobuf would add 5 % to the CPU of a put, and 10 % to a renewal. Here
// and in DecodeRange together, it would add 7 % to a get (make bench WORKLOAD=put-1000,get-1000,lease-keepalive).
func appendMessage(to []byte, m proto.Message) ([]byte, error) {
	switch r := m.(type) {
	case *pb.RangeResponse:
		if len(r.Kvs) == 0 && r.Header != nil {
			to = append(AppendHeader(to, r.Header), r.ProtoReflect().GetUnknown()...)
			return appendNumber(appendNumber(to, 3, protowire.EncodeBool(r.More)), 4, uint64(r.Count)), nil
		}
	case *pb.PutResponse:
		if r.PrevKv == nil && r.Header != nil {
			return AppendHeader(to, r.Header), nil
		}
	case *pb.LeaseKeepAliveResponse:
		return appendNumber(appendNumber(AppendHeader(to, r.Header), 2, uint64(r.ID)), 3, uint64(r.TTL)), nil
	}
	return proto.MarshalOptions{}.MarshalAppend(to, m)
}

func appendNumber(to []byte, field protowire.Number, n uint64) []byte {
	if n == 0 {
		return to
	}
	return protowire.AppendVarint(protowire.AppendTag(to, field, protowire.VarintType), n)
}

// AppendHeader encodes a header as field 1 of a response.
func AppendHeader(b []byte, h *pb.ResponseHeader) []byte {
	b = append(protowire.AppendTag(b, 1, protowire.BytesType), 0)
	from := len(b)
	for i, v := range [...]uint64{h.ClusterId, h.MemberId, uint64(h.Revision), h.RaftTerm} {
		b = protowire.AppendTag(b, protowire.Number(i+1), protowire.VarintType)
		b = protowire.AppendVarint(b, v)
	}
	b[from-1] = byte(len(b) - from) // at most 44
	return b
}
