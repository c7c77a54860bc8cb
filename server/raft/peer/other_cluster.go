package peer

import (
	"strconv"
	"sync"
	"time"
)

const (
	// otherClusterReportInterval is the minimum time between two calls of Config.OnOtherCluster for one sender.
	otherClusterReportInterval = time.Second
	// maxLimitedSenders bounds the memory of a senderLimiter.
	maxLimitedSenders = 64
)

// OtherClusterRequest describes a request that was rejected because its sender belongs to another cluster.
type OtherClusterRequest struct {
	// ClusterID is the sender's cluster. From is the sender, and To is the member that it expects at this address.
	ClusterID, From, To uint64
	// PeerURLs are those of the sender. The earliest releases send none.
	PeerURLs []string
}

// reportOtherCluster logs a request from another cluster, in etcd's words, and passes it on.
func (t *Transport) reportOtherCluster(r OtherClusterRequest) {
	if t.otherClusterLogs.allow(r.From, outageLogInterval) {
		t.cfg.Logger.Warn("request cluster ID mismatch",
			"local-member-id", strconv.FormatUint(t.cfg.ID, 16),
			"local-member-cluster-id", strconv.FormatUint(t.cfg.ClusterID, 16),
			"remote-peer-id", strconv.FormatUint(r.From, 16),
			"remote-peer-cluster-id", strconv.FormatUint(r.ClusterID, 16),
			"remote-peer-urls", r.PeerURLs)
	}
	if t.cfg.OnOtherCluster != nil && len(r.PeerURLs) > 0 && t.otherClusterReports.allow(r.From, otherClusterReportInterval) {
		t.cfg.OnOtherCluster(r)
	}
}

// senderLimiter allows one event per sender and interval. It is safe for concurrent use.
type senderLimiter struct {
	mu             sync.Mutex
	lastByMemberID map[uint64]time.Time
}

func (l *senderLimiter) allow(sender uint64, interval time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.lastByMemberID[sender]) < interval {
		return false
	}
	if l.lastByMemberID == nil || len(l.lastByMemberID) >= maxLimitedSenders {
		l.lastByMemberID = map[uint64]time.Time{}
	}
	l.lastByMemberID[sender] = time.Now()
	return true
}
