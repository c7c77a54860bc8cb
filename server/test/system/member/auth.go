package member

import (
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// ConnectAs returns a client of the given members that authenticates as user.
func ConnectAs(t *testing.T, user, password string, members ...*Member) *clientv3.Client {
	t.Helper()
	c := clientv3.Config{Username: user, Password: password, DialTimeout: 20 * time.Second, Logger: zap.NewNop()}
	for _, m := range members {
		c.Endpoints = append(c.Endpoints, "http://"+m.ClientAddr)
	}
	client, err := clientv3.New(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// EnableAuth creates two users and enables authentication. "root" has the password "top". "user" has the
// password "secret" and read-write permission on the prefix a/.
func EnableAuth(t *testing.T, c *clientv3.Client) {
	t.Helper()
	ctx := ContextWithTimeout(t, 30*time.Second)
	for _, step := range []func() error{
		func() error { _, err := c.UserAdd(ctx, "root", "top"); return err },
		func() error { _, err := c.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := c.RoleAdd(ctx, "r"); return err },
		func() error {
			_, err := c.RoleGrantPermission(ctx, "r", "a/", "a0", clientv3.PermissionType(clientv3.PermReadWrite))
			return err
		},
		func() error { _, err := c.UserAdd(ctx, "user", "secret"); return err },
		func() error { _, err := c.UserGrantRole(ctx, "user", "r"); return err },
		func() error { _, err := c.AuthEnable(ctx); return err },
	} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
}
