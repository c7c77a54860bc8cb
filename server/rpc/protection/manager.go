package protection

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/tick"
)

const (
	// checkInterval is how often the member's quota is checked. Those of tenants are checked every tenantCheckTicks,
	// and any quota as soon as this member's own clients have used another minStepShare of it.
	checkInterval    = 200 * time.Millisecond
	tenantCheckTicks = 5
)

// Keyspace is this member's replica of a keyspace; see service.Backend.
type Keyspace interface {
	Propose(ctx context.Context, c state.Command) (r state.CommandResult, term uint64, err error)
	Keyspace() *state.Keyspace
	Info() *state.KeyspaceInfo
	Status() raftgroup.Status
}

// Options holds the settings and dependencies of a Manager.
type Options struct {
	// Enabled protects the member's quota, and those of the tenants that do not override it.
	Enabled bool
	// QuotaBytes is the member's quota, which is negative if there is none.
	QuotaBytes int64
	Default    Keyspace
	// Tenants returns the other keyspaces that can serve requests, if their settings match.
	Tenants func(match func(*state.KeyspaceSettings) bool) []Keyspace
	// SoftDeletedBytes returns the size of the soft-deleted keyspaces.
	SoftDeletedBytes func() int64
	Logger           *slog.Logger
}

// Manager protects the quotas on one member. It is safe for concurrent use.
type Manager struct {
	opts Options
	// guards maps the name of a quota's owner to its *guard. Only Run changes it.
	guards sync.Map
	// wake makes Run check all quotas.
	wake                          chan struct{}
	refusedCount, compactionCount atomic.Uint64
}

// New returns a Manager. It changes its verdicts only during Run.
func New(o Options) *Manager { return &Manager{opts: o, wake: make(chan struct{}, 1)} }

// Run checks the quotas until ctx is canceled.
func (m *Manager) Run(ctx context.Context) {
	for ticks := 0; ; ticks++ {
		select {
		case <-ctx.Done():
			return
		case <-tick.Next(checkInterval):
		case <-m.wake:
			ticks = 0
		}
		q, _ := m.quotaOf(m.opts.Default)
		m.compactForIndexMemory(ctx, q)
		if m.opts.Enabled { // without a quota, there is still the key index's alarm to disarm
			m.check(ctx, q)
		}
		if ticks%tenantCheckTicks == 0 {
			m.checkTenants(ctx)
		}
	}
}

func (m *Manager) checkTenants(ctx context.Context) {
	checked := map[any]bool{m.opts.Default.Info().Name: true}
	for _, k := range m.opts.Tenants(m.isEnabledBy) {
		if q, isProtected := m.quotaOf(k); isProtected {
			checked[q.name()] = true
			m.check(ctx, q)
		}
	}
	m.guards.Range(func(name, _ any) bool {
		if !checked[name] {
			m.guards.Delete(name)
		}
		return true
	})
}

func (m *Manager) isEnabledBy(s *state.KeyspaceSettings) bool {
	if s.QuotaProtection == 0 {
		return m.opts.Enabled
	}
	return s.QuotaProtection > 0
}

// Protects reports whether a keyspace's own quota is protected. That of the default keyspace is the member's.
func (m *Manager) Protects(k Keyspace) bool {
	_, isProtected := m.quotaOf(k)
	return isProtected
}

// Restrictions returns the restricted prefixes of all keyspaces.
func (m *Manager) Restrictions() (all []Scope) {
	seen := map[Scope]bool{}
	for _, g := range m.guards.Range {
		for _, r := range g.(*guard).verdict.Load().restricted {
			if !seen[r] {
				seen[r] = true
				all = append(all, r)
			}
		}
	}
	return all
}

// Allowances returns how much the resources of k may still grow, largest first. It scans the keyspaces under k's own
// quota, and calls pause between the steps. A tenant must not cause a scan of the others, so the member's quota counts
// only once it has a verdict.
func (m *Manager) Allowances(k Keyspace, pause func() error) (all []Allowance, _ error) {
	name := k.Info().Name
	for q := range m.quotasOver(k) {
		v := m.verdictOf(q)
		if q.name() == name {
			measured, _, err := m.scan(q, pause)
			if err != nil {
				return nil, err
			}
			v = newVerdict(measured)
		}
		for _, a := range v.allowances() {
			if i := slices.IndexFunc(all, func(o Allowance) bool { return o.Scope == a.Scope }); i >= 0 {
				all[i].GrowthBytes = min(all[i].GrowthBytes, a.GrowthBytes)
			} else if a.Keyspace == name {
				all = append(all, a)
			}
		}
	}
	return all, nil
}

// Counts returns how many requests this member has refused, and how many early compactions it has started.
func (m *Manager) Counts() (refused, compactions uint64) {
	return m.refusedCount.Load(), m.compactionCount.Load()
}
