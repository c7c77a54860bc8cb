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

// RestoreKeyspace returns the command that creates the target of an in-place restore. The body is the ID of
// the keyspace to restore (4 bytes, big endian).
func RestoreKeyspace(id KeyspaceID) Command {
	return Command{Kind: KindKeyspaceRestore, Body: appendID(nil, id)}
}

// IsRestoreTarget reports whether k is the target of an in-place restore.
func (m *Machine) IsRestoreTarget(k *Keyspace) bool {
	i := k.Info()
	if i.Replaces == 0 || i.Replaces == i.ID { // k is not a target, or is a source that has been replaced
		return false
	}
	source := m.FindID(i.Replaces)
	return source != nil && source.Info().Group == i.Group
}

func (a *applier) restoreKeyspace(body []byte) (proto.Message, error) {
	if err := a.auth.CheckAdmin(a.caller); err != nil {
		return nil, err
	}
	d := decoder{b: body}
	source := a.m.byID[KeyspaceID(d.uint32())]
	if err := d.endCommand(); err != nil {
		return nil, err
	}
	if source == nil || source.Info().Replaces != 0 {
		return nil, ErrKeyspaceNotFound
	}
	if source.Info().Importing || a.targetOf(source.id) != nil {
		return nil, ErrKeyspaceMoving
	}
	return a.addTarget(source, source.Info().Group)
}

// RevisionGap exceeds the number of revisions that a keyspace can plausibly create between a reading of its
// latest revision and its deletion or replacement.
const RevisionGap = 1 << 20

// RevisionBumpChunk returns the final chunk of an import that replaces a keyspace whose clients may have seen
// revisions up to rev. The chunk marks all those revisions as compacted, which forces the clients to relist.
func (k *Keyspace) RevisionBumpChunk(rev int64) (ImportChunk, error) {
	compacted, err := mvcc.ReadCompaction(k.engine, k.prefix)
	if err != nil {
		return ImportChunk{}, err
	}
	compacted.Scheduled = max(compacted.Scheduled, rev+RevisionGap)
	b := engine.NewBatch()
	compacted.Stage(b, k.prefix)
	rows, err := MetaRows(b)
	return ImportChunk{Meta: rows}, err
}

// maxDeletedNames limits how many names of deleted keyspaces the catalog remembers. The oldest deletion is
// evicted first.
const maxDeletedNames = 10_000

// deletedName is the catalog's record of a deleted keyspace.
type deletedName struct {
	id   KeyspaceID
	name string
	// rev is the latest revision observed before the deletion.
	rev int64
	// deleteIndex is the Raft index of the deletion.
	deleteIndex uint64
}

// deletedNames maps each name to the last keyspace that was deleted under it.
type deletedNames map[string]deletedName

func (n deletedNames) with(f deletedName) deletedNames {
	if n == nil {
		n = deletedNames{}
	}
	n[f.name] = f
	return n
}

// oldest returns the record of the earliest deletion.
func (n deletedNames) oldest() (oldest deletedName) {
	for _, f := range n {
		if oldest.id == 0 || cmp.Or(cmp.Compare(f.deleteIndex, oldest.deleteIndex), cmp.Compare(f.id, oldest.id)) < 0 {
			oldest = f
		}
	}
	return oldest
}

// LowestRev returns the highest revision that clients may have seen, in any keyspace, before the cluster was
// restored. It returns 0 if the cluster has no such clients.
func (m *Machine) LowestRev() int64 { return m.lowestRev }

// FormerRev returns the latest revision of the last keyspace that was deleted under name, or 0 if there was
// none or its record was evicted.
func (m *Machine) FormerRev(name string) int64 {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.deletedNames[name].rev
}

// LastDeletion returns the Raft index of the latest keyspace deletion, or 0 if none is recorded. Undeleting
// the keyspace does not reset it.
func (m *Machine) LastDeletion() uint64 {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.lastDeletion
}

// DeleteKeyspaceAtRev returns the command that deletes a keyspace and records its latest revision for
// Keyspace.RevisionBumpChunk. The body is the ID (4 bytes) and the revision (8 bytes), both big endian.
func DeleteKeyspaceAtRev(id KeyspaceID, rev int64) Command {
	return Command{Kind: KindKeyspaceDeleteAtRev, Body: binary.BigEndian.AppendUint64(appendID(nil, id), uint64(rev))}
}

func (a *applier) deleteKeyspaceAtRev(k *Keyspace, d *decoder) error {
	rev := int64(d.uint64())
	if err := a.deleteKeyspace(k, d); err != nil {
		return err
	}
	a.recordDeletedName(k, rev)
	return nil
}

// recordDeletedName records the name and latest revision of a keyspace that is being deleted.
func (a *applier) recordDeletedName(k *Keyspace, rev int64) {
	f := deletedName{id: k.id, name: k.Info().Name, rev: rev, deleteIndex: a.index}
	c := &a.m.catalog
	c.mu.Lock()
	defer c.mu.Unlock()
	evicted := c.deletedNames[f.name]
	if evicted.id == 0 && len(c.deletedNames) >= maxDeletedNames {
		evicted = c.deletedNames.oldest()
	}
	if evicted.id != 0 {
		delete(c.deletedNames, evicted.name)
		a.batch.Delete(engine.Meta, rowKey(a.prefix, rowKeyspaceFormer, uint64(evicted.id)))
	}
	c.deletedNames = c.deletedNames.with(f)
	c.lastDeletion = a.index
	putDeletedName(a.batch, a.prefix, f)
}

func putDeletedName(b *engine.Batch, prefix engine.Prefix, f deletedName) {
	v := binary.BigEndian.AppendUint64([]byte{rowVersion}, uint64(f.rev))
	v = binary.BigEndian.AppendUint64(v, f.deleteIndex)
	b.Put(engine.Meta, rowKey(prefix, rowKeyspaceFormer, uint64(f.id)), appendString(v, f.name))
}
