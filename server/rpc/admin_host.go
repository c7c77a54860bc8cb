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
		Host: adminHost{s}, Backend: s.b, Catalog: s.o.Keyspaces, QuotaBytes: s.o.QuotaBytes,
		MaxMessageBytes: s.o.MaxRequestBytes + requestOverheadBytes, SnapshotDir: s.o.SnapshotDir,
	}
}

// adminHost adapts the Server of the default keyspace to admin.Host.
type adminHost struct{ s *Server }

func (h adminHost) Identify(ctx context.Context) (auth.Identity, error) { return h.s.identify(ctx) }

func (h adminHost) RequireAdmin(ctx context.Context) error { return h.s.allowAdmin(ctx) }

func (h adminHost) RequiresAdminCA(ctx context.Context) bool { return h.s.isForAdministrators(ctx) }

func (adminHost) WithCallerCache(ctx context.Context) context.Context { return rememberCaller(ctx) }

func (h adminHost) CheckPasswordHash(user string, hash []byte) error {
	return h.s.checkHash(user, hash)
}

func (h adminHost) CheckNoSpaceAlarm(ctx context.Context, r proto.Message) error {
	return h.s.refuseFull(ctx, r)
}

func (h adminHost) ReadState(ctx context.Context, serializable bool) (*state.Keyspace, error) {
	return h.s.readable(ctx, serializable)
}

func (h adminHost) ProposalResponse(result state.Result, err error) (proto.Message, error) {
	return h.s.outcome(result, err)
}

func (h adminHost) Activity() uint64 { return h.s.served() }

func (h adminHost) Tenant(k *state.Keyspace) admin.Tenant { return adminTenant{h.s.router.of(k)} }

func (h adminHost) AwaitTenant(ctx context.Context, name string) (admin.Tenant, error) {
	api, err := h.s.router.await(ctx, name)
	if err != nil {
		return nil, err
	}
	return adminTenant{api}, nil
}

// adminTenant adapts a keyspaceAPI to admin.Tenant.
type adminTenant struct{ api *keyspaceAPI }

func (t adminTenant) Backend() admin.Backend { return t.api.server.b }

func (t adminTenant) QuotaBytes() int64 { return t.api.rules().QuotaBytes }

func (t adminTenant) BelowQuota() bool { return t.api.server.hasRoom(0) }

func (t adminTenant) RequireAdmin(ctx context.Context) error {
	if err := t.api.checkCaller(ctx, true); err != nil {
		return err
	}
	return t.api.server.allowAdmin(ctx)
}

func (t adminTenant) RestoreLock() chan struct{} { return t.api.restores }

func (t adminTenant) Export(ctx context.Context, recheck func() error, send func(chunk []byte, remaining int64) error) error {
	return t.api.server.sendSnapshot(ctx, t.api.exports, recheck, send)
}
