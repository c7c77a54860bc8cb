package changefeed

import (
	"context"

	"metastore.io/metastore/server/store/state"
)

// KeyspaceCatalog lists a member's keyspaces, except the default one. See rpc.Keyspaces for the methods. The member
// keeps applying entries between calls.
type KeyspaceCatalog interface {
	Keyspaces() []*state.Keyspace
	FindKeyspace(name string) *state.Keyspace
	CatalogEntry(k *state.Keyspace) *state.KeyspaceInfo
	OriginalKeyspaceID(id state.KeyspaceID) state.KeyspaceID
}

// ReadBarrierFunc blocks until the member has applied all acknowledged writes of a ready keyspace.
type ReadBarrierFunc func(ctx context.Context, k *state.Keyspace) error

// ListKeyspaceSources returns the default keyspace and all other keyspaces, once the member has applied all their
// acknowledged writes. The caller must have passed a read barrier on the default keyspace. A nil catalog has
// no keyspaces.
func ListKeyspaceSources(ctx context.Context, defaultKeyspace *state.Keyspace, catalog KeyspaceCatalog, barrier ReadBarrierFunc) ([]KeyspaceSource, error) {
	all := []KeyspaceSource{{Name: DefaultKeyspaceName, Keyspace: defaultKeyspace}}
	if catalog == nil {
		return all, nil
	}
	synced, listed := map[state.GroupID]bool{state.FirstGroup: true}, map[state.KeyspaceID]bool{}
	for _, k := range catalog.Keyspaces() {
		i, ready := catalog.CatalogEntry(k), k.IsServable()
		source := KeyspaceSource{OriginalID: catalog.OriginalKeyspaceID(k.ID()), Name: i.Name, Settings: i.Settings}
		if ready && !synced[k.Group()] {
			if err := barrier(ctx, k); err != nil {
				return nil, err
			}
		}
		switch {
		case catalog.FindKeyspace(i.Name) != k:
			// A snapshot, a move or a restore has replaced the keyspace in the meantime. Its origin may be
			// wrong, and the barrier may have followed it to another group.
		case i.Importing:
			continue
		case ready && !listed[source.OriginalID]: // while a move completes, the list has both the source and the target
			source.Keyspace, synced[k.Group()] = k, true
		}
		all, listed[source.OriginalID] = append(all, source), true
	}
	return all, nil
}
