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
		DefaultServer: adminHost{s}, Backend: s.backend, Catalog: s.opts.Keyspaces, QuotaBytes: s.opts.QuotaBytes,
		MaxMessageBytes: s.opts.MaxRequestBytes + requestOverheadBytes, SnapshotUploadDir: s.opts.SnapshotUploadDir,
	}
}

// adminHost adapts the Server of the default keyspace to admin.DefaultKeyspaceServer.
type adminHost struct{ server *Server }

func (h adminHost) IdentifyCaller(ctx context.Context) (auth.Identity, error) {
	return h.server.identifyCaller(ctx)
}

func (h adminHost) RequireAdmin(ctx context.Context) error { return h.server.authorizeAdmin(ctx) }

func (h adminHost) RequiresAdminCA(ctx context.Context) bool { return h.server.requiresAdminCA(ctx) }

func (adminHost) WithCallerCache(ctx context.Context) context.Context { return withCallerCache(ctx) }

func (h adminHost) CheckPasswordHash(user string, hash []byte) error {
	return h.server.checkPasswordHash(user, hash)
}

func (h adminHost) CheckNoSpaceAlarm(ctx context.Context, r proto.Message) error {
	return h.server.checkNoSpaceAlarm(ctx, r)
}

func (h adminHost) KeyspaceForRead(ctx context.Context, serializable bool) (*state.Keyspace, error) {
	return h.server.keyspaceForRead(ctx, serializable)
}

func (h adminHost) ProposalResponse(result state.CommandResult, err error) (proto.Message, error) {
	return h.server.proposalResponse(result, err)
}

func (h adminHost) ActivityCounter() uint64 { return h.server.activityCounter() }

func (h adminHost) TenantServerFor(k *state.Keyspace) admin.TenantServer {
	return adminTenant{h.server.keyspaceRouter.getOrCreateTenant(k)}
}

func (h adminHost) AwaitTenant(ctx context.Context, name string) (admin.TenantServer, error) {
	api, err := h.server.keyspaceRouter.awaitTenant(ctx, name)
	if err != nil {
		return nil, err
	}
	return adminTenant{api}, nil
}

// adminTenant adapts a tenantAPI to admin.TenantServer.
type adminTenant struct{ tenantAPI *tenantAPI }

func (t adminTenant) Backend() admin.Backend { return t.tenantAPI.server.backend }

func (t adminTenant) QuotaBytes() int64 { return t.tenantAPI.accessPolicy().QuotaBytes }

func (t adminTenant) IsBelowQuota() bool { return t.tenantAPI.server.fitsQuota(0) }

func (t adminTenant) RequireAdmin(ctx context.Context) error {
	if err := t.tenantAPI.checkClientCert(ctx, true); err != nil {
		return err
	}
	return t.tenantAPI.server.authorizeAdmin(ctx)
}

func (t adminTenant) RestoreLock() chan struct{} { return t.tenantAPI.restoreLock }

func (t adminTenant) ExportSnapshot(ctx context.Context, recheck func() error, send func(chunk []byte, remaining int64) error) error {
	return t.tenantAPI.server.sendSnapshot(ctx, t.tenantAPI.exportSemaphore, recheck, send)
}
