package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
)

func setKeyspace(t *testing.T, n *Node, name string, s *metastorepb.KeyspaceSettings) {
	t.Helper()
	c := metastorepb.NewKeyspacesClient(clientFor(t, n, "127.0.0.1").ActiveConnection())
	if _, err := c.Set(t.Context(), &metastorepb.KeyspaceSetRequest{Name: name, Settings: s}); err != nil {
		t.Fatal(err)
	}
}

func ptr(n int64) *int64 { return &n }

// A client that reaches a limit gets etcd's error for it, and no other keyspace is affected.
func TestKeyspaceLimits(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a", "b")
	a, b, ctx := clientFor(t, n, "a."+keyspaceDomain), clientFor(t, n, "b."+keyspaceDomain), t.Context()

	setKeyspace(t, n, "a", &metastorepb.KeyspaceSettings{QuotaBytes: ptr(20_000), Watchers: ptr(2)})
	var err error
	puts := 0
	for ; err == nil && puts < 50; puts++ {
		_, err = a.Put(ctx, fmt.Sprint(puts), strings.Repeat("v", 1000))
	}
	if !errors.Is(err, rpctypes.ErrNoSpace) || puts < 15 {
		t.Errorf("put %d of 1000 bytes with a quota of 20,000: %v", puts, err)
	}
	alarms, err := a.AlarmList(ctx)
	if err != nil || len(alarms.Alarms) != 1 {
		t.Errorf("alarms %v, %v", alarms, err)
	}
	for _, other := range []*clientv3.Client{b, clientFor(t, n, "127.0.0.1")} {
		if _, err := other.Put(ctx, "k", strings.Repeat("v", 50_000)); err != nil {
			t.Errorf("another keyspace is full, too: %v", err)
		}
		if alarms, err := other.AlarmList(ctx); err != nil || len(alarms.Alarms) != 0 {
			t.Errorf("another keyspace has the alarms %v, %v", alarms, err)
		}
	}
	if _, err := a.Delete(ctx, "", clientv3.WithPrefix()); err != nil {
		t.Errorf("a full keyspace cannot be emptied: %v", err)
	}
	if _, err := a.Compact(ctx, int64(puts+1)); err != nil {
		t.Fatal(err)
	}
	if _, err := a.AlarmDisarm(ctx, &clientv3.AlarmMember{}); err != nil {
		t.Fatal(err)
	}
	until(t, "an emptied keyspace takes a put", func() bool { _, err := a.Put(ctx, "k", "v"); return err == nil })

	for i := range 3 {
		w := <-a.Watch(clientv3.WithRequireLeader(ctx), "k", clientv3.WithCreatedNotify())
		if i < 2 && w.Err() != nil || i == 2 && (w.Err() == nil || !strings.Contains(w.Err().Error(), "too many requests")) {
			t.Errorf("watcher %d of 2 allowed: %v", i+1, w.Err())
		}
	}
}

// until retries try until it succeeds.
func until(t *testing.T, what string, try func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); !try(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within 30 seconds: %s", what)
		}
	}
}

