package changefeed

import (
	"context"

	"metastore.io/metastore/server/store/state"
)

// Catalog lists a member's keyspaces, except the default one. See rpc.Keyspaces for the methods. The member
// keeps applying entries between calls.
type Catalog interface {
	Keyspaces() []*state.Keyspace
	Find(name string) *state.Keyspace
	InfoOf(k *state.Keyspace) *state.KeyspaceInfo
	Origin(id state.KeyspaceID) state.KeyspaceID
}

// Barrier blocks until the member has applied all acknowledged writes of a ready keyspace.
type Barrier func(ctx context.Context, k *state.Keyspace) error

// Sources returns the default keyspace and all other keyspaces, once the member has applied all their
// acknowledged writes. The caller must have passed a read barrier on the default keyspace. A nil catalog has
// no keyspaces.
func Sources(ctx context.Context, defaultKeyspace *state.Keyspace, catalog Catalog, barrier Barrier) ([]Source, error) {
	all := []Source{{Name: DefaultName, Keyspace: defaultKeyspace}}
	if catalog == nil {
		return all, nil
	}
	synced, listed := map[state.GroupID]bool{state.FirstGroup: true}, map[state.KeyspaceID]bool{}
	for _, k := range catalog.Keyspaces() {
		i, ready := catalog.InfoOf(k), k.Ready()
		source := Source{Origin: catalog.Origin(k.ID()), Name: i.Name, Settings: i.Settings}
		if ready && !synced[k.Group()] {
			if err := barrier(ctx, k); err != nil {
				return nil, err
			}
		}
		switch {
		case catalog.Find(i.Name) != k:
			// A snapshot, a move or a restore has replaced the keyspace in the meantime. Its origin may be
			// wrong, and the barrier may have followed it to another group.
		case i.Importing:
			continue
		case ready && !listed[source.Origin]: // while a move completes, the list has both the source and the target
			source.Keyspace, synced[k.Group()] = k, true
		}
		all, listed[source.Origin] = append(all, source), true
	}
	return all, nil
}
