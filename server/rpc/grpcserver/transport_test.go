package grpcserver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestUnary(t *testing.T) {
	both(t, func(t *testing.T, ctx context.Context, r *testServer) {
		kv := pb.NewKVClient(r.conn)
		for _, size := range []int{0, 1, 100, 16 << 10, 64 << 10, 300_000, 3 << 20} {
			value := bytes.Repeat([]byte{7}, size)
			resp, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("k"), Value: value})
			if err != nil || !bytes.Equal(resp.PrevKv.Value, value) {
				t.Errorf("%d bytes: %v, %d came back", size, err, len(resp.GetPrevKv().GetValue()))
			}
		}
	})
}

func TestUnaryInParallel(t *testing.T) {
	both(t, func(t *testing.T, ctx context.Context, r *testServer) {
		kv := pb.NewKVClient(r.conn)
		var callers sync.WaitGroup
		for i := range 300 { // more RPCs than the concurrent stream limit
			callers.Go(func() {
				value := bytes.Repeat([]byte{byte(i)}, i*100)
				for range 10 {
					resp, err := kv.Put(ctx, &pb.PutRequest{Value: value}, grpc.WaitForReady(true))
					if err != nil || !bytes.Equal(resp.PrevKv.Value, value) {
						t.Errorf("caller %d: %v, %d bytes for %d", i, err, len(resp.GetPrevKv().GetValue()), len(value))
					}
				}
			})
		}
		callers.Wait()
	})
}

func TestCompressed(t *testing.T) {
	both(t, func(t *testing.T, ctx context.Context, r *testServer) {
		value := bytes.Repeat([]byte("packs well "), 10_000)
		resp, err := pb.NewKVClient(r.conn).Put(ctx, &pb.PutRequest{Value: value}, grpc.UseCompressor(gzip.Name))
		if err != nil || !bytes.Equal(resp.PrevKv.Value, value) {
			t.Errorf("%v, %d bytes came back", err, len(resp.GetPrevKv().GetValue()))
		}
		_, err = pb.NewKVClient(r.conn).Put(ctx, &pb.PutRequest{Value: make([]byte, 5<<20)}, grpc.UseCompressor(gzip.Name))
		if status.Code(err) != codes.ResourceExhausted {
			t.Errorf("5 MB that were packed: %v", err)
		}
	})
}

// The header blocks that a connection caches for successful responses are not used for other kinds of
// responses.
func TestResponseKindsAlternate(t *testing.T) {
	both(t, func(t *testing.T, ctx context.Context, r *testServer) {
		kv := pb.NewKVClient(r.conn)
		for i, options := range [][]grpc.CallOption{
			{grpc.UseCompressor(gzip.Name)}, {}, {grpc.CallContentSubtype("proto")}, {}, {grpc.UseCompressor(gzip.Name)},
		} {
			for range 3 {
				if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("k")}, options...); err != nil {
					t.Fatalf("kind %d: %v", i, err)
				}
			}
		}
	})
}

func TestStatusesAndMetadata(t *testing.T) {
	both(t, func(t *testing.T, ctx context.Context, r *testServer) {
		for _, text := range []string{"", "plain", "key % of 100%: größer\n", strings.Repeat("long ", 10_000)} {
			var header, trailer metadata.MD
			ctx := metadata.AppendToOutgoingContext(ctx, "said", "a", "said", "b", "raw-bin", "\x00\xff")
			_, err := pb.NewKVClient(r.conn).Range(ctx, &pb.RangeRequest{Key: []byte(text)}, grpc.Header(&header), grpc.Trailer(&trailer))
			if status.Code(err) != codes.OutOfRange || status.Convert(err).Message() != text {
				t.Errorf("%.20q: got %v", text, err)
			}
			got := fmt.Sprintf("%q %q %q %q %q", header["heard"], header["raw-bin"], trailer["limited"], trailer["method"], trailer["peer"])
			if want := `["a,b"] ["\x00\xff"] ["true"] ["/etcdserverpb.KV/Range"] ["true"]`; got != want {
				t.Errorf("metadata: got %s, want %s", got, want)
			}
		}
	})
}

