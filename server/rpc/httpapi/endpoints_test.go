package httpapi

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
)

// testMember is a Member whose reads always succeed.
type testMember struct {
	status raftgroup.Status
	m      *state.Machine
}

func (m *testMember) Status() raftgroup.Status              { return m.status }
func (m *testMember) Keyspace() *state.Keyspace             { return m.m.Keyspace }
func (m *testMember) ReadBarrier(context.Context) error     { return nil }
func (m *testMember) ProbeRead(context.Context, bool) error { return nil }

func newEndpoints(t *testing.T) (*Endpoints, *testMember) {
	t.Helper()
	e, err := memory.Opener{}.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	machine, err := state.Open(state.Options{Engine: e})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = machine.Close() })
	m := &testMember{m: machine, status: raftgroup.Status{ID: 0xa1, LeaderID: 0xa1, Term: 5, CommitIndex: 1, AppliedIndex: 1}}
	registry, checks := prometheus.NewRegistry(), NewHealthCheckMetrics()
	if err := checks.Register(registry); err != nil {
		t.Fatal(err)
	}
	return New(Options{
		Member: m, MetricsRegistry: registry, HealthCheckMetrics: checks, Logger: slog.New(slog.DiscardHandler),
		IsKeyspaceHost: func(string) bool { return false },
	}), m
}

// doRequest returns a handler's response to a request.
func doRequest(h http.Handler, method, target string, header map[string]string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, target, nil)
	for k, v := range header {
		if k == "Host" {
			r.Host = v
		}
		r.Header.Set(k, v)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w
}

func TestGuard(t *testing.T) {
	e, _ := newEndpoints(t)
	for _, c := range []struct {
		name           string
		o              HostAndCORSOptions
		method, target string
		header         map[string]string
		status         int
		origin         string
	}{
		{"anything by default", HostAndCORSOptions{}, "GET", "http://any.test/version", nil, 200, "*"},
		{
			"stars", HostAndCORSOptions{AllowedCORSOrigins: []string{"*"}, HostWhitelist: []string{"*"}}, "GET",
			"http://any.test/version", nil, 200, "*",
		},
		{
			"a listed host", HostAndCORSOptions{HostWhitelist: []string{"a.test", "b.test"}}, "GET",
			"http://b.test:2379/version", nil, 200, "*",
		},
		{"a listed IPv6 host", HostAndCORSOptions{HostWhitelist: []string{"::1"}}, "GET", "http://[::1]:2379/version", nil, 200, "*"},
		{"a strange host", HostAndCORSOptions{HostWhitelist: []string{"a.test"}}, "GET", "http://b.test/version", nil, 421, ""},
		{"a strange host with TLS", HostAndCORSOptions{HostWhitelist: []string{"a.test"}}, "GET", "https://b.test/version", nil, 200, "*"},
		{
			"a listed origin", HostAndCORSOptions{AllowedCORSOrigins: []string{"http://a.test:80"}}, "GET",
			"http://x/version", map[string]string{"Origin": "http://a.test:80"}, 200, "http://a.test:80",
		},
		{
			"a strange origin", HostAndCORSOptions{AllowedCORSOrigins: []string{"http://a.test:80"}}, "GET",
			"http://x/version", map[string]string{"Origin": "http://b.test:80"}, 200, "",
		},
		{
			"a browser asks first", HostAndCORSOptions{AllowedCORSOrigins: []string{"http://a.test:80"}}, "OPTIONS",
			"http://x/v3/kv/range", map[string]string{"Origin": "http://a.test:80"}, 200, "http://a.test:80",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := doRequest(e.WithHostAndCORSChecks(e.HTTPHandler(), c.o), c.method, c.target, c.header)
			if w.Code != c.status || w.Header().Get("Access-Control-Allow-Origin") != c.origin {
				t.Errorf("status %d, origin %q; want %d, %q", w.Code, w.Header().Get("Access-Control-Allow-Origin"), c.status, c.origin)
			}
		})
	}
}

func TestDebugVars(t *testing.T) {
	e, m := newEndpoints(t)
	m.status.LeaderID, m.status.Term = 0xbeef, 7
	var vars struct {
		Raft   raftStatus     `json:"raft.status"`
		Limit  uint64         `json:"file_descriptor_limit"`
		Memory map[string]any `json:"memstats"`
	}
	w := doRequest(e.HTTPHandler(), "GET", "/debug/vars", nil)
	if err := json.Unmarshal(w.Body.Bytes(), &vars); err != nil {
		t.Fatalf("%v in %s", err, w.Body)
	}
	want := raftStatus{ID: "a1", Term: 7, Commit: 1, Lead: "beef", State: "StateFollower", Applied: 1}
	if vars.Raft != want || vars.Limit == 0 || len(vars.Memory) == 0 {
		t.Errorf("got %+v", vars)
	}
}

// The metrics URLs have fewer paths than the client URLs.
func TestMetricsHandler(t *testing.T) {
	e, _ := newEndpoints(t)
	for path, status := range map[string]int{
		"/metrics": 200, "/health": 200, "/livez": 200, "/readyz": 200, "/readyz/non_learner": 200,
		"/version": 404, "/debug/vars": 404, "/v3/kv/range": 404,
	} {
		if w := doRequest(e.MetricsHandler(), "GET", path, nil); w.Code != status {
			t.Errorf("%s: %d, want %d", path, w.Code, status)
		}
	}
}

func TestCheckMetrics(t *testing.T) {
	e, m := newEndpoints(t)
	h := e.HTTPHandler()
	doRequest(h, "GET", "/readyz", nil)
	m.status.IsLearner = true
	doRequest(h, "GET", "/readyz", nil)
	text := doRequest(h, "GET", "/metrics", nil).Body.String()
	for _, line := range []string{
		`etcd_server_healthcheck{name="non_learner",type="readyz"} 0`,
		`etcd_server_healthcheck{name="data_corruption",type="readyz"} 1`,
		`etcd_server_healthchecks_total{name="non_learner",status="error",type="readyz"} 1`,
		`etcd_server_healthchecks_total{name="non_learner",status="success",type="readyz"} 1`,
	} {
		if !strings.Contains(text, line) {
			t.Errorf("%s is missing", line)
		}
	}
}
