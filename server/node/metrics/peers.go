package metrics

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"metastore.io/metastore/server/raft/peer"
)

// peerMetrics observes the traffic between this member and its peers. localMemberID must be set before first
// use.
type peerMetrics struct {
	self string

	active                                        *prometheus.GaugeVec
	disconnected                                  *prometheus.CounterVec
	sent, received, sendFailures, receiveFailures *prometheus.CounterVec
	roundTrip                                     *prometheus.HistogramVec
	sends, receives                               transferMetrics
}

// transferMetrics observes snapshot transfers in one direction.
type transferMetrics struct {
	succeeded, failed *prometheus.CounterVec
	inflight          *prometheus.GaugeVec
	duration          *prometheus.HistogramVec
}

func newPeerMetrics() *peerMetrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: "etcd_network_" + name, Help: help}, labels)
	}
	return &peerMetrics{
		active: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "etcd_network_active_peers", Help: "The current number of active peer connections.",
		}, []string{"Local", "Remote"}),
		disconnected:    counter("disconnected_peers_total", "The total number of disconnected peers.", "Local", "Remote"),
		sent:            counter("peer_sent_bytes_total", "The total number of bytes sent to peers.", "To"),
		received:        counter("peer_received_bytes_total", "The total number of bytes received from peers.", "From"),
		sendFailures:    counter("peer_sent_failures_total", "The total number of send failures from peers.", "To"),
		receiveFailures: counter("peer_received_failures_total", "The total number of receive failures from peers.", "From"),
		roundTrip: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "etcd_network_peer_round_trip_time_seconds", Help: "Round-Trip-Time histogram between peers",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
		}, []string{"To"}),
		sends:    newTransferMetrics("send", "sends", "To"),
		receives: newTransferMetrics("receive", "receives", "From"),
	}
}

func newTransferMetrics(verb, nouns, label string) transferMetrics {
	name, labels := "etcd_network_snapshot_"+verb, []string{label}
	return transferMetrics{
		succeeded: prometheus.NewCounterVec(prometheus.CounterOpts{Name: name + "_success", Help: "Total number of successful snapshot " + nouns}, labels),
		failed:    prometheus.NewCounterVec(prometheus.CounterOpts{Name: name + "_failures", Help: "Total number of snapshot " + verb + " failures"}, labels),
		inflight:  prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name + "_inflights_total", Help: "Total number of inflight snapshot " + nouns}, labels),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: name + "_total_duration_seconds", Help: "Total latency distributions of v3 snapshot " + nouns,
			Buckets: prometheus.ExponentialBuckets(0.1, 2, 10),
		}, labels),
	}
}

func (m transferMetrics) all() []prometheus.Collector {
	return []prometheus.Collector{m.succeeded, m.failed, m.inflight, m.duration}
}

// begin records the start of a snapshot transfer. The caller must call done with the result.
func (m transferMetrics) begin(id string) (done func(error)) {
	begin := time.Now()
	m.inflight.WithLabelValues(id).Inc()
	return func(err error) {
		m.inflight.WithLabelValues(id).Dec()
		if err != nil {
			m.failed.WithLabelValues(id).Inc()
			return
		}
		m.succeeded.WithLabelValues(id).Inc()
		m.duration.WithLabelValues(id).Observe(time.Since(begin).Seconds())
	}
}

func (m *peerMetrics) all() []prometheus.Collector {
	own := []prometheus.Collector{m.active, m.disconnected, m.sent, m.received, m.sendFailures, m.receiveFailures, m.roundTrip}
	return append(append(own, m.sends.all()...), m.receives.all()...)
}

// Peer returns the observer for one peer. It looks up the label values of the per-message metrics once. The
// other metrics are looked up on demand, because a lookup exports the time series before anything has
// happened.
func (m *peerMetrics) Peer(id uint64) peer.PeerObserver {
	other := strconv.FormatUint(id, 16)
	return &peerObserver{
		m: m, id: other,
		sent: m.sent.WithLabelValues(other), received: m.received.WithLabelValues(other), roundTrip: m.roundTrip.WithLabelValues(other),
	}
}

type peerObserver struct {
	m              *peerMetrics
	id             string
	sent, received prometheus.Counter
	roundTrip      prometheus.Observer
}

func (p *peerObserver) Connected(connected bool) {
	gauge := p.m.active.WithLabelValues(p.m.self, p.id)
	if connected {
		gauge.Set(1)
		return
	}
	gauge.Set(0)
	p.m.disconnected.WithLabelValues(p.m.self, p.id).Inc()
}

func (p *peerObserver) Sent(sizeBytes int, err error) {
	p.sent.Add(float64(sizeBytes))
	if err != nil {
		p.m.sendFailures.WithLabelValues(p.id).Inc()
	}
}

func (p *peerObserver) Received(sizeBytes int, err error) {
	p.received.Add(float64(sizeBytes))
	if err != nil {
		p.m.receiveFailures.WithLabelValues(p.id).Inc()
	}
}

func (p *peerObserver) RoundTrip(duration time.Duration)    { p.roundTrip.Observe(duration.Seconds()) }
func (p *peerObserver) SnapshotSendStarted() func(error)    { return p.m.sends.begin(p.id) }
func (p *peerObserver) SnapshotReceiveStarted() func(error) { return p.m.receives.begin(p.id) }
