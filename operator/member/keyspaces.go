package member

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// ErrKeyspaceNotFound is returned if the cluster has no keyspace with that name.
var ErrKeyspaceNotFound = errors.New("the cluster has no such keyspace")

// ErrKeyspaceDeleted wraps ErrKeyspaceNotFound for a soft-deleted keyspace, which can still be recovered.
var ErrKeyspaceDeleted = fmt.Errorf("%w, but a deleted one is still recoverable", ErrKeyspaceNotFound)

// ErrKeyspacesUnsupported is returned if the members' version does not support keyspaces.
var ErrKeyspacesUnsupported = errors.New("this version does not support keyspaces")

// MaxClientCABytes is the size limit of a keyspace's client CA bundle, KeyspaceSettings.ClientCA.
const MaxClientCABytes = metastorepb.MaxClientCABytes

// KeyspaceAdmin manages the keyspaces of a cluster. Its requests need cluster administrator permissions. All
// methods are safe for concurrent use.
type KeyspaceAdmin interface {
	ReplicaAdmin
	UsageReader
	// GetKeyspace returns the named keyspace, or else ErrKeyspaceNotFound or ErrKeyspaceDeleted. It requires a
	// quorum.
	GetKeyspace(ctx context.Context, endpoints []string, name string) (Keyspace, error)
	// CreateKeyspace returns once the keyspace is usable. If the keyspace already exists, it succeeds and
	// leaves the settings unchanged.
	CreateKeyspace(ctx context.Context, endpoints []string, name string, s KeyspaceSettings) error
	// UpdateKeyspaceSettings changes the settings that differ between from and to.
	UpdateKeyspaceSettings(ctx context.Context, endpoints []string, name string, from, to KeyspaceSettings) error
	// DisarmKeyspaceAlarms clears the alarms of a keyspace, so that it accepts puts again. If it is still over its
	// quota, the next put raises the alarm again.
	DisarmKeyspaceAlarms(ctx context.Context, endpoints []string, name string) error
	// DeleteKeyspace deletes a keyspace and its data. It succeeds if the keyspace does not exist.
	DeleteKeyspace(ctx context.Context, endpoints []string, name string) error
}

// Keyspace is the state of one keyspace, as the members report it.
type Keyspace struct {
	Settings KeyspaceSettings
	// IsImporting is true while the keyspace's initial contents are being imported, or while it is a replica that
	// is loading a snapshot. It is unusable until then.
	IsImporting bool
	// Revision is the current revision, which is 1 if nothing was ever written.
	Revision int64
	// AuthRevision changes with every change to users or roles. Older members report 0.
	AuthRevision uint64
	KeyCount     int64
	SizeBytes    int64
	// QuotaBytes is the effective quota, after defaulting. It is negative if there is no quota.
	QuotaBytes int64
	// HasNoSpaceAlarm and HasCorruptAlarm report the keyspace's own NOSPACE and CORRUPT alarms.
	HasNoSpaceAlarm, HasCorruptAlarm bool
}

// KeyspaceSettings holds the limits and the access control of a keyspace. A limit of 0 selects the default.
type KeyspaceSettings struct {
	QuotaBytes, RequestsPerSecond, MaxWatchers, HistoryRetentionSeconds int64
	// QuotaProtection is on if positive and off if negative.
	QuotaProtection int64
	// ClientCA is the PEM bundle of the CAs that sign the keyspace's client certificates. If it is empty,
	// anyone who can connect to the members can use the keyspace.
	ClientCA []byte
}

// Equal reports whether two settings are the same.
func (s KeyspaceSettings) Equal(o KeyspaceSettings) bool {
	return bytes.Equal(s.ClientCA, o.ClientCA) && s.QuotaBytes == o.QuotaBytes && s.RequestsPerSecond == o.RequestsPerSecond &&
		s.MaxWatchers == o.MaxWatchers && s.HistoryRetentionSeconds == o.HistoryRetentionSeconds &&
		s.QuotaProtection == o.QuotaProtection
}

