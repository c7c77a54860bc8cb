package state

import (
	"cmp"
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// An in-place restore works like a keyspace move (see move.go), except that the target is in the same Raft
// group and its rows are imported from a backup.

// NewRestoreKeyspaceCommand returns the command that creates the target of an in-place restore. The body is the ID of
// the keyspace to restore (4 bytes, big endian).
func NewRestoreKeyspaceCommand(id KeyspaceID) Command {
	return Command{Kind: KindKeyspaceRestore, Body: appendUint32ID(nil, id)}
}

// IsRestoreTarget reports whether k is the target of an in-place restore.
func (m *Machine) IsRestoreTarget(k *Keyspace) bool {
	i := k.Info()
	if s := i.Stage(); s != StageCopyFilling && s != StageCopyFilled {
		return false
	}
	source := m.KeyspaceByID(i.ReplacesID)
	return source != nil && source.Info().Group == i.Group
}

func (a *applier) restoreKeyspace(body []byte) (proto.Message, error) {
	d := decoder{remaining: body}
	source := a.machine.keyspacesByID[KeyspaceID(d.readUint32())]
	if err := d.checkCommandFullyRead(); err != nil {
		return nil, err
	}
	if err := a.checkReplaceable(source); err != nil {
		return nil, err
	}
	return a.addReplacementKeyspace(source, source.Info().Group)
}

// RevisionSafetyMargin is added to the last known revision of a deleted or replaced keyspace to get a
// revision that no client has seen. It exceeds the number of writes that can plausibly happen between reading
// that revision and the deletion or replacement.
const RevisionSafetyMargin = 1 << 20

// RevisionBumpChunk returns an import chunk that raises the keyspace's revision above rev and marks all
// earlier revisions as compacted. It is the last chunk of an import that replaces an earlier keyspace, and
// forces that keyspace's clients to relist. In an in-place restore, replaced is that keyspace, which must be frozen,
// and the chunk also records the bump for its replicas. Otherwise, replaced is nil.
func (k *Keyspace) RevisionBumpChunk(rev int64, replaced *Keyspace) (ImportChunk, error) {
	compacted, err := mvcc.ReadCompactionState(k.engine, k.keyPrefix)
	if err != nil {
		return ImportChunk{}, err
	}
	compacted.ScheduledRev = max(compacted.ScheduledRev, rev+RevisionSafetyMargin)
	b := engine.NewBatch()
	compacted.WriteToBatch(b, k.keyPrefix)
	if replaced != nil {
		if err := replaced.KV().RecordBump(b, k.keyPrefix, compacted.ScheduledRev); err != nil {
			return ImportChunk{}, err
		}
	}
	rows, err := MetadataRowsFromBatch(b)
	return ImportChunk{MetadataRows: rows}, err
}

// maxDeletedKeyspaceNames limits how many names of deleted keyspaces the catalog remembers. The oldest deletion is
// evicted first.
const maxDeletedKeyspaceNames = 10_000

// deletedKeyspaceRecord remembers a deleted keyspace, so that a new keyspace with the same name can start at
// a higher revision.
type deletedKeyspaceRecord struct {
	id   KeyspaceID
	name string
	// lastRev is the latest revision observed before the deletion.
	lastRev int64
	// deletionRaftIndex is the Raft index of the deletion.
	deletionRaftIndex uint64
}

// deletedKeyspacesByName maps each name to the last keyspace that was deleted under it.
type deletedKeyspacesByName map[string]deletedKeyspaceRecord

func (n deletedKeyspacesByName) withRecord(f deletedKeyspaceRecord) deletedKeyspacesByName {
	if n == nil {
		n = deletedKeyspacesByName{}
	}
	n[f.name] = f
	return n
}

// oldest returns the record of the earliest deletion.
func (n deletedKeyspacesByName) oldest() (oldest deletedKeyspaceRecord) {
	for _, f := range n {
		if oldest.id == 0 || cmp.Or(cmp.Compare(f.deletionRaftIndex, oldest.deletionRaftIndex), cmp.Compare(f.id, oldest.id)) < 0 {
			oldest = f
		}
	}
	return oldest
}

// PreRestoreMaxRev returns the highest revision that clients may have seen, in any keyspace, before the
// cluster was restored from a backup or a new cluster was forced. It returns 0 if neither has bumped the
// revisions.
func (m *Machine) PreRestoreMaxRev() int64 { return m.preRestoreMaxRev }

// LastRevOfDeletedKeyspace returns the latest revision of the last keyspace that was deleted under name, or 0 if there was
// none or its record was evicted.
func (m *Machine) LastRevOfDeletedKeyspace(name string) int64 {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.deletedByName[name].lastRev
}

// LastDeletion is like LastRevOfDeletedKeyspace, but also returns an ID that is at least that keyspace's.
func (m *Machine) LastDeletion(name string) (id KeyspaceID, rev int64) {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	record := m.catalog.deletedByName[name]
	return record.id, record.lastRev
}

// LastKeyspaceDeletionIndex returns the Raft index of the latest keyspace deletion, or 0 if none is recorded.
// Undeleting the keyspace does not reset it.
func (m *Machine) LastKeyspaceDeletionIndex() uint64 {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.lastDeletionIndex
}

// NewDeleteKeyspaceAtRevCommand returns the command that deletes a keyspace and records its latest revision,
// so that a new keyspace with the same name can start at a higher one. The body is the keyspace ID (4 bytes)
// and the revision (8 bytes), both big endian.
func NewDeleteKeyspaceAtRevCommand(id KeyspaceID, rev int64) Command {
	return Command{Kind: KindKeyspaceDeleteAtRev, Body: binary.BigEndian.AppendUint64(appendUint32ID(nil, id), uint64(rev))}
}

func (a *applier) deleteKeyspaceAtRev(k *Keyspace, d *decoder) error {
	rev := int64(d.readUint64())
	if err := a.deleteKeyspace(k, d); err != nil {
		return err
	}
	a.recordDeletedKeyspace(k, rev)
	return nil
}

// recordDeletedKeyspace records the name and latest revision of a keyspace that is being deleted.
func (a *applier) recordDeletedKeyspace(k *Keyspace, rev int64) {
	f := deletedKeyspaceRecord{id: k.id, name: k.Info().Name, lastRev: rev, deletionRaftIndex: a.entryIndex}
	c := &a.machine.catalog
	c.mu.Lock()
	defer c.mu.Unlock()
	evicted := c.deletedByName[f.name]
	if evicted.id == 0 && len(c.deletedByName) >= maxDeletedKeyspaceNames {
		evicted = c.deletedByName.oldest()
	}
	if evicted.id != 0 {
		delete(c.deletedByName, evicted.name)
		a.engineBatch.Delete(engine.MetaSpace, rowKey(a.keyPrefix, deletedNameRowPrefix, uint64(evicted.id)))
	}
	c.deletedByName = c.deletedByName.withRecord(f)
	c.lastDeletionIndex = a.entryIndex
	putDeletedKeyspaceRecord(a.engineBatch, a.keyPrefix, f)
}

func putDeletedKeyspaceRecord(b *engine.Batch, prefix engine.KeyPrefix, f deletedKeyspaceRecord) {
	v := binary.BigEndian.AppendUint64([]byte{rowFormatVersion}, uint64(f.lastRev))
	v = binary.BigEndian.AppendUint64(v, f.deletionRaftIndex)
	b.Put(engine.MetaSpace, rowKey(prefix, deletedNameRowPrefix, uint64(f.id)), appendString(v, f.name))
}
