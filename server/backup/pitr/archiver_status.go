package pitr

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"metastore.io/metastore/server/backup/failure"
)

// ArchiverStatus reports the progress of an Archiver. It is served as JSON at /status.
type ArchiverStatus struct {
	// OldestRecoveryPointTime is the time of the oldest recovery point that is known to exist.
	OldestRecoveryPointTime time.Time `json:"from,omitzero"`
	// NewestRecoveryPointTime is the time of the newest recovery point.
	NewestRecoveryPointTime time.Time `json:"until,omitzero"`
	// NewestRecoveryPointRevision is the default keyspace's revision at the newest recovery point.
	NewestRecoveryPointRevision int64     `json:"revision"`
	GapCount                    int64     `json:"gaps"`
	LastGapAt                   time.Time `json:"lastGap,omitzero"`
	// BaseSnapshotComplete is true if the archive has a full copy of every keyspace. It is false while a new
	// keyspace is being copied, and while a keyspace is being copied again because some of its changes were
	// lost.
	BaseSnapshotComplete bool `json:"whole"`
	// FailureReason and FailureMessage describe the current failure, if any.
	FailureReason  failure.Reason `json:"reason,omitempty"`
	FailureMessage string         `json:"message,omitempty"`
}

// Status returns the current status. It is safe to call concurrently with Run.
func (a *Archiver) Status() ArchiverStatus {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.status
}

func (a *Archiver) updateStatus(change func(*ArchiverStatus)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.status)
}

// publishStatus copies the archiver's progress to the status that Status returns. It must be called only when
// no records are buffered, so that the status reports only uploaded recovery points.
func (a *Archiver) publishStatus() {
	a.updateStatus(func(s *ArchiverStatus) {
		s.NewestRecoveryPointTime = a.NewestRecoveryPointTime
		s.NewestRecoveryPointRevision = a.NewestRecoveryPointRevision
		s.GapCount = a.GapCount
		s.LastGapAt = a.LastGapAt
		s.BaseSnapshotComplete = a.feedCursor.HasReceivedAllKeys()
	})
}

// reportFailure records a failure in the status, and logs it unless it repeats the previous failure.
func (a *Archiver) reportFailure(operation string, err error) {
	message := operation + ": " + err.Error()
	if a.Status().FailureMessage != message {
		a.config.Logger.Warn("failed to "+operation+"; will retry", "error", err)
	}
	a.updateStatus(func(s *ArchiverStatus) {
		s.FailureReason = failure.ReasonOf(err)
		s.FailureMessage = message
	})
}

func (a *Archiver) clearFailure() {
	if a.Status().FailureReason != "" {
		a.config.Logger.Info("archiving resumed")
		a.updateStatus(func(s *ArchiverStatus) {
			s.FailureReason = ""
			s.FailureMessage = ""
		})
	}
}

// StatusHandler serves /status, /metrics and /livez.
func (a *Archiver) StatusHandler() http.Handler {
	seconds := func(t time.Time) float64 { return float64(max(t.UnixMilli(), 0)) / 1000 }
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "metastore_changes_from_timestamp_seconds", Help: "Unix time of the oldest recovery point in the change archive.",
		},
			func() float64 { return seconds(a.Status().OldestRecoveryPointTime) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "metastore_changes_until_timestamp_seconds", Help: "Unix time of the newest recovery point in the change archive.",
		},
			func() float64 { return seconds(a.Status().NewestRecoveryPointTime) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "metastore_changes_gaps_total",
			Help: "Total number of gaps in the change archive, where " +
				"changes were lost before they were archived."},
			func() float64 { return float64(a.Status().GapCount) }),
	)
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /livez", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(a.Status()) // encoding fails only if the client has disconnected
	})
	return mux
}
