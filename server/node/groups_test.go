package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// eachEngine runs a test with both storage engines, if they are built in.
func eachEngine(t *testing.T, test func(t *testing.T, engine string)) {
	t.Helper()
	for _, e := range builtEngines() {
		t.Run(e, func(t *testing.T) {
			t.Parallel()
			test(t, e)
		})
	}
}

// engineConfigs returns the configurations of a three-member cluster that uses the given storage engine.
func engineConfigs(t *testing.T, engine string) []config.Config {
	t.Helper()
	configs := threeConfigs(t)
	for i := range configs {
		configs[i].StorageEngine, configs[i].KeyspaceDomain = engine, keyspaceDomain
	}
	return configs
}

// addGroups adds Raft groups until there are count, and creates one keyspace in each. For example, the
// keyspace in group 2 is named g2 and has a key k with the value v.
func addGroups(t *testing.T, n *Node, count int) {
	t.Helper()
	for len(n.firstGroupDriver.Machine().AdditionalGroups())+1 < count {
		if _, err := n.raftGroups.AddGroup(t.Context(), auth.Identity{}); err != nil {
			t.Fatal(err)
		}
	}
	for id := 1; id <= count; id++ {
		name := fmt.Sprint("g", id)
		create := state.NewCreateKeyspaceCommand(name, state.KeyspaceSettings{}, false)
		if id > 1 {
			create = state.NewCreateKeyspaceInGroupCommand(state.GroupID(id), name, state.KeyspaceSettings{}, false)
		}
		r, _, err := n.firstGroupDriver.Propose(t.Context(), create)
		if err := errors.Join(err, r.Err, n.raftGroups.Catalog().AwaitKeyspace(t.Context(), name)); err != nil {
			t.Fatalf("the keyspace %s: %v", name, err)
		}
		putIn(t, n, name, "k", "v")
	}
}

// putIn puts a key into a keyspace.
func putIn(t *testing.T, n *Node, name, key, value string) {
	t.Helper()
	if err := tryPutIn(t, n, name, key, value); err != nil {
		t.Fatalf("put into %s: %v", name, err)
	}
}

func tryPutIn(t *testing.T, n *Node, name, key, value string) error {
	t.Helper()
	return proposeIn(t, n, name, state.KindPut, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
}

// proposeIn applies a command in a keyspace, and returns its error.
func proposeIn(t *testing.T, n *Node, name string, kind state.CommandKind, request proto.Message) error {
	t.Helper()
	body, err := proto.Marshal(request)
	if err != nil {
		t.Fatal(err)
	}
	r, _, err := n.raftGroups.KeyspaceHandle(n.raftGroups.FindKeyspace(name)).Propose(t.Context(), state.Command{Kind: kind, Body: body})
	return errors.Join(err, r.Err)
}

// valueIn returns the value of a key in the named keyspace from this member's local state, or "" if the key
// does not exist.
func valueIn(t *testing.T, n *Node, name, key string) string {
	t.Helper()
	k := n.raftGroups.FindKeyspace(name)
	if k == nil || !k.IsServable() {
		return ""
	}
	r, err := k.KV().Range([]byte(key), nil, mvcc.RangeOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if len(r.KVs) == 0 {
		return ""
	}
	return string(r.KVs[0].Value)
}

// After quorum loss, the operator asks each surviving member for its last log indexes. A restarted member
// rejects the request, but still reports them.
func TestRestartedMemberWithoutQuorumReportsLastIndexes(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	nodes := startReady(t, configs...)
	addGroups(t, nodes[0], 2)
	for _, n := range nodes {
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	n, err := Start(t.Context(), configs[0])
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = n.Stop(context.Background()) }() // Without a quorum, the member may not shut down cleanly.
	member := pb.NewMaintenanceClient(clientFor(t, n, "127.0.0.1").ActiveConnection())
	until(t, "the member tells where the log of group 2 ends", func() bool {
		var header metadata.MD
		_, err := member.Status(t.Context(), &pb.StatusRequest{}, grpc.Header(&header))
		h := n.raftGroups.DriverByID(2)
		if err == nil || h == nil {
			return false
		}
		index, term := h.LastLogPosition()
		return slices.Equal(header.Get("metastore-other-logs"), []string{fmt.Sprintf("2:%d/%d", term, index)})
	})
}
