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

// A deleted keyspace can come back for a while. Until then it is retired: readers do not find it, its
// name is free, and its leases do not expire. But it stays in memory and in the engine:
//
//	RetireKeyspace    in the first group: the keyspace is deleted
//	ShelveKeyspace    in the keyspace's group, if that is another one: the same there
//	ReviveKeyspace    in the first group: it is back
//	PlaceKeyspace     in the other group: it is back there
//	PurgeKeyspace     in the first group: it cannot come back any more
//	DisplaceKeyspace  in the other group: its rows go

// RetireKeyspace is the command that deletes a keyspace so that it can come back. Its body is the ID (4
// bytes), the newest revision, for Keyspace.After (8 bytes), and KeyspaceInfo.DeletedAt (8 bytes), all
// big endian.
func RetireKeyspace(id KeyspaceID, rev int64, now time.Time) Command {
	b := binary.BigEndian.AppendUint64(appendID(nil, id), uint64(rev))
	return Command{Kind: KindKeyspaceRetire, Body: binary.BigEndian.AppendUint64(b, uint64(now.UnixMilli()))}
}

// ReviveKeyspace is the command that brings back a retired keyspace under a name. Its body is the ID (4
// bytes, big endian) and the name.
func ReviveKeyspace(id KeyspaceID, name string) Command {
	return Command{Kind: KindKeyspaceRevive, Body: appendString(appendID(nil, id), name)}
}

// ShelveKeyspace is the command that retires a keyspace in its own group. at is the applied index of the
// first group where the keyspace was seen retired, and i is its entry there. The body is at (8 bytes), the
// ID (4 bytes) and KeyspaceInfo.DeletedAt (8 bytes), all big endian.
func ShelveKeyspace(at uint64, i *KeyspaceInfo) Command {
	b := appendID(binary.BigEndian.AppendUint64(nil, at), i.ID)
	return Command{Kind: KindKeyspaceShelve, Body: binary.BigEndian.AppendUint64(b, uint64(i.DeletedAt))}
}

// PurgeKeyspace is the command that ends the time in which a deleted keyspace can come back. i is its entry in
// the catalogue: if it has come back and was deleted again, nothing changes. The body is the ID (4 bytes) and
// KeyspaceInfo.DeletedAt (8 bytes), both big endian.
func PurgeKeyspace(i *KeyspaceInfo) Command {
	return Command{Kind: KindKeyspacePurge, Body: binary.BigEndian.AppendUint64(appendID(nil, i.ID), uint64(i.DeletedAt))}
}

// Retired lists the deleted keyspaces that can come back, the first deleted one first.
func (m *Machine) Retired() []*Keyspace {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return slices.SortedFunc(maps.Values(m.catalog.retired), func(a, b *Keyspace) int {
		return cmp.Or(cmp.Compare(a.Info().DeletedAt, b.Info().DeletedAt), cmp.Compare(a.id, b.id))
	})
}

// FindRetired returns the deleted keyspace with an ID; nil: there is none that can come back.
func (m *Machine) FindRetired(id KeyspaceID) *Keyspace {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.retired[id]
}

// RetiredAt is the index of the command that has deleted a keyspace. Ask only keyspaces that FindRetired or
// Retired has returned. BackAt is the index of the command that has brought a keyspace back. Both are 0 if
// that was before the start.
//
// Readers see such a change a moment before Applied has its index. So a command that tells the keyspace's
// own group of the change names the later of the two.
func (k *Keyspace) RetiredAt() uint64 { return k.retiredAt }
func (k *Keyspace) BackAt() uint64    { return k.backAt }

// OriginOf is the ID that a keyspace had first, also if it is retired.
func (m *Machine) OriginOf(id KeyspaceID) KeyspaceID {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	for _, k := range []*Keyspace{m.catalog.ids[id], m.catalog.retired[id]} {
		if k != nil && k.Info().Origin != 0 {
			return k.Info().Origin
		}
	}
	return id
}

// IsKept tells whether a keyspace is there or can come back. origin is the ID that it had first.
func (m *Machine) IsKept(origin KeyspaceID) bool {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	if m.catalog.current(origin) != nil {
		return true
	}
	for _, k := range m.catalog.retired {
		if cmp.Or(k.Info().Origin, k.id) == origin {
			return true
		}
	}
	return false
}

// setRetired shows readers the retired keyspaces. It comes before the others are removed, so that
// Deleted finds each keyspace in one of the two places.
func (c *catalog) setRetired(all map[KeyspaceID]*Keyspace) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !maps.Equal(all, c.retired) {
		c.retired = maps.Clone(all)
		c.changes.Add(1)
	}
}

