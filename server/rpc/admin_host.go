package rpc

import (
	"context"

	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/intake"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/copyspace"
	"metastore.io/metastore/server/store/state"
)

// adminOptions returns the options for the services of package admin.
func (s *Server) adminOptions() admin.Options {
	return admin.Options{
		DefaultServer: defaultKeyspaceAdapter{s}, Backend: s.backend, Catalog: s.opts.Keyspaces, QuotaBytes: s.opts.QuotaBytes,
		MaxMessageBytes: s.services.MaxMessageBytes, Intake: s.intake,
		MaxTxnOps: s.opts.MaxTxnOps, IsAutoCompacted: s.opts.IsAutoCompacted,
	}
}

func (s *Server) newIntake() *intake.Intake {
	return intake.New(intake.Options{
		Dir:  s.opts.SnapshotUploadDir,
		Size: s.engineSize,
		Space: copyspace.Member{
			QuotaBytes:     s.opts.QuotaBytes,
			HasSoftDeleted: func() bool { return len(s.opts.Keyspaces.SoftDeletedKeyspaces()) > 0 },
			CheckFreeSpace: s.opts.CheckFreeSpace,
		},
	})
}

// defaultKeyspaceAdapter adapts the default keyspace to admin.DefaultKeyspaceServer.
type defaultKeyspaceAdapter struct{ server *Server }

func (h defaultKeyspaceAdapter) IdentifyCaller(ctx context.Context) (auth.Identity, error) {
	return h.server.defaultKeyspace.authorizer.IdentifyCaller(ctx)
}

func (h defaultKeyspaceAdapter) RequireAdmin(ctx context.Context) error {
	return h.server.defaultKeyspace.authorizer.AuthorizeAdmin(ctx)
}

func (h defaultKeyspaceAdapter) RequiresAdminCA(ctx context.Context) bool {
	return h.server.defaultKeyspace.authorizer.RequiresAdminCA(ctx)
}

func (defaultKeyspaceAdapter) WithIdentityCache(ctx context.Context) context.Context {
	return authz.WithIdentityCache(ctx)
}

func (h defaultKeyspaceAdapter) CheckPasswordHash(user string, hash []byte) error {
	return h.server.defaultKeyspace.services.CheckPasswordHash(user, hash)
}

func (h defaultKeyspaceAdapter) CheckNoSpaceAlarm(ctx context.Context, r proto.Message) error {
	return h.server.defaultKeyspace.services.CheckNoSpaceAlarm(ctx, r)
}

func (h defaultKeyspaceAdapter) KeyspaceForRead(ctx context.Context, serializable bool) (*state.Keyspace, error) {
	return h.server.defaultKeyspace.services.KeyspaceForRead(ctx, serializable)
}

func (h defaultKeyspaceAdapter) ResponseFromProposalResult(result state.CommandResult, err error) (proto.Message, error) {
	return h.server.defaultKeyspace.services.ResponseFromProposalResult(result, err)
}

func (h defaultKeyspaceAdapter) ActivityCounter() uint64 {
	return h.server.services.Codec.ReceivedBytes.Load() + h.server.backend.Status().AppliedIndex
}

func (h defaultKeyspaceAdapter) TenantServerFor(k *state.Keyspace) admin.TenantServer {
	return tenantServerAdapter{h.server.getOrCreateTenant(k)}
}

func (h defaultKeyspaceAdapter) ResolveTenantServer(ctx context.Context, name string) (admin.TenantServer, error) {
	t, err := h.server.resolveTenant(ctx, name)
	if err != nil {
		return nil, err
	}
	return tenantServerAdapter{t}, nil
}

// tenantServerAdapter adapts a tenant to admin.TenantServer.
type tenantServerAdapter struct{ tenant *tenant }

func (t tenantServerAdapter) Backend() admin.Backend { return t.tenant.backend }

func (t tenantServerAdapter) QuotaBytes() int64 { return t.tenant.limits.Policy().QuotaBytes }

func (t tenantServerAdapter) IsBelowQuota() bool { return t.tenant.services.FitsQuota(0) }

func (t tenantServerAdapter) RequireAdmin(ctx context.Context) error {
	if err := t.tenant.limits.CheckClientCert(ctx, true); err != nil {
		return err
	}
	return t.tenant.authorizer.AuthorizeAdmin(ctx)
}

func (t tenantServerAdapter) RestoreLock() chan struct{} { return t.tenant.restoreLock }

func (t tenantServerAdapter) ExportSnapshot(
	ctx context.Context, recheck func() error, send func(chunk []byte, remaining int64) error,
) error {
	return t.tenant.services.SendSnapshot(ctx, t.tenant.limits.ExportSemaphore, recheck, send)
}

// tenantRestoreServer is a tenant's Keyspaces service, which can only restore its own keyspace.
type tenantRestoreServer struct {
	metastorepb.UnimplementedKeyspacesServer
	keyspaces *admin.KeyspacesServer
	tenant    *tenant
}

func (s tenantRestoreServer) Import(stream metastorepb.Keyspaces_ImportServer) error {
	return s.keyspaces.ForTenantRestore(tenantServerAdapter{s.tenant}).Import(stream)
}
