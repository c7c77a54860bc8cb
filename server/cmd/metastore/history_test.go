package main

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/backup"
	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

func TestHistoryCommandsObeyKeyspacesAndPermissions(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m0", config.EngineMemory)
	m.StartWithArgs(append(m.Args(), "--bcrypt-cost=4", keyspaceFlag))
	m.WaitServing()
	mustKeyspace(t, m, "create", "shop")
	const value = "top secret\x00\n"
	tenant := tenantClient(t, m, "shop")
	if _, err := tenant.Put(t.Context(), "/carts/1", value); err != nil {
		t.Fatal(err)
	}
	if _, err := tenant.Delete(t.Context(), "/carts/1"); err != nil {
		t.Fatal(err)
	}
	command := func(args ...string) subcommands {
		return subcommands{t, append(args, "--endpoints="+m.ClientURL(), "--keyspace=shop")}
	}
	changes, diff := command("history", "/carts/1"), command("diff", "--since=2")
	recovery := command("recover", "--record="+filepath.Join(t.TempDir(), "record"))
	changes.want("3         -     -     delete\n")
	if out, _, _ := changes.run("--print-value=2"); out != value {
		t.Errorf("the value is %q", out)
	}
	changes.refuse(exit.Failure, "has no put of the key at revision 3", "--print-value=3")
	changes.refuse(exit.InvalidUsage, "records no times", "--since=1h")
	changes.refuse(exit.InvalidUsage, "--from and --name", "--name=nightly")
	diff.want(`"summary":[{"counts":{"deleted":1},"prefix":"/carts/"}]`, "--json")
	recovery.refuse(exit.InvalidUsage, "--prefix is empty", "--prefix=")
	recovery.refuse(exit.Failure, "no value of the selected keys", "--prefix=/carts/", "--keyspace=default")
	recovery.want("Nothing was written", "--prefix=/carts/")
	recovery.want("Wrote 1 of 1 keys", "/carts/1", "--apply")
	recovery.want("Plan: 0 to create", "/carts/1", "--apply")
	for _, c := range []subcommands{changes, diff, command("recover", "/carts/1")} {
		if out, _, _ := c.run("--json"); strings.Contains(out, "secret") || strings.Contains(out, "dG9wIHNlY3Jl") {
			t.Errorf("%s prints the value: %s", c.baseArgs[0], out)
		}
	}

	member.EnableAuth(t, member.Connect(t, m))
	changes.as("root:top").want("put")
	for _, c := range []subcommands{changes, diff, command("recover", "/carts/1")} {
		c.as("user:secret").refuse(exit.Failure, "permission denied")
	}
}

func TestRecoverReadsALongKeyListWithPermissionForItsKeysOnly(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m0", config.EngineMemory)
	m.StartWithArgs(append(m.Args(), "--bcrypt-cost=4"))
	m.WaitServing()
	client := member.Connect(t, m)
	keys := []string{"z"}
	for i := range 100 {
		keys = append(keys, fmt.Sprint("a/", i))
	}
	for _, key := range keys {
		if _, err := client.Put(t.Context(), key, "value"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := client.Delete(t.Context(), "", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	member.EnableAuth(t, client)
	root, err := clientv3.New(clientv3.Config{Endpoints: client.Endpoints(), Username: "root", Password: "top"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = root.Close() }()
	if _, err := root.RoleGrantPermission(t.Context(), "r", "z", "", clientv3.PermissionType(clientv3.PermRead)); err != nil {
		t.Fatal(err)
	}
	list := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(list, []byte(strings.Join(keys, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	recovery := subcommands{t, []string{"recover", "--endpoints=" + m.ClientURL(), "--keys-from=" + list}}
	recovery.as("user:secret").want("Plan: 101 to create")
}

func TestHistoryReadsEtcdAndItsBackup(t *testing.T) {
	t.Parallel()
	etcd := startEtcd(t, filepath.Join(t.TempDir(), "etcd"), freeport.On("127.0.0.1"))
	address := strings.TrimPrefix(etcd.client3.Endpoints()[0], "http://")
	for _, value := range []string{"first", "second"} {
		if _, err := etcd.client3.Put(t.Context(), "key", value); err != nil {
			t.Fatal(err)
		}
	}
	logger := slog.New(slog.DiscardHandler)
	o := backup.TakeOptions{BackupName: "b", Destination: destination.Location{URL: t.TempDir()}, ScratchDir: t.TempDir(), Logger: logger}
	o.Connection.Endpoints = []string{"http://" + address}
	o.Codec.Compression = backup.CompressionNone
	if _, err := backup.Take(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	changes := subcommands{t, []string{"history", "key", "--print-value=2"}}
	changes.want("first", "--endpoints="+address)
	changes.want("first", "--from="+o.Destination.URL, "--name=b", "--scratch="+o.ScratchDir)
}

func TestKeyListsAreReadAsPeopleSaveThem(t *testing.T) {
	for _, text := range []string{
		"/a\n\"b\\n\"\n",
		"\ufeff/a \r\n\r\n\"b\\n\"",
		"\xff\xfe/\x00a\x00\n\x00\"\x00b\x00\\\x00n\x00\"\x00",
	} {
		keys, err := readKeyList(strings.NewReader(text))
		if got := slices.Sorted(maps.Keys(keys)); err != nil || !slices.Equal(got, []string{"/a", "b\n"}) {
			t.Errorf("%q has the keys %q, %v", text, got, err)
		}
	}
}
