package state

import (
	"cmp"
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// A keyspace is restored in place as it moves, see MoveKeyspace, with two differences: its target
// is in the same group, and is filled with a backup.

// RestoreKeyspace is the command that makes the target for a keyspace that is to be restored. Its
// body is the ID (4 bytes, big endian).
func RestoreKeyspace(id KeyspaceID) Command {
	return Command{Kind: KindKeyspaceRestore, Body: appendID(nil, id)}
}

// ReplacesByRestore tells whether k is the target for a keyspace that is being restored.
func (m *Machine) ReplacesByRestore(k *Keyspace) bool {
	i := k.Info()
	if i.From == 0 || i.From == i.ID { // or it has itself been replaced
		return false
	}
	source := m.FindID(i.From)
	return source != nil && source.Info().Group == i.Group
}

func (a *applier) restoreKeyspace(body []byte) (proto.Message, error) {
	if err := a.auth.CheckAdmin(a.by); err != nil {
		return nil, err
	}
	d := decoder{b: body}
	source := a.m.byID[KeyspaceID(d.uint32())]
	if err := d.ended(); err != nil {
		return nil, err
	}
	if source == nil || source.Info().From != 0 {
		return nil, ErrKeyspaceNotFound
	}
	if source.Info().Filling || a.targetOf(source.id) != nil {
		return nil, ErrKeyspaceMoving
	}
	return a.addTarget(source, source.Info().Group)
}

// RevisionGap is more than the revisions that a keyspace makes between a look at its newest one and
// its end.
const RevisionGap = 1 << 20

// After is the last part of what a keyspace is filled with, if clients may know revisions of another
// keyspace in its place, up to rev. All of them then count as compacted, so that clients read anew what
// the keyspace holds.
func (k *Keyspace) After(rev int64) (Filling, error) {
	compacted, err := mvcc.ReadCompaction(k.engine, k.prefix)
	if err != nil {
		return Filling{}, err
	}
	compacted.Scheduled = max(compacted.Scheduled, rev+RevisionGap)
	b := engine.NewBatch()
	compacted.Stage(b, k.prefix)
	rows, err := FillBatch(b)
	return Filling{Others: rows}, err
}

// maxFormer is how many names of deleted keyspaces the catalogue keeps. Beyond it, it forgets the
// one that was deleted first.
const maxFormer = 10_000

// former is what the catalogue knows of a deleted keyspace.
type former struct {
	id   KeyspaceID
	name string
	// rev is the newest revision that was seen.
	rev int64
	// deletedAt is the applied index of the deletion.
	deletedAt uint64
}

// formerNames has the last keyspace that was deleted with each name.
type formerNames map[string]former

func (n formerNames) with(f former) formerNames {
	if n == nil {
		n = formerNames{}
	}
	n[f.name] = f
	return n
}

// oldest returns the keyspace that was deleted first.
func (n formerNames) oldest() (oldest former) {
	for _, f := range n {
		if oldest.id == 0 || cmp.Or(cmp.Compare(f.deletedAt, oldest.deletedAt), cmp.Compare(f.id, oldest.id)) < 0 {
			oldest = f
		}
	}
	return oldest
}

// LowestRev is not 0 in a restored cluster whose clients may know keyspaces from before the restore. They may know
// revisions up to this one, under any name.
func (m *Machine) LowestRev() int64 { return m.lowestRev }

// FormerRev is the newest revision of the last keyspace that was deleted with a name; 0: there was none, or it is
// forgotten.
func (m *Machine) FormerRev(name string) int64 {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.former[name].rev
}

// LastDeletion is the applied index at which the last keyspace was deleted; 0: none is known. It stays when
// the keyspace comes back.
func (m *Machine) LastDeletion() uint64 {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.lastDeletion
}

// DiscardKeyspace is the command that deletes a keyspace and notes its newest revision, for Keyspace.After.
// Its body is the ID (4 bytes) and the revision (8 bytes), both big endian.
func DiscardKeyspace(id KeyspaceID, rev int64) Command {
	return Command{Kind: KindKeyspaceDiscard, Body: binary.BigEndian.AppendUint64(appendID(nil, id), uint64(rev))}
}

func (a *applier) discardKeyspace(k *Keyspace, d *decoder) error {
	rev := int64(d.uint64())
	if err := a.deleteKeyspace(k, d); err != nil {
		return err
	}
	a.noteFormer(k, rev)
	return nil
}

// noteFormer notes the newest revision of a keyspace that is deleted.
func (a *applier) noteFormer(k *Keyspace, rev int64) {
	f := former{id: k.id, name: k.Info().Name, rev: rev, deletedAt: a.index}
	c := &a.m.catalog
	c.mu.Lock()
	defer c.mu.Unlock()
	forget := c.former[f.name]
	if forget.id == 0 && len(c.former) >= maxFormer {
		forget = c.former.oldest()
	}
	if forget.id != 0 {
		delete(c.former, forget.name)
		a.batch.Delete(engine.Meta, rowKey(a.prefix, rowKeyspaceFormer, uint64(forget.id)))
	}
	c.former = c.former.with(f)
	c.lastDeletion = a.index
	putFormer(a.batch, a.prefix, f)
}

func putFormer(b *engine.Batch, prefix engine.Prefix, f former) {
	v := binary.BigEndian.AppendUint64([]byte{rowVersion}, uint64(f.rev))
	v = binary.BigEndian.AppendUint64(v, f.deletedAt)
	b.Put(engine.Meta, rowKey(prefix, rowKeyspaceFormer, uint64(f.id)), appendString(v, f.name))
}
