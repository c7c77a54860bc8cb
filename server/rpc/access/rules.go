// Package access says how much the clients of a keyspace may do, and who they have to be.
//
// Rules are the settings of a keyspace, with a default for each limit that is not set. They make
// requests wait for their turn, and check the certificates of clients. The package reads no state of
// the store. Its errors are the ones that clients get.
//
// rpc keeps the Rules of each keyspace, and makes new ones when the settings change. The default
// keyspace has no Rules.
package access

import (
	"cmp"
	"crypto/x509"
	"math"
	"sync/atomic"

	"golang.org/x/time/rate"

	"metastore.io/metastore/server/store/state"
)

// Defaults of a keyspace's limits.
const (
	// quotaShare: a keyspace may hold 1/quotaShare of the members' quota.
	quotaShare = 4
	// defaultRequestRate is in requests a second, and defaultWatchers counts watchers. Both are
	// limits of each member.
	defaultRequestRate = 2000
	defaultWatchers    = 10_000
)

const (
	// MaxAuthStoreBytes limits the total size of a keyspace's users and roles. Every auth change
	// copies all of them and blocks other commands meanwhile. As in etcd, the default keyspace has
	// no such limit.
	MaxAuthStoreBytes = 1 << 20
	// LeaseMemoryBytes is the approximate memory that one lease takes on each member.
	LeaseMemoryBytes = 200
)

// Rules are the settings of a keyspace, with defaults. All methods may run concurrently.
type Rules struct {
	state.KeyspaceSettings
	// Info is what the catalogue said of the keyspace when the Rules were made.
	Info *state.KeyspaceInfo

	// requests makes requests wait for their turn, and messages does the same for messages of streams.
	// answers makes lists wait after many large answers. All are nil if there is no limit.
	requests, messages, answers *rate.Limiter

	all *Authorities
	// pool and own have the keyspace's own authorities for client certificates. own has them as DER.
	// Both are nil if the members' authorities count.
	pool *x509.CertPool
	own  map[string]bool
	// vouched is the authority that was last found to be the members' own, as DER.
	vouched atomic.Pointer[string]
}

// NewRules makes the Rules of a keyspace. all has the authorities of all keyspaces.
func NewRules(info *state.KeyspaceInfo, membersQuota int64, all *Authorities) *Rules {
	r := &Rules{KeyspaceSettings: info.Settings, Info: info, all: all}
	r.QuotaBytes = Quota(info.Settings, membersQuota)
	r.RequestsPerSecond = cmp.Or(r.RequestsPerSecond, defaultRequestRate)
	r.Watchers = cmp.Or(r.Watchers, defaultWatchers)
	if n := r.RequestsPerSecond; n > 0 {
		r.requests = rate.NewLimiter(rate.Limit(n), int(max(n/20, 1)))
		r.messages = rate.NewLimiter(rate.Limit(n), int(max(n/20, 1)))
		r.answers = rate.NewLimiter(rate.Limit(n), int(min(n, math.MaxInt32)*answerSeconds))
	}
	if len(r.ClientCA) > 0 {
		r.pool, r.own = x509.NewCertPool(), map[string]bool{}
		certs, _ := ParseCertificates(r.ClientCA) // they were checked when they were set
		for _, c := range certs {
			r.pool.AddCert(c)
			r.own[string(c.Raw)] = true
		}
	}
	return r
}

// Quota returns how much a keyspace may hold; negative: there is no limit.
func Quota(s state.KeyspaceSettings, membersQuota int64) int64 {
	switch {
	case s.QuotaBytes != 0:
		return s.QuotaBytes
	case membersQuota < 0: // the members have no quota
		return -1
	}
	return membersQuota / quotaShare
}