// Both servers refuse calls with the same messages.
func TestRefusals(t *testing.T) {
	both(t, func(t *testing.T, ctx context.Context, r *testServer) {
		for method, want := range map[string]string{
			"/no.Such/Method":                "rpc error: code = Unimplemented desc = unknown service no.Such",
			"/etcdserverpb.KV/No":            "rpc error: code = Unimplemented desc = unknown method No for service etcdserverpb.KV",
			"/etcdserverpb.Maintenance/Hash": "rpc error: code = Unimplemented desc = method Hash not implemented",
		} {
			err := r.conn.Invoke(ctx, method, &pb.DeleteRangeRequest{}, &pb.DeleteRangeResponse{})
			if err == nil || err.Error() != want {
				t.Errorf("%s: got %v", method, err)
			}
		}
		kv := pb.NewKVClient(r.conn)
		_, err := kv.Put(ctx, &pb.PutRequest{Value: make([]byte, 5<<20)})
		if want := "grpc: received message larger than max (5242885 vs. 4194304)"; status.Code(err) != codes.ResourceExhausted ||
			status.Convert(err).Message() != want {
			t.Errorf("5 MB: got %v", err)
		}
		if _, err := kv.Put(ctx, &pb.PutRequest{}); err != nil {
			t.Errorf("after errors: %v", err)
		}
	})
}

func TestCancelAndDeadline(t *testing.T) {
	both(t, func(t *testing.T, ctx context.Context, r *testServer) {
		kv := pb.NewKVClient(r.conn)
		canceled, cancel := context.WithCancel(ctx)
		go func() { <-r.entered; cancel() }()
		if _, err := kv.Compact(canceled, &pb.CompactionRequest{}); status.Code(err) != codes.Canceled {
			t.Errorf("canceled: %v", err)
		}
		if err := <-r.left; !errors.Is(err, context.Canceled) {
			t.Errorf("the handler of a canceled call heard %v", err)
		}
		// On a busy machine, a deadline may pass before the handler starts.
		for timeout := 20 * time.Millisecond; len(r.entered) == 0; timeout *= 2 {
			brief, cancel := context.WithTimeout(ctx, timeout)
			_, err := kv.Compact(brief, &pb.CompactionRequest{})
			cancel()
			if status.Code(err) != codes.DeadlineExceeded || ctx.Err() != nil {
				t.Fatalf("a deadline in %s: %v", timeout, err)
			}
		}
		<-r.left
	})
}

func TestStreams(t *testing.T) {
	both(t, func(t *testing.T, ctx context.Context, r *testServer) {
		var streams sync.WaitGroup
		for i := range 50 {
			streams.Go(func() {
				s, err := pb.NewWatchClient(r.conn).Watch(ctx)
				if err != nil {
					t.Error(err)
					return
				}
				for n := range 30 {
					key := bytes.Repeat([]byte("x"), n*n*n*i/5) // up to 244 kB
					create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}
					if err := s.Send(&pb.WatchRequest{RequestUnion: create}); err != nil {
						t.Error(err)
					}
					if resp, err := s.Recv(); err != nil || len(resp.CancelReason) != len(key) {
						t.Errorf("%v, %d bytes for %d", err, len(resp.GetCancelReason()), len(key))
					}
				}
				if err := s.CloseSend(); err != nil {
					t.Error(err)
				}
				if _, err := s.Recv(); !errors.Is(err, io.EOF) {
					t.Errorf("after the end: %v", err)
				}
			})
		}
		streams.Wait()
	})
}

func TestStreamEndsByServer(t *testing.T) {
	both(t, func(t *testing.T, ctx context.Context, r *testServer) {
		s, err := pb.NewWatchClient(r.conn).Watch(ctx)
		if err != nil {
			t.Fatal(err)
		}
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("fail")}}
		if err := s.Send(&pb.WatchRequest{RequestUnion: create}); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Recv(); status.Code(err) != codes.DataLoss {
			t.Errorf("got %v", err)
		}
	})
}

