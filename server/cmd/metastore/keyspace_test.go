package main

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

const testDomain = "stores.test"

// tenantClient returns a client that connects under a keyspace's host name.
func tenantClient(t *testing.T, m *member.Member, name string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"http://" + name + "." + testDomain + ":2379"}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", m.ClientAddr)
		})},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // a close error does not affect the test
	return c
}

// subcommands runs the subcommands of a command, such as metastore keyspace, against a
// member.
type subcommands struct {
	t *testing.T
	// baseArgs holds the command and the flags for every call.
	baseArgs []string
}

// run executes a subcommand in this process, which is much cheaper than starting another one. These
// subcommands are plain clients without global state.
func (k subcommands) run(args ...string) (stdout, stderr string, code int) {
	var out, errs strings.Builder
	root := &cobra.Command{Use: "metastore", SilenceUsage: true}
	root.AddCommand(newKeyspaceCommand(), newUsageCommand(), newGroupCommand())
	root.AddCommand(newHistoryCommand(), newDiffCommand(), newRecoverCommand())
	root.SetArgs(slices.Concat(k.baseArgs, args))
	root.SetIn(strings.NewReader(""))
	root.SetOut(&out)
	root.SetErr(&errs)
	var coded *exit.Error
	if err := root.ExecuteContext(k.t.Context()); errors.As(err, &coded) {
		code = coded.Code
	} else if err != nil {
		code = exit.Failure
	}
	return out.String(), errs.String(), code
}

func (k subcommands) want(text string, args ...string) {
	k.t.Helper()
	if out, errs, code := k.run(args...); code != 0 || !strings.Contains(out, text) {
		k.t.Errorf("%s %s ends with %d and prints %q%q, want %q", k.baseArgs[0], strings.Join(args, " "), code, out, errs, text)
	}
}

func (k subcommands) refuse(code int, text string, args ...string) {
	k.t.Helper()
	if out, errs, got := k.run(args...); got != code || !strings.Contains(errs, text) {
		k.t.Errorf("%s %s ends with %d and prints %q%q, want %d and %q", k.baseArgs[0], strings.Join(args, " "), got, out, errs, code, text)
	}
}

// as returns a copy of k that authenticates as user.
func (k subcommands) as(user string) subcommands {
	return subcommands{k.t, append(slices.Clone(k.baseArgs), "--user="+user)}
}

// An etcd snapshot can be imported into a keyspace and exported again, with all its revisions, users and
// leases.
func TestKeyspaceOfAnEtcd(t *testing.T) {
	t.Parallel()
	etcd := startEtcd(t, filepath.Join(t.TempDir(), "etcd"), freeport.On("127.0.0.1"))
	fillHistory(t, etcd.client3, 20)
	ctx := member.ContextWithTimeout(t, time.Minute)
	lease, err := etcd.client3.Grant(ctx, 1000)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := etcd.client3.Put(ctx, "leased", "v", clientv3.WithLease(lease.ID)); err != nil {
		t.Fatal(err)
	}
	if _, err := etcd.client3.UserAdd(ctx, "somebody", "pw"); err != nil {
		t.Fatal(err)
	}
	want, err := etcd.client3.HashKV(ctx, etcd.client, 0)
	if err != nil {
		t.Fatal(err)
	}
	file := save(t, etcd.client3)
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		m := member.New(t, "m0", engine)
		m.StartWithArgs(append(m.Args(), "--keyspace-domain="+testDomain))
		m.WaitServing()
		k := subcommands{t, []string{"keyspace", "--endpoints=http://" + m.ClientAddr}}
		k.want("Keyspace moved is ready", "import", "moved", file)
		out := filepath.Join(t.TempDir(), "out.db")
		k.want("was exported to "+out, "export", "moved", out)
		k.want("is ready", "create", "restored", "--history=1h")
		k.want("Keyspace restored is ready", "restore", "restored", out)
		k.want("1h0m0s", "get", "restored")
		k.want("is compacted to revision", "compact", "restored")
		k.want("has no alarms", "disarm", "restored")
		wantStatus(t, out)
		back := restoreEtcd(t, out, 0)
		ctx := member.ContextWithTimeout(t, time.Minute) // the earlier context may have expired while this subtest waited to run
		for name, c := range map[string]*clientv3.Client{
			"the keyspace": tenantClient(t, m, "moved"), "the etcd that was restored from it": back.client3,
		} {
			hash, err := c.HashKV(ctx, c.Endpoints()[0], want.Header.Revision)
			if err != nil || hash.Hash != want.Hash {
				t.Errorf("%s has the hash %v, want %v: %v", name, hash, want, err)
			}
			if r, err := c.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys()); err != nil || len(r.Keys) != 1 || r.GrantedTTL != 1000 {
				t.Errorf("%s has the lease %+v, %v", name, r, err)
			}
			if r, err := c.UserList(ctx); err != nil || len(r.Users) != 1 {
				t.Errorf("%s has the users %v, %v", name, r, err)
			}
		}
	})
}

