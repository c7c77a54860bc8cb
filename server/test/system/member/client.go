package member

import (
	"context"
	"io"
	"net/http"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// ID returns the member's ID in its cluster.
func ID(t *testing.T, m *Member) uint64 {
	t.Helper()
	s, err := Connect(t, m).Status(ContextWithTimeout(t, 10*time.Second), m.ClientAddr)
	if err != nil {
		t.Fatal(err)
	}
	return s.Header.MemberId
}

const (
	// RequestTimeout is the timeout for a single request in a test.
	RequestTimeout = 30 * time.Second
	// StartTimeout is how long members may take to start serving and elect a leader. It allows for a busy
	// machine that starts a dozen members at once.
	StartTimeout = time.Minute
)

// HTTPGet sends a GET request to url and returns the response body.
func HTTPGet(t *testing.T, url string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(ContextWithTimeout(t, 10*time.Second), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// Connect returns a client with the given members as its endpoints.
func Connect(t *testing.T, members ...*Member) *clientv3.Client {
	t.Helper()
	var endpoints []string
	for _, m := range members {
		endpoints = append(endpoints, m.ClientAddr)
	}
	c, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints, DialTimeout: 5 * time.Second, Logger: zap.NewNop(),
		// A killed member restarts within a second, so keep the reconnect backoff short.
		DialOptions: []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.5, MaxDelay: 500 * time.Millisecond},
			MinConnectTimeout: time.Second,
		})},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// ContextWithTimeout returns a context that expires after d, or is canceled when the test ends.
func ContextWithTimeout(t *testing.T, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

// Eventually polls check until it returns nil, and fails the test if the timeout expires first.
func Eventually(t *testing.T, timeout time.Duration, check func() error) {
	t.Helper()
	deadline := time.Now().Add(timeout)
	for {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("timed out after %s: %v", timeout, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}
