package state

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
)

// A deleted keyspace is first soft-deleted, so that it can be undeleted for a while. Readers do not find it,
// its name is free and its leases do not expire, but it stays in memory and in the engine. If the keyspace is
// placed in another Raft group, each command in the first group is followed by one there:
//
//	            first group              the keyspace's group
//	delete      KindKeyspaceSoftDelete   KindPlacementSoftDelete
//	undelete    KindKeyspaceUndelete     KindKeyspacePlace
//	purge       KindKeyspacePurge        KindPlacementRemove

// NewSoftDeleteKeyspaceCommand returns the command that soft-deletes a keyspace. The body is the keyspace ID
// (4 bytes), the keyspace's latest revision (8 bytes) and KeyspaceInfo.DeletedAtUnixMillis (8 bytes), all big
// endian.
func NewSoftDeleteKeyspaceCommand(id KeyspaceID, rev int64, now time.Time) Command {
	b := binary.BigEndian.AppendUint64(appendUint32ID(nil, id), uint64(rev))
	return Command{Kind: KindKeyspaceSoftDelete, Body: binary.BigEndian.AppendUint64(b, uint64(now.UnixMilli()))}
}

// NewUndeleteKeyspaceCommand returns the command that undeletes a soft-deleted keyspace under the given name. The body
// is the ID (4 bytes, big endian) and the name.
func NewUndeleteKeyspaceCommand(id KeyspaceID, name string) Command {
	return Command{Kind: KindKeyspaceUndelete, Body: appendString(appendUint32ID(nil, id), name)}
}

// NewSoftDeletePlacementCommand returns the command that soft-deletes a keyspace in the Raft group that
// stores it. i is the keyspace's catalog entry, and at is FirstGroup's applied index when the entry was read.
// The body is that index (8 bytes), the ID (4 bytes) and KeyspaceInfo.DeletedAtUnixMillis (8 bytes), all big
// endian.
func NewSoftDeletePlacementCommand(at uint64, i *KeyspaceInfo) Command {
	b := appendUint32ID(binary.BigEndian.AppendUint64(nil, at), i.ID)
	return Command{Kind: KindPlacementSoftDelete, Body: binary.BigEndian.AppendUint64(b, uint64(i.DeletedAtUnixMillis))}
}

// NewPurgeKeyspaceCommand returns the command that permanently deletes the soft-deleted keyspace with the catalog entry
// i. It has no effect if the keyspace was undeleted and deleted again in the meantime. The body is the ID (4
// bytes) and KeyspaceInfo.DeletedAtUnixMillis (8 bytes), both big endian.
func NewPurgeKeyspaceCommand(i *KeyspaceInfo) Command {
	return Command{Kind: KindKeyspacePurge, Body: binary.BigEndian.AppendUint64(appendUint32ID(nil, i.ID), uint64(i.DeletedAtUnixMillis))}
}

// SoftDeletedKeyspaces returns the soft-deleted keyspaces in order of deletion.
func (m *Machine) SoftDeletedKeyspaces() []*Keyspace {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return slices.SortedFunc(maps.Values(m.catalog.softDeletedByID), func(a, b *Keyspace) int {
		return cmp.Or(cmp.Compare(a.Info().DeletedAtUnixMillis, b.Info().DeletedAtUnixMillis), cmp.Compare(a.id, b.id))
	})
}

// SoftDeletedKeyspaceByID returns the soft-deleted keyspace with the given ID, or nil.
func (m *Machine) SoftDeletedKeyspaceByID(id KeyspaceID) *Keyspace {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.softDeletedByID[id]
}

// SoftDeleteIndex returns the Raft index at which the keyspace was soft-deleted, or 0 if that was before
// startup. Call it only on keyspaces returned by SoftDeletedKeyspaceByID or SoftDeletedKeyspaces.
// UndeleteIndex is the equivalent for an undeletion.
//
// Both can briefly be ahead of AppliedIndexAndTerm. A command that forwards the deletion or undeletion to the
// Raft group that stores the keyspace must therefore carry the higher of the two indexes.
func (k *Keyspace) SoftDeleteIndex() uint64 { return k.softDeleteIndex }
func (k *Keyspace) UndeleteIndex() uint64   { return k.undeleteIndex }

