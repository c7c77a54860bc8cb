package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/tick"
)

// These are variables so that tests can shorten them.
var (
	// pollInterval is how often a member looks for replicas to run, and a session polls its source's revision.
	pollInterval = time.Second
	// metadataPollInterval is how often a session compares what watches do not report: compactions, leases
	// without keys, users and roles, fences and keyspaces.
	metadataPollInterval = 5 * time.Second
	// refusalRetryDelay is the wait after a refusal. Each retry may cost the source a snapshot.
	refusalRetryDelay = time.Minute
	// maxRetryDelay is the longest wait after any other failure of a session.
	maxRetryDelay = 2 * time.Second
)

const (
	// requestTimeout limits a request to a source, and the time for which a forwarded one is retried or waits
	// for a promotion. It matches etcd's default request timeout.
	requestTimeout = 7 * time.Second
	// maxConcurrentSnapshots limits how many snapshots of sources a member stores at a time.
	maxConcurrentSnapshots = 2

	defaultKeyspaceName = "default"
)

// Options holds the dependencies of a Manager.
type Options struct {
	admin.Options
	// LeaderChanged returns a channel that is closed when the leader of the first Raft group changes.
	LeaderChanged func() <-chan struct{}
	Logger        *slog.Logger
}

// Manager runs the replicas of one member. It is safe for concurrent use.
type Manager struct {
	opts              Options
	snapshotSemaphore chan struct{}
	// forwarders maps the original ID of each replica that has forwarded a request to its *forwarder.
	forwarders sync.Map
	// lifetime is canceled by Close. No connection of a forwarder outlives it.
	lifetime    context.Context
	endLifetime context.CancelFunc
}

// New returns a Manager. Its replicas follow their sources only during Run.
func New(o Options) *Manager {
	m := &Manager{opts: o, snapshotSemaphore: make(chan struct{}, maxConcurrentSnapshots)}
	m.lifetime, m.endLifetime = context.WithCancel(context.Background())
	return m
}

// Run runs a session for each replica whose Raft group this member leads, until ctx is canceled.
func (m *Manager) Run(ctx context.Context) {
	var sessions sync.WaitGroup
	defer sessions.Wait()
	var running sync.Map
	for {
		leaderChanged := m.opts.LeaderChanged()
		ids := map[state.KeyspaceID]bool{}
		for _, k := range m.keyspacesWhere((*state.Replication).IsReplica) {
			if ids[k.id()] = true; !needsSession(k) {
				continue
			}
			if _, isRunning := running.LoadOrStore(k.id(), true); !isRunning {
				sessions.Go(func() {
					defer running.Delete(k.id())
					m.runSessions(ctx, k)
				})
			}
		}
		m.closeForwardersExcept(ids)
		select {
		case <-ctx.Done():
			return
		case <-tick.Next(pollInterval):
		case <-leaderChanged:
		}
	}
}

// Close closes the connections over which requests were forwarded, and prevents new ones.
func (m *Manager) Close() { m.endLifetime() }

// keyspace is a handle of a keyspace that stays valid when the keyspace moves to another Raft group.
type keyspace struct {
	admin.Backend
	// tenant is nil for the default keyspace.
	tenant admin.TenantServer
}

func (k keyspace) id() state.KeyspaceID { return cmp.Or(k.Info().OriginalID, k.Info().ID) }

func (k keyspace) name() string { return cmp.Or(k.Info().Name, defaultKeyspaceName) }

func (k keyspace) rev() int64 { return k.Keyspace().KV().Rev() }

func (k keyspace) replication() *state.Replication { return k.Keyspace().Replication() }

func (k keyspace) propose(ctx context.Context, c state.Command) error {
	r, _, err := k.Propose(ctx, c)
	return cmp.Or(err, r.Err)
}

// update lets change edit a copy of the keyspace's replication state, and commits the result. It calls change
// again if the state has changed in the meantime.
func (k keyspace) update(ctx context.Context, change func(*state.Replication) error) error {
	return k.updateAtRevision(ctx, func(r *state.Replication) (int64, error) { return 0, change(r) })
}

// updateAtRevision is like update, but change may also return the revision that the keyspace must still have.
func (k keyspace) updateAtRevision(ctx context.Context, change func(*state.Replication) (rev int64, err error)) error {
	for {
		next := *k.replication()
		rev, err := change(&next)
		if err != nil {
			return err
		}
		if err := k.propose(ctx, state.NewSetReplicationCommand(&next, rev)); !errors.Is(err, state.ErrStaleReplication) {
			return err
		}
	}
}

