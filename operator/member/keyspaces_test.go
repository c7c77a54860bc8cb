package member

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// keyspaceServer is a fake member that hosts keyspaces.
type keyspaceServer struct {
	metastorepb.UnimplementedKeyspacesServer
	mu sync.Mutex
	// all holds the keyspaces by name.
	all map[string]*metastorepb.Keyspace
	// changes records the settings that each request has sent, in order.
	changes []*metastorepb.KeyspaceSettings
	// deleted is the list of soft-deleted keyspaces that List returns.
	deleted []*metastorepb.DeletedKeyspace
	// listErr is the error that List returns.
	listErr error
}

func (h *keyspaceServer) Create(_ context.Context, r *metastorepb.KeyspaceCreateRequest) (*metastorepb.KeyspaceCreateResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.all[r.Name] != nil {
		return nil, grpcstatus.Error(codes.AlreadyExists, "there is one")
	}
	h.changes = append(h.changes, r.Settings)
	h.all[r.Name] = &metastorepb.Keyspace{
		Name: r.Name, Settings: r.Settings, Revision: 3, SizeBytes: 7, QuotaBytes: 100, Alarms: []string{"NOSPACE"},
	}
	return &metastorepb.KeyspaceCreateResponse{Keyspace: h.all[r.Name]}, nil
}

func (h *keyspaceServer) Get(_ context.Context, r *metastorepb.KeyspaceGetRequest) (*metastorepb.KeyspaceGetResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.all[r.Name] == nil {
		return nil, grpcstatus.Error(codes.NotFound, "there is none")
	}
	return &metastorepb.KeyspaceGetResponse{Keyspace: h.all[r.Name]}, nil
}

func (h *keyspaceServer) Set(_ context.Context, r *metastorepb.KeyspaceSetRequest) (*metastorepb.KeyspaceSetResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.changes = append(h.changes, r.Settings)
	return &metastorepb.KeyspaceSetResponse{}, nil
}

func (h *keyspaceServer) Disarm(_ context.Context, r *metastorepb.KeyspaceDisarmRequest) (*metastorepb.KeyspaceDisarmResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.all[r.Name].Alarms = nil
	return &metastorepb.KeyspaceDisarmResponse{}, nil
}

func (h *keyspaceServer) Delete(_ context.Context, r *metastorepb.KeyspaceDeleteRequest) (*metastorepb.KeyspaceDeleteResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.all[r.Name] == nil {
		return nil, grpcstatus.Error(codes.NotFound, "there is none")
	}
	delete(h.all, r.Name)
	return &metastorepb.KeyspaceDeleteResponse{}, nil
}

func (h *keyspaceServer) List(context.Context, *metastorepb.KeyspaceListRequest) (*metastorepb.KeyspaceListResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return &metastorepb.KeyspaceListResponse{Keyspaces: slices.Collect(maps.Values(h.all)), Deleted: h.deleted}, h.listErr
}