// changedSettingsProto returns a protobuf message with only those settings of s that differ from the settings
// in from. Unchanged settings are left out, because older members reject any setting that they do not know.
func (s KeyspaceSettings) changedSettingsProto(from KeyspaceSettings) *metastorepb.KeyspaceSettings {
	differing := func(from, to int64) *int64 {
		if from == to {
			return nil
		}
		return &to
	}
	out := &metastorepb.KeyspaceSettings{
		QuotaBytes:        differing(from.QuotaBytes, s.QuotaBytes),
		RequestsPerSecond: differing(from.RequestsPerSecond, s.RequestsPerSecond),
		Watchers:          differing(from.MaxWatchers, s.MaxWatchers),
		HistorySeconds:    differing(from.HistoryRetentionSeconds, s.HistoryRetentionSeconds),
		QuotaProtection:   differing(from.QuotaProtection, s.QuotaProtection),
	}
	if !bytes.Equal(from.ClientCA, s.ClientCA) {
		out.ClientCa = append([]byte{}, s.ClientCA...) // an empty but non-nil value tells the server to remove all CAs
	}
	return out
}

var _ KeyspaceAdmin = (*EtcdClient)(nil)

// GetKeyspace implements KeyspaceAdmin.
func (e *EtcdClient) GetKeyspace(ctx context.Context, endpoints []string, name string) (Keyspace, error) {
	var out Keyspace
	err := e.callKeyspacesService(ctx, endpoints, func(ctx context.Context, c metastorepb.KeyspacesClient) error {
		r, err := c.Get(ctx, &metastorepb.KeyspaceGetRequest{Name: name})
		if grpcstatus.Code(err) == codes.NotFound {
			return cmp.Or(checkNotSoftDeleted(ctx, c, name), err)
		}
		if err != nil {
			return err
		}
		k := r.GetKeyspace()
		s := k.GetSettings()
		out = Keyspace{
			Settings: KeyspaceSettings{
				QuotaBytes: s.GetQuotaBytes(), RequestsPerSecond: s.GetRequestsPerSecond(), MaxWatchers: s.GetWatchers(),
				HistoryRetentionSeconds: s.GetHistorySeconds(), ClientCA: s.GetClientCa(), QuotaProtection: s.GetQuotaProtection(),
			},
			IsImporting: k.GetImporting() || k.GetReloading(),
			Revision:    k.GetRevision(), AuthRevision: k.GetUsersRevision(), KeyCount: k.GetKeys(),
			SizeBytes: k.GetSizeBytes(), QuotaBytes: k.GetQuotaBytes(),
		}
		for _, alarm := range k.GetAlarms() {
			out.HasNoSpaceAlarm = out.HasNoSpaceAlarm || alarm == AlarmNoSpace
			out.HasCorruptAlarm = out.HasCorruptAlarm || alarm == AlarmCorrupt
		}
		return nil
	})
	if err != nil {
		return Keyspace{}, fmt.Errorf("get keyspace %s: %w", name, err)
	}
	return out, nil
}

// HighestKeyspaceRevision returns the highest revision of any non-default keyspace, or 0 if there is none. It
// does not require a quorum.
func (e *EtcdClient) HighestKeyspaceRevision(ctx context.Context, endpoints []string) (highest int64, err error) {
	err = e.callKeyspacesService(ctx, endpoints, func(ctx context.Context, c metastorepb.KeyspacesClient) error {
		r, err := c.List(ctx, &metastorepb.KeyspaceListRequest{Serializable: true, OmitClientCa: true})
		for _, k := range r.GetKeyspaces() {
			highest = max(highest, k.GetRevision())
		}
		return err
	})
	if err != nil && !errors.Is(err, ErrKeyspacesUnsupported) {
		return 0, fmt.Errorf("list keyspaces: %w", err)
	}
	return highest, nil
}

// checkNotSoftDeleted returns ErrKeyspaceDeleted if a deleted keyspace with this name is recoverable, and nil
// only if the members confirm that none is.
func checkNotSoftDeleted(ctx context.Context, c metastorepb.KeyspacesClient, name string) error {
	r, err := c.List(ctx, &metastorepb.KeyspaceListRequest{Deleted: true})
	if err != nil {
		return fmt.Errorf("list deleted keyspaces: %w", err)
	}
	if slices.ContainsFunc(r.GetDeleted(), func(k *metastorepb.DeletedKeyspace) bool { return k.GetName() == name }) {
		return ErrKeyspaceDeleted
	}
	return nil
}

