package system

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"metastore.io/metastore/server/test/system/member"
)

// checkAuthEnforced checks that a member rejects anonymous requests, and requests beyond a user's
// permissions.
func checkAuthEnforced(t *testing.T, m *member.Member) {
	t.Helper()
	ctx := member.ContextWithTimeout(t, 60*time.Second)
	anonymous := member.Connect(t, m)
	if _, err := anonymous.Get(ctx, "a/1"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("%s: anonymous Get: %v", m.Name, err)
	}
	if _, err := anonymous.Put(ctx, "a/1", "x"); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("%s: anonymous Put: %v", m.Name, err)
	}
	if r := <-anonymous.Watch(ctx, "a/", clientv3.WithPrefix()); !r.Canceled {
		t.Errorf("%s: an anonymous watch is created: %v", m.Name, r)
	}
	if err := takeSnapshot(ctx, anonymous); !errors.Is(err, rpctypes.ErrUserEmpty) {
		t.Errorf("%s: anonymous Snapshot: %v", m.Name, err)
	}
	user := member.ConnectAs(t, "user", "secret", m)
	if _, err := user.Put(ctx, "a/"+m.Name, "mine"); err != nil {
		t.Errorf("%s: the user's own key: %v", m.Name, err)
	}
	for _, key := range []string{"b", "a", "a0"} {
		if _, err := user.Put(ctx, key, "x"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("%s: Put of %s: %v", m.Name, key, err)
		}
	}
	if _, err := user.Get(ctx, "a/", clientv3.WithRange("a1")); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("%s: a range that begins in the user's own: %v", m.Name, err)
	}
	if r := <-user.Watch(ctx, "a/", clientv3.WithFromKey()); !r.Canceled {
		t.Errorf("%s: a watch beyond the user's range: %v", m.Name, r)
	}
	if err := takeSnapshot(ctx, user); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("%s: the user's Snapshot: %v", m.Name, err)
	}
	root := member.ConnectAs(t, "root", "top", m)
	if err := takeSnapshot(ctx, root); err != nil {
		t.Errorf("%s: root's Snapshot: %v", m.Name, err)
	}
	if s, err := root.AuthStatus(ctx); err != nil || !s.Enabled || s.AuthRevision != 7 {
		t.Errorf("%s: status %v, %v", m.Name, s, err)
	}
}

func takeSnapshot(ctx context.Context, c *clientv3.Client) error {
	r, err := c.Snapshot(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = r.Close() }()
	_, err = io.Copy(io.Discard, r)
	return err
}

// Users and permissions are replicated to all members, and survive restarts and snapshots.
func TestAuthSurvivesRestartsAndSnapshots(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.StartCluster(t, engine, 3, "--bcrypt-cost=4", "--snapshot-count=20", "--snapshot-catchup-entries=5")
		member.EnableAuth(t, member.Connect(t, members[0]))
		for _, m := range members {
			checkAuthEnforced(t, m)
		}
		for _, m := range members {
			m.Kill()
		}
		for _, m := range members {
			m.Start()
		}
		for _, m := range members {
			waitUserServed(t, m)
			checkAuthEnforced(t, m)
		}
		// A member that was down receives users and permissions in a snapshot.
		lag := members[2]
		lag.Kill()
		ctx := member.ContextWithTimeout(t, 60*time.Second)
		root := member.ConnectAs(t, "root", "top", members[0], members[1])
		if _, err := root.UserChangePassword(ctx, "user", "other"); err != nil {
			t.Fatal(err)
		}
		for i := range 100 {
			if _, err := root.Put(ctx, "b", fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
		lag.Start()
		member.Eventually(t, 20*time.Second, func() error {
			_, err := member.ConnectAs(t, "user", "other", lag).Get(member.ContextWithTimeout(t, 5*time.Second), "a/1")
			return err
		})
		if _, err := member.Connect(t, lag).Get(ctx, "a/1", clientv3.WithSerializable()); !errors.Is(err, rpctypes.ErrUserEmpty) {
			t.Errorf("anonymous Get after a snapshot: %v", err)
		}
	})
}

// waitUserServed waits until a member serves authenticated requests.
func waitUserServed(t *testing.T, m *member.Member) {
	t.Helper()
	c := member.ConnectAs(t, "user", "secret", m)
	member.Eventually(t, 20*time.Second, func() error {
		_, err := c.Get(member.ContextWithTimeout(t, 5*time.Second), "a/1")
		return err
	})
}

// A token that one member issues is immediately valid on the others.
func TestTokenIsValidOnAllMembers(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.StartCluster(t, engine, 3, "--bcrypt-cost=4")
		member.EnableAuth(t, member.Connect(t, members[0]))
		ctx := member.ContextWithTimeout(t, 60*time.Second)
		for range 10 {
			a, err := member.Connect(t, members[0]).Authenticate(ctx, "user", "secret")
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range members {
				c := member.Connect(t, m)
				// Send the token as a client of the gRPC gateway would.
				if _, err := c.Get(withToken(ctx, a.Token), "a/1", clientv3.WithSerializable()); err != nil {
					t.Errorf("%s: %v", m.Name, err)
				}
			}
		}
	})
}

func withToken(ctx context.Context, token string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameSwagger, "Bearer "+token)
}

// The common name in a client certificate identifies the user.
func TestClientCertAuth(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		dir := member.WriteCerts(t, "server", "root", "user", "stranger")
		m := member.New(t, "tls", engine)
		args := append(m.Args(), "--bcrypt-cost=4", "--client-cert-auth", "--trusted-ca-file="+filepath.Join(dir, "ca.pem"),
			"--cert-file="+filepath.Join(dir, "server.pem"), "--key-file="+filepath.Join(dir, "server.key"),
			"--listen-client-urls=https://"+m.ClientAddr, "--advertise-client-urls=https://"+m.ClientAddr)
		m.StartWithArgs(args)
		root := member.ConnectWithCert(t, dir, "root", m)
		member.Eventually(t, 20*time.Second, func() error {
			_, err := root.Get(member.ContextWithTimeout(t, 5*time.Second), "x")
			return err
		})
		member.EnableAuth(t, root)
		ctx := member.ContextWithTimeout(t, 30*time.Second)
		if _, err := root.Put(ctx, "b", "1"); err != nil {
			t.Errorf("root: %v", err)
		}
		user := member.ConnectWithCert(t, dir, "user", m)
		if _, err := user.Put(ctx, "a/1", "1"); err != nil {
			t.Errorf("the user's own key: %v", err)
		}
		if _, err := user.Get(ctx, "b"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("another's key: %v", err)
		}
		if _, err := member.ConnectWithCert(t, dir, "stranger", m).Get(ctx, "a/1"); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			t.Errorf("a name without user: %v", err)
		}
	})
}