// A client with small windows gets all of a long stream, and other calls continue meanwhile.
func TestLongStreamToSlowReader(t *testing.T) {
	both(t, func(t *testing.T, ctx context.Context, r *testServer) {
		s, err := pb.NewMaintenanceClient(r.conn).Snapshot(ctx, &pb.SnapshotRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 100 {
			m, err := s.Recv()
			if err != nil || m.RemainingBytes != uint64(i) || len(m.Blob) != 50_000 || m.Blob[49_999] != byte(i) {
				t.Fatalf("message %d: %v", i, err)
			}
			if i == 3 { // other calls get their answers meanwhile
				if _, err := pb.NewKVClient(r.conn).Put(ctx, &pb.PutRequest{Value: make([]byte, 200_000)}); err != nil {
					t.Error(err)
				}
			}
		}
		if _, err := s.Recv(); !errors.Is(err, io.EOF) {
			t.Errorf("after the end: %v", err)
		}
	}, grpc.WithStaticStreamWindowSize(65_535), grpc.WithStaticConnWindowSize(500_000))
}

// GracefulStop waits for the running calls.
func TestGracefulStop(t *testing.T) {
	both(t, func(t *testing.T, ctx context.Context, r *testServer) {
		s, err := pb.NewWatchClient(r.conn).Watch(ctx)
		if err != nil {
			t.Fatal(err)
		}
		say := func(key string) {
			t.Helper()
			create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}
			if err := s.Send(&pb.WatchRequest{RequestUnion: create}); err != nil {
				t.Fatal(err)
			}
			if m, err := s.Recv(); err != nil || m.CancelReason != key {
				t.Fatalf("%s: %v, %v", key, m, err)
			}
		}
		say("before")
		stopped := make(chan struct{})
		go func() { r.GracefulStop(); close(stopped) }()
		for { // wait until the listener is closed
			if c, err := net.Dial("tcp", r.addr); err != nil {
				break
			} else {
				_ = c.Close()
			}
		}
		say("while it stops")
		select {
		case <-stopped:
			t.Error("it stopped before the call had ended")
		default:
		}
		if err := s.CloseSend(); err != nil {
			t.Fatal(err)
		}
		select {
		case <-stopped:
		case <-ctx.Done():
			t.Error("it does not stop")
		}
	})
}

// Stop ends the running calls.
func TestStop(t *testing.T) {
	both(t, func(t *testing.T, ctx context.Context, r *testServer) {
		done := make(chan error, 1)
		go func() {
			_, err := pb.NewKVClient(r.conn).Compact(ctx, &pb.CompactionRequest{})
			done <- err
		}()
		<-r.entered
		r.Stop()
		if err := <-done; status.Code(err) != codes.Unavailable {
			t.Errorf("the client heard %v", err)
		}
		if err := <-r.left; !errors.Is(err, context.Canceled) {
			t.Errorf("the handler heard %v", err)
		}
	})
}

// lateListener stops its server just before Accept returns a connection.
type lateListener struct {
	net.Listener
	server *Server
}

func (l lateListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	l.server.Stop()
	return nc, err
}

// forbiddenHandshake fails the test if the server begins a handshake.
type forbiddenHandshake struct {
	credentials.TransportCredentials
	t *testing.T
}

func (h forbiddenHandshake) ServerHandshake(net.Conn) (net.Conn, credentials.AuthInfo, error) {
	h.t.Error("a handshake began after Stop had returned")
	return nil, nil, net.ErrClosed
}

func TestConnectionAcceptedDuringStopIsClosed(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	o := options()
	o.Credentials = forbiddenHandshake{TransportCredentials: o.Credentials, t: t}
	s := NewServer(o)
	if err := s.Serve(lateListener{Listener: l, server: s}); err != nil {
		t.Fatal(err)
	}
	if err := client.SetReadDeadline(time.Now().Add(waitLimit)); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the connection was not closed: %v", err)
	}
}

