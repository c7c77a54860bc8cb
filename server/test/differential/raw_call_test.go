package differential

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

// rawMessage is an already encoded message.
type rawMessage []byte

// rawCodec is a gRPC codec that sends a rawMessage unchanged.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(v any) ([]byte, error) {
	if f, ok := v.(rawMessage); ok {
		return f, nil
	}
	return proto.Marshal(v.(proto.Message))
}

func (rawCodec) Unmarshal(data []byte, v any) error { return proto.Unmarshal(data, v.(proto.Message)) }

// rawCall is a step that sends arbitrary bytes to a method.
type rawCall struct {
	as     string
	method string
	body   []byte
	md     []string // additional metadata, as key-value pairs
}

func (c rawCall) String() string {
	text := "no message"
	if r := c.request(); r != nil {
		text = prototext.MarshalOptions{}.Format(r)
	}
	return fmt.Sprintf("%s as %q with %q: %s\n(%s)", c.method, c.as, c.md, hex.EncodeToString(c.body), text)
}

// request decodes the body, or returns nil if it is not a valid message.
func (c rawCall) request() proto.Message {
	m, ok := methods[c.method]
	if !ok {
		return nil
	}
	r := m.input.New().Interface()
	if proto.Unmarshal(c.body, r) != nil {
		return nil
	}
	return r
}

func (c rawCall) play(ctx context.Context, s *server) result {
	ctx, cancel := context.WithTimeout(s.withToken(ctx, c.as), callTimeout)
	defer cancel()
	ctx = metadata.AppendToOutgoingContext(ctx, c.md...)
	m, ok := methods[c.method]
	if !ok { // Any unary method will do.
		m = methods[pb.KV_Put_FullMethodName]
	}
	if c.method == pb.Watch_Watch_FullMethodName {
		return c.watch(ctx, s)
	}
	a := m.call(ctx, s.conn, c.method, rawMessage(c.body), grpc.ForceCodec(rawCodec{}))
	request := c.request()
	for _, r := range a.messages {
		normalize(request, r)
		dropServerLeases(r)
	}
	if c.method == pb.Maintenance_Snapshot_FullMethodName && len(a.messages) > 1 {
		a.messages = a.messages[:1] // The number of messages depends on the snapshot size.
	}
	return a
}

// dropServerLeases removes leases with server-chosen IDs from a response. Those that a Resign creates expire
// on their own.
func dropServerLeases(resp proto.Message) {
	if r, ok := resp.(*pb.LeaseLeasesResponse); ok {
		r.Leases = slices.DeleteFunc(r.Leases, func(l *pb.LeaseStatus) bool { return !slices.Contains(edgeCaseInts, l.ID) })
	}
}

// watch sends the body on a new stream, and returns the responses that create or cancel watchers. It omits
// events and progress notifications, whose timing varies. The body is followed by a sentinel request that is
// always rejected in the same way; that rejection shows that the body has been processed.
func (c rawCall) watch(ctx context.Context, s *server) (a result) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := s.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, c.method, grpc.ForceCodec(rawCodec{}))
	if err != nil {
		return result{err: err}
	}
	last := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{StartRevision: -1}}}
	for _, m := range []any{rawMessage(c.body), last} {
		if stream.SendMsg(m) != nil {
			break // RecvMsg returns the reason.
		}
	}
	refusals := 1
	if r, ok := c.request().(*pb.WatchRequest); ok && r.GetCreateRequest().GetStartRevision() < 0 {
		refusals++
	}
	for refusals > 0 {
		r := &pb.WatchResponse{}
		if err := stream.RecvMsg(r); err != nil {
			return result{a.messages, err}
		}
		// A watcher on a compacted revision is canceled asynchronously.
		if !r.Created && (!r.Canceled || r.CompactRevision != 0) {
			continue
		}
		if r.CancelReason == rpctypes.ErrCompacted.Error() {
			refusals--
		}
		normalizeHeader(r.Header)
		a.messages = append(a.messages, r)
	}
	return a
}
