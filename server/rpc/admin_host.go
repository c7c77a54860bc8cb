package rpc

import (
	"context"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"

	"google.golang.org/protobuf/proto"
)

// adminOptions returns the options for the services of package admin. s must be the Server of the
// default keyspace.
func (s *Server) adminOptions() admin.Options {
	return admin.Options{
		Host: adminHost{s}, Backend: s.backend, Catalog: s.opts.Keyspaces, QuotaBytes: s.opts.QuotaBytes,
		MaxMessageBytes: s.opts.MaxRequestBytes + requestOverheadBytes, SnapshotDir: s.opts.SnapshotDir,
	}
}

// adminHost adapts the Server of the default keyspace to admin.DefaultKeyspaceServer.
type adminHost struct{ s *Server }

func (h adminHost) Identify(ctx context.Context) (auth.Identity, error) { return h.s.identify(ctx) }

func (h adminHost) RequireAdmin(ctx context.Context) error { return h.s.authorizeAdmin(ctx) }

func (h adminHost) RequiresAdminCA(ctx context.Context) bool { return h.s.requiresAdminCA(ctx) }

func (adminHost) WithCallerCache(ctx context.Context) context.Context { return withCallerCache(ctx) }

func (h adminHost) CheckPasswordHash(user string, hash []byte) error {
	return h.s.checkPasswordHash(user, hash)
}

func (h adminHost) CheckNoSpaceAlarm(ctx context.Context, r proto.Message) error {
	return h.s.checkNoSpaceAlarm(ctx, r)
}

func (h adminHost) ReadState(ctx context.Context, serializable bool) (*state.Keyspace, error) {
	return h.s.readState(ctx, serializable)
}

func (h adminHost) ProposalResponse(result state.Result, err error) (proto.Message, error) {
	return h.s.proposalResponse(result, err)
}

func (h adminHost) Activity() uint64 { return h.s.activity() }

func (h adminHost) Tenant(k *state.Keyspace) admin.Tenant {
	return adminTenant{h.s.router.getOrCreate(k)}
}

func (h adminHost) AwaitTenant(ctx context.Context, name string) (admin.Tenant, error) {
	api, err := h.s.router.await(ctx, name)
	if err != nil {
		return nil, err
	}
	return adminTenant{api}, nil
}

// adminTenant adapts a tenantAPI to admin.TenantServer.
type adminTenant struct{ api *tenantAPI }

func (t adminTenant) Backend() admin.Backend { return t.api.server.backend }

func (t adminTenant) QuotaBytes() int64 { return t.api.policy().QuotaBytes }

func (t adminTenant) BelowQuota() bool { return t.api.server.fitsQuota(0) }

func (t adminTenant) RequireAdmin(ctx context.Context) error {
	if err := t.api.checkClientCert(ctx, true); err != nil {
		return err
	}
	return t.api.server.authorizeAdmin(ctx)
}

func (t adminTenant) RestoreLock() chan struct{} { return t.api.restoreLock }

func (t adminTenant) Export(ctx context.Context, recheck func() error, send func(chunk []byte, remaining int64) error) error {
	return t.api.server.sendSnapshot(ctx, t.api.exportSlots, recheck, send)
}
