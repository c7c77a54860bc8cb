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

// NewFinishImportCommand returns the command that completes an import and opens the keyspace for clients.
func NewFinishImportCommand(id KeyspaceID) Command {
	return Command{Kind: KindImportFinish, Body: appendUint32ID(nil, id)}
}

// ImportChunk is one batch of rows to import into a keyspace.
type ImportChunk struct {
	// RevisionRows holds the next MVCC rows, in revision order.
	RevisionRows []mvcc.Row
	// MetadataRows holds rows of engine.MetaSpace, such as leases and users. Their keys include the
	// keyspace's prefix.
	MetadataRows []mvcc.Row
}

// NewImportRowsCommand returns the command that adds rows to a keyspace that is being imported. The body is
// the keyspace ID (4 bytes, big endian), then f.RevisionRows and f.MetadataRows. Each list is a uvarint count
// and that many keys and values, each with a uvarint length prefix.
func NewImportRowsCommand(id KeyspaceID, f ImportChunk) Command {
	parts := [][]mvcc.Row{f.RevisionRows, f.MetadataRows}
	size := 4 + len(parts)*binary.MaxVarintLen64
	for _, rows := range parts {
		for _, r := range rows {
			size += 2*binary.MaxVarintLen32 + len(r.Key) + len(r.Value)
		}
	}
	b := binary.BigEndian.AppendUint32(make([]byte, 0, size), uint32(id))
	for _, rows := range parts {
		b = appendRows(b, rows)
	}
	return Command{Kind: KindImportRows, Body: b}
}

func appendRows(b []byte, rows []mvcc.Row) []byte {
	b = binary.AppendUvarint(b, uint64(len(rows)))
	for _, r := range rows {
		b = appendBytes(appendBytes(b, r.Key), r.Value)
	}
	return b
}

func (d *decoder) readRows() []mvcc.Row {
	rows := make([]mvcc.Row, d.readListLen(2))
	for i := range rows {
		rows[i] = mvcc.Row{Key: d.readBytes(), Value: d.readBytes()}
	}
	return rows
}

// MetadataRowsFromBatch converts a batch of puts to engine.MetaSpace into rows for ImportChunk.MetadataRows.
func MetadataRowsFromBatch(b *engine.Batch) (rows []mvcc.Row, err error) {
	return rows, b.ForEachOp(func(op engine.Op) error {
		if op.Kind != engine.OpPut || op.Space != engine.MetaSpace {
			return errors.New("state: the import batch may contain only puts of metadata rows")
		}
		rows = append(rows, mvcc.Row{Key: op.Key, Value: op.Value})
		return nil
	})
}

// keyspaceImporter indexes the keys and leases of a keyspace while its rows are imported, so that finishing
// the import does not have to read them all again.
type keyspaceImporter struct {
	*mvcc.Importer
	leaseImporter *lease.Importer
}

func newKeyspaceImporter(e engine.Engine, prefix engine.KeyPrefix, m *mvcc.WriterMemory) (*keyspaceImporter, error) {
	keys, err := mvcc.NewImporter(e, prefix, m)
	if err != nil {
		return nil, err
	}
	leases, err := lease.NewImporter(e, prefix)
	if err != nil {
		return nil, err
	}
	f := &keyspaceImporter{keys, leases}
	keys.ForEachLeasedKey(func(lease int64, key []byte) { f.moveKeyBetweenLeases(key, 0, lease) })
	return f, nil
}

func (f *keyspaceImporter) moveKeyBetweenLeases(key []byte, from, to int64) {
	f.leaseImporter.MoveKey(key, lease.ID(from), lease.ID(to))
}

func (a *applier) importRows(k *Keyspace, d *decoder) error {
	f := ImportChunk{RevisionRows: d.readRows(), MetadataRows: d.readRows()}
	if err := d.checkCommandFullyRead(); err != nil {
		return err
	}
	imp := a.machine.importersByKeyspace[k.id]
	if imp == nil {
		return ErrKeyspaceExists // the import into this keyspace has already finished
	}
	prefix := string(k.keyPrefix.NewKey())
	for _, r := range f.MetadataRows {
		if len(r.Key) < len(prefix) || string(r.Key[:len(prefix)]) != prefix {
			return fmt.Errorf("%w: an imported row belongs to another keyspace", ErrMalformedCommand)
		}
	}
	if err := imp.AddRows(a.engineBatch, f.RevisionRows, imp.moveKeyBetweenLeases); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformedCommand, err)
	}
	for _, r := range f.MetadataRows {
		a.engineBatch.Put(engine.MetaSpace, r.Key, r.Value)
		imp.leaseImporter.AddRow(r.Key, r.Value)
	}
	k.setRowBytes(imp.RowBytes())
	a.importedKeyspaceIDs = append(a.importedKeyspaceIDs, k.id)
	return nil
}

// finishImport opens a keyspace from its imported rows. All the rows are already in the engine, because a
// Raft entry with this command starts a new engine batch and may not itself import rows into the keyspace.
func (a *applier) finishImport(k *Keyspace, d *decoder) error {
	if err := d.checkCommandFullyRead(); err != nil {
		return err
	}
	i, err := k.Info().transition(keyspaceChange{event: eventFinishImport})
	if err != nil {
		return err
	}
	if i.Group != 0 {
		// Another Raft group stores the keyspace and has already finished the import, so only the catalog
		// entry is updated here.
		a.setCatalogEntry(k, i)
		return nil
	}
	imp := a.machine.importersByKeyspace[k.id]
	if slices.Contains(a.importedKeyspaceIDs, k.id) {
		return fmt.Errorf("%w: one entry cannot both import rows and finish the import", ErrMalformedCommand)
	}
	kv, err := imp.Finish()
	if err != nil {
		return corruptionToMalformedCommand(err)
	}
	opened, err := a.machine.openKeyspaceWithStore(k.id, kv, imp.leaseImporter.BuildRegistry())
	if err != nil {
		return corruptionToMalformedCommand(err)
	}
	opened.accountedRowBytes = k.accountedRowBytes
	a.setCatalogEntry(opened, i)
	delete(a.machine.importersByKeyspace, k.id)
	a.machine.keyspacesByID[k.id] = opened
	a.createdKeyspaces = append(a.createdKeyspaces, opened)
	return nil
}

// corruptionToMalformedCommand converts a corruption error in imported data into ErrMalformedCommand, which fails only
// the command instead of stopping the member. That is safe because all members imported the same rows and
// fail in the same way. Other errors are returned unchanged.
func corruptionToMalformedCommand(err error) error {
	if errors.Is(err, engine.ErrCorrupt) {
		return fmt.Errorf("%w: cannot open the keyspace from the imported data: %v", ErrMalformedCommand, err)
	}
	return err
}