func (a *applier) retireKeyspace(k *Keyspace, d *decoder) error {
	rev, deletedAt := int64(d.uint64()), int64(d.uint64())
	if err := d.ended(); err != nil {
		return err
	}
	if k.Info().From != 0 { // it has moved: its new place has another ID
		return ErrKeyspaceNotFound
	}
	a.noteFormer(k, rev)
	if k.Info().Filling { // nobody has used it
		a.dropKeyspace(k)
		return nil
	}
	// A move or a restore must not end after the keyspace has come back.
	if target := a.targetOf(k.id); target != nil {
		a.dropKeyspace(target)
	}
	a.retire(k, deletedAt)
	return nil
}

func (a *applier) shelveKeyspace(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	at, id, deletedAt := d.uint64(), KeyspaceID(d.uint32()), int64(d.uint64())
	if err := d.ended(); err != nil {
		return nil, err
	}
	switch {
	case a.m.group == FirstGroup:
		return nil, ErrMalformed
	case at < a.m.displacedAt.Load(): // it may have come back since
		return nil, ErrOldPlacement
	}
	if k := a.m.byID[id]; k != nil && a.m.filling[id] == nil {
		a.retire(k, deletedAt)
	}
	a.noteDisplaced(at)
	return &pb.StatusResponse{Header: a.header()}, nil
}

// retire hides a keyspace, and keeps all that it has.
func (a *applier) retire(k *Keyspace, deletedAt int64) {
	i := *k.Info()
	i.DeletedAt, i.Frozen = max(deletedAt, 1), 0
	k.info.Store(&i)
	k.retiredAt = a.index
	if k.leases != nil {
		k.leases.Demote() // if it comes back, the leader gives each lease its full time again
	}
	delete(a.m.byID, k.id)
	a.m.retired[k.id] = k
	putKeyspace(a.batch, a.prefix, &i)
	a.retired = append(a.retired, k)
}

func (a *applier) reviveKeyspace(d *decoder) error {
	id, name := KeyspaceID(d.uint32()), string(d.bytes())
	if err := d.ended(); err != nil {
		return err
	}
	if err := CheckKeyspaceName(name); err != nil {
		return err
	}
	k, last := a.m.retired[id], a.m.catalog.former[name]
	switch {
	case k == nil:
		return ErrKeyspaceNotFound
	case a.named(name) != nil:
		return ErrKeyspaceExists
	case last.id != 0 && last.id != id: // clients that use the name may know later revisions
		return ErrFormerName
	}
	was := k.Info().Name
	if err := a.bringBack(k, name); err != nil {
		return err
	}
	if was != name {
		a.keepFormer(was, id)
	}
	return nil
}

// keepFormer keeps what is known of a name that a keyspace has given up: a new keyspace with the name still has
// to go on after its revisions. The row moves to an ID of its own, since the keyspace may be deleted again.
func (a *applier) keepFormer(name string, id KeyspaceID) {
	c := &a.m.catalog
	c.mu.Lock()
	defer c.mu.Unlock()
	f, known := c.former[name]
	if !known || f.id != id {
		return
	}
	a.m.lastID++
	f.id = a.m.lastID
	c.former[name] = f
	putKeyspaceLast(a.batch, a.prefix, a.m.lastID)
	a.batch.Delete(engine.Meta, rowKey(a.prefix, rowKeyspaceFormer, uint64(id)))
	putFormer(a.batch, a.prefix, f)
}

// bringBack ends the retirement of a keyspace. It needs all that was applied to the keyspace before to be
// published. So an entry with such a command begins a batch, and must not retire the same keyspace.
func (a *applier) bringBack(k *Keyspace, name string) error {
	if k.retiredAt == a.index {
		return ErrKeyspaceMoving
	}
	i := *k.Info()
	i.Name, i.DeletedAt = name, 0
	back := &Keyspace{ // who still has k takes it for deleted
		shared: k.shared, id: k.id, prefix: k.prefix, kv: k.kv, leases: k.leases, leaseCallers: k.leaseCallers,
		tokens: k.tokens, countedBytes: k.countedBytes, backAt: a.index,
	}
	back.own.Store(k.own.Load())
	back.info.Store(&i)
	if back.kv != nil && !back.kv.Settled() {
		a.m.sweepLater(back)
	}
	delete(a.m.retired, k.id)
	a.m.byID[k.id] = back
	putKeyspace(a.batch, a.prefix, &i)
	a.created = append(a.created, back)
	return nil
}

func (a *applier) purgeKeyspace(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	k, deletedAt := a.m.retired[KeyspaceID(d.uint32())], int64(d.uint64())
	if err := d.ended(); err != nil {
		return nil, err
	}
	if k == nil || k.Info().DeletedAt != deletedAt {
		return nil, ErrKeyspaceNotFound
	}
	a.dropRetired(k)
	return &pb.StatusResponse{Header: a.header()}, nil
}

// dropRetired deletes a retired keyspace for good. Its rows are removed later.
func (a *applier) dropRetired(k *Keyspace) {
	delete(a.m.retired, k.id)
	a.forget(k.id)
	a.purged = append(a.purged, k)
}