// ignoreDeleted returns nil if err means that a tenant was deleted after it was listed. A request that changes many
// keyspaces must not stop halfway because of one that no longer needs the change.
func ignoreDeleted(err error) error {
	if errors.Is(err, state.ErrKeyspaceNotFound) {
		return nil
	}
	return err
}

func (m *Manager) defaultKeyspace() keyspace { return keyspace{Backend: m.opts.Backend} }

func (m *Manager) tenantKeyspace(k *state.Keyspace) keyspace {
	tenant := m.opts.DefaultServer.TenantServerFor(k)
	return keyspace{tenant.Backend(), tenant}
}

// keyspacesWhere returns the keyspaces whose replication state matches, starting with the default keyspace.
func (m *Manager) keyspacesWhere(match func(*state.Replication) bool) (all []keyspace) {
	if k := m.defaultKeyspace(); match(k.replication()) {
		all = append(all, k)
	}
	for _, k := range m.opts.Catalog.Keyspaces() {
		if k.IsServable() && match(k.Replication()) {
			all = append(all, m.tenantKeyspace(k))
		}
	}
	return all
}

// tenants returns the keyspaces other than the default one.
func (m *Manager) tenants() []keyspace {
	return m.keyspacesWhere(func(*state.Replication) bool { return true })[1:]
}

// children returns the replicas that are promoted with k. Only a default keyspace has any.
func (m *Manager) children(k keyspace) []keyspace {
	if k.tenant != nil {
		return nil
	}
	return slices.DeleteFunc(m.tenants(), func(c keyspace) bool { return !isChild(c.name(), c.replication()) })
}

// isChild reports whether a standby has made a keyspace the replica of the source's keyspace with the same name. One
// that was undeleted under another name is not.
func isChild(name string, r *state.Replication) bool {
	return r.InheritsSource() && r.Source.Keyspace == name
}

// sourceConfig returns the source of a replica, with the endpoints and credentials that it inherits.
func (m *Manager) sourceConfig(r *state.Replication) (*state.ReplicaSource, error) {
	if !r.InheritsSource() {
		return r.Source, nil
	}
	parent := m.defaultKeyspace().replication()
	if !parent.IsStandby() {
		return nil, errNotAStandby
	}
	if r.Source.ClusterID == 0 {
		return nil, errors.New("the standby has not identified this keyspace's source yet")
	}
	c := *parent.Source
	c.Keyspace = r.Source.Keyspace
	c.ClusterID = r.Source.ClusterID
	c.AllKeyspaces = false
	return &c, nil
}

var errNotAStandby = errors.New("the cluster is no longer a standby; start this replica again, force its promotion, or delete it")

// connect connects to the source of a replica.
func (m *Manager) connect(ctx context.Context, k keyspace, r *state.Replication) (*source, error) {
	c, err := m.sourceConfig(r)
	if err != nil {
		return nil, err
	}
	var minRev int64
	if r.Phase == state.PhaseFollowing {
		minRev = k.rev()
	}
	return connect(ctx, c, minRev)
}

// isOwnFence reports whether a fence on the source is from one of the replica's promotion attempts so far.
func isOwnFence(r *state.Replication, token uint64) bool {
	return token > r.ID && token <= r.ID+r.Attempts
}

// foreignFences returns the fences on a source that are not the replica's own.
func foreignFences(r *state.Replication, fences []uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(fences), func(token uint64) bool { return isOwnFence(r, token) })
}

// checkNoForeignFence refuses a source that another replica has fenced. A standby accepts a tenant with the fences that
// it has copied, because it has only moved away, and the copy will not be writable.
func checkNoForeignFence(r *state.Replication, fences []uint64) error {
	for _, token := range foreignFences(r, fences) {
		if !r.InheritsSource() || !slices.Contains(r.Fences, token) {
			return refuse("the source rejects writes, because the promotion of a replica has fenced it or it has a "+
				"CORRUPT alarm (ID %x)", token)
		}
	}
	return nil
}

// refusal is an error that an immediate retry would only repeat.
type refusal struct{ error }

func refuse(format string, args ...any) error { return refusal{fmt.Errorf(format, args...)} }

func isRefusal(err error) bool { return errors.As(err, new(refusal)) }

func sleep(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
