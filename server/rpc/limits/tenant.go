package limits

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/httpapi"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

const (
	// maxScannedKeys limits how many keys the range compares and range reads of a write transaction may
	// cover. Applying the transaction blocks all other commands, including those of other keyspaces. As in
	// etcd, the default keyspace has no such limit.
	maxScannedKeys = 100_000
	// rateLimitBytesPerScannedKey is how many bytes the rate limiter adds to the size of a write transaction
	// for each key that the transaction scans.
	rateLimitBytesPerScannedKey = 64
)

// Member holds what the limits of all tenants share.
type Member struct {
	// QuotaBytes is the member's quota, from which a tenant's default derives.
	QuotaBytes int64
	MaxTxnOps  int
	ClientCAs  *access.CATracker
	// ClusterAdmins is the Authorizer of the default keyspace.
	ClusterAdmins *authz.Authorizer
}

// Backend is the part of service.Backend that holds a tenant's settings and usage.
type Backend interface {
	Keyspace() *state.Keyspace
	Info() *state.KeyspaceInfo
	Hub() *watch.Hub
}

// Tenant enforces the limits and client CAs of one tenant on this member. It is safe for concurrent use.
type Tenant struct {
	member  *Member
	backend Backend
	// snapshotSemaphore limits the tenant's own snapshots.
	snapshotSemaphore chan struct{}
	// ExportSemaphore limits the concurrent snapshots that cluster administrators take, for backups and
	// standbys. Several may run at once, so that one backup to slow storage does not block another.
	ExportSemaphore chan struct{}
	// RejectedRequestCount counts the requests and watchers that the limits have rejected.
	RejectedRequestCount atomic.Uint64

	cachedPolicy atomic.Pointer[access.Policy] // the last result of Policy
}

// NewTenant returns limits that follow the settings of b's keyspace.
func NewTenant(m *Member, b Backend) *Tenant {
	return &Tenant{
		member:            m,
		backend:           b,
		snapshotSemaphore: make(chan struct{}, 1),
		ExportSemaphore:   make(chan struct{}, MaxConcurrentSnapshots),
	}
}

// Policy returns the access policy for the keyspace's current settings.
func (t *Tenant) Policy() *access.Policy {
	info := t.backend.Info()
	r := t.cachedPolicy.Load()
	if r == nil || r.KeyspaceInfo != info {
		r = access.NewPolicy(info, t.member.QuotaBytes, t.member.ClientCAs)
		t.cachedPolicy.Store(r)
	}
	return r
}

// BudgetID returns the ID under which the memory budgets track this keyspace's requests and responses.
func (t *Tenant) BudgetID() uint32 { return uint32(t.backend.Keyspace().ID()) }

func (t *Tenant) QuotaBytes() int64    { return t.Policy().QuotaBytes }
func (*Tenant) MaxScannedKeys() int64  { return maxScannedKeys }
func (*Tenant) MaxAuthStoreBytes() int { return access.MaxAuthStoreBytes }

// PasswordHashSlots leaves one of several slots free, so that a single tenant cannot block the logins of the others.
func (*Tenant) PasswordHashSlots(ofMember int) int { return max(ofMember-1, 1) }

// DefersNoSpaceAlarm is true while a compaction or a large delete is running, which may free space soon.
func (t *Tenant) DefersNoSpaceAlarm() bool { return !t.backend.Keyspace().KV().BackgroundWorkDone() }

// Throttles is false for a cluster administrator, such as a standby, whom the tenant must neither delay nor pay for.
func (*Tenant) Throttles(ctx context.Context) bool { return !call.HasKeyspaceHeader(ctx) }

func (t *Tenant) SnapshotSemaphore(ctx context.Context) chan struct{} {
	if t.Throttles(ctx) {
		return t.snapshotSemaphore
	}
	return t.ExportSemaphore
}

// AdmitWatcher reports whether the keyspace is below its watcher limit, and counts a rejection if it is not.
func (t *Tenant) AdmitWatcher(ctx context.Context) bool {
	if !t.Throttles(ctx) {
		return true
	}
	limit := t.Policy().MaxWatchers
	if limit < 0 || int64(t.backend.Hub().WatcherCount()) < limit {
		return true
	}
	t.RejectedRequestCount.Add(1)
	return false
}

// A keyspace can have its own CA bundle for client certificates. The bundle can change at any time, but the
// TLS handshake verifies a certificate only once. Every RPC and every stream message therefore checks that
// the client's CA is still trusted. If it is not, the server closes the connection, and the client reconnects
// with its current certificate.

// CheckClientCert verifies that the keyspace still trusts the caller's certificate. If it does not,
// CheckClientCert closes the connection so that the client reconnects. started must be true if the RPC may
// already have had an effect, which keeps the client from retrying it automatically.
func (t *Tenant) CheckClientCert(ctx context.Context, started bool) error {
	if call.HasKeyspaceHeader(ctx) {
		return t.member.ClusterAdmins.AuthorizeAdmin(ctx)
	}
	p, ok := peer.FromContext(ctx)
	if !ok {
		return t.Policy().CheckClientCertificate(nil)
	}
	if httpapi.IsGatewayPeer(p) {
		return nil // the JSON gateway has already checked the certificate of the HTTP client
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok {
		return t.Policy().CheckClientCertificate(nil)
	}
	err := t.Policy().CheckClientCertificate(&info.State)
	if err == nil {
		return nil
	}
	// Continue on a regular handler goroutine, because ForceReconnect only works with a regular handler's
	// context.
	if err := call.SuspendIfInline(ctx); err != nil {
		return err
	}
	grpcserver.ForceReconnect(ctx, started)
	return err
}
