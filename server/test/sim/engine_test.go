package sim

import (
	"bytes"
	"encoding/binary"

	"metastore.io/metastore/server/store/engine"
)

// checkedEngine wraps a storage engine to check invariant 1: the applied index is written in the same batch
// as its effects.
type checkedEngine struct {
	engine.Engine
	g     *groupDriver
	inUse bool
	// applied is the index of the newest batch. revs has the key of each keyspace's newest revision row, by
	// keyspace prefix.
	applied uint64
	revs    map[string][]byte
	// held is the applied index that bugSplitBatch holds back until the next batch.
	held []engine.Op
}

// checkedOpener opens engines as checkedEngines.
type checkedOpener struct {
	engine.Opener
	g *groupDriver
}

func (o checkedOpener) Open(dir string) (engine.Engine, error) {
	e, err := o.Opener.Open(dir)
	if err != nil {
		return nil, err
	}
	return &checkedEngine{Engine: e, g: o.g, revs: map[string][]byte{}}, nil
}

// enableChecks starts checking batches. It is called once the engine is populated and a state machine uses
// it.
func (e *checkedEngine) enableChecks() {
	e.inUse = true
	if v, ok, err := e.Get(engine.MetaSpace, e.g.appliedKey()); ok && err == nil {
		e.applied = binary.BigEndian.Uint64(v[1:]) // Skip the version byte.
	}
}

// appliedKey returns the key under which package state stores the applied index.
func (g *groupDriver) appliedKey() []byte { return g.id.Prefix().NewKey([]byte("state/applied")) }

func (e *checkedEngine) Apply(b *engine.Batch) error {
	if !e.inUse {
		return e.Engine.Apply(b)
	}
	w := e.g.r.w
	var index uint64
	var revs [][]byte
	if err := b.ForEachOp(func(op engine.Op) error {
		switch {
		case op.Space == engine.MetaSpace && bytes.Equal(op.Key, e.g.appliedKey()):
			index = binary.BigEndian.Uint64(op.Value[1:]) // Skip the version byte.
		case op.Space == engine.RevisionsSpace && op.Kind == engine.OpPut:
			revs = append(revs, bytes.Clone(op.Key))
		}
		return nil
	}); err != nil {
		return err
	}
	if w.bug == bugSplitBatch {
		return e.Engine.Apply(e.split(b))
	}
	switch {
	case len(revs) > 0 && index == 0:
		w.failf("member %s: a batch writes revision %x without the applied index", e.g, revs[0])
	case index != 0 && index <= e.applied:
		w.failf("member %s: a batch writes the applied index %d after %d", e.g, index, e.applied)
	}
	for _, rev := range revs {
		prefix := string(rev[:4])
		if last := e.revs[prefix]; bytes.Compare(rev, last) <= 0 {
			w.failf("member %s: a batch writes revision %x after %x", e.g, rev, last)
		}
		e.revs[prefix] = rev
	}
	if index != 0 {
		e.applied = index
	}
	return e.Engine.Apply(b)
}

// Flush flushes the engine and records the applied index that is now durable.
func (e *checkedEngine) Flush() error {
	if !e.inUse {
		return e.Engine.Flush()
	}
	if e.g.r.w.bug == bugNoFlush {
		return nil
	}
	applied := e.applied
	err := e.Engine.Flush()
	if err == nil {
		e.g.durable.flushedIndex = max(e.g.durable.flushedIndex, applied)
		e.g.r.w.tracef("%s flushed %d", e.g, applied)
	}
	return err
}

// split implements bugSplitBatch: it writes the applied index one batch late.
func (e *checkedEngine) split(b *engine.Batch) *engine.Batch {
	out := engine.NewBatch()
	for _, op := range e.held {
		out.Put(op.Space, op.Key, op.Value)
	}
	e.held = nil
	_ = b.ForEachOp(func(op engine.Op) error { // The callback never fails.
		switch {
		case op.Kind == engine.OpDelete:
			out.Delete(op.Space, op.Key)
		case op.Kind == engine.OpDeleteRange:
			out.DeleteRange(op.Space, op.Key, op.RangeEnd)
		case op.Space == engine.MetaSpace && bytes.Equal(op.Key, e.g.appliedKey()):
			op.Key, op.Value = bytes.Clone(op.Key), bytes.Clone(op.Value)
			e.held = append(e.held, op)
		default:
			out.Put(op.Space, op.Key, op.Value)
		}
		return nil
	})
	return out
}
