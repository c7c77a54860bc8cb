package rpc

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/store/state"
)

func TestNamesOfKeyspaces(t *testing.T) {
	domain := newKeyspaceRouter(&Server{
		opts: Options{KeyspaceDomains: []string{"x.svc", "stores.test", "x.svc.cluster.local", "svc.cluster.local"}},
	})
	for host, want := range map[string]string{
		"a.stores.test": "a", "a.stores.test:2379": "a", "A.Stores.Test": "a", "a.b.stores.test": "a.b", ".stores.test": "",
		"a.stores.test.": "a", "a.stores.test..": "a", "a.stores.test..:2379": "a", "a.stores.test:2379:": "a", "[a.stores.test]:2379": "a",
		"a.x.svc": "a", "a.x.svc.cluster.local": "a", "a.b.svc.cluster.local": "a.b",
	} {
		if name, in := domain.parseKeyspaceHost(host); !in || name != want {
			t.Errorf("%s: %q, %v", host, name, in)
		}
	}
	for _, host := range []string{
		"", ".", "localhost:2379", "127.0.0.1:2379", "[::1]:2379", "::1", "stores.test", "astores.test", "a.stores.test.org", "a.svc",
	} {
		if name, in := domain.parseKeyspaceHost(host); in {
			t.Errorf("%s: %q is inside the domain", host, name)
		}
	}
}

// withSettings is a backend that knows only the settings of its keyspace.
type withSettings struct {
	Backend
	info *state.KeyspaceInfo
}

func (b withSettings) Info() *state.KeyspaceInfo { return b.info }

// endless is a stream whose client always has another message.
type endless struct {
	grpc.ServerStream
	ctx context.Context // the context of the stream
}

func (s endless) Context() context.Context { return s.ctx }
func (endless) RecvMsg(any) error          { return nil }

// A message that the rate limiter would delay past the deadline is not served.
func TestMessagesBeyondTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		info := &state.KeyspaceInfo{Settings: state.KeyspaceSettings{RequestsPerSecond: 1}}
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		s := &tenantStream{
			ServerStream: endless{ctx: ctx},
			tenant:       &tenantAPI{keyspaceRouter: &keyspaceRouter{}, server: &Server{backend: withSettings{info: info}}},
		}
		if err := s.RecvMsg(nil); err != nil {
			t.Fatal(err)
		}
		if err := s.RecvMsg(nil); status.Code(err) != codes.DeadlineExceeded {
			t.Errorf("the second message within a second: %v", err)
		}
	})
}

// Canceled streams refund the tokens of their waiting messages.
func TestCanceledStreamsRefundTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		info := &state.KeyspaceInfo{Settings: state.KeyspaceSettings{RequestsPerSecond: 1}}
		in := &tenantAPI{keyspaceRouter: &keyspaceRouter{}, server: &Server{backend: withSettings{info: info}}}
		receive := func(ctx context.Context) error {
			return (&tenantStream{ServerStream: endless{ctx: ctx}, tenant: in}).RecvMsg(nil)
		}
		if err := receive(t.Context()); err != nil {
			t.Fatal(err)
		}
		for i := range 5 { // the streams time out in the order in which they started
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i+1)*time.Millisecond)
			defer cancel()
			go func() { _ = receive(ctx) }()
			synctest.Wait()
		}
		time.Sleep(10 * time.Millisecond)
		began := time.Now()
		if err := receive(t.Context()); err != nil || time.Since(began) > time.Second {
			t.Errorf("the next message: %v after %v", err, time.Since(began))
		}
	})
}
