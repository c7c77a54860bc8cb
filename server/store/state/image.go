package state

import (
	"fmt"
	"io"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// ErrLongKey says that there can be no image before a compaction: a key has too many revisions.
var ErrLongKey = mvcc.ErrLongKey

// WriteImage writes what Open can use instead of reading all rows. Apply may go on meanwhile.
// Before the image can be used, the state at its end has to be durable.
func (m *Machine) WriteImage(w io.WriterAt) error { return m.kv.WriteImage(w, m.lastApplied) }

func (m *Machine) lastApplied() mvcc.Applied {
	index, term := m.Applied()
	return mvcc.Applied{Index: index, Term: term}
}

// Settled tells whether the compactions and large deletes of the default keyspace are finished.
func (m *Machine) Settled() bool { return m.kv.Settled() }

// Imaged is the applied index of the image that Open used, 0 if it used none.
func (m *Machine) Imaged() uint64 { return m.imaged }

// CheckImage compares an image with the state, whose index was built from rows.
// Errors wrap engine.ErrCorrupt if Open would use the image although it is wrong.
func (m *Machine) CheckImage(r io.Reader) error {
	kv, _, err := mvcc.OpenImage(m.engine, m.prefix, r, m.lastApplied())
	if err != nil {
		return err
	}
	if err := m.kv.CompareIndex(kv); err != nil {
		return fmt.Errorf("%w: the rows and the image of their index differ: %w", engine.ErrCorrupt, err)
	}
	return nil
}

// openKeys opens the keys, with the image if that belongs to this state. imaged is then the
// image's applied index.
func openKeys(o Options, s *stored) (kv *mvcc.Store, imaged uint64, err error) {
	if o.Image != nil {
		var of mvcc.Applied
		kv, of, err = mvcc.OpenImage(o.Engine, o.Group.Prefix(), o.Image, mvcc.Applied{Index: s.index, Term: s.term})
		if err == nil && kv.Rev() != s.rev {
			err = fmt.Errorf("%w: it ends at revision %d, the state at %d", mvcc.ErrNoImage, kv.Rev(), s.rev)
		}
		if o.OnImage != nil {
			o.OnImage(err)
		}
		if err == nil {
			return kv, of.Index, nil
		}
	}
	if kv, err = mvcc.Open(o.Engine, o.Group.Prefix()); err != nil {
		return nil, 0, fmt.Errorf("open keys: %w", err)
	}
	return kv, 0, s.checkRev(kv)
}

// checkRev checks that the keys end at the revision that the state says.
func (s *stored) checkRev(kv *mvcc.Store) error {
	if s.rev != 0 && kv.Rev() != s.rev {
		return fmt.Errorf("the state at index %d is at revision %d, its rows end at %d: %w", s.index, s.rev, kv.Rev(), engine.ErrCorrupt)
	}
	return nil
}
