package metrics

import (
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"metastore.io/metastore/server/raft/peer"
)

// peerMetrics observes the traffic between this member and its peers. localMemberID and isRemoved must be set
// before first use.
type peerMetrics struct {
	localMemberID string
	isRemoved     func(id uint64) bool
	// labelByPeer maps the ID of each peer that may have time series to its label value.
	labelByPeer sync.Map

	activePeers                                             *prometheus.GaugeVec
	disconnectsTotal                                        *prometheus.CounterVec
	sentBytes, receivedBytes, sendFailures, receiveFailures *prometheus.CounterVec
	roundTripDuration                                       *prometheus.HistogramVec
	snapshotSends, snapshotReceives                         snapshotTransferMetrics
}

// snapshotTransferMetrics observes snapshot transfers in one direction.
type snapshotTransferMetrics struct {
	successesTotal, failuresTotal *prometheus.CounterVec
	inflightTransfers             *prometheus.GaugeVec
	transferDuration              *prometheus.HistogramVec
}

func newPeerMetrics() *peerMetrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: "etcd_network_" + name, Help: help}, labels)
	}
	return &peerMetrics{
		activePeers: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "etcd_network_active_peers", Help: "1 if this member is connected to the peer, 0 if it has disconnected.",
		}, []string{"Local", "Remote"}),
		disconnectsTotal: counter("disconnected_peers_total", "The total number of disconnected peers.", "Local", "Remote"),
		sentBytes:        counter("peer_sent_bytes_total", "The total number of bytes sent to peers.", "To"),
		receivedBytes:    counter("peer_received_bytes_total", "The total number of bytes received from peers.", "From"),
		sendFailures:     counter("peer_sent_failures_total", "The total number of failures to send to peers.", "To"),
		receiveFailures:  counter("peer_received_failures_total", "The total number of failures to receive from peers.", "From"),
		roundTripDuration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "etcd_network_peer_round_trip_time_seconds", Help: "The round-trip time to a peer.",
			Buckets: prometheus.ExponentialBuckets(0.0001, 2, 16),
		}, []string{"To"}),
		snapshotSends:    newSnapshotTransferMetrics("send", "sends", "To"),
		snapshotReceives: newSnapshotTransferMetrics("receive", "receives", "From"),
	}
}

func newSnapshotTransferMetrics(verb, nouns, label string) snapshotTransferMetrics {
	name := "etcd_network_snapshot_" + verb
	labels := []string{label}
	return snapshotTransferMetrics{
		successesTotal: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: name + "_success", Help: "Total number of successful snapshot " + nouns + ".",
		}, labels),
		failuresTotal: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: name + "_failures", Help: "Total number of snapshot " + verb + " failures.",
		}, labels),
		inflightTransfers: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: name + "_inflights_total", Help: "Number of snapshot " + nouns + " in progress.",
		}, labels),
		transferDuration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: name + "_total_duration_seconds", Help: "The duration of successful snapshot " + nouns + ".",
			Buckets: prometheus.ExponentialBuckets(0.1, 2, 10),
		}, labels),
	}
}

// metricVec is a metric with labels.
type metricVec interface {
	prometheus.Collector
	DeletePartialMatch(prometheus.Labels) int
}

func (m snapshotTransferMetrics) vectors() []metricVec {
	return []metricVec{m.successesTotal, m.failuresTotal, m.inflightTransfers, m.transferDuration}
}

// recordTransferStart records the start of a snapshot transfer. The caller must call done with the result.
func (m snapshotTransferMetrics) recordTransferStart(id string) (done func(error)) {
	begin := time.Now()
	m.inflightTransfers.WithLabelValues(id).Inc()
	return func(err error) {
		m.inflightTransfers.WithLabelValues(id).Dec()
		if err != nil {
			m.failuresTotal.WithLabelValues(id).Inc()
			return
		}
		m.successesTotal.WithLabelValues(id).Inc()
		m.transferDuration.WithLabelValues(id).Observe(time.Since(begin).Seconds())
	}
}

func (m *peerMetrics) vectors() []metricVec {
	own := []metricVec{
		m.activePeers, m.disconnectsTotal, m.sentBytes, m.receivedBytes, m.sendFailures, m.receiveFailures, m.roundTripDuration,
	}
	return slices.Concat(own, m.snapshotSends.vectors(), m.snapshotReceives.vectors())
}

func (m *peerMetrics) collectors() (all []prometheus.Collector) {
	for _, v := range m.vectors() {
		all = append(all, currentPeersVec{v, m})
	}
	return all
}

// currentPeersVec omits removed members. Deleting their series only at the removal would miss the events of the
// connections that close afterwards.
type currentPeersVec struct {
	metricVec
	peers *peerMetrics
}

// Collect implements prometheus.Collector.
func (v currentPeersVec) Collect(ch chan<- prometheus.Metric) {
	for id, label := range v.peers.labelByPeer.Range {
		if v.peers.isRemoved(id.(uint64)) {
			for _, name := range []string{"Remote", "To", "From"} {
				v.DeletePartialMatch(prometheus.Labels{name: label.(string)})
			}
		}
	}
	v.metricVec.Collect(ch)
}

// Unwrap returns the vector, whose type the reference of metrics shows.
func (v currentPeersVec) Unwrap() prometheus.Collector { return v.metricVec }

// ForPeer returns the observer for one peer. It resolves the label values of the per-message metrics once,
// for speed. The other metrics are resolved on each update, because resolving one here would export a zero
// time series before its first event.
func (m *peerMetrics) ForPeer(id uint64) peer.PeerObserver {
	other := strconv.FormatUint(id, 16)
	m.labelByPeer.Store(id, other)
	return &peerObserver{
		metrics: m, peerID: other,
		sentBytes: m.sentBytes.WithLabelValues(other), receivedBytes: m.receivedBytes.WithLabelValues(other),
		roundTripDuration: m.roundTripDuration.WithLabelValues(other),
	}
}

type peerObserver struct {
	metrics                  *peerMetrics
	peerID                   string
	sentBytes, receivedBytes prometheus.Counter
	roundTripDuration        prometheus.Observer
}

func (p *peerObserver) SetConnected(connected bool) {
	gauge := p.metrics.activePeers.WithLabelValues(p.metrics.localMemberID, p.peerID)
	if connected {
		gauge.Set(1)
		return
	}
	gauge.Set(0)
	p.metrics.disconnectsTotal.WithLabelValues(p.metrics.localMemberID, p.peerID).Inc()
}

func (p *peerObserver) ObserveSend(sizeBytes int, err error) {
	p.sentBytes.Add(float64(sizeBytes))
	if err != nil {
		p.metrics.sendFailures.WithLabelValues(p.peerID).Inc()
	}
}

func (p *peerObserver) ObserveReceive(sizeBytes int, err error) {
	p.receivedBytes.Add(float64(sizeBytes))
	if err != nil {
		p.metrics.receiveFailures.WithLabelValues(p.peerID).Inc()
	}
}

func (p *peerObserver) ObserveRoundTripTime(duration time.Duration) {
	p.roundTripDuration.Observe(duration.Seconds())
}
func (p *peerObserver) SnapshotSendStarted() func(error) {
	return p.metrics.snapshotSends.recordTransferStart(p.peerID)
}
func (p *peerObserver) SnapshotReceiveStarted() func(error) {
	return p.metrics.snapshotReceives.recordTransferStart(p.peerID)
}
