package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"
)

type healthReport struct {
	Health string `json:"health"`
	Reason string `json:"reason"`
}

// HealthCheckCounts returns how many /health requests reported the member as healthy and as unhealthy.
func (e *Endpoints) HealthCheckCounts() (healthy, unhealthy uint64) {
	return e.healthyCount.Load(), e.unhealthyCount.Load()
}

// serveHealth serves etcd's legacy health check. It requires a leader, a successful read, and no alarms other
// than those that the request excludes.
func (e *Endpoints) serveHealth(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	reason := e.unhealthyReason(r.Context(), q["exclude"], q.Get("serializable") == "true")
	body, err := json.Marshal(healthReport{strconv.FormatBool(reason == ""), reason})
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	if reason != "" {
		e.unhealthyCount.Add(1)
		e.opts.Logger.Warn("/health error", "output", string(body), "status-code", http.StatusServiceUnavailable)
		http.Error(w, string(body), http.StatusServiceUnavailable)
		return
	}
	e.healthyCount.Add(1)
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = w.Write(body) // the write fails only if the client has disconnected
}

// unhealthyReason returns why /health must report the member as unhealthy, or "" if it is healthy.
func (e *Endpoints) unhealthyReason(ctx context.Context, exclude []string, serializable bool) string {
	excluded := make(map[string]bool)
	for _, name := range exclude {
		excluded[name] = true
	}
	for _, a := range e.opts.Member.Keyspace().Alarms() {
		if name := a.Alarm.String(); !excluded[name] {
			return "ALARM " + name
		}
	}
	if !serializable && e.opts.Member.Status().LeaderID == 0 {
		return "RAFT NO LEADER"
	}
	if err := e.opts.Member.ProbeRead(ctx, serializable); err != nil {
		return "RANGE ERROR:" + status.Convert(err).Message()
	}
	return ""
}

// healthCheck is a named check of /livez or /readyz, which is also served at its own subpath.
type healthCheck struct {
	name string
	run  func(context.Context) error
}

func (e *Endpoints) checkSerializableRead(ctx context.Context) error {
	return e.opts.Member.ProbeRead(ctx, true)
}
func (e *Endpoints) checkLinearizableRead(ctx context.Context) error {
	return e.opts.Member.ProbeRead(ctx, false)
}

func (e *Endpoints) checkNoCorruptAlarm(context.Context) error {
	if e.opts.Member.Keyspace().HasAlarm(pb.AlarmType_CORRUPT) {
		return errors.New("alarm activated: CORRUPT")
	}
	return nil
}

func (e *Endpoints) checkIsVoter(context.Context) error {
	if e.opts.Member.Status().IsLearner {
		return errors.New("not supported for learner")
	}
	return nil
}

func (e *Endpoints) registerProbes(mux *http.ServeMux) {
	e.registerHealthChecks(mux, "livez", []healthCheck{{"serializable_read", e.checkSerializableRead}})
	e.registerHealthChecks(mux, "readyz", []healthCheck{
		{"data_corruption", e.checkNoCorruptAlarm},
		{"serializable_read", e.checkSerializableRead},
		{"linearizable_read", e.checkLinearizableRead},
		{"non_learner", e.checkIsVoter},
	})
}

// registerHealthChecks serves all checks at /kind, and each of them at /kind/name.
func (e *Endpoints) registerHealthChecks(mux *http.ServeMux, kind string, checks []healthCheck) {
	path := "/" + kind
	mux.Handle(path, allowOnlyGET(func(w http.ResponseWriter, r *http.Request) {
		excluded := make(map[string]bool)
		for _, name := range r.URL.Query()["exclude"] {
			if name != "" {
				excluded[name] = true
			}
		}
		var wanted []healthCheck
		for _, c := range checks {
			if !excluded[c.name] {
				wanted = append(wanted, c)
			}
			delete(excluded, c.name)
		}
		if len(excluded) > 0 {
			e.opts.Logger.Warn("some health checks cannot be excluded", "missing-health-checks", slices.Sorted(maps.Keys(excluded)))
		}
		e.serveHealthChecks(w, r, kind, wanted)
	}))
	for _, c := range checks {
		mux.Handle(path+"/"+c.name, allowOnlyGET(func(w http.ResponseWriter, r *http.Request) {
			e.serveHealthChecks(w, r, kind, []healthCheck{c})
		}))
	}
}

// serveHealthChecks runs the checks. The response lists each result if a check failed or the request has the
// verbose parameter.
func (e *Endpoints) serveHealthChecks(w http.ResponseWriter, r *http.Request, kind string, checks []healthCheck) {
	var report strings.Builder
	failed := false
	for _, c := range checks {
		err := c.run(r.Context())
		e.opts.HealthCheckMetrics.recordResult(kind, c.name, err == nil)
		if err != nil {
			failed = true
			fmt.Fprintf(&report, "[-]%s failed: %s\n", c.name, status.Convert(err).Message())
		} else {
			fmt.Fprintf(&report, "[+]%s ok\n", c.name)
		}
	}
	if failed {
		e.opts.Logger.Warn("health check failed", "path", r.URL.Path, "reason", report.String(), "status-code",
			http.StatusServiceUnavailable)
		http.Error(w, report.String(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if r.URL.Query().Has("verbose") {
		_, _ = io.WriteString(w, report.String())
	}
	_, _ = io.WriteString(w, "ok\n")
}

// HealthCheckMetrics counts the health checks by endpoint and name.
type HealthCheckMetrics struct {
	lastResultGauge *prometheus.GaugeVec
	checksTotal     *prometheus.CounterVec
}

// NewHealthCheckMetrics creates the metrics. They are not exposed until Register is called.
func NewHealthCheckMetrics() HealthCheckMetrics {
	return HealthCheckMetrics{
		lastResultGauge: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "etcd_server_healthcheck", Help: "The last result of each health check: 1 for success, 0 for failure.",
		}, []string{"type", "name"}),
		checksTotal: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "etcd_server_healthchecks_total", Help: "The total number of each kind of healthcheck.",
		}, []string{"type", "name", "status"}),
	}
}

// Register adds the metrics to a registry.
func (m HealthCheckMetrics) Register(r *prometheus.Registry) error {
	return errors.Join(r.Register(m.lastResultGauge), r.Register(m.checksTotal))
}

func (m HealthCheckMetrics) recordResult(kind, name string, ok bool) {
	value := 0.0
	result := "error"
	if ok {
		value = 1
		result = "success"
	}
	m.lastResultGauge.WithLabelValues(kind, name).Set(value)
	m.checksTotal.WithLabelValues(kind, name, result).Inc()
}