// CreateKeyspace implements KeyspaceAdmin.
func (e *EtcdClient) CreateKeyspace(ctx context.Context, endpoints []string, name string, s KeyspaceSettings) error {
	err := e.callKeyspacesService(ctx, endpoints, func(ctx context.Context, c metastorepb.KeyspacesClient) error {
		_, err := c.Create(ctx, &metastorepb.KeyspaceCreateRequest{Name: name, Settings: s.changedSettingsProto(KeyspaceSettings{})})
		return err
	})
	if err != nil && grpcstatus.Code(err) != codes.AlreadyExists {
		return fmt.Errorf("create keyspace %s: %w", name, err)
	}
	return nil
}

// UpdateKeyspaceSettings implements KeyspaceAdmin.
func (e *EtcdClient) UpdateKeyspaceSettings(ctx context.Context, endpoints []string, name string, from, to KeyspaceSettings) error {
	err := e.callKeyspacesService(ctx, endpoints, func(ctx context.Context, c metastorepb.KeyspacesClient) error {
		_, err := c.Set(ctx, &metastorepb.KeyspaceSetRequest{Name: name, Settings: to.changedSettingsProto(from)})
		return err
	})
	if err != nil {
		return fmt.Errorf("update keyspace %s: %w", name, err)
	}
	return nil
}

// DisarmKeyspaceAlarms implements KeyspaceAdmin.
func (e *EtcdClient) DisarmKeyspaceAlarms(ctx context.Context, endpoints []string, name string) error {
	err := e.callKeyspacesService(ctx, endpoints, func(ctx context.Context, c metastorepb.KeyspacesClient) error {
		_, err := c.Disarm(ctx, &metastorepb.KeyspaceDisarmRequest{Name: name})
		return err
	})
	if err != nil {
		return fmt.Errorf("disarm the alarms of keyspace %s: %w", name, err)
	}
	return nil
}

// DeleteKeyspace implements KeyspaceAdmin.
func (e *EtcdClient) DeleteKeyspace(ctx context.Context, endpoints []string, name string) error {
	err := e.callKeyspacesService(ctx, endpoints, func(ctx context.Context, c metastorepb.KeyspacesClient) error {
		_, err := c.Delete(ctx, &metastorepb.KeyspaceDeleteRequest{Name: name})
		return err
	})
	if err != nil && !errors.Is(err, ErrKeyspaceNotFound) {
		return fmt.Errorf("delete keyspace %s: %w", name, err)
	}
	return nil
}

// callKeyspacesService calls the members' Keyspaces service.
func (e *EtcdClient) callKeyspacesService(
	ctx context.Context, endpoints []string, call func(context.Context, metastorepb.KeyspacesClient) error,
) error {
	err := e.callAsAdmin(ctx, endpoints, func(ctx context.Context, c grpc.ClientConnInterface) error {
		return call(ctx, metastorepb.NewKeyspacesClient(c))
	})
	if grpcstatus.Code(err) == codes.NotFound {
		return fmt.Errorf("%w: %w", ErrKeyspaceNotFound, err)
	}
	return err
}

// callAsAdmin runs call with a gRPC connection for MetaStore's non-etcd services. If authentication is
// enabled and there is no valid cached token, it logs in as root and retries.
func (e *EtcdClient) callAsAdmin(
	ctx context.Context, endpoints []string, call func(context.Context, grpc.ClientConnInterface) error,
) error {
	ctx, cancel := context.WithTimeout(ctx, e.options.AdminRequestTimeout)
	defer cancel()
	session := e.authSessions.get(e.credentials)
	endpoints = session.withSameToken(endpoints)
	c, err := e.dial(ctx, endpoints...)
	if err != nil {
		return err
	}
	defer c.Close()
	err = call(session.attachToken(ctx, endpoints[0]), c.ActiveConnection())
	if needsLogin(err) && len(e.credentials.RootPasswords) > 0 {
		next := e.login(ctx, endpoints)
		if next.token == "" {
			return err
		}
		e.authSessions.put(e.credentials, next)
		err = call(next.attachToken(ctx, endpoints[0]), c.ActiveConnection())
	}
	if grpcstatus.Code(err) == codes.Unimplemented {
		return fmt.Errorf("%w: %w", ErrKeyspacesUnsupported, err)
	}
	return err
}