// OriginalKeyspaceID returns the ID that a keyspace was created with, before any move to another Raft group
// changed it. It also works for soft-deleted keyspaces.
func (m *Machine) OriginalKeyspaceID(id KeyspaceID) KeyspaceID {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	for _, k := range []*Keyspace{m.catalog.keyspacesByID[id], m.catalog.softDeletedByID[id]} {
		if k != nil && k.Info().OriginalID != 0 {
			return k.Info().OriginalID
		}
	}
	return id
}

// IsLiveOrSoftDeleted reports whether the keyspace that was created with the ID origin still exists or can be
// undeleted.
func (m *Machine) IsLiveOrSoftDeleted(origin KeyspaceID) bool {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	if m.catalog.findByOriginalID(origin) != nil {
		return true
	}
	for _, k := range m.catalog.softDeletedByID {
		if cmp.Or(k.Info().OriginalID, k.id) == origin {
			return true
		}
	}
	return false
}

// setSoftDeleted replaces the set of soft-deleted keyspaces that readers see. Call it before removing those
// keyspaces from keyspacesByID, so that Machine.IsPermanentlyDeleted always finds each of them in one of the
// two maps.
func (c *keyspaceCatalog) setSoftDeleted(all map[KeyspaceID]*Keyspace) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !maps.Equal(all, c.softDeletedByID) {
		c.softDeletedByID = maps.Clone(all)
		c.changeCount.Add(1)
	}
}

func (a *applier) softDeleteKeyspace(k *Keyspace, d *decoder) error {
	rev := int64(d.readUint64())
	deletedAt := int64(d.readUint64())
	if err := d.checkCommandFullyRead(); err != nil {
		return err
	}
	if k.Stage().IsDuplicate() {
		return ErrKeyspaceNotFound
	}
	a.recordDeletedKeyspace(k, rev)
	if k.Stage() == StageImporting { // no client has used the keyspace yet, so it can be deleted permanently
		a.dropKeyspace(k)
		return nil
	}
	// Abort any move or in-place restore of the keyspace, so that it cannot complete after the keyspace is
	// undeleted.
	if target := a.findReplacementKeyspace(k.id); target != nil {
		a.dropKeyspace(target)
	}
	return a.markKeyspaceSoftDeleted(k, deletedAt)
}

func (a *applier) softDeletePlacement(body []byte) (proto.Message, error) {
	d := decoder{remaining: body}
	at := d.readUint64()
	id := KeyspaceID(d.readUint32())
	deletedAt := int64(d.readUint64())
	if err := d.checkCommandFullyRead(); err != nil {
		return nil, err
	}
	switch {
	case a.machine.group == FirstGroup:
		return nil, ErrMalformedCommand
	case at < a.machine.minPlacementIndex.Load():
		// The command was proposed from an outdated keyspace catalog, and the keyspace may have been
		// undeleted since.
		return nil, ErrStalePlacement
	}
	if k := a.machine.keyspacesByID[id]; k != nil && !k.Stage().IsProvisional() {
		if err := a.markKeyspaceSoftDeleted(k, deletedAt); err != nil {
			return nil, err
		}
	}
	a.raiseMinPlacementIndex(at)
	return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
}

// markKeyspaceSoftDeleted hides a keyspace from readers but keeps all its data.
func (a *applier) markKeyspaceSoftDeleted(k *Keyspace, deletedAt int64) error {
	i, err := k.Info().transition(keyspaceChange{event: eventSoftDelete, deletedAtUnixMillis: deletedAt})
	if err != nil {
		return err
	}
	a.setCatalogEntry(k, i)
	k.softDeleteIndex = a.entryIndex
	if k.leases != nil {
		k.leases.Demote() // stop the lease timers; after an undelete, they restart as on a new leader
	}
	delete(a.machine.keyspacesByID, k.id)
	a.machine.softDeletedByID[k.id] = k
	a.softDeletedKeyspaces = append(a.softDeletedKeyspaces, k)
	return nil
}

