package rpc

import (
	"context"
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/service"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// limitedKeyspace serves the test member's own keyspace as a tenant with one request per second and one watcher.
type limitedKeyspace struct{ oneKeyspace }

func (l *limitedKeyspace) FindKeyspace(string) *state.Keyspace { return l.b.Keyspace() }

func (l *limitedKeyspace) BackendFor(*state.Keyspace) service.Backend {
	return limitedMember{l.b, &state.KeyspaceInfo{Settings: state.KeyspaceSettings{RequestsPerSecond: 1, MaxWatchers: 1}}}
}

type limitedMember struct {
	*member
	info *state.KeyspaceInfo
}

func (l limitedMember) Info() *state.KeyspaceInfo { return l.info }

func serveLimitedTenant(t *testing.T) (*testServer, *tenant) {
	t.Helper()
	keyspaces := &limitedKeyspace{}
	s := serve(t, Options{Keyspaces: keyspaces, KeyspaceDomains: []string{"ks.test"}}, watch.Options{})
	keyspaces.b = s.member
	must[state.FeatureLevel](t)(s.FinishUpgrade(t.Context()))
	return s, s.s.findTenant("a")
}

// exhaustRateLimits makes the tenant's next request fail, and its next stream message wait for an hour.
func exhaustRateLimits(a *tenant) {
	for range 3600 {
		a.limits.Policy().ReserveStreamMessageToken()
	}
	for err := error(nil); err == nil; {
		_, _, err = a.limits.Policy().ReserveRequestTokens(0)
	}
}

func TestAdministratorIsExemptFromTenantLimits(t *testing.T) {
	s, a := serveLimitedTenant(t)
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(t.Context(), metastorepb.KeyspaceHeader, "a"), 20*time.Second)
	defer cancel()
	exhaustRateLimits(a)
	a.limits.SnapshotSemaphore(t.Context()) <- struct{}{}

	kv, key := pb.NewKVClient(s.conn), []byte("k")
	must[*pb.PutResponse](t)(kv.Put(ctx, &pb.PutRequest{Key: key, Value: make([]byte, 1<<20)}))
	must[*pb.RangeResponse](t)(kv.Range(ctx, &pb.RangeRequest{Key: key}))
	chunks := must[pb.KV_RangeStreamClient](t)(kv.RangeStream(ctx, &pb.RangeRequest{Key: key}))
	for err := error(nil); err == nil; {
		_, err = chunks.Recv()
	}
	if n, debt := a.limits.RejectedRequestCount.Load(), a.limits.Policy().RangeThrottleDelay(); n > 0 || debt > 0 {
		t.Errorf("%d requests were rejected, and the tenant's lists must wait for %v", n, debt)
	}

	snapshot := must[pb.Maintenance_SnapshotClient](t)(pb.NewMaintenanceClient(s.conn).Snapshot(ctx, &pb.SnapshotRequest{}))
	must[*pb.SnapshotResponse](t)(snapshot.Recv())

	events := must[pb.Watch_WatchClient](t)(pb.NewWatchClient(s.conn).Watch(ctx))
	createWatcher := func() {
		t.Helper()
		err := events.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key}}})
		if r := must[*pb.WatchResponse](t)(events.Recv()); err != nil || r.Canceled {
			t.Fatalf("creating a watcher returned %v, %v", r, err)
		}
	}
	createWatcher()
	if !a.limits.AdmitWatcher(t.Context()) {
		t.Error("the administrator has used up the tenant's watchers")
	}
	own := s.hub.NewStream()
	defer own.Close()
	if err := own.CreateWatcher(ctx, watch.CreateRequest{Key: key}); err != nil || a.limits.AdmitWatcher(t.Context()) {
		t.Fatalf("the tenant is not at its watcher limit: %v", err)
	}
	createWatcher()
}

func TestReplicaOfBusyTenantChangesItsFence(t *testing.T) {
	s, a := serveLimitedTenant(t)
	conn := must[*grpc.ClientConn](t)(grpc.NewClient("passthrough:///"+s.addr, grpc.WithAuthority("a.ks.test"),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUserAgent(metastorepb.AdminUserAgent)))
	defer func() { _ = conn.Close() }()
	ctx, fences := t.Context(), metastorepb.NewFencesClient(conn)
	errOf := func(_ any, err error) error { return err }
	for _, request := range []func() error{
		func() error { return errOf(fences.Update(ctx, &metastorepb.FenceUpdateRequest{Add: 7})) },
		func() error {
			return errOf(pb.NewAuthClient(conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: "root"}))
		},
		func() error {
			return errOf(pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte{0}, CountOnly: true, Serializable: true}))
		},
		func() error { return errOf(fences.Update(ctx, &metastorepb.FenceUpdateRequest{Remove: 7})) },
	} {
		exhaustRateLimits(a)
		if err := request(); err != nil && !errors.Is(err, rpctypes.ErrGRPCAuthNotEnabled) {
			t.Fatal(err)
		}
	}

	// Fences are Raft entries, so they have a limit too.
	for range 10_000 {
		if _, err := a.limits.Policy().ReserveReplicaControlToken(); err != nil {
			return
		}
	}
	t.Error("changes of fences are not limited")
}
