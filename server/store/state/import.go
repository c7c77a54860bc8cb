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
func FinishImport(id KeyspaceID) Command {
	return Command{Kind: KindImportFinish, Body: appendID(nil, id)}
}

// ImportChunk is one batch of rows to import into a keyspace.
type ImportChunk struct {
	// Revisions holds the next MVCC rows, in revision order.
	Revisions []mvcc.Row
	// Meta holds rows of engine.Meta. Their keys include the keyspace's prefix.
	Meta []mvcc.Row
}

// ImportRows returns the command that adds rows to a keyspace that is importing. The body is the keyspace ID
// (4 bytes, big endian) followed by both lists of the chunk. Each list is a uvarint count and that many keys
// and values, each with a uvarint length prefix.
func ImportRows(id KeyspaceID, f ImportChunk) Command {
	parts := [][]mvcc.Row{f.Revisions, f.Meta}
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
	return Command{Kind: KindImportRows, Body: b}
}

func (d *decoder) rows() []mvcc.Row {
	rows := make([]mvcc.Row, d.count(2))
	for i := range rows {
		rows[i] = mvcc.Row{Key: d.bytes(), Value: d.bytes()}
	}
	return rows
}

// MetaRows converts a batch of puts to engine.Meta into rows for ImportChunk.MetadataRows.
func MetaRows(b *engine.Batch) (rows []mvcc.Row, err error) {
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
type importer struct {
	*mvcc.Importer
	leases *lease.Importer
}

func newImporter(e engine.Engine, prefix engine.Prefix, m *mvcc.WriterMemory) (*importer, error) {
	keys, err := mvcc.NewImporter(e, prefix, m)
	if err != nil {
		return nil, err
	}
	leases, err := lease.NewImporter(e, prefix)
	if err != nil {
		return nil, err
	}
	f := &importer{keys, leases}
	keys.AttachedKeys(func(lease int64, key []byte) { f.moveLease(key, 0, lease) })
	return f, nil
}

func (f *importer) moveLease(key []byte, from, to int64) {
	f.leases.Move(key, lease.ID(from), lease.ID(to))
}

func (a *applier) importRows(k *Keyspace, d *decoder) error {
	f := ImportChunk{Revisions: d.rows(), Meta: d.rows()}
	if err := d.endCommand(); err != nil {
		return err
	}
	imp := a.m.importing[k.id]
	if imp == nil {
		return ErrKeyspaceExists // the import has finished
	}
	prefix := string(k.prefix.Key())
	for _, r := range f.Meta {
		if len(r.Key) < len(prefix) || string(r.Key[:len(prefix)]) != prefix {
			return fmt.Errorf("%w: an imported row belongs to another keyspace", ErrMalformed)
		}
	}
	if err := imp.Add(a.batch, f.Revisions, imp.moveLease); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	for _, r := range f.Meta {
		a.batch.Put(engine.Meta, r.Key, r.Value)
		imp.leases.Add(r.Key, r.Value)
	}
	k.setRowBytes(imp.RowBytes())
	a.imported = append(a.imported, k.id)
	return nil
}

// finishImport opens a keyspace from its imported rows. All of them are in the engine by now, because an
// entry with this command starts a new batch and must not import rows into the same keyspace.
func (a *applier) finishImport(k *Keyspace, d *decoder) error {
	if err := d.endCommand(); err != nil {
		return err
	}
	if i := *k.Info(); i.Group != 0 && i.Importing && i.Replaces == 0 { // the keyspace's own group has already opened it
		i.Importing = false
		putKeyspace(a.batch, a.prefix, &i)
		k.info.Store(&i)
		return nil
	}
	imp := a.m.importing[k.id]
	if imp == nil {
		return ErrKeyspaceExists
	}
	if slices.Contains(a.imported, k.id) {
		return fmt.Errorf("%w: one entry cannot both import rows and finish the import", ErrMalformed)
	}
	kv, err := imp.Store()
	if err != nil {
		return asMalformedImport(err)
	}
	opened, err := a.m.openWithStore(k.id, kv, imp.leases.Registry())
	if err != nil {
		return asMalformedImport(err)
	}
	i := *k.Info()
	i.Importing = false
	opened.info.Store(&i)
	opened.countedBytes = k.countedBytes
	putKeyspace(a.batch, a.prefix, &i)
	delete(a.m.importing, k.id)
	a.m.byID[k.id] = opened
	a.created = append(a.created, opened)
	return nil
}

// asMalformedImport turns a corruption error into a command error: all members imported the same inconsistent
// rows, so the failure is deterministic. Any other error remains an engine failure.
func asMalformedImport(err error) error {
	if errors.Is(err, engine.ErrCorrupt) {
		return fmt.Errorf("%w: cannot open the keyspace from the imported data: %v", ErrMalformed, err)
	}
	return err
}
