package node

import (
	"bytes"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// A watcher gets the previous value of each key, although the member does not read those values while it
// applies the delete.
func TestPreviousValuesOfALargeDelete(t *testing.T) {
	t.Parallel()
	const txns, ops = 20, 100
	eachEngine(t, func(t *testing.T, engine string) {
		config, u := singleMemberConfig(engine, t.TempDir()), freeURL()
		config.ListenClientURLs = []url.URL{u}
		n := startReady(t, config)[0]
		c := clientFor(t, n, "127.0.0.1")
		for i := range txns {
			var puts []clientv3.Op
			for j := range ops {
				puts = append(puts, clientv3.OpPut(fmt.Sprintf("k/%d/%d", i, j), "v"))
			}
			if _, err := c.Txn(t.Context()).Then(puts...).Commit(); err != nil {
				t.Fatal(err)
			}
		}
		events := c.Watch(t.Context(), "k/", clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithCreatedNotify())
		<-events
		if r, err := c.Delete(t.Context(), "k/", clientv3.WithPrefix()); err != nil || r.Deleted != txns*ops {
			t.Fatalf("deleted %v, %v", r, err)
		}
		for seen := 0; seen < txns*ops; {
			r, ok := <-events
			if !ok || r.Err() != nil {
				t.Fatalf("the watch ends after %d events: %v", seen, r.Err())
			}
			for _, e := range r.Events {
				if seen++; e.PrevKv == nil || string(e.PrevKv.Value) != "v" {
					t.Fatalf("event %d has no previous value: %v", seen, e)
				}
			}
		}
	})
}

// Every operation after a large delete sees the whole delete, on every member.
func TestLargeDeleteInSteps(t *testing.T) {
	t.Parallel()
	const txns, ops = 50, 100
	nodes := threeGroups(t)
	createKeyspaces(t, nodes[0], "a")
	c, ctx := clientFor(t, nodes[0], "a."+keyspaceDomain), t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	none := int64(-1)
	setKeyspace(t, nodes[0], "a", &metastorepb.KeyspaceSettings{RequestsPerSecond: &none})
	lease, err := c.Grant(ctx, 3600)
	must(nil, err)
	for i := range txns {
		var puts []clientv3.Op
		for j := range ops {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("k/%02d/%02d", i, j), "v", clientv3.WithLease(lease.ID)))
		}
		must(c.Txn(ctx).Then(puts...).Commit())
	}
	const last = "k/49/99"
	events := clientFor(t, nodes[1], "a."+keyspaceDomain).Watch(ctx, last, clientv3.WithRev(txns+2), clientv3.WithCreatedNotify())
	<-events

	if r, err := c.Delete(ctx, "k/", clientv3.WithPrefix()); err != nil || r.Deleted != txns*ops {
		t.Fatalf("deleted %v, %v", r, err)
	}
	must(c.Put(ctx, last, "again"))
	if r, err := c.TimeToLive(ctx, lease.ID, clientv3.WithAttachedKeys()); err != nil || len(r.Keys) != 0 {
		t.Errorf("the lease still has keys: %v", err)
	}
	hash, err := c.HashKV(ctx, c.Endpoints()[0], 0)
	must(nil, err)
	from := max(nodes[0].firstGroupDriver.Machine().KeyspaceByName("a").Info().Group, state.FirstGroup)
	must(nil, nodes[0].raftGroups.Catalog().MoveKeyspace(ctx, auth.Identity{}, "a", from%3+1))

	for i, n := range nodes {
		c := clientFor(t, n, "a."+keyspaceDomain)
		if r, err := c.Get(ctx, "k/", clientv3.WithPrefix()); err != nil || r.Count != 1 || r.Kvs[0].Version != 1 {
			t.Errorf("member %d has %v, %v; want only the new key", i, r, err)
		}
		if r, err := c.HashKV(ctx, c.Endpoints()[0], 0); err != nil || r.Hash != hash.Hash {
			t.Errorf("member %d has the hash %v, %v; want %d", i, r, err, hash.Hash)
		}
	}
	var seen []string
	for len(seen) < 2 {
		r, ok := <-events
		if !ok || r.Err() != nil {
			t.Fatalf("the watch ends after %v: %v", seen, r.Err())
		}
		for _, e := range r.Events {
			seen = append(seen, fmt.Sprint(e.Type, " ", e.Kv.ModRevision-txns))
		}
	}
	if got := fmt.Sprint(seen); got != "[DELETE 2 PUT 3]" {
		t.Errorf("the watcher gets %s", got)
	}
}

// A write's response contains all its key-value pairs, although the member reads most of them after applying
// the write. The keys of a large lease are deleted in one revision.
func TestLargeResponsesAndLeases(t *testing.T) {
	t.Parallel()
	const txns, ops = 50, 100
	eachEngine(t, func(t *testing.T, engine string) {
		config := singleMemberConfig(engine, t.TempDir())
		config.ListenClientURLs = []url.URL{freeURL()}
		n := startReady(t, config)[0]
		c, ctx := clientFor(t, n, "127.0.0.1"), t.Context()
		lease, err := c.Grant(ctx, 3600)
		if err != nil {
			t.Fatal(err)
		}
		value := strings.Repeat("v", 1000)
		for i := range txns {
			var puts []clientv3.Op
			for j := range ops / 2 {
				for _, prefix := range []string{"a", "b"} {
					puts = append(puts, clientv3.OpPut(fmt.Sprintf("%s/%d/%d", prefix, i, j), value, clientv3.WithLease(lease.ID)))
				}
			}
			if _, err := c.Txn(ctx).Then(puts...).Commit(); err != nil {
				t.Fatal(err)
			}
		}
		all := clientv3.OpGet("", clientv3.WithPrefix())
		r, err := c.Txn(ctx).Then(all, clientv3.OpDelete("a/0/", clientv3.WithPrefix(), clientv3.WithPrevKV()), all,
			clientv3.OpPut("c", ""), all).Commit()
		if err != nil {
			t.Fatal(err)
		}
		const left = txns*ops - ops/2
		for i, want := range []int{txns * ops, ops / 2, left, 0, left + 1} {
			if got := len(r.Responses[i].GetResponseRange().GetKvs()) +
				len(r.Responses[i].GetResponseDeleteRange().GetPrevKvs()); got != want {
				t.Errorf("operation %d returns %d pairs, want %d", i, got, want)
			}
		}

		events := c.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		<-events
		if _, err := c.Revoke(ctx, lease.ID); err != nil {
			t.Fatal(err)
		}
		if r, err := c.Do(ctx, all); err != nil || r.Get().Count != 1 {
			t.Errorf("after the end of the lease: %v", err)
		}
		deleted := (<-events).Events
		inOrder := slices.IsSortedFunc(deleted, func(a, b *clientv3.Event) int { return bytes.Compare(a.Kv.Key, b.Kv.Key) })
		if len(deleted) != left || !inOrder || deleted[left-1].Kv.ModRevision != r.Header.Revision+1 {
			t.Errorf("the watcher gets %d events, in order: %t; want %d of one revision", len(deleted), inOrder, left)
		}
	})
}
