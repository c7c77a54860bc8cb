package grpcserver

import (
	"context"
	"io"
	"log"
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func forceReconnectAll(s server) {
	s.(*Server).ForceReconnect(func(context.Context) bool { return true })
}

// A unary RPC that has started still gets its response, because it may have had an effect. Streams end, and
// the client continues on a new connection.
func TestForceReconnectFinishesUnaryRPCs(t *testing.T) {
	r := start(t, "transport")
	kv := pb.NewKVClient(r.conn)
	answered := make(chan error, 1)
	go func() {
		_, err := kv.Txn(t.Context(), &pb.TxnRequest{})
		answered <- err
	}()
	<-r.entered
	watch, err := pb.NewWatchClient(r.conn).Watch(t.Context())
	if err == nil {
		err = watch.Send(&pb.WatchRequest{})
	}
	if err == nil {
		_, err = watch.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	forceReconnectAll(r.server)
	if _, err := watch.Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("the watch ends with %v", err)
	}
	if _, err := kv.Put(t.Context(), &pb.PutRequest{}); err != nil {
		t.Errorf("the next call: %v", err)
	}
	close(r.release)
	if err := <-answered; err != nil {
		t.Errorf("the call under way: %v", err)
	}
}

// A stream that is cut off in the middle of a message fails with the same retryable error as other streams.
func TestForceReconnectMidMessage(t *testing.T) {
	r := start(t, "transport", grpc.WithStaticStreamWindowSize(65_535))
	s, err := pb.NewMaintenanceClient(r.conn).Snapshot(t.Context(), &pb.SnapshotRequest{})
	if err == nil {
		_, err = s.Header()
	}
	if err != nil {
		t.Fatal(err)
	}
	c := r.onlyConn(t)
	eventually(t, "the window ends in the second message", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.sendBlockedStreams) == 1 && c.sendBlockedStreams[0].sendWindowBytes == 0
	})
	forceReconnectAll(r.server)
	for err == nil {
		_, err = s.Recv()
	}
	if status.Code(err) != codes.Unavailable {
		t.Errorf("the stream ends with %v", err)
	}
}

// An RPC that has not started is refused, so that clients retry it.
func TestForceReconnectBeforeRPCStarts(t *testing.T) {
	r := start(t, "transport")
	w := dialRaw(t, r.addr)
	w.headers(1, false)
	c := r.onlyConn(t)
	eventually(t, "the call waits for its request", func() bool { return c.usageNow().incompleteRequestCount == 1 })
	forceReconnectAll(r.server)
	for _, want := range []string{"away:NO_ERROR", "reset:REFUSED_STREAM"} {
		if heard := w.readReply(); heard != want {
			t.Errorf("heard %s, want %s", heard, want)
		}
	}
}

// An HTTP response that is cut off does not look complete.
func TestForceReconnectDuringHTTPResponse(t *testing.T) {
	begun := make(chan struct{})
	mux := http.NewServeMux()
	mux.HandleFunc("/long", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, strings.Repeat("x", 8<<20))
	})
	mux.HandleFunc("/silent", func(_ http.ResponseWriter, r *http.Request) {
		close(begun)
		<-r.Context().Done()
	})
	o := options()
	o.Credentials = secure{o.Credentials}
	s := NewServer(o)
	s.HandleHTTP(mux, log.New(io.Discard, "", 0))
	r := serve(t, "transport", s)
	plain := &http.Transport{Protocols: new(http.Protocols)}
	plain.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(plain.CloseIdleConnections)
	get := func(path string) (*http.Response, error) {
		q, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+r.addr+path, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		return plain.RoundTrip(q)
	}
	long, err := get("/long")
	if err != nil {
		t.Fatal(err)
	}
	defer long.Body.Close()
	go func() {
		<-begun
		forceReconnectAll(s)
	}()
	if silent, err := get("/silent"); err == nil {
		_ = silent.Body.Close()
		t.Errorf("no answer: %s", silent.Status)
	} else if !strings.Contains(err.Error(), "INTERNAL_ERROR") {
		t.Errorf("no answer: %v", err)
	}
	if b, err := io.ReadAll(long.Body); err == nil {
		t.Errorf("%d bytes look complete", len(b))
	}
}
