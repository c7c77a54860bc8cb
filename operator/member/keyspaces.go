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

// ErrNoKeyspace is returned when the cluster has no keyspace with that name.
var ErrNoKeyspace = errors.New("the cluster has no such keyspace")

// ErrKeyspaceDeleted is an ErrNoKeyspace for a keyspace that was deleted and can still come back.
var ErrKeyspaceDeleted = fmt.Errorf("%w, but a deleted one that can come back", ErrNoKeyspace)

// ErrNoKeyspaces is returned by members of versions that have no keyspaces.
var ErrNoKeyspaces = errors.New("this version has no keyspaces")

// MaxClientCABytes is the size limit of KeyspaceSettings.ClientCA.
const MaxClientCABytes = metastorepb.MaxClientCABytes

// Keyspaces manages the keyspaces of a cluster. Calls are made as the administrator of the
// default keyspace. All methods may run concurrently.
type Keyspaces interface {
	// Keyspace returns what the cluster has under a name; ErrNoKeyspace if it has nothing, or
	// ErrKeyspaceDeleted. Only members with a quorum answer.
	Keyspace(ctx context.Context, endpoints []string, name string) (Keyspace, error)
	// CreateKeyspace returns when the keyspace can be used. It succeeds if there is one already,
	// whose settings then stay as they are.
	CreateKeyspace(ctx context.Context, endpoints []string, name string, s KeyspaceSettings) error
	// SetKeyspace changes the settings that differ between from and to.
	SetKeyspace(ctx context.Context, endpoints []string, name string, from, to KeyspaceSettings) error
	// DisarmKeyspace ends the alarms of a keyspace, so that a full one takes puts again. If it still has
	// no room, the next put raises the alarm again.
	DisarmKeyspace(ctx context.Context, endpoints []string, name string) error
	// DeleteKeyspace deletes a keyspace with its data. It succeeds if there is none.
	DeleteKeyspace(ctx context.Context, endpoints []string, name string) error
}

// Keyspace is one store of a cluster.
type Keyspace struct {
	Settings KeyspaceSettings
	// Importing says that it still gets its first contents, and that nobody can use it yet.
	Importing bool
	// Revision is its newest revision; 1 if nothing was ever written.
	Revision int64
	// UsersRevision changes with every change of users and roles; 0 with older members.
	UsersRevision uint64
	// Keys is how many keys it has.
	Keys      int64
	SizeBytes int64
	// QuotaBytes is the quota that applies, with its default; negative for none.
	QuotaBytes int64
	// Full says that puts are refused because of the quota, and Corrupt that members have different data.
	Full, Corrupt bool
}

// KeyspaceSettings are the limits of a keyspace, and who may use it. 0 is the default of a
// limit.
type KeyspaceSettings struct {
	QuotaBytes, RequestsPerSecond, Watchers, HistorySeconds int64
	// ClientCA are the authorities of its clients, as PEM. Without any, whoever may connect to
	// the members may use the keyspace.
	ClientCA []byte
}

// Equal says that two settings are the same.
func (s KeyspaceSettings) Equal(o KeyspaceSettings) bool {
	return bytes.Equal(s.ClientCA, o.ClientCA) && s.QuotaBytes == o.QuotaBytes && s.RequestsPerSecond == o.RequestsPerSecond &&
		s.Watchers == o.Watchers && s.HistorySeconds == o.HistorySeconds
}

// change returns a request with the settings that differ. Older members refuse settings that
// they do not know, even if these do not change.
func (s KeyspaceSettings) change(from KeyspaceSettings) *metastorepb.KeyspaceSettings {
	differing := func(from, to int64) *int64 {
		if from == to {
			return nil
		}
		return &to
	}
	out := &metastorepb.KeyspaceSettings{
		QuotaBytes:        differing(from.QuotaBytes, s.QuotaBytes),
		RequestsPerSecond: differing(from.RequestsPerSecond, s.RequestsPerSecond),
		Watchers:          differing(from.Watchers, s.Watchers),
		HistorySeconds:    differing(from.HistorySeconds, s.HistorySeconds),
	}
	if !bytes.Equal(from.ClientCA, s.ClientCA) {
		out.ClientCa = append([]byte{}, s.ClientCA...) // empty and not nil: no authority
	}
	return out
}

var _ Keyspaces = (*Etcd)(nil)

// Keyspace implements Keyspaces.
func (e *Etcd) Keyspace(ctx context.Context, endpoints []string, name string) (Keyspace, error) {
	var out Keyspace
	err := e.manage(ctx, endpoints, func(ctx context.Context, c metastorepb.KeyspacesClient) error {
		r, err := c.Get(ctx, &metastorepb.KeyspaceGetRequest{Name: name})
		if grpcstatus.Code(err) == codes.NotFound {
			return cmp.Or(checkDeleted(ctx, c, name), err)
		}
		if err != nil {
			return err
		}
		k := r.GetKeyspace()
		s := k.GetSettings()
		out = Keyspace{
			Settings: KeyspaceSettings{
				QuotaBytes: s.GetQuotaBytes(), RequestsPerSecond: s.GetRequestsPerSecond(), Watchers: s.GetWatchers(),
				HistorySeconds: s.GetHistorySeconds(), ClientCA: s.GetClientCa(),
			},
			Importing: k.GetImporting(), Revision: k.GetRevision(), UsersRevision: k.GetUsersRevision(), Keys: k.GetKeys(), SizeBytes: k.GetSizeBytes(), QuotaBytes: k.GetQuotaBytes(),
		}
		for _, alarm := range k.GetAlarms() {
			out.Full, out.Corrupt = out.Full || alarm == NoSpace, out.Corrupt || alarm == Corrupt
		}
		return nil
	})
	if err != nil {
		return Keyspace{}, fmt.Errorf("get keyspace %s: %w", name, err)
	}
	return out, nil
}

