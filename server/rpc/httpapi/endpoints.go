// Package httpapi serves the HTTP API: health checks, version, metrics, expvar variables, and the JSON
// gateway to the gRPC services.
//
// Paths, response texts and status codes match etcd's, because tools parse them.
// Endpoints.WithHostAndCORSChecks enforces CORS and the host whitelist. Gateway translates JSON requests into
// gRPC calls, so that they pass the same checks as any other RPC.
//
// Package rpc creates the Endpoints of each keyspace and routes requests to them. Package listen attaches
// them to the listeners.
package httpapi

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
)

// Member is this member's replica of one keyspace. It is safe for concurrent use.
type Member interface {
	Status() raftgroup.Status
	Keyspace() *state.Keyspace
	// ReadBarrier blocks until Keyspace contains every write that was acknowledged before the call.
	ReadBarrier(ctx context.Context) error
	// ProbeRead reads one key, and returns the error that a client would get.
	ProbeRead(ctx context.Context, serializable bool) error
}

// Options holds the dependencies of Endpoints.
type Options struct {
	Member Member
	// MetricsRegistry is exposed at /metrics.
	MetricsRegistry *prometheus.Registry
	// HealthCheckMetrics counts the health checks of all keyspaces.
	HealthCheckMetrics HealthCheckMetrics
	// EtcdVersion and MetaStoreVersion are reported at /version.
	EtcdVersion, MetaStoreVersion string
	// IsKeyspaceHost reports whether a host name routes to a keyspace. WithHostAndCORSChecks accepts such
	// names.
	IsKeyspaceHost func(host string) bool
	Logger         *slog.Logger
}

// Endpoints serves the HTTP requests of one keyspace.
type Endpoints struct {
	opts Options
	// healthyCount and unhealthyCount count the results of /health.
	healthyCount, unhealthyCount atomic.Uint64
}

// New creates the HTTP endpoints (health checks, version and metrics) of a keyspace.
func New(o Options) *Endpoints { return &Endpoints{opts: o} }

// HTTPHandler serves /health, /livez, /readyz, /version, /metrics and /debug/vars on the client URLs.
func (e *Endpoints) HTTPHandler() http.Handler {
	mux := e.newMetricsMux()
	mux.Handle("/version", allowOnlyGET(e.serveVersion))
	mux.Handle("/debug/vars", allowOnlyGET(e.serveExpvars))
	return mux
}

// KeyspaceHandler is like HTTPHandler, but omits /debug/vars, which describes the process.
func (e *Endpoints) KeyspaceHandler() http.Handler {
	mux := e.newMetricsMux()
	mux.Handle("/version", allowOnlyGET(e.serveVersion))
	return mux
}

// MetricsHandler serves only the metrics and the health checks.
func (e *Endpoints) MetricsHandler() http.Handler { return e.newMetricsMux() }

func (e *Endpoints) newMetricsMux() *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("/health", allowOnlyGET(e.serveHealth))
	mux.Handle("/metrics", promhttp.InstrumentMetricHandler(e.opts.MetricsRegistry,
		promhttp.HandlerFor(e.opts.MetricsRegistry, promhttp.HandlerOpts{})))
	e.registerProbes(mux)
	return mux
}

// allowOnlyGET rejects all methods except GET.
func allowOnlyGET(h http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			w.Header().Set("Allow", http.MethodGet)
			http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
			return
		}
		h(w, r)
	})
}

// serveVersion responds with etcd's version fields in the body and MetaStore's version in a header.
func (e *Endpoints) serveVersion(w http.ResponseWriter, _ *http.Request) {
	cluster := e.opts.Member.Keyspace().ClusterVersion()
	storage := etcdsnap.StorageVersionForCluster(cluster)
	if cluster == "" {
		cluster = "not_decided"
	}
	w.Header().Set("X-MetaStore-Version", e.opts.MetaStoreVersion)
	writeJSON(w, http.StatusOK, struct {
		Server  string `json:"etcdserver"`
		Cluster string `json:"etcdcluster"`
		Storage string `json:"storage"`
	}{e.opts.EtcdVersion, cluster, storage})
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(b) // the write fails only if the client has disconnected
}

// DowngradeEnabledPath is the peer endpoint that reports whether a downgrade is enabled.
const DowngradeEnabledPath = "/downgrade/enabled"

// DowngradeHandler serves DowngradeEnabledPath. It responds with "true" or "false" after a linearizable read.
func (e *Endpoints) DowngradeHandler() http.Handler {
	return allowOnlyGET(func(w http.ResponseWriter, r *http.Request) {
		m := e.opts.Member
		w.Header().Set("X-Etcd-Cluster-ID", strconv.FormatUint(m.Status().ClusterID, 16))
		if err := m.ReadBarrier(r.Context()); err != nil {
			http.Error(w, "failed linearized read: "+err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "text/plain")
		// The write fails only if the peer has disconnected.
		_, _ = io.WriteString(w, strconv.FormatBool(m.Keyspace().DowngradeTargetVersion() != ""))
	})
}
