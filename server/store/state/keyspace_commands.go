package state

import (
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// NewCreateKeyspaceCommand returns the command that creates a keyspace. If importing is set, the keyspace is
// populated with NewImportRowsCommand and opened with NewFinishImportCommand; otherwise it starts empty. The
// body is a KeyspaceInfo, encoded as described in catalog.go.
func NewCreateKeyspaceCommand(name string, s KeyspaceSettings, importing bool) Command {
	return NewCreateKeyspaceInGroupCommand(0, name, s, importing)
}

// NewCreateKeyspaceInGroupCommand is like NewCreateKeyspaceCommand for a keyspace in another Raft group. The
// caller must then propose NewPlaceKeyspaceCommand to that group.
func NewCreateKeyspaceInGroupCommand(g GroupID, name string, s KeyspaceSettings, importing bool) Command {
	return Command{
		Kind: KindKeyspaceCreate, Body: appendKeyspaceInfo(nil, &KeyspaceInfo{Name: name, Settings: s, Importing: importing, Group: g}),
	}
}

// NewDeleteKeyspaceCommand returns the command that deletes a keyspace. Its rows are purged in the background.
func NewDeleteKeyspaceCommand(id KeyspaceID) Command {
	return Command{Kind: KindKeyspaceDelete, Body: appendUint32ID(nil, id)}
}

// KeyspacePrefix returns the key prefix of a non-default keyspace's rows.
func KeyspacePrefix(id KeyspaceID) engine.KeyPrefix { return keyspaceRowPrefix(0, id) }

// withKeyspace adapts a function for a command whose body starts with the ID of an existing keyspace. If the body is
// too short for an ID, the keyspace is nil and the decoder has failed.
func withKeyspace(apply func(*applier, *Keyspace, *decoder) error) applyFunc {
	return withDecoder(func(a *applier, d *decoder) error {
		k := a.machine.keyspacesByID[KeyspaceID(d.readUint32())]
		if k == nil && d.err == nil {
			return ErrKeyspaceNotFound
		}
		return apply(a, k, d)
	})
}

func (a *applier) applyKeyspaceCreate(body []byte) (proto.Message, error) {
	if err := a.createKeyspace(&decoder{remaining: body}); err != nil {
		return nil, err
	}
	return wrapperspb.UInt32(uint32(a.machine.lastKeyspaceID)), nil
}

// CreatedKeyspaceID returns the new keyspace's ID from the result of NewCreateKeyspaceCommand.
func CreatedKeyspaceID(r CommandResult) KeyspaceID {
	id, _ := r.Response.(*wrapperspb.UInt32Value)
	return KeyspaceID(id.GetValue())
}

// checkCommandFullyRead is like checkFullyRead, but wraps the error in ErrMalformedCommand.
func (d *decoder) checkCommandFullyRead() error {
	if err := d.checkFullyRead(); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformedCommand, err)
	}
	return nil
}

func (a *applier) createKeyspace(d *decoder) error {
	i := &KeyspaceInfo{}
	d.readKeyspaceInfo(i)
	if err := d.checkCommandFullyRead(); err != nil {
		return err
	}
	if i.Group != 0 && !a.cluster.hasGroup(i.Group) {
		return ErrGroupNotFound
	}
	if err := CheckKeyspaceName(i.Name); err != nil {
		return err
	}
	if a.findKeyspaceByName(i.Name) != nil {
		return ErrKeyspaceExists
	}
	if a.machine.LastRevOfDeletedKeyspace(i.Name) != 0 && !i.Importing {
		return ErrNameUsedByDeletedKeyspace
	}
	i.ReplacesID = 0
	i.OriginalID = 0
	i.RaftTermOffset = 0
	i.FrozenForTargetID = 0
	i.DeletedAtUnixMillis = 0
	return a.addKeyspace(i)
}

// addKeyspace allocates an ID for a new keyspace and opens it.
func (a *applier) addKeyspace(i *KeyspaceInfo) error {
	m := a.machine
	if i.ID = max(m.lastKeyspaceID+1, KeyspaceID(engine.FirstKeyspacePrefix)); i.ID >= KeyspaceID(engine.UnreplicatedRowsPrefix) {
		return ErrTooManyKeyspaces
	}
	k, err := m.openKeyspaceFromCatalog(*i)
	if err != nil {
		return fmt.Errorf("open keyspace %q: %w", i.Name, err)
	}
	m.lastKeyspaceID = i.ID
	m.keyspacesByID[i.ID] = k
	putLastKeyspaceID(a.engineBatch, a.keyPrefix, i.ID)
	putKeyspaceInfo(a.engineBatch, a.keyPrefix, i)
	a.createdKeyspaces = append(a.createdKeyspaces, k)
	return nil
}