// HighestKeyspaceRevision returns the highest revision of the keyspaces other than the default one; 0 if
// there are none. A member without a quorum responds, too.
func (e *Etcd) HighestKeyspaceRevision(ctx context.Context, endpoints []string) (highest int64, err error) {
	err = e.manage(ctx, endpoints, func(ctx context.Context, c metastorepb.KeyspacesClient) error {
		r, err := c.List(ctx, &metastorepb.KeyspaceListRequest{Serializable: true, OmitClientCa: true})
		for _, k := range r.GetKeyspaces() {
			highest = max(highest, k.GetRevision())
		}
		return err
	})
	if err != nil && !errors.Is(err, ErrNoKeyspaces) {
		return 0, fmt.Errorf("list keyspaces: %w", err)
	}
	return highest, nil
}

// checkDeleted returns ErrKeyspaceDeleted if a deleted keyspace with this name is recoverable, and nil
// only if the members confirm that none is.
func checkDeleted(ctx context.Context, c metastorepb.KeyspacesClient, name string) error {
	r, err := c.List(ctx, &metastorepb.KeyspaceListRequest{Deleted: true})
	if err != nil {
		return fmt.Errorf("list deleted keyspaces: %w", err)
	}
	if slices.ContainsFunc(r.GetDeleted(), func(k *metastorepb.DeletedKeyspace) bool { return k.GetName() == name }) {
		return ErrKeyspaceDeleted
	}
	return nil
}

// CreateKeyspace implements Keyspaces.
func (e *Etcd) CreateKeyspace(ctx context.Context, endpoints []string, name string, s KeyspaceSettings) error {
	err := e.manage(ctx, endpoints, func(ctx context.Context, c metastorepb.KeyspacesClient) error {
		_, err := c.Create(ctx, &metastorepb.KeyspaceCreateRequest{Name: name, Settings: s.change(KeyspaceSettings{})})
		return err
	})
	if err != nil && grpcstatus.Code(err) != codes.AlreadyExists {
		return fmt.Errorf("create keyspace %s: %w", name, err)
	}
	return nil
}

// SetKeyspace implements Keyspaces.
func (e *Etcd) SetKeyspace(ctx context.Context, endpoints []string, name string, from, to KeyspaceSettings) error {
	err := e.manage(ctx, endpoints, func(ctx context.Context, c metastorepb.KeyspacesClient) error {
		_, err := c.Set(ctx, &metastorepb.KeyspaceSetRequest{Name: name, Settings: to.change(from)})
		return err
	})
	if err != nil {
		return fmt.Errorf("change keyspace %s: %w", name, err)
	}
	return nil
}

// DisarmKeyspace implements Keyspaces.
func (e *Etcd) DisarmKeyspace(ctx context.Context, endpoints []string, name string) error {
	err := e.manage(ctx, endpoints, func(ctx context.Context, c metastorepb.KeyspacesClient) error {
		_, err := c.Disarm(ctx, &metastorepb.KeyspaceDisarmRequest{Name: name})
		return err
	})
	if err != nil {
		return fmt.Errorf("end the alarms of keyspace %s: %w", name, err)
	}
	return nil
}

// DeleteKeyspace implements Keyspaces.
func (e *Etcd) DeleteKeyspace(ctx context.Context, endpoints []string, name string) error {
	err := e.manage(ctx, endpoints, func(ctx context.Context, c metastorepb.KeyspacesClient) error {
		_, err := c.Delete(ctx, &metastorepb.KeyspaceDeleteRequest{Name: name})
		return err
	})
	if err != nil && !errors.Is(err, ErrNoKeyspace) {
		return fmt.Errorf("delete keyspace %s: %w", name, err)
	}
	return nil
}

// manage makes one call to the members' service for keyspaces.
func (e *Etcd) manage(ctx context.Context, endpoints []string, call func(context.Context, metastorepb.KeyspacesClient) error) error {
	err := e.administer(ctx, endpoints, func(ctx context.Context, c grpc.ClientConnInterface) error {
		return call(ctx, metastorepb.NewKeyspacesClient(c))
	})
	if grpcstatus.Code(err) == codes.NotFound {
		return fmt.Errorf("%w: %w", ErrNoKeyspace, err)
	}
	return err
}

// administer makes calls to the members' own services. If members check users, it logs in first, unless
// it still has a token.
func (e *Etcd) administer(ctx context.Context, endpoints []string, call func(context.Context, grpc.ClientConnInterface) error) error {
	ctx, cancel := context.WithTimeout(ctx, e.options.ChangeTimeout)
	defer cancel()
	c, err := e.dial(ctx, endpoints...)
	if err != nil {
		return err
	}
	defer c.Close()
	err = call(e.sessions.of(e.credentials).with(ctx), c.ActiveConnection())
	if wantsLogin(err) && len(e.credentials.Root) > 0 {
		next := e.login(ctx, endpoints)
		if next.token == "" {
			return err
		}
		e.sessions.keep(e.credentials, next)
		err = call(next.with(ctx), c.ActiveConnection())
	}
	if grpcstatus.Code(err) == codes.Unimplemented {
		return fmt.Errorf("%w: %w", ErrNoKeyspaces, err)
	}
	return err
}
