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

// SoftDeleteKeyspace returns the command that soft-deletes a keyspace. The body is the ID (4 bytes), the
// latest revision for Keyspace.RevisionBumpChunk (8 bytes) and KeyspaceInfo.DeletedAtUnixMillis (8 bytes),
// all big endian.
func SoftDeleteKeyspace(id KeyspaceID, rev int64, now time.Time) Command {
	b := binary.BigEndian.AppendUint64(appendID(nil, id), uint64(rev))
	return Command{Kind: KindKeyspaceSoftDelete, Body: binary.BigEndian.AppendUint64(b, uint64(now.UnixMilli()))}
}

// UndeleteKeyspace returns the command that undeletes a soft-deleted keyspace under the given name. The body
// is the ID (4 bytes, big endian) and the name.
func UndeleteKeyspace(id KeyspaceID, name string) Command {
	return Command{Kind: KindKeyspaceUndelete, Body: appendString(appendID(nil, id), name)}
}

// SoftDeletePlacement returns the command that soft-deletes a keyspace in the Raft group that stores it. i is
// the first group's catalog entry, read at applied index at. The body is at (8 bytes), the ID (4 bytes) and
// KeyspaceInfo.DeletedAtUnixMillis (8 bytes), all big endian.
func SoftDeletePlacement(at uint64, i *KeyspaceInfo) Command {
	b := appendID(binary.BigEndian.AppendUint64(nil, at), i.ID)
	return Command{Kind: KindPlacementSoftDelete, Body: binary.BigEndian.AppendUint64(b, uint64(i.DeletedAt))}
}

// PurgeKeyspace returns the command that permanently deletes the soft-deleted keyspace with the catalog entry
// i. It has no effect if the keyspace was undeleted and deleted again in the meantime. The body is the ID (4
// bytes) and KeyspaceInfo.DeletedAtUnixMillis (8 bytes), both big endian.
func PurgeKeyspace(i *KeyspaceInfo) Command {
	return Command{Kind: KindKeyspacePurge, Body: binary.BigEndian.AppendUint64(appendID(nil, i.ID), uint64(i.DeletedAt))}
}

// SoftDeleted returns the soft-deleted keyspaces in order of deletion.
func (m *Machine) SoftDeleted() []*Keyspace {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return slices.SortedFunc(maps.Values(m.catalog.softDeleted), func(a, b *Keyspace) int {
		return cmp.Or(cmp.Compare(a.Info().DeletedAt, b.Info().DeletedAt), cmp.Compare(a.id, b.id))
	})
}

// FindSoftDeleted returns the soft-deleted keyspace with the given ID, or nil.
func (m *Machine) FindSoftDeleted(id KeyspaceID) *Keyspace {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.softDeleted[id]
}

// SoftDeleteIndex returns the Raft index at which the keyspace was soft-deleted. Call it only on keyspaces
// returned by FindSoftDeleted or SoftDeleted. UndeleteIndex returns the index at which the keyspace was
// undeleted. Both return 0 if that happened before startup.
//
// Readers see these changes slightly before Applied reaches their index. A command that propagates the change
// to the keyspace's own group must therefore carry the higher of the two indexes.
func (k *Keyspace) SoftDeleteIndex() uint64 { return k.softDeleteIndex }
func (k *Keyspace) UndeleteIndex() uint64   { return k.undeleteIndex }

// OriginOf returns the ID that a keyspace had before its first move, even if it is soft-deleted.
func (m *Machine) OriginOf(id KeyspaceID) KeyspaceID {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	for _, k := range []*Keyspace{m.catalog.ids[id], m.catalog.softDeleted[id]} {
		if k != nil && k.Info().Origin != 0 {
			return k.Info().Origin
		}
	}
	return id
}

// IsLiveOrSoftDeleted reports whether the keyspace whose original ID is origin exists or can be undeleted.
func (m *Machine) IsLiveOrSoftDeleted(origin KeyspaceID) bool {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	if m.catalog.findByOrigin(origin) != nil {
		return true
	}
	for _, k := range m.catalog.softDeleted {
		if cmp.Or(k.Info().Origin, k.id) == origin {
			return true
		}
	}
	return false
}

// setSoftDeleted publishes the soft-deleted keyspaces. It must run before they are removed from
// keyspacesByID, so that Machine.IsPermanentlyDeleted always finds them in one of the two maps.
func (c *catalog) setSoftDeleted(all map[KeyspaceID]*Keyspace) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !maps.Equal(all, c.softDeleted) {
		c.softDeleted = maps.Clone(all)
		c.changes.Add(1)
	}
}

func (a *applier) softDeleteKeyspace(k *Keyspace, d *decoder) error {
	rev, deletedAt := int64(d.uint64()), int64(d.uint64())
	if err := d.endCommand(); err != nil {
		return err
	}
	if k.Info().Replaces != 0 { // the keyspace has moved and has a new ID
		return ErrKeyspaceNotFound
	}
	a.recordDeletedName(k, rev)
	if k.Info().Importing { // no client has used it, so there is nothing to retain
		a.dropKeyspace(k)
		return nil
	}
	// Abort any move or in-place restore of the keyspace, so that it cannot complete after the keyspace is
	// undeleted.
	if target := a.targetOf(k.id); target != nil {
		a.dropKeyspace(target)
	}
	a.softDelete(k, deletedAt)
	return nil
}

