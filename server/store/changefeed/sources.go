package changefeed

import (
	"context"

	"metastore.io/metastore/server/store/state"
)

// KeyspaceCatalog lists a member's keyspaces, except the default one. The set of keyspaces may change between
// calls. See rpc.Keyspaces for a description of each method.
type KeyspaceCatalog interface {
	Keyspaces() []*state.Keyspace
	FindKeyspace(name string) *state.Keyspace
	CatalogEntry(k *state.Keyspace) *state.KeyspaceInfo
	OriginalKeyspaceID(id state.KeyspaceID) state.KeyspaceID
}

// ReadBarrierFunc blocks until the local member has applied all acknowledged writes to keyspace k, as for a
// linearizable read. k must be servable; see state.Keyspace.IsServable.
type ReadBarrierFunc func(ctx context.Context, k *state.Keyspace) error

// ListKeyspaceSources returns all keyspaces, after waiting until this member has applied their acknowledged
// writes. It does not wait for the default keyspace, for which the caller must already have performed a
// linearizable read. If catalog is nil, only the default keyspace is returned. Imports and replicas in their first
// load are left out, because they would look empty.
func ListKeyspaceSources(
	ctx context.Context, defaultKeyspace *state.Keyspace, catalog KeyspaceCatalog, barrier ReadBarrierFunc,
) ([]KeyspaceSource, error) {
	if defaultKeyspace.IsFirstLoad() {
		return nil, state.ErrFirstLoad
	}
	all := []KeyspaceSource{{Name: DefaultKeyspaceName, Keyspace: defaultKeyspace}}
	if catalog == nil {
		return all, nil
	}
	synced := map[state.GroupID]bool{state.FirstGroup: true}
	listed := map[state.KeyspaceID]bool{}
	for _, k := range catalog.Keyspaces() {
		i := catalog.CatalogEntry(k)
		ready := k.IsServable()
		source := KeyspaceSource{OriginalID: catalog.OriginalKeyspaceID(k.ID()), Name: i.Name, Settings: i.Settings}
		if ready && !synced[k.Group()] {
			if err := barrier(ctx, k); err != nil {
				return nil, err
			}
		}
		switch {
		case catalog.FindKeyspace(i.Name) != k:
			// k is stale: a Raft snapshot, a keyspace move or a restore has replaced it since it was listed.
			// Leave source.Keyspace nil so that it is not read, because both its original ID and the read
			// barrier may be out of date.
		case i.Stage().IsFilling(), k.IsFirstLoad():
			continue
		case ready && !listed[source.OriginalID]:
			// At the end of a move between Raft groups, the keyspace is listed twice, once in each group.
			// Read only the first copy.
			source.Keyspace = k
			synced[k.Group()] = true
		}
		all = append(all, source)
		listed[source.OriginalID] = true
	}
	return all, nil
}