// findKeyspaceByName returns the keyspace with the given name, including one created by the current batch, or nil.
func (a *applier) findKeyspaceByName(name string) *Keyspace {
	for _, k := range a.createdKeyspaces {
		if k.Info().Name == name && !k.Stage().IsDuplicate() && a.machine.keyspacesByID[k.id] == k {
			return k
		}
	}
	if k := a.machine.catalog.findByName(name); k != nil && !k.Stage().IsDuplicate() && a.machine.keyspacesByID[k.id] == k {
		return k
	}
	return nil
}

func (a *applier) deleteKeyspace(k *Keyspace, d *decoder) error {
	if err := d.checkCommandFullyRead(); err != nil {
		return err
	}
	if k.Stage().IsDuplicate() {
		return ErrKeyspaceNotFound
	}
	a.dropKeyspace(k)
	return nil
}

// dropKeyspace deletes a keyspace permanently. Its rows are purged in the background.
func (a *applier) dropKeyspace(k *Keyspace) {
	delete(a.machine.keyspacesByID, k.id)
	delete(a.machine.importersByKeyspace, k.id)
	a.stageKeyspacePurge(k.id)
	a.deletedKeyspaces = append(a.deletedKeyspaces, k)
}

// stageKeyspacePurge adds two changes to the engine batch: it deletes a keyspace's catalog entry, and records
// that the keyspace's data still has to be purged.
func (a *applier) stageKeyspacePurge(id KeyspaceID) {
	a.engineBatch.Delete(engine.MetaSpace, rowKey(a.keyPrefix, keyspaceInfoRowPrefix, uint64(id)))
	a.engineBatch.Put(engine.MetaSpace, rowKey(a.keyPrefix, pendingPurgeRowPrefix, uint64(id)), []byte{rowFormatVersion})
}

// openKeyspaceFromCatalog opens the non-default keyspace that a catalog entry describes.
func (m *Machine) openKeyspaceFromCatalog(i KeyspaceInfo) (*Keyspace, error) {
	prefix := keyspaceRowPrefix(m.group, i.ID)
	if i.Group != 0 {
		k := &Keyspace{groupState: m.groupState, id: i.ID, keyPrefix: prefix}
		k.metadata.Store(&keyspaceMetadata{})
		k.catalogEntry.Store(&i)
		return k, nil
	}
	if i.Stage().IsFilling() {
		imp, err := newKeyspaceImporter(m.engine, prefix, &m.sharedWriterMemory)
		if err != nil {
			return nil, err
		}
		k := &Keyspace{groupState: m.groupState, id: i.ID, keyPrefix: prefix}
		k.metadata.Store(&keyspaceMetadata{})
		k.catalogEntry.Store(&i)
		k.setRowBytes(imp.RowBytes())
		m.importersByKeyspace[i.ID] = imp
		return k, nil
	}
	kv, err := m.openSharedKeyStore(prefix)
	if err != nil {
		return nil, err
	}
	k, err := m.openKeyspaceWithStore(i.ID, kv, nil)
	if err != nil {
		return nil, err
	}
	k.catalogEntry.Store(&i)
	k.setRowBytes(kv.RowBytes())
	return k, nil
}

func (m *Machine) openSharedKeyStore(prefix engine.KeyPrefix) (*mvcc.Store, error) {
	s, err := loadState(m.engine, prefix)
	if err != nil {
		return nil, err
	}
	if s.replication.Phase == PhaseLoading {
		return mvcc.NewRetiredStore(m.engine, prefix), nil
	}
	return mvcc.OpenShared(m.engine, prefix, &m.sharedWriterMemory)
}

// openKeyspaceWithStore opens a keyspace whose MVCC store is already open. It loads the leases from the
// engine unless the caller passes them.
func (m *Machine) openKeyspaceWithStore(id KeyspaceID, kv *mvcc.Store, leases *lease.Registry) (*Keyspace, error) {
	s, err := loadState(m.engine, keyspaceRowPrefix(m.group, id))
	if err != nil {
		return nil, err
	}
	if err := s.checkStoreRevision(kv); err != nil {
		return nil, err
	}
	k, err := openKeyspace(m.opts, m.groupState, id, s, kv, leases)
	if err != nil {
		return nil, err
	}
	k.tokens = m.tokens.NewEmptyWithSameTTL()
	if !kv.BackgroundWorkDone() {
		m.queueBackgroundWork(k)
	}
	return k, nil
}

// setRowBytes records the size of the keyspace's data and adjusts the Raft group's total accordingly. It must
// run on the apply goroutine.
func (k *Keyspace) setRowBytes(rowBytes int64) {
	k.nonDefaultKeyspaceBytes.Add(rowBytes - k.accountedRowBytes)
	k.accountedRowBytes = rowBytes
}

// InheritAuthTokens copies the simple auth tokens from old, the state machine that m replaces, for each
// keyspace whose auth revision is unchanged.
func (m *Machine) InheritAuthTokens(old *Machine) {
	for _, k := range m.Keyspaces() {
		was := old.KeyspaceByName(k.Info().Name)
		if was != nil && was.id == k.id && k.IsServable() && was.IsServable() && was.Auth().Revision() == k.Auth().Revision() {
			k.tokens = was.tokens
		}
	}
}
