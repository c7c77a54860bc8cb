package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/test/system/member"
)

// These constants are the numbers of keys that the tests copy between etcd and MetaStore.
const roundTripKeys, soakRoundTripKeys = 3_200, 100_000

// dataset describes the content that fill has written to a store.
type dataset struct {
	keys int
	// revs lists readable revisions in ascending order; the store is compacted to the first. hashes lists the
	// revisions whose hashes are compared. It omits the first, because a compacted store returns a cached
	// hash from before the compaction.
	revs, hashes []int64
	leases       []clientv3.LeaseID
}

// filler writes a dataset.
type filler struct {
	t   *testing.T
	ctx context.Context
	c   *clientv3.Client
}

// fill writes at least 3,200 keys with history, leases, deleted keys and a compaction,
// and users with roles.
func fill(t *testing.T, c *clientv3.Client, keys int) dataset {
	t.Helper()
	f := &filler{t, member.ContextWithTimeout(t, 5*time.Minute), c}
	d := dataset{keys: keys}
	for i := range 3 {
		l, err := c.Grant(f.ctx, int64(3600+i))
		f.must(err)
		d.leases = append(d.leases, l.ID)
	}
	f.users()
	f.round(0, keys, "first")
	f.round(1000, 1000+keys/8, "leased", clientv3.WithLease(d.leases[0]))
	f.write(clientv3.OpDelete("key/0005", clientv3.WithPrefix()))
	f.round(1200, 1200+keys/200, "moved", clientv3.WithLease(d.leases[1]))
	compacted := f.write(clientv3.OpDelete("key/0006", clientv3.WithPrefix()), clientv3.OpPut("bin\x00\xff", "\x00\xfe"))
	f.round(500, 700, "again")
	f.write(clientv3.OpDelete("key/0007", clientv3.WithPrefix()))
	middle := f.write(clientv3.OpPut("empty", ""))
	f.round(700, 800, "back")
	newest := f.round(keys/2, keys*3/4, "last")
	_, err := c.Compact(f.ctx, compacted, clientv3.WithCompactPhysical())
	f.must(err)
	d.revs = []int64{compacted, compacted + 1, middle, newest}
	d.hashes = d.revs[1:]
	return d
}

func (f *filler) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *filler) write(ops ...clientv3.Op) int64 {
	f.t.Helper()
	r, err := f.c.Txn(f.ctx).Then(ops...).Commit()
	f.must(err)
	return r.Header.Revision
}

// round puts keys from several goroutines and returns the newest revision.
func (f *filler) round(from, to int, value string, put ...clientv3.OpOption) int64 {
	f.t.Helper()
	const perTxn, writers = 100, 4
	var wg sync.WaitGroup
	revs, errs := make([]int64, writers), make([]error, writers)
	for w := range writers {
		wg.Go(func() {
			for k := from + w*perTxn; k < to && errs[w] == nil; k += writers * perTxn {
				var ops []clientv3.Op
				for i := k; i < min(k+perTxn, to); i++ {
					ops = append(ops, clientv3.OpPut(fmt.Sprintf("key/%06d", i), fmt.Sprintf("%s/%d", value, i), put...))
				}
				var r *clientv3.TxnResponse
				if r, errs[w] = f.c.Txn(f.ctx).Then(ops...).Commit(); errs[w] == nil {
					revs[w] = r.Header.Revision
				}
			}
		})
	}
	wg.Wait()
	f.must(errors.Join(errs...))
	return slices.Max(revs)
}

// users creates root and guest, who has read access to the keys.
func (f *filler) users() {
	f.t.Helper()
	c, ctx := f.c, f.ctx
	var errs [8]error
	_, errs[0] = c.RoleAdd(ctx, "root")
	_, errs[1] = c.UserAdd(ctx, "root", "of all")
	_, errs[2] = c.UserGrantRole(ctx, "root", "root")
	_, errs[3] = c.RoleAdd(ctx, "reader")
	_, errs[4] = c.RoleGrantPermission(ctx, "reader", "key/", "key0", clientv3.PermissionType(clientv3.PermRead))
	_, errs[5] = c.UserAdd(ctx, "guest", "secret")
	_, errs[6] = c.UserGrantRole(ctx, "guest", "reader")
	_, errs[7] = c.UserAddWithOptions(ctx, "by certificate", "", &clientv3.UserAddOptions{NoPassword: true})
	f.must(errors.Join(errs[:]...))
}

