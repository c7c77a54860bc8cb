// Package access enforces the limits and client CAs of a keyspace.
//
// A Policy is a keyspace's settings with defaults filled in. It rate-limits requests and checks client
// certificates. The package reads no store state, and its errors can be returned to clients as they are.
//
// Package rpc caches the Policy of each keyspace and replaces it when the settings change. The default
// keyspace has no Policy.
package access

import (
	"cmp"
	"crypto/x509"
	"math"
	"sync/atomic"

	"golang.org/x/time/rate"

	"metastore.io/metastore/server/store/state"
)

// Default limits of a keyspace.
const (
	// By default, a keyspace's quota is the member's quota divided by defaultQuotaDivisor.
	defaultQuotaDivisor = 4
	// defaultRequestsPerSecond and defaultMaxWatchers apply to each member separately.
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

// Policy is a keyspace's settings with defaults filled in, plus the state that enforces them. It is safe for
// concurrent use.
type Policy struct {
	state.KeyspaceSettings
	// KeyspaceInfo is the catalog entry from which the Policy was created.
	KeyspaceInfo *state.KeyspaceInfo

	// requestLimiter rate-limits unary RPCs, and streamMessageLimiter rate-limits stream messages.
	// responseSizeLimiter is charged for large responses after they are built, and delays later range
	// requests until its tokens have refilled. All three are nil if there is no rate limit.
	requestLimiter, streamMessageLimiter, responseSizeLimiter *rate.Limiter

	caTracker *CATracker
	// clientCAPool and clientCADERSet hold the keyspace's own client CAs, the latter keyed by DER encoding. Both are nil if
	// the member's bundle applies.
	clientCAPool   *x509.CertPool
	clientCADERSet map[string]bool
	// lastMemberCADER caches the DER encoding of the last CA that isMemberCA confirmed.
	lastMemberCADER atomic.Pointer[string]
}

// NewPolicy creates the Policy of a keyspace. tracker is shared by all keyspaces.
func NewPolicy(info *state.KeyspaceInfo, membersQuota int64, tracker *CATracker) *Policy {
	r := &Policy{KeyspaceSettings: info.Settings, KeyspaceInfo: info, caTracker: tracker}
	r.QuotaBytes = EffectiveQuotaBytes(info.Settings, membersQuota)
	r.RequestsPerSecond = cmp.Or(r.RequestsPerSecond, defaultRequestsPerSecond)
	r.MaxWatchers = cmp.Or(r.MaxWatchers, defaultMaxWatchers)
	if n := r.RequestsPerSecond; n > 0 {
		r.requestLimiter = rate.NewLimiter(rate.Limit(n), int(max(n/20, 1)))
		r.streamMessageLimiter = rate.NewLimiter(rate.Limit(n), int(max(n/20, 1)))
		r.responseSizeLimiter = rate.NewLimiter(rate.Limit(n), int(min(n, math.MaxInt32)*responseBurstSeconds))
	}
	if len(r.ClientCA) > 0 {
		r.clientCAPool, r.clientCADERSet = x509.NewCertPool(), map[string]bool{}
		certs, _ := ParseCertificates(r.ClientCA) // the bundle was validated when it was set
		for _, c := range certs {
			r.clientCAPool.AddCert(c)
			r.clientCADERSet[string(c.Raw)] = true
		}
	}
	return r
}

// EffectiveQuotaBytes returns the effective storage quota of a keyspace, which is negative if there is none.
func EffectiveQuotaBytes(s state.KeyspaceSettings, membersQuota int64) int64 {
	switch {
	case s.QuotaBytes != 0:
		return s.QuotaBytes
	case membersQuota < 0: // the members have no quota
		return -1
	}
	return membersQuota / defaultQuotaDivisor
}