// Requests beyond the rate limit are delayed, and refused once too many wait. Other keyspaces are not affected.
func TestRequestRate(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a", "b")
	a, b := clientFor(t, n, "a."+keyspaceDomain), clientFor(t, n, "b."+keyspaceDomain)
	setKeyspace(t, n, "a", &metastorepb.KeyspaceSettings{RequestsPerSecond: ptr(40)})
	begin := time.Now()
	for i := range 20 {
		if _, err := a.Put(t.Context(), "k", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	if took := time.Since(begin); took < 400*time.Millisecond { // a busy machine only makes them slower
		t.Errorf("20 puts at 40 per second took %s", took)
	}

	setKeyspace(t, n, "a", &metastorepb.KeyspaceSettings{RequestsPerSecond: ptr(1)})
	if refused := countRefusedPuts(t, a); refused == 0 {
		t.Error("the limited keyspace accepted a flood of puts")
	}
	if refused := countRefusedPuts(t, b); refused > 0 {
		t.Errorf("another keyspace refused %d puts", refused)
	}
}

// countRefusedPuts sends 100 puts concurrently, and returns how many the rate limiter refused.
func countRefusedPuts(t *testing.T, c *clientv3.Client) int64 {
	var refused atomic.Int64
	var running sync.WaitGroup
	for range 100 {
		running.Go(func() {
			switch _, err := c.Put(t.Context(), "k", "v"); {
			case errors.Is(err, rpctypes.ErrTooManyRequests):
				refused.Add(1)
			case err != nil:
				t.Error(err)
			}
		})
	}
	running.Wait()
	return refused.Load()
}

// After too many large responses, lists are delayed but other requests are not.
func TestLargeResponsesAreRateLimited(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a")
	a, ctx := clientFor(t, n, "a."+keyspaceDomain), t.Context()
	if _, err := a.Put(ctx, "k", strings.Repeat("v", 1<<20)); err != nil {
		t.Fatal(err)
	}
	// At this rate, one response of 1 MiB causes the longest delay, 30 seconds.
	setKeyspace(t, n, "a", &metastorepb.KeyspaceSettings{RequestsPerSecond: ptr(4)})
	if _, err := a.Get(ctx, "k", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}

	listCtx, cancelList := context.WithCancel(ctx)
	defer cancelList()
	listed := make(chan error, 1)
	go func() {
		_, err := a.Get(listCtx, "k", clientv3.WithPrefix())
		listed <- err
	}()
	for range 5 {
		if _, err := a.Get(ctx, "k2"); err != nil {
			t.Errorf("get a key while a list waits: %v", err)
		}
	}
	cancelList()
	if err := <-listed; !errors.Is(err, context.Canceled) {
		t.Errorf("the list did not wait until it was canceled: %v", err)
	}
}

// When a keyspace is deleted, requests fail with a reason and watches are canceled.
func TestDeletedKeyspaceFailsRequestsAndWatches(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a")
	a, ctx := clientFor(t, n, "a."+keyspaceDomain), t.Context()
	watch := a.Watch(ctx, "k", clientv3.WithCreatedNotify())
	if w := <-watch; w.Err() != nil || !w.Created {
		t.Fatalf("watch: %+v", w)
	}
	s := metastorepb.NewKeyspacesClient(clientFor(t, n, "127.0.0.1").ActiveConnection())
	if _, err := s.Delete(ctx, &metastorepb.KeyspaceDeleteRequest{Name: "a"}); err != nil {
		t.Fatal(err)
	}
	for _, call := range []func() error{
		func() error { _, err := a.Put(ctx, "k", "v"); return err },
		func() error { _, err := a.Get(ctx, "k", clientv3.WithSerializable()); return err },
		func() error { _, err := a.Grant(ctx, 10); return err },
	} {
		if err := call(); status.Code(err) != codes.NotFound && !strings.Contains(fmt.Sprint(err), `keyspace "a" not found`) {
			t.Errorf("a call in a deleted keyspace: %v", err)
		}
	}
	select {
	case w := <-watch:
		if w.Err() == nil {
			t.Errorf("the watch gets %+v", w)
		}
	case <-time.After(30 * time.Second):
		t.Error("the watch is still open")
	}
	createKeyspaces(t, n, "a")
	if r, err := clientFor(t, n, "a."+keyspaceDomain).Get(ctx, "", clientv3.WithPrefix()); err != nil ||
		r.Count != 0 || r.Header.Revision == 1 {
		t.Errorf("a new keyspace of the same name: %v, %v", r, err)
	}
}

// The host name selects the keyspace for the JSON API, health and metrics, regardless of other headers.
func TestKeyspacesOverHTTP(t *testing.T) {
	t.Parallel()
	n := startWithKeyspaces(t, "a", "b")
	for host, value := range map[string]string{"a": "YQ==", "b": "Yg=="} {
		if _, err := clientFor(t, n, host+"."+keyspaceDomain).Put(t.Context(), "k", host); err != nil {
			t.Fatal(err)
		}
		for _, header := range []string{"X-Forwarded-Host", "Grpc-Metadata-Authority", "Authority"} {
			body := n.httpRequest(t, host+"."+keyspaceDomain, "/v3/kv/range", `{"key":"aw=="}`, header, "a."+keyspaceDomain)
			if !strings.Contains(body, value) {
				t.Errorf("%s with %s answers %s", host, header, body)
			}
		}
	}
	if body := n.httpRequest(t, "127.0.0.1", "/v3/kv/range", `{"key":"aw=="}`, "X-Forwarded-Host",
		"a."+keyspaceDomain); strings.Contains(body, "kvs") {
		t.Errorf("the default keyspace answers %s", body)
	}
	for path, want := range map[string]string{
		"/health": `"health":"true"`, "/readyz": "ok", "/version": "etcdserver", "/metrics": "etcd_debugging_mvcc_keys_total 1",
		"/debug/vars": "404", "/debug/pprof/": "404",
	} {
		if body := n.httpRequest(t, "a."+keyspaceDomain, path, "", "", ""); !strings.Contains(body, want) ||
			strings.Contains(body, "go_goroutines") {
			t.Errorf("%s answers %s", path, body)
		}
	}
	if body := n.httpRequest(t, "c."+keyspaceDomain, "/health", "", "", ""); !strings.Contains(body, `keyspace "c" not found`) {
		t.Errorf("a keyspace that there is not answers %s", body)
	}
}

// httpRequest sends an HTTP request with the given host name, and returns the status and body.
func (n *Node) httpRequest(t *testing.T, host, path, body, header, value string) string {
	t.Helper()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	r, err := http.NewRequestWithContext(context.Background(), method, n.cfg.ListenClientURLs[0].String()+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Host = host
	if header != "" {
		r.Header[header] = []string{value}
	}
	defer http.DefaultClient.CloseIdleConnections()
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err.Error() // The HTTP client refuses to send an invalid header.
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.Status + " " + string(b)
}