// responses holds everything that a store returns about a dataset.
type responses struct {
	keys   []*clientv3.GetResponse    // all keys, at each revision of the dataset
	events []*clientv3.Event          // the watch events since the compaction
	hashes []*clientv3.HashKVResponse // the HashKV responses for the revisions in dataset.hashes
	leases []*clientv3.LeaseTimeToLiveResponse
	users  []string
}

func collectResponses(t *testing.T, c *clientv3.Client, d dataset) (a responses) {
	t.Helper()
	for _, rev := range d.revs {
		a.keys = append(a.keys, rangeAll(t, c, rev))
	}
	a.events = watchEvents(t, c, d.revs[0]+1, d.revs[len(d.revs)-1])
	ctx := member.ContextWithTimeout(t, time.Minute)
	for _, rev := range d.hashes {
		h, err := c.HashKV(ctx, c.Endpoints()[0], rev)
		if err != nil {
			t.Fatalf("hash of revision %d: %v", rev, err)
		}
		a.hashes = append(a.hashes, h)
	}
	for _, id := range d.leases {
		l, err := c.TimeToLive(ctx, id, clientv3.WithAttachedKeys())
		if err != nil {
			t.Fatalf("lease %x: %v", id, err)
		}
		sorted(l.Keys)
		a.leases = append(a.leases, l)
	}
	a.users = usersAndRoles(t, c)
	return a
}

// wantSame compares a store's responses with those of another store: keys at revisions, events since the
// compaction, hashes, leases with their keys, users and roles.
func wantSame(t *testing.T, c *clientv3.Client, want responses, d dataset) {
	t.Helper()
	got := collectResponses(t, c, d)
	for i, rev := range d.revs {
		g, w := got.keys[i], want.keys[i]
		if g.Count != w.Count || len(w.Kvs) < d.keys*9/10 || g.Header.Revision < rev || !slices.EqualFunc(g.Kvs, w.Kvs, sameKV) {
			t.Errorf("revision %d: %d keys, or their contents, differ from the %d wanted", rev, g.Count, w.Count)
		}
	}
	t.Logf("%d revisions, each of %d keys and more, and %d events compared", len(d.revs), d.keys*9/10, len(want.events))
	if !slices.EqualFunc(got.events, want.events, sameEvent) {
		t.Errorf("%d events from revision %d, or their contents, differ from the %d wanted", len(got.events), d.revs[0]+1, len(want.events))
	}
	for i, rev := range d.hashes {
		if g, w := got.hashes[i], want.hashes[i]; g.Hash != w.Hash || g.CompactRevision != w.CompactRevision {
			t.Errorf("hash of revision %d: %x compacted to %d, want %x compacted to %d", rev, g.Hash,
				g.CompactRevision, w.Hash, w.CompactRevision)
		}
	}
	ctx := member.ContextWithTimeout(t, time.Minute)
	if list, err := c.Leases(ctx); err != nil || len(list.Leases) != len(d.leases) {
		t.Errorf("leases %v, want %x: %v", list, d.leases, err)
	}
	for i, id := range d.leases {
		g, w := got.leases[i], want.leases[i]
		if g.GrantedTTL != w.GrantedTTL || g.TTL <= 0 || !slices.EqualFunc(g.Keys, w.Keys, bytes.Equal) {
			t.Errorf("lease %x: TTL %d of %d with %d keys, want one of %d with %d keys", id, g.TTL, g.GrantedTTL,
				len(g.Keys), w.GrantedTTL, len(w.Keys))
		}
	}
	if !slices.Equal(got.users, want.users) || len(want.users) != 5 {
		t.Errorf("users and roles are\n%q, want\n%q", got.users, want.users)
	}
	if _, err := c.Get(ctx, "x", clientv3.WithRev(d.revs[0]-1)); !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("a read before the compacted revision: %v", err)
	}
}

