// Package httpapi answers HTTP requests: health checks, versions, metrics and variables of the
// process, and calls of the services as JSON.
//
// Paths, texts and status codes are etcd's, since tools parse them. Guard checks where requests come
// from. Gateway turns JSON into calls of the gRPC services, so that they pass the same checks as any
// other call.
//
// rpc creates the Endpoints of each keyspace, and finds the keyspace of a request. listen mounts them.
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

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
)

// Member is this member as the clients of a keyspace see it. All methods may run concurrently.
type Member interface {
	Status() replica.Status
	Keyspace() *state.Keyspace
	// ReadBarrier returns when Keyspace has every write that was acknowledged before the call.
	ReadBarrier(ctx context.Context) error
	// Probe reads a key. The error is the one that clients get.
	Probe(ctx context.Context, serializable bool) error
}

// Options are what Endpoints need.
type Options struct {
	Member Member
	// Registry has the metrics to show.
	Registry *prometheus.Registry
	// Checks counts the health checks of all keyspaces.
	Checks CheckMetrics
	// EtcdVersion and Version are the versions to report, see rpc.
	EtcdVersion, Version string
	// IsKeyspace tells whether a host name leads to a keyspace, so that Guard lets it pass.
	IsKeyspace func(host string) bool
	Logger     *slog.Logger
}

// Endpoints answer HTTP requests for one keyspace.
type Endpoints struct {
	o Options
	// healthy and unhealthy count the answers at /health.
	healthy, unhealthy atomic.Uint64
}

// New makes the endpoints of a keyspace.
func New(o Options) *Endpoints { return &Endpoints{o: o} }

// HTTPHandler serves /health, /livez, /readyz, /version, /metrics and /debug/vars on the client URLs.
func (e *Endpoints) HTTPHandler() http.Handler {
	mux := e.metricsMux()
	mux.Handle("/version", get(e.serveVersion))
	mux.Handle("/debug/vars", get(e.serveVars))
	return mux
}

// KeyspaceHandler serves the same as HTTPHandler, but nothing about the process.
func (e *Endpoints) KeyspaceHandler() http.Handler {
	mux := e.metricsMux()
	mux.Handle("/version", get(e.serveVersion))
	return mux
}

// MetricsHandler serves only the metrics and the health checks.
func (e *Endpoints) MetricsHandler() http.Handler { return e.metricsMux() }

func (e *Endpoints) metricsMux() *http.ServeMux {
	mux := http.NewServeMux()
	mux.Handle("/health", get(e.serveHealth))
	mux.Handle("/metrics", promhttp.InstrumentMetricHandler(e.o.Registry, promhttp.HandlerFor(e.o.Registry, promhttp.HandlerOpts{})))
	e.mountChecks(mux)
	return mux
}

// get serves only GET.
func get(h http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			w.Header().Set("Allow", http.MethodGet)
			http.Error(w, "Method Not Allowed", http.StatusMethodNotAllowed)
			return
		}
		h(w, r)
	})
}

// serveVersion answers with etcd's fields in the body. MetaStore's own version is in a header.
func (e *Endpoints) serveVersion(w http.ResponseWriter, _ *http.Request) {
	cluster := e.o.Member.Keyspace().ClusterVersion()
	storage := etcdsnap.StorageVersionOf(cluster)
	if cluster == "" {
		cluster = "not_decided"
	}
	w.Header().Set("X-MetaStore-Version", e.o.Version)
	writeJSON(w, http.StatusOK, struct {
		Server  string `json:"etcdserver"`
		Cluster string `json:"etcdcluster"`
		Storage string `json:"storage"`
	}{e.o.EtcdVersion, cluster, storage})
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_, _ = w.Write(b) // fails only if the client has gone
}

// PathDowngrade is where a member tells its peers whether a downgrade is enabled.
const PathDowngrade = "/downgrade/enabled"

// DowngradeHandler answers true or false. It knows every acknowledged change.
func (e *Endpoints) DowngradeHandler() http.Handler {
	return get(func(w http.ResponseWriter, r *http.Request) {
		m := e.o.Member
		w.Header().Set("X-Etcd-Cluster-ID", strconv.FormatUint(m.Status().ClusterID, 16))
		if err := m.ReadBarrier(r.Context()); err != nil {
			http.Error(w, "failed linearized read: "+err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", "text/plain")
		_, _ = io.WriteString(w, strconv.FormatBool(m.Keyspace().Downgrade() != "")) // fails only if the peer has gone
	})
}
