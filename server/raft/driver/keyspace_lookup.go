package driver

import "metastore.io/metastore/server/store/state"

// Machine returns the state machine of the first group, which holds the keyspace catalog.
func (g *Groups) Machine() *state.Machine { return g.FirstDriver().Machine() }

// FindKeyspace returns the keyspace with the given name, or nil if this member does not know it. The result
// cannot serve requests (see state.Keyspace.IsServable) while the keyspace is being imported, or until this
// member has applied its creation in the Raft group that stores it.
func (g *Groups) FindKeyspace(name string) *state.Keyspace {
	return g.lookupKeyspaceInOwningGroup(g.Machine().KeyspaceByName(name))
}

// Keyspaces lists all keyspaces except the default one. As with FindKeyspace, some of them may not be able to
// serve requests yet.
func (g *Groups) Keyspaces() []*state.Keyspace {
	var all []*state.Keyspace
	for _, k := range g.Machine().Keyspaces() {
		// Skip the temporary duplicates that exist while a keyspace moves between Raft groups: the unfinished
		// new copy, and the old copy that is not removed yet.
		if !k.Stage().IsDuplicate() {
			all = append(all, g.lookupKeyspaceInOwningGroup(k))
		}
	}
	return all
}

// lookupKeyspaceInOwningGroup takes a keyspace's entry in the cluster-wide catalog, and returns the keyspace from
// the Raft group that stores its keys. It returns k itself if that group does not have the keyspace on this
// member yet.
func (g *Groups) lookupKeyspaceInOwningGroup(k *state.Keyspace) *state.Keyspace {
	if k == nil || k.Info().Group == 0 || k.Stage().IsFilling() {
		return k
	}
	if d := g.driverForKeyspace(k); d != nil {
		if stored := d.stateMachine.Load().KeyspaceByID(k.ID()); stored != nil {
			return stored
		}
	}
	return k
}

// CatalogEntry returns the metadata that the cluster's keyspace catalog holds for keyspace k.
func (g *Groups) CatalogEntry(k *state.Keyspace) *state.KeyspaceInfo {
	if c := g.Machine().KeyspaceByID(k.ID()); c != nil {
		return c.Info()
	}
	return k.Info()
}

// driverForKeyspace returns the driver of the group that stores a keyspace, or nil if this member has not opened that
// group yet.
func (g *Groups) driverForKeyspace(k *state.Keyspace) *Driver {
	if group := k.Info().Group; group != 0 {
		return g.DriverByID(group)
	}
	return g.DriverByID(k.Group())
}
