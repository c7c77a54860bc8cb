package changefeed

import (
	"context"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

// replacedCatalog lists a keyspace, and has forgotten it by the next call.
type replacedCatalog struct{ listed *state.Keyspace }

func (c replacedCatalog) Keyspaces() []*state.Keyspace                          { return []*state.Keyspace{c.listed} }
func (replacedCatalog) FindKeyspace(string) *state.Keyspace                     { return nil }
func (replacedCatalog) CatalogEntry(k *state.Keyspace) *state.KeyspaceInfo      { return k.Info() }
func (replacedCatalog) OriginalKeyspaceID(id state.KeyspaceID) state.KeyspaceID { return id }

// If a keyspace moves during a request, the member can no longer look up its original ID. The keyspace must
// not be reported as deleted.
func TestReplacedKeyspaceIsNotDeleted(t *testing.T) {
	const originalID = 65536
	m := newMember(t)
	read := func(catalog KeyspaceCatalog) *metastorepb.ChangesResponse {
		sources, err := ListKeyspaceSources(t.Context(), m.Keyspace, catalog, func(context.Context, *state.Keyspace) error { return nil })
		m.must(err)
		request := &metastorepb.ChangesRequest{ClusterId: 7, Positions: []*metastorepb.ChangesPosition{{Origin: originalID}}}
		r, err := ReadChanges(sources, request, ReadOptions{ClusterID: 7, MaxResponseBytes: 1000})
		m.must(err)
		return r
	}
	if r := read(replacedCatalog{newMember(t).Keyspace}); len(r.Deleted) > 0 || !r.More {
		t.Errorf("while a keyspace is replaced: deleted %v, more %v; want none, and more", r.Deleted, r.More)
	}
	if r := read(nil); !slices.Equal(r.Deleted, []uint32{originalID}) || r.More {
		t.Errorf("without keyspaces: deleted %v, more %v; want %d, and no more", r.Deleted, r.More, originalID)
	}
}

// A request has found its sources and is queued. Meanwhile, the rows of one source are removed.
func TestKeyspaceIsRemovedDuringACall(t *testing.T) {
	m := newMember(t)
	m.apply(state.NewCreateKeyspaceCommand("one", state.KeyspaceSettings{}, false))
	k := m.KeyspaceByName("one")
	body, err := proto.Marshal(&pb.PutRequest{Key: []byte("a")})
	m.must(err)
	m.apply(state.Command{Kind: state.KindPut, Keyspace: k.ID(), Body: body})
	m.apply(state.NewDeleteKeyspaceCommand(k.ID()))
	for more := true; more; {
		more, err = m.BackgroundStep(1000, nil)
		m.must(err)
	}
	r, err := ReadChanges([]KeyspaceSource{{OriginalID: k.ID(), Name: "one", Keyspace: k}}, &metastorepb.ChangesRequest{ClusterId: 7}, ReadOptions{ClusterID: 7, MaxResponseBytes: 1000})
	if err != nil || !r.More || len(r.Keyspaces) > 0 {
		t.Errorf("got %v, %v; want an answer without keyspaces that promises more", r, err)
	}
}
