package node

import (
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// startWithLargeKeyspace starts a member with two Raft groups and a quota of 4 MiB. It creates the keyspace
// "large" in the first group, and fills it with parts times 32 KiB of data.
func startWithLargeKeyspace(t *testing.T, parts int) *Node {
	t.Helper()
	c := defaultConfig(t)
	c.KeyspaceDomain, c.QuotaBackendBytes = keyspaceDomain, 4<<20
	n := startReady(t, c)[0]
	createKeyspaces(t, n, "large", "other")
	setKeyspace(t, n, "large", &metastorepb.KeyspaceSettings{QuotaBytes: ptr(-1)})
	for i := range parts {
		putIn(t, n, "large", fmt.Sprint(i), strings.Repeat("x", 32<<10))
	}
	if _, err := n.raftGroups.AddGroup(t.Context(), auth.Identity{}); err != nil {
		t.Fatal(err)
	}
	return n
}

func TestCopyThatDoesNotFitIsAborted(t *testing.T) {
	t.Parallel()
	move := func(t *testing.T, n *Node) error {
		_, err := keyspacesOf(t, n).Move(t.Context(), &metastorepb.KeyspaceMoveRequest{Name: "large", Group: 2})
		return err
	}
	restore := func(t *testing.T, n *Node) error {
		return sendFile(t, n, &metastorepb.KeyspaceImportRequest{Name: "large", Restore: true}, exported(t, n, "large"))
	}
	importCopy := func(t *testing.T, n *Node) error {
		return sendFile(t, n, &metastorepb.KeyspaceImportRequest{
			Name: "copy", Settings: &metastorepb.KeyspaceSettings{QuotaBytes: ptr(-1)},
		}, exported(t, n, "large"))
	}
	for name, c := range map[string]struct {
		copy           func(*testing.T, *Node) error
		parts, deleted int
		want           codes.Code
	}{
		"a move would raise NOSPACE": {move, 70, 0, codes.ResourceExhausted},
		"a move would purge":         {move, 58, 1, codes.ResourceExhausted},
		"a move fits":                {move, 58, 0, codes.OK},
		"an import would purge":      {importCopy, 58, 1, codes.ResourceExhausted},
		"a restore defers the purge": {restore, 58, 1, codes.OK},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startWithLargeKeyspace(t, c.parts)
			if c.deleted > 0 {
				deleteKeyspace(t, n, &metastorepb.KeyspaceDeleteRequest{Name: "other"})
			}
			if err := c.copy(t, n); status.Code(err) != c.want ||
				err != nil && !strings.Contains(err.Error(), state.ErrNoSpaceForKeyspaceCopy.Error()) {
				t.Fatalf("got %v, want %v", err, c.want)
			}
			if c.want != codes.OK {
				until(t, "the aborted copy is removed", func() bool { return n.firstGroupDriver.Machine().Size().UsedBytes < 3<<20 })
			}
			putIn(t, n, "large", "k", "v")
			if alarm, deleted := n.firstGroupDriver.Machine().HasAlarm(pb.AlarmType_NOSPACE),
				len(n.raftGroups.Catalog().SoftDeletedKeyspaces()); alarm || deleted != c.deleted {
				t.Errorf("NOSPACE: %t; %d deleted keyspaces are recoverable", alarm, deleted)
			}
		})
	}
}

// The space that other tenants' soft-deleted keyspaces use must not block a tenant's restore, because the
// tenant cannot purge them.
func TestDeletedKeyspacesDoNotBlockATenantsRestore(t *testing.T) {
	t.Parallel()
	n := startWithLargeKeyspace(t, 112) // The member now uses 88% of its quota.
	createKeyspaces(t, n, "small")
	putIn(t, n, "small", "k", "v")
	deleteKeyspace(t, n, &metastorepb.KeyspaceDeleteRequest{Name: "other"})
	tenant := clientFor(t, n, "small."+keyspaceDomain)
	if _, err := restoreAt(t.Context(), tenant, &metastorepb.KeyspaceImportRequest{Restore: true}, exported(t, n, "small")); err != nil {
		t.Fatal(err)
	}
	defer n.raftGroups.Catalog().BeginImport("small")()
	target, err := n.raftGroups.Catalog().BeginRestore(t.Context(), auth.Identity{}, "small")
	if err != nil {
		t.Fatal(err)
	}
	if err := n.raftGroups.Catalog().AbortKeyspaceCopiesIfFull(t.Context()); err != nil ||
		n.firstGroupDriver.Machine().KeyspaceByID(target.ID()) == nil {
		t.Fatalf("the periodic check has aborted the restore, or %v", err)
	}
	putIn(t, n, "large", "k", strings.Repeat("x", 420<<10)) // The member now uses 98% of its quota.
	until(t, "the restore is aborted", func() bool { return n.firstGroupDriver.Machine().KeyspaceByID(target.ID()) == nil })
}

// After a keyspace move, the data in the source group is kept until all members can have applied the move. A
// full member must not mistake that data for an unfinished keyspace copy and remove it.
func TestFullMemberKeepsTheSourceOfAMove(t *testing.T) {
	t.Parallel()
	n := startWithLargeKeyspace(t, 56)
	source := n.raftGroups.FindKeyspace("large").ID()
	if err := n.raftGroups.Catalog().MoveKeyspace(t.Context(), auth.Identity{}, "large", 2); err != nil {
		t.Fatal(err)
	}
	deleteKeyspace(t, n, &metastorepb.KeyspaceDeleteRequest{Name: "other"}) // The member uses 88% of its quota.
	if err := n.raftGroups.Catalog().AbortKeyspaceCopiesIfFull(t.Context()); err != nil ||
		n.firstGroupDriver.Machine().KeyspaceByID(source) == nil {
		t.Errorf("the source is gone, or %v", err)
	}
}

// A member that runs out of space also aborts the keyspace copies that it is not writing itself.
func TestFullMemberAbortsCopies(t *testing.T) {
	t.Parallel()
	n := startWithLargeKeyspace(t, 100)
	deleteKeyspace(t, n, &metastorepb.KeyspaceDeleteRequest{Name: "other"})
	defer n.raftGroups.Catalog().BeginImport("copy")()
	if _, err := n.raftGroups.Catalog().CreateKeyspace(t.Context(), auth.Identity{},
		state.KeyspaceInfo{Name: "copy", Importing: true}); err != nil {
		t.Fatal(err)
	}
	putIn(t, n, "large", "k", strings.Repeat("x", 400<<10)) // The member now uses 88% of its quota.
	until(t, "the copy is aborted", func() bool { return n.raftGroups.FindKeyspace("copy") == nil })
	if len(n.raftGroups.Catalog().SoftDeletedKeyspaces()) != 1 {
		t.Error("the deleted keyspace was purged")
	}
}
