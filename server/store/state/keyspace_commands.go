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

// CreateKeyspace is the command that makes an empty keyspace, or one to be filled by
// FillKeyspace and then opened by OpenKeyspace. Its body has the format of the
// catalogue's row.
func CreateKeyspace(name string, s KeyspaceSettings, filling bool) Command {
	return CreateKeyspaceIn(0, name, s, filling)
}

// CreateKeyspaceIn is CreateKeyspace for a keyspace in another group. That group has to be
// told, see PlaceKeyspace.
func CreateKeyspaceIn(g GroupID, name string, s KeyspaceSettings, filling bool) Command {
	return Command{Kind: KindKeyspaceCreate, Body: appendKeyspace(nil, &KeyspaceInfo{Name: name, Settings: s, Filling: filling, Group: g})}
}

// DeleteKeyspace is the command that deletes a keyspace. Its rows are removed later.
func DeleteKeyspace(id KeyspaceID) Command {
	return Command{Kind: KindKeyspaceDelete, Body: appendID(nil, id)}
}

// KeyspacePrefix is the prefix of a keyspace's rows.
func KeyspacePrefix(id KeyspaceID) engine.Prefix { return prefixOf(0, id) }

// keyspaceCommand applies changes of the catalogue. All of them need an admin of the default
// keyspace.
func (a *applier) keyspaceCommand(c Command) (proto.Message, error) {
	if err := a.auth.CheckAdmin(a.by); err != nil {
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
	case KindKeyspaceRevive:
		err = a.reviveKeyspace(&d)
	default:
		id := KeyspaceID(d.uint32())
		k := a.m.byID[id]
		if k == nil && d.err == nil {
			return nil, ErrKeyspaceNotFound
		}
		switch c.Kind {
		case KindKeyspaceFill:
			err = a.fillKeyspace(k, &d)
		case KindKeyspaceOpen:
			err = a.openKeyspace(k, &d)
		case KindKeyspaceDiscard:
			err = a.discardKeyspace(k, &d)
		case KindKeyspaceRetire:
			err = a.retireKeyspace(k, &d)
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

// CreatedID is the ID of the keyspace that CreateKeyspace has made.
func CreatedID(r Result) KeyspaceID {
	id, _ := r.Response.(*wrapperspb.UInt32Value)
	return KeyspaceID(id.GetValue())
}

// ended returns an error if the body does not decode.
func (d *decoder) ended() error {
	if err := d.end(); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return nil
}

func (a *applier) createKeyspace(d *decoder) error {
	i := &KeyspaceInfo{}
	d.keyspace(i)
	if err := d.ended(); err != nil {
		return err
	}
	if i.Group != 0 && !a.cluster.hasGroup(i.Group) {
		return ErrGroupNotFound
	}
	if err := CheckKeyspaceName(i.Name); err != nil {
		return err
	}
	if a.named(i.Name) != nil {
		return ErrKeyspaceExists
	}
	if a.m.FormerRev(i.Name) != 0 && !i.Filling {
		return ErrFormerName
	}
	i.From, i.Origin, i.TermBase, i.Frozen, i.DeletedAt = 0, 0, 0, 0, 0
	return a.addKeyspace(i)
}

// addKeyspace opens a new keyspace, and gives it an ID.
func (a *applier) addKeyspace(i *KeyspaceInfo) error {
	m := a.m
	if i.ID = max(m.lastID+1, KeyspaceID(engine.FirstKeyspace)); i.ID >= KeyspaceID(engine.LocalRows) {
		return ErrTooManyKeyspaces
	}
	k, err := m.openOther(*i)
	if err != nil {
		return fmt.Errorf("open the keyspace %q: %w", i.Name, err)
	}
	m.lastID, m.byID[i.ID] = i.ID, k
	putKeyspaceLast(a.batch, a.prefix, i.ID)
	putKeyspace(a.batch, a.prefix, i)
	a.created = append(a.created, k)
	return nil
}

// named finds a keyspace by its name, also one that readers do not know of yet.
func (a *applier) named(name string) *Keyspace {
	for _, k := range a.created {
		if k.Info().Name == name && k.Info().From == 0 && a.m.byID[k.id] == k {
			return k
		}
	}
	if k := a.m.catalog.find(name); k != nil && k.Info().From == 0 && a.m.byID[k.id] == k {
		return k
	}
	return nil
}

func (a *applier) deleteKeyspace(k *Keyspace, d *decoder) error {
	if err := d.ended(); err != nil {
		return err
	}
	if k.Info().From != 0 { // it has moved: its new place has another ID
		return ErrKeyspaceNotFound
	}
	a.dropKeyspace(k)
	return nil
}

// dropKeyspace removes a keyspace. Its rows are removed later.
func (a *applier) dropKeyspace(k *Keyspace) {
	delete(a.m.byID, k.id)
	delete(a.m.filling, k.id)
	a.forget(k.id)
	a.deleted = append(a.deleted, k)
}

// forget takes a keyspace out of the catalogue's rows, and notes that its own rows are left.
func (a *applier) forget(id KeyspaceID) {
	a.batch.Delete(engine.Meta, rowKey(a.prefix, rowKeyspaceInfo, uint64(id)))
	a.batch.Put(engine.Meta, rowKey(a.prefix, rowKeyspaceGone, uint64(id)), []byte{rowVersion})
}

// openOther opens a keyspace beside the default one.
func (m *Machine) openOther(i KeyspaceInfo) (*Keyspace, error) {
	prefix := prefixOf(m.group, i.ID)
	if i.Group != 0 {
		k := &Keyspace{shared: m.shared, id: i.ID, prefix: prefix}
		k.own.Store(&own{})
		k.info.Store(&i)
		return k, nil
	}
	if i.Filling {
		into, err := newFilling(m.engine, prefix, &m.memory)
		if err != nil {
			return nil, err
		}
		k := &Keyspace{shared: m.shared, id: i.ID, prefix: prefix}
		k.own.Store(&own{})
		k.info.Store(&i)
		k.count(into.RowBytes())
		m.filling[i.ID] = into
		return k, nil
	}
	kv, err := mvcc.OpenShared(m.engine, prefix, &m.memory)
	if err != nil {
		return nil, err
	}
	k, err := m.openRest(i.ID, kv, nil)
	if err != nil {
		return nil, err
	}
	k.info.Store(&i)
	k.count(kv.RowBytes())
	return k, nil
}

// openRest opens a keyspace whose keys are open. It reads the leases if leases is nil.
func (m *Machine) openRest(id KeyspaceID, kv *mvcc.Store, leases *lease.Registry) (*Keyspace, error) {
	s, err := load(m.engine, prefixOf(m.group, id))
	if err != nil {
		return nil, err
	}
	if err := s.checkRev(kv); err != nil {
		return nil, err
	}
	k, err := openKeyspace(m.o, m.shared, id, s, kv, leases)
	if err != nil {
		return nil, err
	}
	k.tokens = m.tokens.Another()
	if !kv.Settled() {
		m.sweepLater(k)
	}
	return k, nil
}

// count notes the length of the keyspace's rows. It runs on Apply's goroutine.
func (k *Keyspace) count(rowBytes int64) {
	k.keyspaceBytes.Add(rowBytes - k.countedBytes)
	k.countedBytes = rowBytes
}

// KeepTokens takes over tokens from a machine that this one replaces, for each keyspace whose
// users are still the same.
func (m *Machine) KeepTokens(old *Machine) {
	for _, k := range m.Keyspaces() {
		was := old.Find(k.Info().Name)
		if was != nil && was.id == k.id && k.Ready() && was.Ready() && was.Auth().Revision() == k.Auth().Revision() {
			k.tokens = was.tokens
		}
	}
}