// Another goroutine may respond to an RPC, and is notified when the client cancels.
func TestDeferredResponse(t *testing.T) {
	later := make(chan *DeferredCall)
	r := startWith(t, func(o *Options) {
		o.ConfigureMethod = withInline(pb.KV_Txn_FullMethodName, func(context.Context) InlineHandler {
			return func(d *DeferredCall, _, _ []byte) ([]byte, InlineResult) {
				later <- d
				return nil, InlineDeferred
			}
		})
	})
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	call := func(ctx context.Context) <-chan error {
		done := make(chan error, 1)
		go func() {
			resp, err := pb.NewKVClient(r.conn).Txn(ctx, &pb.TxnRequest{})
			if err == nil && !resp.Succeeded {
				err = errors.New("an empty response")
			}
			done <- err
		}()
		return done
	}
	done := call(ctx)
	(<-later).Respond(&pb.TxnResponse{Succeeded: true}, nil)
	if err := <-done; err != nil {
		t.Error(err)
	}
	done = call(ctx)
	(<-later).Respond(nil, status.Error(codes.Aborted, "as told"))
	if err := <-done; status.Code(err) != codes.Aborted {
		t.Errorf("got %v", err)
	}
	gone := make(chan struct{}, 4)
	brief, giveUp := context.WithCancel(ctx)
	done = call(brief)
	d := <-later
	d.NotifyOnCancel(cancelListenerFunc(func() { gone <- struct{}{} }))
	giveUp()
	<-gone
	<-done
	d.Respond(&pb.TxnResponse{}, nil) // this Respond has no effect, because the RPC has already ended
	d.NotifyOnCancel(cancelListenerFunc(func() { gone <- struct{}{} }))
	<-gone

	done = call(ctx)
	d = <-later
	d.NotifyOnCancel(cancelListenerFunc(func() { gone <- struct{}{} }))
	r.Stop()
	<-gone
	if err := <-done; status.Code(err) != codes.Unavailable {
		t.Errorf("after a stop: %v", err)
	}
}

// Responses keep the order of their requests, whether they are sent inline or by the handler. A client that
// does not read its responses cannot send without limit.
func TestInlineMessageHandler(t *testing.T) {
	both(t, func(t *testing.T, ctx context.Context, r *testServer) {
		stream, err := pb.NewWatchClient(r.conn).Watch(ctx)
		if err != nil {
			t.Fatal(err)
		}
		request := func(i int) string {
			return []string{"brief", "brief", "long"}[i%3] + strings.Repeat(fmt.Sprint(i), 20)
		}
		send := func(i int) error {
			return stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
				CreateRequest: &pb.WatchCreateRequest{Key: []byte(request(i))}}})
		}
		receive := func(i int) {
			t.Helper()
			resp, err := stream.Recv()
			if err != nil || resp.CancelReason != request(i) {
				t.Fatalf("answer %d: %v, %v", i, resp, err)
			}
		}
		const one, all = 1000, 50_000
		for i := range one {
			if err := send(i); err != nil {
				t.Fatal(err)
			}
			receive(i)
		}
		if n := r.servedInline.Load(); (n > 0) != (r.kind == "transport") {
			t.Errorf("%d of %d were answered at once", n, one)
		}
		sent := make(chan error, 1)
		go func() {
			var err error
			for i := 0; i < all && err == nil; i++ {
				err = send(i)
			}
			sent <- errors.Join(err, stream.CloseSend())
		}()
		select {
		case err := <-sent:
			t.Errorf("nobody read, and still all was sent: %v", err)
		case <-time.After(100 * time.Millisecond):
		}
		for i := range all {
			receive(i)
		}
		if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
			t.Errorf("the end: %v", err)
		}
	})
}
