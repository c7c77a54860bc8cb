package admin

import (
	"context"
	"fmt"
	"hash/crc32"

	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// KeyspacesServer implements the Keyspaces service.
type KeyspacesServer struct {
	metastorepb.UnsafeKeyspacesServer
	opts Options
	// settingsLock serializes updateSettingsByFullReplace on this member.
	settingsLock chan struct{}
	// tenantRestore holds the state of the RPC if a tenant is restoring its own keyspace. It is nil when
	// serving cluster administrators.
	tenantRestore *tenantRestore
}

// NewKeyspacesServer creates the Keyspaces service for cluster administrators.
func NewKeyspacesServer(o Options) *KeyspacesServer {
	return &KeyspacesServer{opts: o, settingsLock: make(chan struct{}, 1)}
}

// ForTenantRestore returns a server for a single Import RPC that a tenant sends to its own endpoint. That RPC
// can only restore the tenant's keyspace.
func (s *KeyspacesServer) ForTenantRestore(t TenantServer) *KeyspacesServer {
	server := *s
	server.tenantRestore = &tenantRestore{tenant: t, opts: s.opts}
	return &server
}

func (s *KeyspacesServer) Create(ctx context.Context, r *metastorepb.KeyspaceCreateRequest) (*metastorepb.KeyspaceCreateResponse, error) {
	k, err := s.createKeyspace(ctx, r.Name, r.Settings, false)
	if err != nil {
		return nil, err
	}
	return &metastorepb.KeyspaceCreateResponse{Keyspace: s.keyspaceToProto(k)}, nil
}

// createKeyspace creates a keyspace. If the cluster's feature level is too low to support keyspaces,
// createKeyspace first raises the feature level.
func (s *KeyspacesServer) createKeyspace(
	ctx context.Context, name string, requested *metastorepb.KeyspaceSettings, importing bool,
) (*state.Keyspace, error) {
	if err := state.CheckKeyspaceName(name); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	if s.opts.Backend.Keyspace().Replication().IsStandby() {
		return nil, status.Errorf(codes.FailedPrecondition,
			"keyspace %q cannot be created, because the cluster is a standby; create it on the primary", name)
	}
	settings, err := parseSettingsChange(requested, state.KeyspaceSettings{})
	if err != nil {
		return nil, err
	}
	if s.opts.Backend.Keyspace().FeatureLevel() < state.FeatureLevelKeyspaces {
		if _, err := s.opts.Backend.FinishUpgrade(ctx); err != nil {
			return nil, rpcerr.ToGRPC(wrapUpgradeError("creating the first keyspace", err))
		}
	}
	if err := s.checkSettingsSupported(ctx, settings); err != nil {
		return nil, err
	}
	identity, err := s.opts.DefaultServer.IdentifyCaller(ctx)
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	k, err := s.opts.Catalog.CreateKeyspace(ctx, identity,
		state.KeyspaceInfo{Name: name, Settings: settings.ApplyTo(state.KeyspaceSettings{}), Importing: importing})
	if err != nil {
		return k, addKeyspaceNameToError(rpcerr.ToGRPC(err), name)
	}
	return k, nil
}

func wrapUpgradeError(what string, err error) error {
	return fmt.Errorf("%s requires all members to run this version: %w", what, err)
}

// addKeyspaceNameToError adds the keyspace's name to NotFound and AlreadyExists errors.
func addKeyspaceNameToError(err error, name string) error {
	switch st := status.Convert(err); st.Code() {
	case codes.NotFound:
		return status.Errorf(codes.NotFound, "keyspace %q not found", name)
	case codes.AlreadyExists:
		return status.Errorf(codes.AlreadyExists, "keyspace %q already exists", name)
	}
	return err
}

func (s *KeyspacesServer) findKeyspace(name string) (*state.Keyspace, error) {
	if k := s.opts.Catalog.FindKeyspace(name); k != nil {
		return k, nil
	}
	return nil, addKeyspaceNameToError(rpcerr.ToGRPC(state.ErrKeyspaceNotFound), name)
}

// parseSettingsChange validates the requested settings and converts them into a change.
func parseSettingsChange(r *metastorepb.KeyspaceSettings, current state.KeyspaceSettings) (c state.SettingsChange, err error) {
	if r == nil {
		return c, nil
	}
	if limit := metastorepb.MaxClientCABytes; len(r.ClientCa) > limit && len(current.ClientCA) <= limit {
		return c, status.Errorf(codes.InvalidArgument, "client_ca is %d bytes, which exceeds the limit of %d", len(r.ClientCa), limit)
	}
	certs, err := access.ParseCertificates(r.ClientCa)
	lacksCertificates := len(certs) == 0 && len(r.ClientCa) > 0
	if err != nil || lacksCertificates {
		return c, status.Error(codes.InvalidArgument, "client_ca is invalid: it must be empty or contain PEM-encoded certificates")
	}
	return state.SettingsChange{
		QuotaBytes: r.QuotaBytes, RequestsPerSecond: r.RequestsPerSecond, MaxWatchers: r.Watchers,
		ClientCA: r.ClientCa, HistoryRetentionSeconds: r.HistorySeconds, QuotaProtection: r.QuotaProtection,
	}, nil
}

// checkSettingsSupported rejects a change of a setting until the cluster's feature level guarantees that all members
// support that setting.
func (s *KeyspacesServer) checkSettingsSupported(ctx context.Context, c state.SettingsChange) error {
	var name string
	var level state.FeatureLevel
	switch { // the highest level comes first
	case c.QuotaProtection != nil:
		name = "quota_protection"
		level = state.FeatureLevelExtendedSettings
	case c.HistoryRetentionSeconds != nil:
		name = "history_seconds"
		level = state.FeatureLevelHostedControlPlanes
	default:
		return nil
	}
	if needsUpgrade, err := NeedsUpgrade(ctx, s.opts.Backend, level); !needsUpgrade {
		return err
	}
	return status.Errorf(codes.FailedPrecondition, "the %s setting requires all members to run this "+
		"version; upgrade them, then run: metastore upgrade finish", name)
}

func (s *KeyspacesServer) Get(ctx context.Context, r *metastorepb.KeyspaceGetRequest) (*metastorepb.KeyspaceGetResponse, error) {
	if _, err := s.opts.DefaultServer.KeyspaceForRead(ctx, r.Serializable); err != nil {
		return nil, err
	}
	k, err := s.findKeyspace(r.Name)
	if err != nil {
		return nil, err
	}
	// The read above waited only for the Raft group that stores the list of keyspaces. The keyspace's data
	// may be in another Raft group, so wait for that group too.
	if k.IsServable() && !r.Serializable {
		b := s.opts.DefaultServer.TenantServerFor(k).Backend()
		if err := b.ReadBarrier(ctx); err != nil {
			return nil, rpcerr.ToGRPC(err)
		}
		if k = b.Keyspace(); k.IsDeleted() {
			return nil, addKeyspaceNameToError(rpcerr.ToGRPC(state.ErrKeyspaceNotFound), r.Name)
		}
	}
	return &metastorepb.KeyspaceGetResponse{Keyspace: s.keyspaceToProto(k)}, nil
}

func (s *KeyspacesServer) Set(ctx context.Context, r *metastorepb.KeyspaceSetRequest) (*metastorepb.KeyspaceSetResponse, error) {
	m, err := s.opts.DefaultServer.KeyspaceForRead(ctx, false)
	if err != nil {
		return nil, err
	}
	k, err := s.findKeyspace(r.Name)
	if err != nil {
		return nil, err
	}
	change, err := parseSettingsChange(r.Settings, s.opts.Catalog.CatalogEntry(k).Settings)
	if err == nil {
		err = s.checkSettingsSupported(ctx, change)
	}
	if err != nil {
		return nil, err
	}
	if m.FeatureLevel() >= state.FeatureLevelPartialSettings {
		_, err = s.proposeSettings(ctx, state.NewChangeSettingsCommand(r.Name, change))
	} else {
		err = s.updateSettingsByFullReplace(ctx, k, r.Name, change)
	}
	if err != nil {
		return nil, addKeyspaceNameToError(rpcerr.ToGRPC(err), r.Name)
	}
	if k.IsServable() && s.opts.DefaultServer.TenantServerFor(k).IsBelowQuota() {
		if err := s.disarmAlarms(ctx, k, pb.AlarmType_NOSPACE); err != nil {
			return nil, err
		}
	}
	return &metastorepb.KeyspaceSetResponse{Keyspace: s.keyspaceToProto(k)}, nil
}

func (s *KeyspacesServer) proposeSettings(ctx context.Context, c state.Command) (proto.Message, error) {
	identity, err := s.opts.DefaultServer.IdentifyCaller(ctx)
	if err != nil {
		return nil, err
	}
	c.Caller = identity
	r, _, err := s.opts.Backend.Propose(ctx, c)
	return s.opts.DefaultServer.ResponseFromProposalResult(r, err)
}

// updateSettingsByFullReplace changes individual settings of a keyspace while the cluster's feature level is below
// state.FeatureLevelPartialSettings. Older members only understand a command that replaces all settings,
// which can overwrite a concurrent change made through another member.
//
// The command returns the settings that it replaced. If they are not the expected ones, updateSettingsByFullReplace
// proposes again with both changes merged. A change can still be lost if this member stops in between, or if
// more than two members change settings concurrently.
func (s *KeyspacesServer) updateSettingsByFullReplace(
	ctx context.Context, k *state.Keyspace, name string, change state.SettingsChange,
) error {
	select {
	case s.settingsLock <- struct{}{}:
		defer func() { <-s.settingsLock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	expected := s.opts.Catalog.CatalogEntry(k).Settings
	for actual := expected; ; {
		settings := change.ApplyTo(actual)
		replaced, err := s.proposeSettings(ctx, state.NewSetSettingsCommand(name, settings))
		if err != nil {
			return err
		}
		if actual = state.PrevSettingsFromResponse(replaced); actual.Equal(expected) {
			return nil
		}
		// The proposal overwrote another client's concurrent settings change. Propose again to put that
		// change back, even if this client cancels.
		expected = settings
		ctx = context.WithoutCancel(ctx)
	}
}

func (s *KeyspacesServer) Move(ctx context.Context, r *metastorepb.KeyspaceMoveRequest) (*metastorepb.KeyspaceMoveResponse, error) {
	identity, err := s.opts.DefaultServer.IdentifyCaller(ctx)
	if err == nil {
		err = s.opts.Catalog.MoveKeyspace(ctx, identity, r.Name, state.GroupID(r.Group))
	}
	if err != nil {
		return nil, addKeyspaceNameToError(rpcerr.ToGRPC(err), r.Name)
	}
	if err := s.opts.Catalog.AwaitKeyspace(ctx, r.Name); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	k, err := s.findKeyspace(r.Name)
	if err != nil {
		return nil, err
	}
	return &metastorepb.KeyspaceMoveResponse{Keyspace: s.keyspaceToProto(k)}, nil
}

// keyspaceToProto returns this member's view of a keyspace.
func (s *KeyspacesServer) keyspaceToProto(k *state.Keyspace) *metastorepb.Keyspace {
	i := s.opts.Catalog.CatalogEntry(k)
	out := &metastorepb.Keyspace{
		Name: i.Name, Id: uint32(i.ID), Importing: i.Stage().IsFilling(), Group: uint32(max(i.Group, state.FirstGroup)),
		ClientCaBytes: int64(len(i.Settings.ClientCA)), ClientCaCrc32: crc32.ChecksumIEEE(i.Settings.ClientCA),
		Settings: &metastorepb.KeyspaceSettings{
			QuotaBytes: &i.Settings.QuotaBytes, RequestsPerSecond: &i.Settings.RequestsPerSecond, Watchers: &i.Settings.MaxWatchers,
			ClientCa: i.Settings.ClientCA, HistorySeconds: &i.Settings.HistoryRetentionSeconds,
		},
	}
	if i.Settings.QuotaProtection != 0 { // a standby takes any new field for a change of the settings
		out.Settings.QuotaProtection = &i.Settings.QuotaProtection
	}
	switch k.Availability() {
	case state.Absent:
		return out
	case state.Reloading:
		out.Importing = k.IsFirstLoad()
		out.Reloading = !out.Importing
	case state.Forwarding:
		out.Importing = k.IsFirstLoad()
	case state.Fenced, state.Paused, state.Writable:
	}
	api := s.opts.DefaultServer.TenantServerFor(k)
	out.QuotaBytes = api.QuotaBytes()
	out.Fenced = k.Replication().IsFenced()
	out.Replica = k.Replication().IsReplica()
	out.Revision = k.KV().Rev()
	out.CompactRevision = k.KV().CompactRev()
	out.SizeBytes = k.Size().UsedBytes
	if all, err := k.KV().Range([]byte{0}, []byte{0}, mvcc.RangeOptions{CountOnly: true}); err == nil {
		out.Keys = all.Count
	}
	out.UsersRevision = AuthStateVersion(k)
	out.Leases = int64(k.Leases().Len())
	out.Watchers = int64(api.Backend().Hub().WatcherCount())
	for _, a := range k.Alarms() {
		out.Alarms = append(out.Alarms, a.Alarm.String())
	}
	return out
}

// AuthStateVersion returns a value that changes whenever users or roles change, or authentication is
// enabled or disabled. It is never 0.
func AuthStateVersion(k *state.Keyspace) uint64 {
	users := k.Auth()
	revision := 2 * users.Revision()
	if users.Enabled() { // Include the enabled flag, because enabling authentication does not change the auth revision.
		revision++
	}
	return revision
}

// Export streams the same snapshot that the tenant would get from Maintenance.Snapshot.
func (s *KeyspacesServer) Export(
	r *metastorepb.KeyspaceExportRequest, stream grpc.ServerStreamingServer[metastorepb.KeyspaceExportResponse],
) error {
	ctx := s.opts.DefaultServer.WithIdentityCache(stream.Context())
	if err := s.opts.DefaultServer.RequireAdmin(ctx); err != nil {
		return err
	}
	api, err := s.opts.DefaultServer.ResolveTenantServer(ctx, r.Name)
	if err != nil {
		return err
	}
	if r.Linearizable {
		if err := api.Backend().ReadBarrier(ctx); err != nil {
			return rpcerr.ToGRPC(err)
		}
	}
	return api.ExportSnapshot(ctx, func() error {
		return s.opts.DefaultServer.RequireAdmin(ctx)
	}, func(chunk []byte, remaining int64) error {
		if s.opts.DefaultServer.RequiresAdminCA(ctx) {
			if err := s.opts.DefaultServer.RequireAdmin(ctx); err != nil {
				return err
			}
		}
		return stream.Send(&metastorepb.KeyspaceExportResponse{Blob: chunk, RemainingBytes: uint64(remaining)})
	})
}
