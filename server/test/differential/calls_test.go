package differential

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// callTimeout is generous: an RPC that reaches it is stuck.
const callTimeout = 20 * time.Second

// step is an action that is run against every server.
type step interface {
	play(ctx context.Context, s *server) result
	String() string
}

// result is everything that a server returned for a step.
type result struct {
	messages []proto.Message
	err      error
}

// String formats the whole result, for reporting a difference.
func (a result) String() string {
	var out []string
	for _, m := range a.messages {
		out = append(out, prototext.MarshalOptions{}.Format(m))
	}
	if a.err != nil {
		out = append(out, fmt.Sprintf("error %v", a.err))
	}
	return strings.Join(out, "\n     ")
}

// difference names the part in which two results of the same step differ, or returns "" if they are equal.
func difference(want, got result) string {
	w, g := status.Convert(want.err), status.Convert(got.err)
	switch {
	case w.Code() != g.Code() || w.Message() != g.Message() || len(w.Details()) != len(g.Details()):
		return "error"
	case len(want.messages) != len(got.messages):
		return "number of messages"
	}
	for i := range want.messages {
		if !proto.Equal(want.messages[i], got.messages[i]) {
			return fmt.Sprintf("message %d", i)
		}
	}
	return ""
}

// method describes one RPC method.
type method struct {
	input, output                protoreflect.MessageType
	clientStreams, serverStreams bool
}

// methods has every method of etcd's services, by full name.
var methods = readMethods(pb.File_rpc_proto, v3lockpb.File_v3lock_proto, v3electionpb.File_v3election_proto)

func readMethods(files ...protoreflect.FileDescriptor) map[string]method {
	all := map[string]method{}
	for _, f := range files {
		for i := range f.Services().Len() {
			service := f.Services().Get(i)
			for j := range service.Methods().Len() {
				m := service.Methods().Get(j)
				name := fmt.Sprintf("/%s/%s", service.FullName(), m.Name())
				all[name] = method{messageType(m.Input()), messageType(m.Output()), m.IsStreamingClient(), m.IsStreamingServer()}
			}
		}
	}
	return all
}

func messageType(d protoreflect.MessageDescriptor) protoreflect.MessageType {
	t, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	if err != nil {
		panic(err) // The type is linked in, or this package would not compile.
	}
	return t
}

// call is a step that sends one RPC as one user.
type call struct {
	as      string
	method  string
	request proto.Message
}

func (c call) String() string {
	return fmt.Sprintf("%s as %q: %s", c.method, c.as, prototext.MarshalOptions{}.Format(c.request))
}

func (c call) play(ctx context.Context, s *server) result {
	ctx, cancel := context.WithTimeout(s.withToken(ctx, c.as), callTimeout)
	defer cancel()
	m := methods[c.method]
	a := m.call(ctx, s.conn, c.method, c.request)
	for _, r := range a.messages {
		if t, ok := r.(*pb.AuthenticateResponse); ok && a.err == nil {
			s.tokens[c.request.(*pb.AuthenticateRequest).Name] = t.Token
		}
		normalize(c.request, r)
		if l, ok := r.(*pb.MemberListResponse); ok && s.hidesPeers {
			for _, m := range l.Members {
				m.PeerURLs = nil
			}
		}
	}
	return a
}

func (s *server) withToken(ctx context.Context, user string) context.Context {
	if token := s.tokens[user]; user != "" && token != "" {
		return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
	}
	return ctx
}

// call sends one request and reads all responses.
func (m method) call(ctx context.Context, conn *grpc.ClientConn, name string, request any, options ...grpc.CallOption) result {
	if !m.clientStreams && !m.serverStreams {
		resp := m.output.New().Interface()
		if err := conn.Invoke(ctx, name, request, resp, options...); err != nil {
			return result{err: err}
		}
		return result{messages: []proto.Message{resp}}
	}
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: m.clientStreams, ServerStreams: m.serverStreams}, name, options...)
	if err != nil {
		return result{err: err}
	}
	// On io.EOF, RecvMsg returns the reason why the request could not be sent.
	if err := stream.SendMsg(request); err != nil && !errors.Is(err, io.EOF) {
		return result{err: err}
	}
	if err := stream.CloseSend(); err != nil {
		return result{err: err}
	}
	var a result
	for {
		resp := m.output.New().Interface()
		err := stream.RecvMsg(resp)
		if errors.Is(err, io.EOF) {
			return a
		}
		if err != nil {
			a.err = err
			return a
		}
		a.messages = append(a.messages, resp)
	}
}

// awaitExpiry is a step that waits until a lease has expired.
type awaitExpiry struct{ id int64 }

func (e awaitExpiry) String() string { return fmt.Sprintf("lease %d ends", e.id) }

func (e awaitExpiry) play(ctx context.Context, s *server) result {
	ctx, cancel := context.WithTimeout(s.withToken(ctx, "root"), callTimeout)
	defer cancel()
	for ; ; time.Sleep(10 * time.Millisecond) {
		r, err := pb.NewLeaseClient(s.conn).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: e.id})
		if s.name == "etcd" && errors.Is(err, rpctypes.ErrGRPCTimeoutWaitAppliedIndex) { // etcd waits for only one second.
			continue
		}
		if err != nil {
			return result{err: err}
		}
		if r.TTL < 0 && r.GrantedTTL == 0 { // The lease is revoked, not just overdue.
			normalizeHeader(r.Header)
			return result{messages: []proto.Message{r}}
		}
	}
}
