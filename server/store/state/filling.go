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

// OpenKeyspace is the command that ends the filling of a keyspace.
func OpenKeyspace(id KeyspaceID) Command {
	return Command{Kind: KindKeyspaceOpen, Body: appendID(nil, id)}
}

// Filling is a part of what a keyspace is filled with.
type Filling struct {
	// Revisions are the next rows of the keys.
	Revisions []mvcc.Row
	// Others are rows of engine.Meta. Their keys begin with the keyspace's prefix.
	Others []mvcc.Row
}

// FillKeyspace is the command that adds rows to a keyspace that is being filled. Its body is
// the ID (4 bytes, big endian) and both lists, each a uvarint count and that many keys and
// values, which are uvarint lengths and bytes.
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

// FillBatch returns the rows of Meta in a batch, for Filling.Others.
func FillBatch(b *engine.Batch) (rows []mvcc.Row, err error) {
	return rows, b.Each(func(op engine.Op) error {
		if op.Kind != engine.OpPut || op.Space != engine.Meta {
			return errors.New("state: only rows of Meta are filled in like this")
		}
		rows = append(rows, mvcc.Row{Key: op.Key, Value: op.Value})
		return nil
	})
}

// filling is a keyspace that is being filled. It notes the keys and leases of each command, so
// that the command that opens the keyspace need not read all of them.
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
		return ErrKeyspaceExists // it is open
	}
	prefix := string(k.prefix.Key())
	for _, r := range f.Others {
		if len(r.Key) < len(prefix) || string(r.Key[:len(prefix)]) != prefix {
			return fmt.Errorf("%w: a row of another keyspace", ErrMalformed)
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

// openKeyspace reads what the keyspace was filled with. All of it is in the engine, since
// an entry with this command begins a batch, and must not fill the same keyspace.
func (a *applier) openKeyspace(k *Keyspace, d *decoder) error {
	if err := d.ended(); err != nil {
		return err
	}
	if i := *k.Info(); i.Group != 0 && i.Filling && i.From == 0 { // its group has opened it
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
		return fmt.Errorf("%w: the keyspace is filled and opened at once", ErrMalformed)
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

// notTaken turns the error for rows that do not fit together into a result, since all members
// have the same rows. Any other error is a failure of the engine.
func notTaken(err error) error {
	if errors.Is(err, engine.ErrCorrupt) {
		return fmt.Errorf("%w: the keyspace cannot be opened with what it was filled with: %v", ErrMalformed, err)
	}
	return err
}
