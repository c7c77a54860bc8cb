package protection

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/usage"
	"metastore.io/metastore/server/sys/pace"
)

const (
	// A guard rests for restFactor times the duration of its last scan, unless writes are about to wait.
	restFactor = 10
	// Deletes free space without changing the usage, so a guard that may refuse writes also scans after any change, but
	// rests for recheckFactor times the duration of a scan, and at least minRecheckInterval.
	recheckFactor      = 50
	minRecheckInterval = 500 * time.Millisecond
	// maxLagShare is how far the store may outgrow a due scan before writes wait for it.
	maxLagShare = 0.01
	// maxWaitForReaders is how long archivers may delay a compaction while writes wait for it. It is well below the
	// renewal deadline of Kubernetes' leader elections.
	maxWaitForReaders = 2 * time.Second
	// proposalTimeout keeps a Raft group without a leader from holding up the other quotas.
	proposalTimeout = 2 * time.Second
)

// quota is the quota of a tenant, or that of the member if its owner is the default keyspace.
type quota struct {
	owner Keyspace
	bytes int64
}

// quotaOf returns the quota that a keyspace owns, and whether it is protected.
func (m *Manager) quotaOf(k Keyspace) (q quota, isProtected bool) {
	info := k.Info()
	if info.ID == state.DefaultKeyspace {
		return quota{k, m.opts.QuotaBytes}, m.opts.Enabled && m.opts.QuotaBytes > 0
	}
	q = quota{k, access.EffectiveQuotaBytes(info.Settings, m.opts.QuotaBytes)}
	return q, m.isEnabledBy(&info.Settings) && q.bytes > 0
}

func (q quota) name() string { return q.owner.Info().Name }

func (q quota) isMembers() bool { return q.name() == "" }

func (q quota) usageBytes() int64 { return q.owner.Keyspace().Size().QuotaUsageBytes() }

func (q quota) share(bytes int64) float64 { return float64(bytes) / float64(q.bytes) }

// guard protects a quota that is nearly used. Only Manager.Run accesses the fields that are not atomic.
type guard struct {
	verdict atomic.Pointer[verdict]
	// checkedBytes is the usage at the last check.
	checkedBytes atomic.Int64
	// outdatedAtBytes is the usage from which writes wait for the next verdict.
	outdatedAtBytes atomic.Int64
	quotaBytes      int64
	// grownBytes sums the increases of the usage since the last scan, so that compactions do not hide them.
	grownBytes int64
	// scannedVersion is the result of version at the last scan.
	scannedVersion int64
	scannedAt      time.Time
	scanDuration   time.Duration
	// unhinderedAt is the last check at which no write had to wait.
	unhinderedAt time.Time
}

func (m *Manager) check(ctx context.Context, q quota) {
	bytes := q.usageBytes()
	used := q.share(bytes)
	if g := m.guardOf(q); g != nil {
		if used < watchShare || g.quotaBytes != q.bytes {
			m.guards.Delete(q.name())
			m.logChanges(q, g.verdict.Load(), initialVerdict)
		}
	}
	v := initialVerdict
	if used >= watchShare {
		v = m.updateGuard(ctx, q, bytes)
	}
	k := q.owner.Keyspace()
	if k.HasAlarm(pb.AlarmType_NOSPACE) && v.mayDisarm(used) && indexAllowsDisarm(k) {
		m.disarm(ctx, q)
	}
}

// updateGuard tells the guard of a quota its usage, and returns its verdict.
func (m *Manager) updateGuard(ctx context.Context, q quota, bytes int64) *verdict {
	g := m.guardOf(q)
	if g == nil {
		g = &guard{quotaBytes: q.bytes, unhinderedAt: time.Now()}
		g.verdict.Store(initialVerdict)
		m.guards.Store(q.name(), g)
	}
	g.grownBytes += max(bytes-g.checkedBytes.Swap(bytes), 0)
	g.publishOutdatedAt()
	if g.isScanDue(q, q.share(bytes)) {
		if err := m.renewVerdict(ctx, q, g); err != nil && ctx.Err() == nil {
			m.opts.Logger.Warn("quota protection failed; will retry", "keyspace", cmp.Or(q.name(), "default"), "error", err)
		}
	}
	v := g.verdict.Load()
	if q.share(bytes) < v.delayAt(true) {
		g.unhinderedAt = time.Now()
	} else if time.Since(g.unhinderedAt) > maxWaitForReaders {
		m.releaseReaderHolds(q)
	}
	return v
}

