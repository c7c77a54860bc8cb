package state

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// FinishImport returns the command that completes an import and opens the keyspace for clients.
func OpenKeyspace(id KeyspaceID) Command {
	return Command{Kind: KindKeyspaceOpen, Body: appendID(nil, id)}
}

// ImportChunk is one batch of rows to import into a keyspace.
type Filling struct {
	// Revisions holds the next MVCC rows, in revision order.
	Revisions []mvcc.Row
	// Meta holds rows of engine.Meta. Their keys include the keyspace's prefix.
	Others []mvcc.Row
}

// ImportRows returns the command that adds rows to a keyspace that is importing. The body is the keyspace ID
// (4 bytes, big endian) followed by both lists of the chunk. Each list is a uvarint count and that many keys
// and values, each with a uvarint length prefix.
func FillKeyspace(id KeyspaceID, f Filling) Command {
	parts := [][]mvcc.Row{f.Revisions, f.Others}
	size := 4 + len(parts)*binary.MaxVarintLen64
	for _, rows := range parts {
		for _, r := range rows {
			size += 2*binary.MaxVarintLen32 + len(r.Key) + len(r.Value)
		}
	}
	b := binary.BigEndian.AppendUint32(make([]byte, 0, size), uint32(id))
	for _, rows := range parts {
		b = binary.AppendUvarint(b, uint64(len(rows)))
		for _, r := range rows {
			b = appendBytes(appendBytes(b, r.Key), r.Value)
		}
	}
	return Command{Kind: KindKeyspaceFill, Body: b}
}

func (d *decoder) rows() []mvcc.Row {
	rows := make([]mvcc.Row, d.count(2))
	for i := range rows {
		rows[i] = mvcc.Row{Key: d.bytes(), Value: d.bytes()}
	}
	return rows
}

// MetaRows converts a batch of puts to engine.Meta into rows for ImportChunk.Meta.
func FillBatch(b *engine.Batch) (rows []mvcc.Row, err error) {
	return rows, b.Each(func(op engine.Op) error {
		if op.Kind != engine.OpPut || op.Space != engine.Meta {
			return errors.New("state: the import batch may contain only puts of metadata rows")
		}
		rows = append(rows, mvcc.Row{Key: op.Key, Value: op.Value})
		return nil
	})
}

// importer indexes the keys and leases of a keyspace while its rows are imported, so that FinishImport does
// not have to read them all again.
type filling struct {
	*mvcc.Filler
	leases *lease.Filler
}

func newFilling(e engine.Engine, prefix engine.Prefix, m *mvcc.Memory) (*filling, error) {
	keys, err := mvcc.NewFiller(e, prefix, m)
	if err != nil {
		return nil, err
	}
	leases, err := lease.NewFiller(e, prefix)
	if err != nil {
		return nil, err
	}
	f := &filling{keys, leases}
	keys.AttachedKeys(func(lease int64, key []byte) { f.moveLease(key, 0, lease) })
	return f, nil
}

func (f *filling) moveLease(key []byte, from, to int64) {
	f.leases.Move(key, lease.ID(from), lease.ID(to))
}

func (a *applier) fillKeyspace(k *Keyspace, d *decoder) error {
	f := Filling{Revisions: d.rows(), Others: d.rows()}
	if err := d.ended(); err != nil {
		return err
	}
	into := a.m.filling[k.id]
	if into == nil {
		return ErrKeyspaceExists // the import has finished
	}
	prefix := string(k.prefix.Key())
	for _, r := range f.Others {
		if len(r.Key) < len(prefix) || string(r.Key[:len(prefix)]) != prefix {
			return fmt.Errorf("%w: an imported row belongs to another keyspace", ErrMalformed)
		}
	}
	if err := into.Add(a.batch, f.Revisions, into.moveLease); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	for _, r := range f.Others {
		a.batch.Put(engine.Meta, r.Key, r.Value)
		into.leases.Add(r.Key, r.Value)
	}
	k.count(into.RowBytes())
	a.filled = append(a.filled, k.id)
	return nil
}

// finishImport opens a keyspace from its imported rows. All of them are in the engine by now, because an
// entry with this command starts a new batch and must not import rows into the same keyspace.
func (a *applier) openKeyspace(k *Keyspace, d *decoder) error {
	if err := d.ended(); err != nil {
		return err
	}
	if i := *k.Info(); i.Group != 0 && i.Filling && i.From == 0 { // the keyspace's own group has already opened it
		i.Filling = false
		putKeyspace(a.batch, a.prefix, &i)
		k.info.Store(&i)
		return nil
	}
	into := a.m.filling[k.id]
	if into == nil {
		return ErrKeyspaceExists
	}
	if slices.Contains(a.filled, k.id) {
		return fmt.Errorf("%w: one entry cannot both import rows and finish the import", ErrMalformed)
	}
	kv, err := into.Store()
	if err != nil {
		return notTaken(err)
	}
	opened, err := a.m.openRest(k.id, kv, into.leases.Registry())
	if err != nil {
		return notTaken(err)
	}
	i := *k.Info()
	i.Filling = false
	opened.info.Store(&i)
	opened.countedBytes = k.countedBytes
	putKeyspace(a.batch, a.prefix, &i)
	delete(a.m.filling, k.id)
	a.m.byID[k.id] = opened
	a.created = append(a.created, opened)
	return nil
}

// asMalformedImport turns a corruption error into a command error: all members imported the same inconsistent
// rows, so the failure is deterministic. Any other error remains an engine failure.
func notTaken(err error) error {
	if errors.Is(err, engine.ErrCorrupt) {
		return fmt.Errorf("%w: cannot open the keyspace from the imported data: %v", ErrMalformed, err)
	}
	return err
}