func (a *applier) undeleteKeyspace(d *decoder) error {
	id := KeyspaceID(d.readUint32())
	name := string(d.readBytes())
	if err := d.checkCommandFullyRead(); err != nil {
		return err
	}
	if err := CheckKeyspaceName(name); err != nil {
		return err
	}
	k := a.machine.softDeletedByID[id]
	last := a.machine.catalog.deletedByName[name]
	switch {
	case k == nil:
		return ErrKeyspaceNotFound
	case a.findKeyspaceByName(name) != nil:
		return ErrKeyspaceExists
	case last.id != 0 && last.id != id:
		// Another keyspace was the last to use this name, so clients may have seen higher revisions under it.
		return ErrNameUsedByDeletedKeyspace
	}
	oldName := k.Info().Name
	if err := a.markKeyspaceUndeleted(k, name); err != nil {
		return err
	}
	if oldName != name {
		a.preserveOldNameRecord(oldName, id)
	}
	return nil
}

// preserveOldNameRecord preserves the deletion record of a keyspace's old name when the keyspace is undeleted
// under a new name. A future keyspace with the old name needs the record in order to start at a higher
// revision. Records are keyed by keyspace ID, so this one is moved to an unused ID, where deleting the
// keyspace again cannot overwrite it.
func (a *applier) preserveOldNameRecord(name string, id KeyspaceID) {
	c := &a.machine.catalog
	c.mu.Lock()
	defer c.mu.Unlock()
	f, known := c.deletedByName[name]
	if !known || f.id != id {
		return
	}
	a.machine.lastKeyspaceID++
	f.id = a.machine.lastKeyspaceID
	c.deletedByName[name] = f
	putLastKeyspaceID(a.engineBatch, a.keyPrefix, a.machine.lastKeyspaceID)
	a.engineBatch.Delete(engine.MetaSpace, rowKey(a.keyPrefix, deletedNameRowPrefix, uint64(id)))
	putDeletedKeyspaceRecord(a.engineBatch, a.keyPrefix, f)
}

// markKeyspaceUndeleted makes a soft-deleted keyspace available again. All earlier changes to the keyspace
// must already be visible to readers. A Raft entry that undeletes a keyspace therefore starts a new batch,
// and may not also soft-delete the same keyspace.
func (a *applier) markKeyspaceUndeleted(k *Keyspace, name string) error {
	if k.softDeleteIndex == a.entryIndex {
		return ErrKeyspaceMoving
	}
	i, err := k.Info().transition(keyspaceChange{event: eventUndelete})
	if err != nil {
		return err
	}
	i.Name = name
	// Create a new Keyspace instead of reusing k, because other goroutines may already have seen k as
	// deleted.
	undeleted := &Keyspace{
		groupState: k.groupState, id: k.id, keyPrefix: k.keyPrefix, leases: k.leases, permissionChecksByLease: k.permissionChecksByLease,
		tokens: k.tokens, accountedRowBytes: k.accountedRowBytes, undeleteIndex: a.entryIndex,
	}
	undeleted.kv.Store(k.KV())
	undeleted.metadata.Store(k.metadata.Load())
	a.setCatalogEntry(undeleted, i)
	if undeleted.KV() != nil && !undeleted.KV().BackgroundWorkDone() {
		a.machine.queueBackgroundWork(undeleted)
	}
	delete(a.machine.softDeletedByID, k.id)
	a.machine.keyspacesByID[k.id] = undeleted
	a.createdKeyspaces = append(a.createdKeyspaces, undeleted)
	return nil
}

func (a *applier) purgeKeyspace(body []byte) (proto.Message, error) {
	d := decoder{remaining: body}
	k := a.machine.softDeletedByID[KeyspaceID(d.readUint32())]
	deletedAt := int64(d.readUint64())
	if err := d.checkCommandFullyRead(); err != nil {
		return nil, err
	}
	if k == nil || k.Info().DeletedAtUnixMillis != deletedAt {
		return nil, ErrKeyspaceNotFound
	}
	a.dropSoftDeletedKeyspace(k)
	return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
}

// dropSoftDeletedKeyspace permanently deletes a soft-deleted keyspace. Its rows are purged in the background.
func (a *applier) dropSoftDeletedKeyspace(k *Keyspace) {
	delete(a.machine.softDeletedByID, k.id)
	a.stageKeyspacePurge(k.id)
	a.purgedKeyspaces = append(a.purgedKeyspaces, k)
}
