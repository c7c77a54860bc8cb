package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/test/system/member"
)

// groupCount is the number of groups in the tests.
const groupCount = 3

func onGroups(t *testing.T, m *member.Member) subcommands {
	return subcommands{t, []string{"group", "--endpoints=" + m.ClientURL()}}
}

// listGroups returns the groups that a member lists.
func listGroups(t *testing.T, m *member.Member) (all []*metastorepb.Group) {
	t.Helper()
	out, errs, code := onGroups(t, m).run("list", "--json")
	if code != 0 {
		t.Fatalf("group list ends with %d: %s", code, errs)
	}
	for line := range strings.Lines(out) {
		g := &metastorepb.Group{}
		if err := protojson.Unmarshal([]byte(line), g); err != nil {
			t.Fatal(err)
		}
		all = append(all, g)
	}
	return all
}

// addGroups adds groups to a single-group cluster, and waits until each member leads the same number of
// groups.
func addGroups(t *testing.T, members []*member.Member) {
	t.Helper()
	for id := 2; id <= groupCount; id++ {
		onGroups(t, members[0]).want(fmt.Sprintf("Group %d is ready", id), "add")
	}
	member.Eventually(t, member.StartTimeout, func() error {
		for _, m := range members {
			leads := map[uint64]int{}
			all := listGroups(t, m)
			for _, g := range all {
				leads[g.Leader]++
			}
			if len(all) != groupCount || leads[0] > 0 || len(leads) != len(members) {
				return fmt.Errorf("%s lists the groups %v", m.Name, all)
			}
		}
		return nil
	})
}

// putInGroup creates a keyspace with the given command, and retries until the keyspace is in the given group.
// A new keyspace is placed in the group with the fewest keyspaces, unless that group is electing a leader.
func putInGroup(t *testing.T, m *member.Member, group int, name string, how ...string) {
	t.Helper()
	member.Eventually(t, member.StartTimeout, func() error {
		mustKeyspace(t, m, how...)
		got := mustKeyspace(t, m, "get", name)
		if strings.Contains(strings.ReplaceAll(got, " ", ""), fmt.Sprintf("Group:%d\n", group)) {
			return nil
		}
		mustKeyspace(t, m, "delete", name)
		return fmt.Errorf("%s is not in group %d:\n%s", name, group, got)
	})
}

// etcdctl behaves in a keyspace of any group as it does against etcd. The keyspace has its own users.
func TestSoakEtcdctlInGroups(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	members := member.StartCluster(t, member.StorageEngines()[0], 3, "--keyspace-domain=test", "--bcrypt-cost=4")
	dns := startDNS(t, "", members, 0) // the server resolves host0.test, host1.test and so on
	addGroups(t, members)
	var all []ctl
	for i := range groupCount {
		name := fmt.Sprint("host", i)
		putInGroup(t, members[0], i+1, name, "create", name)
		var endpoints []string
		for _, m := range members {
			endpoints = append(endpoints, strings.Replace(m.ClientURL(), "127.0.0.1", name+".test", 1))
		}
		all = append(all, ctl{t: t, endpoints: strings.Join(endpoints, ","), environment: []string{dns}})
	}
	for _, c := range all {
		c.keys()
		c.watch()
		c.leases()
		c.run("user", "add", "root:top")
		c.run("user", "grant-role", "root", "root")
		c.run("auth", "enable")
	}
	for _, c := range all {
		if out, err := c.command("get", "x").CombinedOutput(); err == nil || !strings.Contains(string(out), "user name is empty") {
			t.Errorf("without a user get ends with %v and prints %s", err, out)
		}
		c.want("x\nyes", "--user=root:top", "get", "x")
	}
	ctlOf(t, members...).want("", "get", "x")
}

// Every member serves the keyspaces of all groups, and they can be copied, exported, deleted and restored
// from a backup.
func TestSoakKeyspacesInGroups(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.StartCluster(t, engine, 3, keyspaceFlag)
		addGroups(t, members)
		want := map[string]string{}
		var awaitExpiry []func() // one per group; the leases expire concurrently
		for group := 1; group <= groupCount; group++ {
			name := fmt.Sprint("tenant-", group)
			putInGroup(t, members[0], group, name, "create", name)
			awaitExpiry = append(awaitExpiry, useThroughAll(t, members, name))
		}
		for group := 1; group <= groupCount; group++ {
			name := fmt.Sprint("tenant-", group)
			awaitExpiry[group-1]()
			fillHistory(t, keyspaceClient(t, name, members[group%3]), 50*group)
			want[name] = summarizeKeyspace(t, name, members[0])
		}
		for group := 1; group <= groupCount; group++ {
			name, file := fmt.Sprint("tenant-", group), filepath.Join(t.TempDir(), "tenant.db")
			mustKeyspace(t, members[1], "export", name, file)
			putInGroup(t, members[2], group, "copy-of-"+name, "import", "copy-of-"+name, file)
			want["copy-of-"+name] = want[name]
		}
		for _, m := range members {
			for name, is := range want {
				if got := summarizeKeyspace(t, name, m); got != is {
					t.Errorf("%s: the keyspace %s has %s, want %s", m.Name, name, got, is)
				}
			}
		}
		restoreGroups(t, members, want)
		for _, g := range listGroups(t, members[0]) {
			if g.Keyspaces != 2 {
				t.Errorf("group %d has %d keyspaces", g.Id, g.Keyspaces)
			}
			mustKeyspace(t, members[0], "delete", fmt.Sprint("copy-of-tenant-", g.Id))
		}
		for _, g := range listGroups(t, members[0]) {
			if g.Keyspaces != 1 {
				t.Errorf("group %d has %d keyspaces after one was deleted", g.Id, g.Keyspaces)
			}
		}
	})
}

