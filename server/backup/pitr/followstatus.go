package pitr

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"metastore.io/metastore/server/backup/failure"
)

// FollowStatus says how far a Follower is.
type ArchiverStatus struct {
	// From is the oldest moment that is sure to be there, and Until the newest one. Revision is the revision of the
	// default keyspace at Until.
	From     time.Time `json:"from,omitzero"`
	Until    time.Time `json:"until,omitzero"`
	Revision int64     `json:"revision"`
	Gaps     int64     `json:"gaps"`
	LastGap  time.Time `json:"lastGap,omitzero"`
	// Whole is false while the first copy of a keyspace is under way, or the copy after a gap.
	Whole bool `json:"whole"`
	// Reason and Message describe the present failure, if there is one.
	Reason  failure.Reason `json:"reason,omitempty"`
	Message string         `json:"message,omitempty"`
}

// Status may run concurrently with Run.
func (f *Archiver) Status() ArchiverStatus {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.status
}

func (f *Archiver) changeStatus(change func(*ArchiverStatus)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.status)
}

// publish is called when all records are stored.
func (f *Archiver) publish() {
	f.changeStatus(func(s *ArchiverStatus) {
		s.Until, s.Revision, s.Gaps, s.LastGap, s.Whole = f.Until, f.Revision, f.Gaps, f.LastGap, f.cursor.Whole()
	})
}

// fail notes a failure. It is logged if it is a new one.
func (f *Archiver) fail(what string, err error) {
	message := what + ": " + err.Error()
	if f.Status().Message != message {
		f.o.Logger.Warn("could not "+what+"; that is tried again", "error", err)
	}
	f.changeStatus(func(s *ArchiverStatus) { s.Reason, s.Message = failure.ReasonOf(err), message })
}

func (f *Archiver) succeeded() {
	if f.Status().Reason != "" {
		f.o.Logger.Info("following again")
		f.changeStatus(func(s *ArchiverStatus) { s.Reason, s.Message = "", "" })
	}
}

// Handler serves /status, /metrics and /livez.
func (f *Archiver) Handler() http.Handler {
	seconds := func(t time.Time) float64 { return float64(max(t.UnixMilli(), 0)) / 1000 }
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "metastore_changes_from_timestamp_seconds", Help: "The oldest moment that can be restored."},
			func() float64 { return seconds(f.Status().From) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "metastore_changes_until_timestamp_seconds", Help: "The newest moment that can be restored."},
			func() float64 { return seconds(f.Status().Until) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "metastore_changes_gaps_total", Help: "How often changes were lost before they were stored."},
			func() float64 { return float64(f.Status().Gaps) }),
	)
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /livez", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(f.Status()) // the client has gone
	})
	return mux
}
