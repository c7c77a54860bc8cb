package rpc

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/store/auth"
)

// eachScheme runs a test with both kinds of tokens. expire makes all tokens expire.
func eachScheme(t *testing.T, test func(t *testing.T, a *authEnabledServer, expire func())) {
	t.Run("simple", func(t *testing.T) {
		a := serveAuthed(t, auth.TokenScheme{})
		test(t, a, a.m.Tokens().Clear)
	})
	t.Run("jwt", func(t *testing.T) {
		key := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(key, []byte("0123456789abcdef0123456789abcdef"), 0o600); err != nil {
			t.Fatal(err)
		}
		scheme, err := auth.ParseTokenScheme("jwt,sign-method=HS256,ttl=10m,priv-key=" + key)
		if err != nil {
			t.Fatal(err)
		}
		a := serveAuthed(t, scheme)
		var ahead atomic.Int64
		a.s.authentication.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		test(t, a, func() { ahead.Store(int64(time.Hour)) })
	})
}

// holdLock takes the lock "a" and the election "b" with lease 1, and waits for both
// with lease 2 as a user.
func (a *authEnabledServer) holdLock(t *testing.T, root, user context.Context) (lock, campaign <-chan asyncResult) {
	t.Helper()
	s := &script{t: t, ctx: root, conn: a.raw}
	s.grant(1)
	s.grant(2)
	locks, elections := v3lockpb.NewLockClient(a.raw), v3electionpb.NewElectionClient(a.raw)
	if _, err := locks.Lock(root, &v3lockpb.LockRequest{Name: []byte("a"), Lease: 1}); err != nil {
		t.Fatal(err)
	}
	if _, err := elections.Campaign(root, &v3electionpb.CampaignRequest{Name: []byte("b"), Lease: 1}); err != nil {
		t.Fatal(err)
	}
	lock = begin(func() (*v3lockpb.LockResponse, error) {
		return locks.Lock(user, &v3lockpb.LockRequest{Name: []byte("a"), Lease: 2})
	})
	campaign = begin(func() (*v3electionpb.CampaignResponse, error) {
		return elections.Campaign(user, &v3electionpb.CampaignRequest{Name: []byte("b"), Lease: 2})
	})
	eventually(t, func() bool { return a.hub.Stats().WatcherCount == 2 }) // the Lock and the Campaign each watch the key before their own
	return lock, campaign
}

// A client can wait for a lock beyond its token's lifetime, even if users and roles change meanwhile. An
// election observer still learns of the next leader.
func TestWaitersOutliveTheirTokens(t *testing.T) {
	eachScheme(t, func(t *testing.T, a *authEnabledServer, expire func()) {
		user := a.as(t, "u", "secret")
		lock, campaign := a.holdLock(t, a.as(t, "root", "top-secret"), user)
		observer, err := v3electionpb.NewElectionClient(a.raw).Observe(user, &v3electionpb.LeaderRequest{Name: []byte("b")})
		if err != nil {
			t.Fatal(err)
		}
		leads := func(lease int64) {
			t.Helper()
			if r, err := observer.Recv(); err != nil || r.Kv.Lease != lease {
				t.Errorf("the observer hears %v, %v; want lease %d", r, err, lease)
			}
		}
		leads(1)
		expire()
		root := a.as(t, "root", "top-secret")
		if _, err := a.auth.RoleAdd(root, &pb.AuthRoleAddRequest{Name: "other"}); err != nil {
			t.Fatal(err)
		}
		(&script{t: t, ctx: a.as(t, "root", "top-secret"), conn: a.raw}).revoke(1)
		for what, c := range map[string]<-chan asyncResult{"lock": lock, "campaign": campaign} {
			if got := <-c; got.err != nil {
				t.Errorf("%s: %v", what, got.err)
			}
		}
		leads(2)
	})
}

// A pending Lock fails if its user's password changes.
func TestPasswordChangeFailsWaiters(t *testing.T) {
	eachScheme(t, func(t *testing.T, a *authEnabledServer, expire func()) {
		lock, campaign := a.holdLock(t, a.as(t, "root", "top-secret"), a.as(t, "u", "secret"))
		expire()
		root := a.as(t, "root", "top-secret")
		if _, err := a.auth.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "u", Password: "new"}); err != nil {
			t.Fatal(err)
		}
		(&script{t: t, ctx: a.as(t, "root", "top-secret"), conn: a.raw}).revoke(1)
		for what, c := range map[string]<-chan asyncResult{"lock": lock, "campaign": campaign} {
			if got := <-c; status.Convert(got.err).Message() != rpctypes.ErrorDesc(rpctypes.ErrGRPCInvalidAuthToken) {
				t.Errorf("%s: %v, %v", what, got.m, got.err)
			}
		}
	})
}

// A stream keeps its user after the token has expired, so it can still renew leases and create watches.
// The user's permission is checked each time.
func TestStreamsOutliveTheirTokens(t *testing.T) {
	eachScheme(t, func(t *testing.T, a *authEnabledServer, expire func()) {
		s := &script{t: t, ctx: a.as(t, "root", "top-secret"), conn: a.raw}
		s.grant(1)
		user := a.as(t, "u", "secret")
		alive, err := pb.NewLeaseClient(a.raw).LeaseKeepAlive(user)
		if err != nil {
			t.Fatal(err)
		}
		renew := func(what string) {
			t.Helper()
			if err := alive.Send(&pb.LeaseKeepAliveRequest{ID: 1}); err != nil {
				t.Fatal(err)
			}
			if r, err := alive.Recv(); err != nil || r.TTL != 600 {
				t.Errorf("renew %s: %v, %v", what, r, err)
			}
		}
		watches, err := pb.NewWatchClient(a.raw).Watch(user)
		if err != nil {
			t.Fatal(err)
		}
		create := func(what, key string, authz bool) {
			t.Helper()
			r := &pb.WatchCreateRequest{Key: []byte(key)}
			if err := watches.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}); err != nil {
				t.Fatal(err)
			}
			if r, err := watches.Recv(); err != nil || !r.Created || r.Canceled == authz {
				t.Errorf("watch %s: %v, %v", what, r, err)
			}
		}
		renew("at first")
		create("at first", "a", true)
		expire()
		renew("after the token")
		create("after the token", "a", true)
		create("what is not the user's", "z", false)
		_, err = a.kv.Range(user, &pb.RangeRequest{Key: []byte("a")})
		wantErr(t, "another call", err, rpctypes.ErrGRPCInvalidAuthToken)
	})
}