// ErrKeyspaceNotFound makes the operator create an empty keyspace, so GetKeyspace may return it only after
// the members have confirmed that no soft-deleted keyspace has that name.
func TestMissingKeyspaceMayBeRecoverable(t *testing.T) {
	// Exceeds gRPC's default response size limit.
	many := slices.Repeat([]*metastorepb.DeletedKeyspace{{Name: strings.Repeat("b", 63)}}, 70_000)
	for name, c := range map[string]struct {
		member           *keyspaceServer
		missing, deleted bool
	}{
		"another keyspace is deleted": {&keyspaceServer{deleted: []*metastorepb.DeletedKeyspace{{Name: "b"}}}, true, false},
		"this keyspace is deleted":    {&keyspaceServer{deleted: []*metastorepb.DeletedKeyspace{{Name: "a"}}}, true, true},
		"many others are deleted too": {&keyspaceServer{deleted: append(many, &metastorepb.DeletedKeyspace{Name: "a"})}, true, true},
		"the listing fails": {
			&keyspaceServer{listErr: grpcstatus.Error(codes.Unavailable, "etcdserver: leader changed")}, false, false,
		},
	} {
		server := grpc.NewServer()
		metastorepb.RegisterKeyspacesServer(server, c.member)
		_, err := NewEtcdClient(Options{}).GetKeyspace(t.Context(), []string{serveWith(t, &authServer{}, server)}, "a")
		if err == nil || errors.Is(err, ErrKeyspaceNotFound) != c.missing || errors.Is(err, ErrKeyspaceDeleted) != c.deleted {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestHighestRevisionOfThousandsOfKeyspaces(t *testing.T) {
	h := &keyspaceServer{all: map[string]*metastorepb.Keyspace{}}
	settings := &metastorepb.KeyspaceSettings{ClientCa: make([]byte, 1200)} // all keyspaces together exceed gRPC's default size limit
	for revision := range int64(5001) {
		h.all[fmt.Sprint("k", revision)] = &metastorepb.Keyspace{Revision: revision, Settings: settings}
	}
	g := &authServer{enabled: true, password: "root"}
	server := grpc.NewServer(grpc.UnaryInterceptor(g.intercept))
	metastorepb.RegisterKeyspacesServer(server, h)
	e := NewEtcdClient(Options{}).WithCredentials(Credentials{TokenCacheKey: "c", RootPasswords: []string{"root"}})
	if got, err := e.HighestKeyspaceRevision(t.Context(), []string{serveWith(t, g, server)}); got != 5000 || err != nil {
		t.Errorf("got %d, %v", got, err)
	}
}

func TestKeyspaces(t *testing.T) {
	g := &authServer{enabled: true, password: "old"}
	h := &keyspaceServer{all: map[string]*metastorepb.Keyspace{}}
	server := grpc.NewServer(grpc.UnaryInterceptor(g.intercept))
	metastorepb.RegisterKeyspacesServer(server, h)
	endpoint := []string{serveWith(t, g, server)}
	e := NewEtcdClient(Options{}).WithCredentials(Credentials{TokenCacheKey: "c", RootPasswords: []string{"new", "old"}})

	if _, err := e.GetKeyspace(t.Context(), endpoint, "a"); !errors.Is(err, ErrKeyspaceNotFound) {
		t.Errorf("before it is there: %v", err)
	}
	settings := KeyspaceSettings{QuotaBytes: 100, ClientCA: []byte("authority")}
	for range 2 { // the second time, the keyspace already exists
		if err := e.CreateKeyspace(t.Context(), endpoint, "a", settings); err != nil {
			t.Fatal(err)
		}
	}
	k, err := e.GetKeyspace(t.Context(), endpoint, "a")
	if err != nil || !k.Settings.Equal(settings) || !k.HasNoSpaceAlarm || k.Revision != 3 || k.SizeBytes != 7 || k.QuotaBytes != 100 {
		t.Errorf("got %+v, %v", k, err)
	}
	if err := e.DisarmKeyspaceAlarms(t.Context(), endpoint, "a"); err != nil {
		t.Fatal(err)
	}
	if k, err := e.GetKeyspace(t.Context(), endpoint, "a"); err != nil || k.HasNoSpaceAlarm {
		t.Errorf("after its alarms were ended: %+v, %v", k, err)
	}
	if err := e.UpdateKeyspaceSettings(t.Context(), endpoint, "a", settings,
		KeyspaceSettings{QuotaBytes: 100, MaxWatchers: 5}); err != nil {
		t.Fatal(err)
	}
	five, hundred := int64(5), int64(100)
	for i, want := range []*metastorepb.KeyspaceSettings{
		{QuotaBytes: &hundred, ClientCa: []byte("authority")},
		{Watchers: &five, ClientCa: []byte{}}, // unchanged settings are omitted; an empty CA bundle removes the CA
	} {
		if i >= len(h.changes) || !proto.Equal(h.changes[i], want) {
			t.Errorf("change %d of %v is not %v", i, h.changes, want)
		}
	}
	for range 2 {
		if err := e.DeleteKeyspace(t.Context(), endpoint, "a"); err != nil {
			t.Error(err)
		}
	}
	if n := g.tried(); n != 2 {
		t.Errorf("%d passwords were tried; the token is not used again", n)
	}
}

func TestMembersWithoutKeyspaces(t *testing.T) {
	endpoint := serve(t, &server{})
	if _, err := NewEtcdClient(Options{}).GetKeyspace(t.Context(), []string{endpoint}, "a"); !errors.Is(err, ErrKeyspacesUnsupported) {
		t.Errorf("got %v", err)
	}
	if got, err := NewEtcdClient(Options{}).HighestKeyspaceRevision(t.Context(), []string{endpoint}); got != 0 || err != nil {
		t.Errorf("the highest revision is %d, %v", got, err)
	}
}
