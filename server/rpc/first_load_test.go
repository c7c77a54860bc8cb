package rpc

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

func TestStartingReplicaIsBackedUpOnlyWithData(t *testing.T) {
	for name, c := range map[string]struct{ hasKey, wasReplica, isBackedUp bool }{
		"never loaded":            {},
		"has its own keys":        {hasKey: true, isBackedUp: true},
		"followed an empty store": {wasReplica: true, isBackedUp: true},
	} {
		b := newMember(t, watch.Options{})
		must[state.FeatureLevel](t)(b.FinishUpgrade(t.Context()))
		s := must[*Server](t)(New(b, Options{Keyspaces: catalogued{oneKeyspace{b: b}}}))
		propose := func(in state.KeyspaceID, c state.Command) {
			t.Helper()
			c.Keyspace = in
			if r, _, err := b.Propose(t.Context(), c); err != nil || r.Err != nil {
				t.Fatal(err, r.Err)
			}
		}
		propose(state.DefaultKeyspace, state.NewCreateKeyspaceCommand("a", state.KeyspaceSettings{}, false))
		for _, id := range []state.KeyspaceID{state.DefaultKeyspace, b.m.KeyspaceByName("a").ID()} {
			if c.hasKey {
				propose(id, state.Command{Kind: state.KindPut, Body: must[[]byte](t)(proto.Marshal(&pb.PutRequest{Key: []byte("k")}))})
			}
			starting := &state.Replication{Phase: state.PhaseStarting, Source: &state.ReplicaSource{}, Cancelable: !c.wasReplica}
			propose(id, state.NewSetReplicationCommand(starting, 0))
		}

		err := s.defaultKeyspace.services.SendSnapshot(
			t.Context(),
			make(chan struct{}, 1),
			always,
			func([]byte, int64) error { return nil },
		)
		if c.isBackedUp && err != nil || !c.isBackedUp && !errors.Is(err, rpcerr.ToGRPC(state.ErrFirstLoad)) {
			t.Errorf("%s: the snapshot returned %v", name, err)
		}
		list, err := admin.NewKeyspacesServer(s.adminOptions()).List(t.Context(), &metastorepb.KeyspaceListRequest{})
		if err != nil || list.Keyspaces[0].Importing == c.isBackedUp {
			t.Errorf("%s: the list is %v, %v", name, list, err)
		}
	}
}
