package state

import (
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// CreateKeyspace returns the command that creates a keyspace. If importing is set, the keyspace is populated
// with ImportRows and opened with FinishImport; otherwise it starts empty. The body has the format of a
// catalog entry.
func CreateKeyspace(name string, s KeyspaceSettings, importing bool) Command {
	return CreateKeyspaceIn(0, name, s, importing)
}

// CreateKeyspaceIn is like CreateKeyspace for a keyspace in another Raft group. The caller must then propose
// PlaceKeyspace to that group.
func CreateKeyspaceIn(g GroupID, name string, s KeyspaceSettings, importing bool) Command {
	return Command{Kind: KindKeyspaceCreate, Body: appendKeyspace(nil, &KeyspaceInfo{Name: name, Settings: s, Importing: importing, Group: g})}
}

// DeleteKeyspace returns the command that deletes a keyspace. Its rows are purged in the background.
func DeleteKeyspace(id KeyspaceID) Command {
	return Command{Kind: KindKeyspaceDelete, Body: appendID(nil, id)}
}

// KeyspacePrefix returns the key prefix of a non-default keyspace's rows.
func KeyspacePrefix(id KeyspaceID) engine.Prefix { return prefixOf(0, id) }

// keyspaceCommand applies a catalog change. The caller needs the root role in the default keyspace.
func (a *applier) keyspaceCommand(c Command) (proto.Message, error) {
	if err := a.auth.CheckAdmin(a.caller); err != nil {
		return nil, err
	}
	d := decoder{b: c.Body}
	var err error
	switch c.Kind {
	case KindKeyspaceCreate:
		err = a.createKeyspace(&d)
	case KindKeyspaceSet:
		return a.setKeyspace(&d)
	case KindKeyspaceChange:
		err = a.changeKeyspace(&d)
	case KindKeyspaceUndelete:
		err = a.undeleteKeyspace(&d)
	default:
		id := KeyspaceID(d.uint32())
		k := a.m.byID[id]
		if k == nil && d.err == nil {
			return nil, ErrKeyspaceNotFound
		}
		switch c.Kind {
		case KindImportRows:
			err = a.importRows(k, &d)
		case KindImportFinish:
			err = a.finishImport(k, &d)
		case KindKeyspaceDeleteAtRev:
			err = a.deleteKeyspaceAtRev(k, &d)
		case KindKeyspaceSoftDelete:
			err = a.softDeleteKeyspace(k, &d)
		default:
			err = a.deleteKeyspace(k, &d)
		}
	}
	if err != nil {
		return nil, err
	}
	if c.Kind == KindKeyspaceCreate {
		return wrapperspb.UInt32(uint32(a.m.lastID)), nil
	}
	return &pb.StatusResponse{Header: a.header()}, nil
}

// CreatedID returns the new keyspace's ID from the result of CreateKeyspace.
func CreatedID(r Result) KeyspaceID {
	id, _ := r.Response.(*wrapperspb.UInt32Value)
	return KeyspaceID(id.GetValue())
}

// endCommand is like end, but wraps the error in ErrMalformed.
func (d *decoder) endCommand() error {
	if err := d.end(); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return nil
}

func (a *applier) createKeyspace(d *decoder) error {
	i := &KeyspaceInfo{}
	d.keyspace(i)
	if err := d.endCommand(); err != nil {
		return err
	}
	if i.Group != 0 && !a.cluster.hasGroup(i.Group) {
		return ErrGroupNotFound
	}
	if err := CheckKeyspaceName(i.Name); err != nil {
		return err
	}
	if a.findByName(i.Name) != nil {
		return ErrKeyspaceExists
	}
	if a.m.FormerRev(i.Name) != 0 && !i.Importing {
		return ErrFormerName
	}
	i.Replaces, i.Origin, i.TermBase, i.FrozenFor, i.DeletedAt = 0, 0, 0, 0, 0
	return a.addKeyspace(i)
}

// addKeyspace allocates an ID for a new keyspace and opens it.
func (a *applier) addKeyspace(i *KeyspaceInfo) error {
	m := a.m
	if i.ID = max(m.lastID+1, KeyspaceID(engine.FirstKeyspace)); i.ID >= KeyspaceID(engine.LocalRows) {
		return ErrTooManyKeyspaces
	}
	k, err := m.openFromCatalog(*i)
	if err != nil {
		return fmt.Errorf("open keyspace %q: %w", i.Name, err)
	}
	m.lastID, m.byID[i.ID] = i.ID, k
	putLastKeyspaceID(a.batch, a.prefix, i.ID)
	putKeyspace(a.batch, a.prefix, i)
	a.created = append(a.created, k)
	return nil
}

// findByName returns the keyspace with the given name, including one created by the current batch, or nil.
func (a *applier) findByName(name string) *Keyspace {
	for _, k := range a.created {
		if k.Info().Name == name && k.Info().Replaces == 0 && a.m.byID[k.id] == k {
			return k
		}
	}
	if k := a.m.catalog.find(name); k != nil && k.Info().Replaces == 0 && a.m.byID[k.id] == k {
		return k
	}
	return nil
}

func (a *applier) deleteKeyspace(k *Keyspace, d *decoder) error {
	if err := d.endCommand(); err != nil {
		return err
	}
	if k.Info().Replaces != 0 { // the keyspace has moved and has a new ID
		return ErrKeyspaceNotFound
	}
	a.dropKeyspace(k)
	return nil
}

// dropKeyspace deletes a keyspace permanently. Its rows are purged in the background.
func (a *applier) dropKeyspace(k *Keyspace) {
	delete(a.m.byID, k.id)
	delete(a.m.importing, k.id)
	a.stagePurge(k.id)
	a.deleted = append(a.deleted, k)
}

// stagePurge deletes a keyspace's catalog row and records that its own rows still have to be purged.
func (a *applier) stagePurge(id KeyspaceID) {
	a.batch.Delete(engine.Meta, rowKey(a.prefix, rowKeyspaceInfo, uint64(id)))
	a.batch.Put(engine.Meta, rowKey(a.prefix, rowKeyspaceGone, uint64(id)), []byte{rowVersion})
}

// openFromCatalog opens the non-default keyspace that a catalog entry describes.
func (m *Machine) openFromCatalog(i KeyspaceInfo) (*Keyspace, error) {
	prefix := prefixOf(m.group, i.ID)
	if i.Group != 0 {
		k := &Keyspace{groupState: m.groupState, id: i.ID, prefix: prefix}
		k.meta.Store(&keyspaceMeta{})
		k.info.Store(&i)
		return k, nil
	}
	if i.Importing {
		imp, err := newImporter(m.engine, prefix, &m.memory)
		if err != nil {
			return nil, err
		}
		k := &Keyspace{groupState: m.groupState, id: i.ID, prefix: prefix}
		k.meta.Store(&keyspaceMeta{})
		k.info.Store(&i)
		k.setRowBytes(imp.RowBytes())
		m.importing[i.ID] = imp
		return k, nil
	}
	kv, err := mvcc.OpenShared(m.engine, prefix, &m.memory)
	if err != nil {
		return nil, err
	}
	k, err := m.openWithStore(i.ID, kv, nil)
	if err != nil {
		return nil, err
	}
	k.info.Store(&i)
	k.setRowBytes(kv.RowBytes())
	return k, nil
}

// openWithStore opens a keyspace whose key store is already open. It loads the leases if leases is nil.
func (m *Machine) openWithStore(id KeyspaceID, kv *mvcc.Store, leases *lease.Registry) (*Keyspace, error) {
	s, err := loadState(m.engine, prefixOf(m.group, id))
	if err != nil {
		return nil, err
	}
	if err := s.checkRev(kv); err != nil {
		return nil, err
	}
	k, err := openKeyspace(m.opts, m.groupState, id, s, kv, leases)
	if err != nil {
		return nil, err
	}
	k.tokens = m.tokens.NewSibling()
	if !kv.BackgroundWorkDone() {
		m.queueBackgroundWork(k)
	}
	return k, nil
}

// setRowBytes updates the keyspace's share of the group's total size. It must run on the apply goroutine.
func (k *Keyspace) setRowBytes(rowBytes int64) {
	k.keyspaceBytes.Add(rowBytes - k.countedBytes)
	k.countedBytes = rowBytes
}

// KeepTokens copies the simple tokens from the machine that m replaces, for each keyspace whose auth revision
// is unchanged.
func (m *Machine) KeepTokens(old *Machine) {
	for _, k := range m.Keyspaces() {
		was := old.Find(k.Info().Name)
		if was != nil && was.id == k.id && k.Ready() && was.Ready() && was.Auth().Revision() == k.Auth().Revision() {
			k.tokens = was.tokens
		}
	}
}