// sameKV and sameEvent compare all fields.
func sameKV(a, b *mvccpb.KeyValue) bool {
	return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) && a.CreateRevision == b.CreateRevision &&
		a.ModRevision == b.ModRevision && a.Version == b.Version && a.Lease == b.Lease
}

func sameEvent(a, b *clientv3.Event) bool {
	return a.Type == b.Type && sameKV(a.Kv, b.Kv) && (a.PrevKv == nil) == (b.PrevKv == nil) &&
		(a.PrevKv == nil || sameKV(a.PrevKv, b.PrevKv))
}

func rangeAll(t *testing.T, c *clientv3.Client, rev int64) *clientv3.GetResponse {
	t.Helper()
	r, err := c.Get(member.ContextWithTimeout(t, time.Minute), "\x00", clientv3.WithFromKey(), clientv3.WithRev(rev))
	if err != nil {
		t.Fatalf("range at %d: %v", rev, err)
	}
	return r
}

// watchEvents returns all events between two revisions.
func watchEvents(t *testing.T, c *clientv3.Client, from, to int64) (events []*clientv3.Event) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if from > to {
		return nil
	}
	for w := range c.Watch(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithRev(from), clientv3.WithPrevKV()) {
		if err := w.Err(); err != nil {
			t.Fatalf("watch from %d: %v", from, err)
		}
		for _, e := range w.Events {
			if e.Kv.ModRevision > to {
				return events
			}
			events = append(events, e)
		}
		if n := len(events); n > 0 && events[n-1].Kv.ModRevision == to && w.Header.Revision >= to {
			return events
		}
	}
	t.Fatalf("the watch from %d to %d ends after %d events", from, to, len(events))
	return nil
}

func sorted(keys [][]byte) [][]byte {
	slices.SortFunc(keys, bytes.Compare)
	return keys
}

