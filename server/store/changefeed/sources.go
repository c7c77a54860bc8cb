package changefeed

import (
	"context"

	"metastore.io/metastore/server/store/state"
)

// Catalog has the keyspaces of a member, except for the default one. See rpc.Keyspaces for the methods. The
// member goes on applying entries between two calls.
type Catalog interface {
	Keyspaces() []*state.Keyspace
	Find(name string) *state.Keyspace
	InfoOf(k *state.Keyspace) *state.KeyspaceInfo
	Origin(id state.KeyspaceID) state.KeyspaceID
}

// Barrier returns when the member has all acknowledged writes of a keyspace that is Ready.
type Barrier func(ctx context.Context, k *state.Keyspace) error

// Sources returns the default keyspace and all others, when the member has all that they have
// acknowledged. The caller has passed a read barrier of the default keyspace. A nil catalogue has no keyspaces.
func Sources(ctx context.Context, own *state.Keyspace, catalog Catalog, barrier Barrier) ([]Source, error) {
	all := []Source{{Name: DefaultName, Keyspace: own}}
	if catalog == nil {
		return all, nil
	}
	current, listed := map[state.GroupID]bool{state.FirstGroup: true}, map[state.KeyspaceID]bool{}
	for _, k := range catalog.Keyspaces() {
		i, ready := catalog.InfoOf(k), k.Ready()
		source := Source{Origin: catalog.Origin(k.ID()), Name: i.Name, Settings: i.Settings}
		if ready && !current[k.Group()] {
			if err := barrier(ctx, k); err != nil {
				return nil, err
			}
		}
		switch {
		case catalog.Find(i.Name) != k:
			// A snapshot, a move or a restore has replaced it meanwhile. So its origin may be wrong, and the barrier
			// may have followed it to another group.
		case i.Filling:
			continue
		case ready && !listed[source.Origin]: // the list has both places while a move ends
			source.Keyspace, current[k.Group()] = k, true
		}
		all, listed[source.Origin] = append(all, source), true
	}
	return all, nil
}