func (a *applier) softDeletePlacement(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	at, id, deletedAt := d.uint64(), KeyspaceID(d.uint32()), int64(d.uint64())
	if err := d.endCommand(); err != nil {
		return nil, err
	}
	switch {
	case a.m.group == FirstGroup:
		return nil, ErrMalformed
	case at < a.m.placementFence.Load(): // the keyspace may have been undeleted since
		return nil, ErrStalePlacement
	}
	if k := a.m.byID[id]; k != nil && a.m.importing[id] == nil {
		a.softDelete(k, deletedAt)
	}
	a.raisePlacementFence(at)
	return &pb.StatusResponse{Header: a.header()}, nil
}

// softDelete hides a keyspace from readers but keeps all its data.
func (a *applier) softDelete(k *Keyspace, deletedAt int64) {
	i := *k.Info()
	i.DeletedAt, i.FrozenFor = max(deletedAt, 1), 0
	k.info.Store(&i)
	k.softDeleteIndex = a.index
	if k.leases != nil {
		k.leases.Demote() // after an undelete, the leader gives each lease its full TTL again
	}
	delete(a.m.byID, k.id)
	a.m.softDeleted[k.id] = k
	putKeyspace(a.batch, a.prefix, &i)
	a.softDeleted = append(a.softDeleted, k)
}

func (a *applier) undeleteKeyspace(d *decoder) error {
	id, name := KeyspaceID(d.uint32()), string(d.bytes())
	if err := d.endCommand(); err != nil {
		return err
	}
	if err := CheckKeyspaceName(name); err != nil {
		return err
	}
	k, last := a.m.softDeleted[id], a.m.catalog.deletedNames[name]
	switch {
	case k == nil:
		return ErrKeyspaceNotFound
	case a.findByName(name) != nil:
		return ErrKeyspaceExists
	case last.id != 0 && last.id != id: // clients of this name may have seen later revisions
		return ErrFormerName
	}
	oldName := k.Info().Name
	if err := a.undelete(k, name); err != nil {
		return err
	}
	if oldName != name {
		a.detachDeletedName(oldName, id)
	}
	return nil
}

// detachDeletedName keeps the record of a name after its keyspace was undeleted under another name, because a
// new keyspace with the old name must still continue after its revisions. The row moves to a fresh ID,
// because the keyspace may be deleted again.
func (a *applier) detachDeletedName(name string, id KeyspaceID) {
	c := &a.m.catalog
	c.mu.Lock()
	defer c.mu.Unlock()
	f, known := c.deletedNames[name]
	if !known || f.id != id {
		return
	}
	a.m.lastID++
	f.id = a.m.lastID
	c.deletedNames[name] = f
	putLastKeyspaceID(a.batch, a.prefix, a.m.lastID)
	a.batch.Delete(engine.Meta, rowKey(a.prefix, rowKeyspaceFormer, uint64(id)))
	putDeletedName(a.batch, a.prefix, f)
}

// undelete makes a soft-deleted keyspace available again. Everything that was applied to the keyspace must
// already be published, so an entry with such a command starts a new batch and must not also soft-delete the
// same keyspace.
func (a *applier) undelete(k *Keyspace, name string) error {
	if k.softDeleteIndex == a.index {
		return ErrKeyspaceMoving
	}
	i := *k.Info()
	i.Name, i.DeletedAt = name, 0
	undeleted := &Keyspace{ // a new value, because holders of k consider it deleted
		groupState: k.groupState, id: k.id, prefix: k.prefix, kv: k.kv, leases: k.leases, leasePermissions: k.leasePermissions,
		tokens: k.tokens, countedBytes: k.countedBytes, undeleteIndex: a.index,
	}
	undeleted.meta.Store(k.meta.Load())
	undeleted.info.Store(&i)
	if undeleted.kv != nil && !undeleted.kv.BackgroundWorkDone() {
		a.m.queueBackgroundWork(undeleted)
	}
	delete(a.m.softDeleted, k.id)
	a.m.byID[k.id] = undeleted
	putKeyspace(a.batch, a.prefix, &i)
	a.created = append(a.created, undeleted)
	return nil
}

func (a *applier) purgeKeyspace(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	k, deletedAt := a.m.softDeleted[KeyspaceID(d.uint32())], int64(d.uint64())
	if err := d.endCommand(); err != nil {
		return nil, err
	}
	if k == nil || k.Info().DeletedAt != deletedAt {
		return nil, ErrKeyspaceNotFound
	}
	a.dropSoftDeleted(k)
	return &pb.StatusResponse{Header: a.header()}, nil
}

// dropSoftDeletedKeyspace permanently deletes a soft-deleted keyspace. Its rows are purged in the background.
func (a *applier) dropSoftDeleted(k *Keyspace) {
	delete(a.m.softDeleted, k.id)
	a.stagePurge(k.id)
	a.purged = append(a.purged, k)
}