func usersAndRoles(t *testing.T, c *clientv3.Client) (all []string) {
	t.Helper()
	ctx := member.ContextWithTimeout(t, time.Minute)
	users, err1 := c.UserList(ctx)
	roles, err2 := c.RoleList(ctx)
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	for _, name := range users.Users {
		u, err := c.UserGet(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, fmt.Sprintf("%s is %q", name, u.Roles))
	}
	for _, name := range roles.Roles {
		r, err := c.RoleGet(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		line := name + " may"
		for _, p := range r.Perm {
			line += fmt.Sprintf(" %s %q to %q", p.PermType, p.Key, p.RangeEnd)
		}
		all = append(all, line)
	}
	return all
}

// wantGuest enables authentication and checks that guest can read key but not write it.
func wantGuest(t *testing.T, c *clientv3.Client, key, value string) {
	t.Helper()
	ctx := member.ContextWithTimeout(t, time.Minute)
	if _, err := c.AuthEnable(ctx); err != nil {
		t.Fatal(err)
	}
	guest, err := clientv3.New(clientv3.Config{
		Endpoints: c.Endpoints()[:1], Username: "guest", Password: "secret", Logger: zap.NewNop(), DialTimeout: time.Minute,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer guest.Close()
	if r, err := guest.Get(ctx, key); err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != value {
		t.Errorf("guest reads %v: %v", r, err)
	}
	if _, err := guest.Put(ctx, key, ""); !errors.Is(err, rpctypes.ErrPermissionDenied) {
		t.Errorf("guest writes: %v", err)
	}
}

// A MetaStore snapshot, saved by etcdctl while clients write, restores to a real etcd.
func TestSnapshotStartsEtcd(t *testing.T) {
	t.Parallel()
	testSnapshotStartsEtcd(t, roundTripKeys)
}

func TestSoakSnapshotStartsEtcd(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	testSnapshotStartsEtcd(t, soakRoundTripKeys)
}

func testSnapshotStartsEtcd(t *testing.T, keys int) {
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		m := member.New(t, "m0", engine)
		m.Flags = []string{"--bcrypt-cost=4"}
		m.Start()
		m.WaitServing()
		c := member.Connect(t, m)
		d := fill(t, c, keys)
		file := filepath.Join(t.TempDir(), "snapshot.db")
		stop := keepWriting(t, c)
		ctlOf(t, m).run("snapshot", "save", file)
		stop()
		wantNothingLeft(t, m)
		wantStatus(t, file)

		etcd := restoreEtcd(t, file, 0)
		now := rangeAll(t, etcd.client3, 0).Header.Revision
		d.revs, d.hashes = append(d.revs, now), append(d.hashes, now)
		wantSame(t, etcd.client3, collectResponses(t, c, d), d)
		ctx := member.ContextWithTimeout(t, time.Minute)
		if r, err := etcd.client3.Put(ctx, "new", "v"); err != nil || r.Header.Revision != now+1 {
			t.Errorf("a put after the restore: %v, %v", r, err)
		}
		if r, err := etcd.client3.MemberList(ctx); err != nil || len(r.Members) != 1 || r.Members[0].Name != "etcd" {
			t.Errorf("members after the restore: %v, %v", r, err)
		}
		wantGuest(t, etcd.client3, "key/000001", "first/1")
	})
}

// A snapshot of a real etcd restores to a three-member cluster, with and without a revision bump.
func TestSoakSnapshotOfEtcdRestores(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	etcd := startEtcd(t, t.TempDir(), freeport.On("127.0.0.1"))
	d := fill(t, etcd.client3, soakRoundTripKeys)
	file := save(t, etcd.client3)
	wantStatus(t, file)
	want := collectResponses(t, etcd.client3, d)
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := restoreCluster(t, engine, file)
		wantSame(t, member.Connect(t, members[1]), want, d)
		newest := d.revs[len(d.revs)-1]
		c := member.Connect(t, members...)
		if r, err := c.Put(member.ContextWithTimeout(t, time.Minute), "new", "v"); err != nil || r.Header.Revision != newest+1 {
			t.Errorf("a put after the restore: %v, %v", r, err)
		}
		member.RequireEqualKVHashes(t, members)
		members[0].Kill()
		members[0].Start()
		members[0].WaitServing()
		wantSame(t, member.Connect(t, members[0]), want, d)
		member.RequireEqualKVHashes(t, members)
		wantGuest(t, member.Connect(t, members[2]), "key/000001", "first/1")
	})
	t.Run("bumped", func(t *testing.T) { wantBumped(t, file, want.keys[len(want.keys)-1].Kvs, d) })
}

// wantBumped compares MetaStore with etcd after both were restored with a revision bump.
func wantBumped(t *testing.T, file string, before []*mvccpb.KeyValue, d dataset) {
	const bump = 1_000_000
	etcd := restoreEtcd(t, file, bump)
	newest := d.revs[len(d.revs)-1] + bump
	d.revs, d.hashes = []int64{newest}, []int64{newest}
	want := collectResponses(t, etcd.client3, d)
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		m := member.New(t, "m0", engine)
		restore(m, file, "--bump-revision", fmt.Sprint(bump), "--mark-compacted")
		m.Start()
		m.WaitServing()
		c := member.Connect(t, m)
		wantSame(t, c, want, d)
		got := rangeAll(t, c, 0)
		if got.Header.Revision != newest || !slices.EqualFunc(got.Kvs, before, sameKV) {
			t.Errorf("%d keys at revision %d, want %d as they were, at %d", len(got.Kvs), got.Header.Revision, len(before), newest)
		}
	})
}

// restoreCluster restores a file into three data directories and starts the members.
func restoreCluster(t *testing.T, engine, file string) []*member.Member {
	t.Helper()
	members := member.NewCluster(t, engine, 3)
	for _, m := range members {
		restore(m, file)
		m.Start()
	}
	for _, m := range members {
		m.WaitServing()
	}
	return members
}
