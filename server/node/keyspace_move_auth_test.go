package node

import (
	"errors"
	"testing"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

// A keyspace can move to the first group while the default keyspace, whose permissions that group holds, has
// authentication enabled.
func TestMoveToFirstGroupWithAuthEnabled(t *testing.T) {
	t.Parallel()
	nodes := threeGroups(t)
	createKeyspaces(t, nodes[0], "a")
	if _, err := clientFor(t, nodes[0], "a."+keyspaceDomain).Put(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
	users := clientFor(t, nodes[0], "127.0.0.1")
	_, err1 := users.UserAdd(t.Context(), "root", "pw")
	_, err2 := users.UserGrantRole(t.Context(), "root", "root")
	_, err3 := users.AuthEnable(t.Context())
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	for _, to := range []state.GroupID{2, 1} {
		if err := nodes[0].raftGroups.Catalog().MoveKeyspace(t.Context(), auth.Identity{User: "root"}, "a", to); err != nil {
			t.Errorf("move to group %d: %v", to, err)
		}
	}
	if valueIn(t, nodes[0], "a", "k") != "v" {
		t.Error("the keyspace has lost a key")
	}
}