func (g *guard) publishOutdatedAt() {
	allowedBytes := int64((g.verdict.Load().scanAfter() + maxLagShare) * float64(g.quotaBytes))
	g.outdatedAtBytes.Store(g.checkedBytes.Load() - g.grownBytes + allowedBytes)
}

func (m *Manager) guardOf(q quota) *guard {
	g, _ := m.guards.Load(q.name())
	found, _ := g.(*guard)
	return found
}

func (m *Manager) verdictOf(q quota) *verdict {
	if g := m.guardOf(q); g != nil {
		return g.verdict.Load()
	}
	return initialVerdict
}

func (g *guard) isScanDue(q quota, used float64) bool {
	v := g.verdict.Load()
	rested := time.Since(g.scannedAt)
	grown := q.share(g.grownBytes)
	mayRefuse := v.live+grown >= dominantStopShare || q.owner.Keyspace().HasAlarm(pb.AlarmType_NOSPACE)
	switch {
	case grown >= v.scanAfter()+minStepShare:
		return true
	case used >= v.compactAt:
		return rested >= g.scanDuration
	case grown >= v.scanAfter():
		return rested >= restFactor*g.scanDuration
	}
	return mayRefuse && rested >= max(recheckFactor*g.scanDuration, minRecheckInterval)
}

// renewVerdict scans the keyspaces under a quota if they have changed, and compacts them if necessary.
func (m *Manager) renewVerdict(ctx context.Context, q quota, g *guard) error {
	hasAlarm := q.owner.Keyspace().HasAlarm(pb.AlarmType_NOSPACE)
	current := version(q, m.keyspacesUnder(q))
	if current == g.scannedVersion && !g.verdict.Load().shouldCompact(hasAlarm) {
		g.grownBytes = 0
		return nil
	}
	began := time.Now()
	pacer := pace.NewForResourceHolder()
	measured, scanned, err := m.scan(q, func() error { return pacer.Pause(ctx) })
	g.scannedAt = time.Now()
	g.scanDuration = time.Since(began)
	if err != nil {
		return err
	}
	next := newVerdict(measured)
	m.logChanges(q, g.verdict.Swap(next), next)
	g.scannedVersion = current
	g.grownBytes = 0
	g.publishOutdatedAt()
	if next.shouldCompact(hasAlarm) {
		return m.compact(ctx, scanned)
	}
	return nil
}

func (m *Manager) keyspacesUnder(q quota) []Keyspace {
	if !q.isMembers() {
		return []Keyspace{q.owner}
	}
	return append(m.opts.Tenants(func(*state.KeyspaceSettings) bool { return true }), q.owner)
}

func (m *Manager) releaseReaderHolds(q quota) {
	for _, k := range m.keyspacesUnder(q) {
		if k.Keyspace().ReleaseReaderHolds() {
			m.opts.Logger.Warn("quota protection has stopped waiting for a lagging archiver, whose archive will have a gap",
				"keyspace", cmp.Or(k.Info().Name, "default"))
		}
	}
}

// version returns a number that changes whenever a scan could have another result.
func version(q quota, keyspaces []Keyspace) int64 {
	n := q.usageBytes()
	for _, k := range keyspaces {
		kv := k.Keyspace().KV()
		for _, part := range [...]int64{kv.Rev(), kv.CompactRev(), kv.RowBytes()} {
			n = 31*n + part
		}
	}
	return n
}

func (m *Manager) logChanges(q quota, before, after *verdict) {
	for _, r := range after.restricted {
		if !slices.Contains(before.restricted, r) {
			m.opts.Logger.Warn("quota protection refuses new keys and growth under a prefix",
				"keyspace", cmp.Or(r.Keyspace, "default"), "prefix", usage.Printable(r.Prefix),
				"live-percent", int(100*after.live), "quota-bytes", q.bytes)
		}
	}
	if len(before.restricted) > 0 && len(after.restricted) == 0 {
		m.opts.Logger.Info("quota protection has lifted its restrictions", "keyspace", cmp.Or(q.name(), "default"))
	}
}