// useThroughAll writes, reads and watches a keyspace through each member. It returns a function that waits
// for the clients' lease to expire. The TTL is long enough for a busy machine.
func useThroughAll(t *testing.T, members []*member.Member, name string) (awaitExpiry func()) {
	t.Helper()
	const leaseSeconds = 10
	ctx := member.ContextWithTimeout(t, 2*time.Minute)
	watch := keyspaceClient(t, name, members[0]).Watch(ctx, "from-", clientv3.WithPrefix(), clientv3.WithRev(1))
	lease, err := keyspaceClient(t, name, members[1]).Grant(ctx, leaseSeconds)
	if err != nil {
		t.Fatal(err)
	}
	for i, m := range members {
		key := "from-" + m.Name
		if _, err := keyspaceClient(t, name, m).Put(ctx, key, name, clientv3.WithLease(lease.ID)); err != nil {
			t.Fatal(err)
		}
		r, err := keyspaceClient(t, name, members[(i+1)%len(members)]).Get(ctx, key)
		if err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != name {
			t.Fatalf("%s: the next member reads %v, %v", m.Name, r, err)
		}
	}
	return func() {
		t.Helper()
		var events []string
		for len(events) < 2*len(members) { // each key is put, and deleted when the lease expires
			r, ok := <-watch
			if !ok || r.Err() != nil {
				t.Fatalf("the watch of %s ends with %v after %v", name, errors.Join(r.Err(), ctx.Err()), events)
			}
			for _, e := range r.Events {
				events = append(events, fmt.Sprintf("%s %s", e.Type, e.Kv.Key))
			}
		}
		if got := strings.Join(events,
			", "); got != "PUT from-m0, PUT from-m1, PUT from-m2, DELETE from-m0, DELETE from-m1, DELETE from-m2" {
			t.Errorf("%s has the events %s", name, got)
		}
	}
}

// restoreGroups restores a backup into a new cluster, which has all keyspaces in one group and can add groups
// again.
func restoreGroups(t *testing.T, members []*member.Member, want map[string]string) {
	t.Helper()
	dest := t.TempDir()
	taken := mustBackup(t, "take", "groups", "--to", dest, "--endpoints", endpointsOf(members...), "--verify=restore-test").Manifest
	if taken.KeyspacesTar.KeyspaceCount != len(want) {
		t.Errorf("the backup has %d keyspaces, want %d", taken.KeyspacesTar.KeyspaceCount, len(want))
	}
	m := member.New(t, "restored", members[0].Engine)
	m.Flags = []string{keyspaceFlag}
	mustBackup(t, restoreArgs(m, "groups", dest)...)
	m.Start()
	m.WaitServing()
	for name, is := range want {
		if got := summarizeKeyspace(t, name, m); got != is {
			t.Errorf("the restored keyspace %s has %s, want %s", name, got, is)
		}
	}
	if all := listGroups(t, m); len(all) != 1 || all[0].Keyspaces != int64(len(want)) {
		t.Errorf("the restored cluster has the groups %v", all)
	}
	onGroups(t, m).want("Group 2 is ready", "add")
	putInGroup(t, m, 2, "new", "create", "new")
	if _, err := keyspaceClient(t, "new", m).Put(member.ContextWithTimeout(t, 10*time.Second), "k", "v"); err != nil {
		t.Error(err)
	}
}

// With authentication enabled, only root can add a group, and unauthenticated clients cannot list groups.
// Clients of a keyspace see no groups.
func TestGroupCommandsWithUsers(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m0", config.EngineMemory)
	m.StartWithArgs(append(m.Args(), keyspaceFlag, "--bcrypt-cost=4"))
	m.WaitServing()
	open := onGroups(t, m)
	open.want("1      ", "list")
	open.want("Group 2 is ready", "add")
	open.refuse(2, "group add", "add", "3")
	open.refuse(2, "group list", "list", "2")
	member.EnableAuth(t, member.Connect(t, m))
	open.refuse(1, "user name is empty", "add")
	open.refuse(1, "user name is empty", "list")
	open.as("user:secret").refuse(1, "permission denied", "add")
	open.as("root:top").want("Group 3 is ready", "add")
	open.as("root:top").want("3      ", "list")
	keyspaces := subcommands{t, []string{"keyspace", "--endpoints=" + m.ClientURL(), "--user=root:top"}}
	keyspaces.want("is ready", "create", "tenant")
	tenant := metastorepb.NewGroupsClient(keyspaceClient(t, "tenant", m).ActiveConnection())
	ctx := member.ContextWithTimeout(t, member.RequestTimeout)
	_, added := tenant.Add(ctx, &metastorepb.GroupAddRequest{})
	_, listed := tenant.List(ctx, &metastorepb.GroupListRequest{})
	for what, err := range map[string]error{"add": added, "list": listed} {
		if status.Code(err) != codes.PermissionDenied {
			t.Errorf("%s through a keyspace: %v", what, err)
		}
	}
}
