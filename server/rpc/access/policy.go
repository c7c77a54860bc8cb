// Package access enforces the limits and client CAs of a keyspace.
//
// A Policy is a keyspace's settings with defaults filled in. It rate-limits requests and checks client
// certificates. The package reads no store state, and its errors can be returned to clients as they are.
//
// Package limits caches the Policy of each keyspace and replaces it when the settings change. The default
// keyspace has no Policy.
package access

import (
	"cmp"
	"crypto/x509"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"metastore.io/metastore/server/store/state"
)

// Default limits of a keyspace.
const (
	// By default, a keyspace's quota is the member's quota divided by defaultQuotaDivisor.
	defaultQuotaDivisor = 4
	// defaultRequestsPerSecond and defaultMaxWatchers are a keyspace's default rate limit and watcher limit.
	// Each member enforces them independently.
	defaultRequestsPerSecond = 2000
	defaultMaxWatchers       = 10_000
)

const (
	// MaxAuthStoreBytes limits the total size of a keyspace's users and roles. Every auth change
	// copies all of them and blocks other commands meanwhile. As in etcd, the default keyspace has
	// no such limit.
	MaxAuthStoreBytes = 1 << 20
	// MemoryBytesPerLease is the approximate memory that one lease takes on each member.
	MemoryBytesPerLease = 200
)

// Policy enforces the rate limit and the client CAs of one keyspace. It holds the keyspace's settings, with
// defaults filled in, and its rate limiters. It is safe for concurrent use.
type Policy struct {
	state.KeyspaceSettings
	// KeyspaceInfo holds the ID, name and settings of the keyspace at the time the Policy was created.
	KeyspaceInfo *state.KeyspaceInfo

	// requestLimiter rate-limits unary RPCs, and streamMessageLimiter rate-limits the messages that clients
	// send on streams. responseSizeLimiter loses tokens for each large response, and delays later range
	// requests until the tokens have refilled. All three are nil if the keyspace has no rate limit.
	requestLimiter, streamMessageLimiter, responseSizeLimiter *rate.Limiter
	// replicaControlLimiter is for ReserveReplicaControlToken. It is nil if requestLimiter is.
	replicaControlLimiter *rate.Limiter
	// overtakeLimiter limits the small requests that overtake large ones. It is nil if requestLimiter is.
	overtakeLimiter *rate.Limiter

	queueMu sync.Mutex
	// largeWaitsUntil is when the last delayed large request is due. It is guarded by queueMu.
	largeWaitsUntil time.Time

	caTracker *CATracker
	// clientCAPool holds the keyspace's own client CAs. It is nil if the member's CA bundle applies.
	clientCAPool *x509.CertPool
	// rawClientCACerts holds the DER encodings of the CAs in clientCAPool, and is nil if clientCAPool is.
	rawClientCACerts map[string]bool
	// cachedMemberCACert caches the DER encoding of the last CA that was found in the member's client CA bundle.
	cachedMemberCACert atomic.Pointer[string]
}

// NewPolicy creates the Policy of a keyspace. tracker is shared by all keyspaces.
func NewPolicy(info *state.KeyspaceInfo, membersQuota int64, tracker *CATracker) *Policy {
	r := &Policy{KeyspaceSettings: info.Settings, KeyspaceInfo: info, caTracker: tracker}
	r.QuotaBytes = EffectiveQuotaBytes(info.Settings, membersQuota)
	r.RequestsPerSecond = cmp.Or(r.RequestsPerSecond, defaultRequestsPerSecond)
	r.MaxWatchers = cmp.Or(r.MaxWatchers, defaultMaxWatchers)
	if n := r.RequestsPerSecond; n > 0 {
		r.requestLimiter = rate.NewLimiter(rate.Limit(n), int(max(n/20, 1)))
		r.overtakeLimiter = rate.NewLimiter(rate.Limit(n)/2, int(max(n/4, 1)))
		r.streamMessageLimiter = rate.NewLimiter(rate.Limit(n), int(max(n/20, 1)))
		r.responseSizeLimiter = rate.NewLimiter(rate.Limit(n), int(min(n, math.MaxInt32)*responseBurstSeconds))
		r.replicaControlLimiter = rate.NewLimiter(rate.Limit(max(n, minReplicaControlRate)), minReplicaControlRate)
	}
	if len(r.ClientCA) > 0 {
		r.clientCAPool = x509.NewCertPool()
		r.rawClientCACerts = map[string]bool{}
		// The error is ignored, because the bundle was validated when it was set.
		certs, _ := ParseCertificates(r.ClientCA)
		for _, c := range certs {
			r.clientCAPool.AddCert(c)
			r.rawClientCACerts[string(c.Raw)] = true
		}
	}
	return r
}

// EffectiveQuotaBytes returns the effective storage quota of a keyspace, which is negative if there is none.
func EffectiveQuotaBytes(s state.KeyspaceSettings, membersQuota int64) int64 {
	switch {
	case s.QuotaBytes != 0:
		return s.QuotaBytes
	case membersQuota < 0: // the keyspace's default quota derives from the members' quota, which is disabled
		return -1
	}
	return membersQuota / defaultQuotaDivisor
}