// An import that fails leaves nothing behind.
func TestKeyspaceCommandsThatFail(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m0", config.EngineMemory)
	m.Start()
	m.WaitServing()
	k := subcommands{t, []string{"keyspace", "--endpoints=http://" + m.ClientAddr}}
	fillHistory(t, member.Connect(t, m), 200)
	file := save(t, member.Connect(t, m))
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	damaged := filepath.Join(t.TempDir(), "damaged.db")
	content[len(content)/2] ^= 1
	if err := os.WriteFile(damaged, content, 0o600); err != nil {
		t.Fatal(err)
	}
	text := filepath.Join(t.TempDir(), "text.db")
	if err := os.WriteFile(text, bytes.Repeat([]byte("not a snapshot\n"), 1000), 0o600); err != nil {
		t.Fatal(err)
	}
	k.want("is ready", "create", "taken")
	k.refuse(1, `keyspace "taken" already exists`, "create", "taken")
	k.refuse(1, `keyspace "taken" already exists`, "import", "taken", file)
	k.refuse(1, "Not_A_Name", "create", "Not_A_Name")
	k.refuse(1, `keyspace "x" not found`, "get", "x")
	k.refuse(1, `keyspace "x" not found`, "set", "x", "--watchers=5")
	k.refuse(1, `keyspace "x" not found`, "delete", "x")
	k.refuse(1, `keyspace "x" not found`, "restore", "x", file)
	k.refuse(1, `keyspace "x" not found`, "compact", "x")
	k.refuse(1, `keyspace "x" not found`, "disarm", "x")
	k.refuse(2, "expected on, off or default", "create", "x", "--quota-protection=yes")
	k.refuse(2, "at least one second", "create", "x", "--history=1ms")
	k.refuse(1, `keyspace "x" not found`, "export", "x", filepath.Join(t.TempDir(), "x.db"))
	k.refuse(1, "cannot import the snapshot: the file is corrupt: its sha256", "import", "x", damaged)
	k.refuse(1, "cannot import the snapshot", "import", "x", text)
	k.refuse(1, "quota", "import", "x", file, "--quota-bytes=1000")
	k.refuse(2, "no such file", "import", "x", "missing.db")
	k.refuse(2, "keyspace create NAME", "create")
	k.refuse(2, "client-ca", "set", "taken", "--client-ca=missing.pem")
	k.refuse(1, "PEM-encoded certificates", "set", "taken", "--client-ca="+text)
	if out, _, code := k.run("list"); code != 0 || strings.Count(out, "\n") != 2 {
		t.Errorf("there are the keyspaces\n%s", out)
	}
}

// A deleted keyspace can be undeleted, unless it was deleted with --now.
func TestUndeleteCommands(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m0", config.EngineMemory)
	m.StartWithArgs(append(m.Args(), "--keyspace-domain="+testDomain))
	m.WaitServing()
	k := subcommands{t, []string{"keyspace", "--endpoints=http://" + m.ClientAddr}}
	k.want("is ready", "create", "a")
	if _, err := tenantClient(t, m, "a").Put(member.ContextWithTimeout(t, time.Minute), "k", "v"); err != nil {
		t.Fatal(err)
	}
	advice := "keyspace undelete a --endpoints=http://" + m.ClientAddr
	k.want("run: metastore "+advice+"\n", "delete", "a")
	subcommands{t, strings.Fields(advice)}.want("Keyspace a is undeleted.")
	k.want("is deleted", "delete", "a")
	k.want("a     65536", "list", "--deleted")
	k.want(`"name":"a"`, "list", "--deleted", "--json")
	if out, _, code := k.run("list"); code != 0 || strings.Count(out, "\n") != 1 {
		t.Errorf("there are the keyspaces\n%s", out)
	}
	k.refuse(1, `soft-deleted keyspace "b" not found`, "undelete", "b")
	k.refuse(1, `soft-deleted keyspace "a" not found`, "undelete", "a", "--id=7")
	k.want("Keyspace b is undeleted.", "undelete", "a", "--as=b")
	if r, err := tenantClient(t, m, "b").Get(member.ContextWithTimeout(t, time.Minute), "k"); err != nil || r.Count != 1 {
		t.Errorf("it has %v, %v", r, err)
	}
	k.want("is deleted", "delete", "b")
	k.refuse(1, "to purge it, specify its ID, 65536", "delete", "b", "--now")
	k.want("Keyspace b is deleted.\n", "delete", "b", "--now", "--id=65536")
	k.refuse(1, `soft-deleted keyspace "b" not found`, "undelete", "b")
}

// The warning before a permanent deletion explains why it is permanent.
func TestDeleteWarning(t *testing.T) {
	for _, c := range []struct {
		now, recoverable bool
		want, not        string
	}{
		{false, true, "can be undeleted for one day", "upgrade"},
		{false, false, "metastore upgrade finish", "will be rejected"},
		{true, false, "cannot be undeleted", "upgrade"},
	} {
		if got := keyspaceDeletionWarning("a", c.now, c.recoverable); !strings.Contains(got, c.want) || strings.Contains(got, c.not) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// With authentication enabled, only root can manage keyspaces.
func TestKeyspaceCommandsWithUsers(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m0", config.EngineMemory)
	m.StartWithArgs(append(m.Args(), "--bcrypt-cost=4"))
	m.WaitServing()
	open := subcommands{t, []string{"keyspace", "--endpoints=http://" + m.ClientAddr}}
	open.want("is ready", "create", "a")
	file := filepath.Join(t.TempDir(), "a.db")
	open.want(file, "export", "a", file)
	member.EnableAuth(t, member.Connect(t, m))
	calls := [][]string{
		{"create", "b"}, {"list"}, {"get", "b"}, {"set", "b", "--watchers=5"}, {"compact", "b"}, {"disarm", "b"},
		{"restore", "b", file}, {"import", "c", file}, {"export", "b", filepath.Join(t.TempDir(), "b.db")}, {"delete", "b"},
		{"list", "--deleted"}, {"undelete", "b"}, {"delete", "b", "--now"},
	}
	for _, call := range calls {
		open.refuse(1, "user name is empty", call...)
		open.as("user:secret").refuse(1, "permission denied", call...)
	}
	for _, call := range calls {
		open.as("root:top").want("", call...)
	}
}
