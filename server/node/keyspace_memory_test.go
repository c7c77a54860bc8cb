package node

import (
	"runtime"
	"testing"
	"time"
	"weak"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// The in-memory key index of a deleted keyspace is freed, even if no other keyspace is used and a client
// stays connected.
func TestDeletedKeyspaceIndexIsFreed(t *testing.T) {
	n := startWithKeyspaces(t, "a", "b")
	c := clientFor(t, n, "a."+keyspaceDomain)
	watched := c.Watch(t.Context(), "k")
	lease, err := c.Grant(t.Context(), 1000)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := c.Put(t.Context(), "k", "v", clientv3.WithLease(lease.ID)); err != nil {
			t.Fatal(err)
		}
	}
	<-watched
	if _, err := c.Compact(t.Context(), 3); err != nil {
		t.Fatal(err)
	}
	deleteAndWait(t, n, "a")
	if _, err := c.Get(t.Context(), "k"); err == nil {
		t.Error("a deleted keyspace answers")
	}
}

// The in-memory key index of a deleted keyspace is also freed if the keyspace was previously deleted,
// undeleted and moved to another Raft group.
func TestRedeletedKeyspaceIndexIsFreed(t *testing.T) {
	n := startWithKeyspaces(t, "a")
	addGroups(t, n, 2)
	putIn(t, n, "a", "k", "v")
	c, s := clientFor(t, n, "a."+keyspaceDomain), keyspacesOf(t, n)
	if _, err := c.Get(t.Context(), "k"); err != nil {
		t.Fatal(err)
	}
	deleteKeyspace(t, n, &metastorepb.KeyspaceDeleteRequest{Name: "a"})
	time.Sleep(500 * time.Millisecond) // Give the member time to release its references to the keyspace.
	if _, err := s.Undelete(t.Context(), &metastorepb.KeyspaceUndeleteRequest{Name: "a"}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Move(t.Context(), &metastorepb.KeyspaceMoveRequest{Name: "a", Group: 2}); err != nil {
		t.Fatal(err)
	}
	if r, err := c.Get(t.Context(), "k"); err != nil || r.Count != 1 {
		t.Fatalf("after the move: %v, %v", r, err)
	}
	deleteAndWait(t, n, "a")
}

// deleteAndWait purges a keyspace and waits until its index has been garbage-collected.
func deleteAndWait(t *testing.T, n *Node, name string) {
	t.Helper()
	index := weak.Make(n.raftGroups.FindKeyspace(name).KV())
	n.readyKeyspaces() // Call this as background tasks do, in case it retains the keyspaces.
	deleteKeyspace(t, n, &metastorepb.KeyspaceDeleteRequest{Name: name, Now: true})
	for end := time.Now().Add(20 * time.Second); index.Value() != nil; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("the index of a deleted keyspace is still in memory")
		}
		runtime.GC()
	}
}
