package state

import (
	"fmt"
	"slices"
	"time"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// Reading is what has to be read before Step removes rows.
type Reading = mvcc.Reading

// Step does a little background work: it writes about maxRows rows of a large delete, or removes as
// many that a compaction or a deleted keyspace has left. more tells whether there is work left. It runs on Apply's
// goroutine, and leaves long reads to another one through beside. If beside is nil, it does them
// itself.
func (m *Machine) Step(maxRows int, beside func(*Reading)) (more bool, err error) {
	if m.failed != nil {
		return false, m.failed
	}
	done, err := m.settleStep(maxRows, beside)
	if err != nil {
		return false, err
	}
	if err := m.sweepOthers(maxRows, beside); err != nil {
		return false, err
	}
	if len(m.gone) > 0 {
		if err := m.purge(maxRows, beside); err != nil {
			return false, fmt.Errorf("remove a deleted keyspace: %w", err)
		}
	}
	done = done && !slices.ContainsFunc(m.unsettled, (*Keyspace).canSettle)
	m.sweeping.note(!done)
	return !done || len(m.gone) > 0, nil
}

// settleStep does a step of a large delete, or else of a compaction. done tells whether both are finished.
func (k *Keyspace) settleStep(maxRows int, beside func(*Reading)) (done bool, err error) {
	if k.kv.Deleting() {
		err := k.kv.DeleteStep(maxRows)
		return k.kv.Settled(), err
	}
	if k.keepsChanges() {
		return false, nil
	}
	sweptTo := k.kv.SweptTo()
	if done, err = k.kv.CompactStep(maxRows, beside); err != nil {
		return false, fmt.Errorf("compact: %w", err)
	}
	if k.kv.SweptTo() != sweptTo {
		k.keepers.waitsSince = time.Time{}
	}
	return done, nil
}

// canSettle tells whether settleStep may be called. Hold stops only compactions.
func (k *Keyspace) canSettle() bool { return k.held.Load() == 0 || k.kv.Deleting() }

// sweepOthers does a step for one of the keyspaces beside the default one, in turn.
func (m *Machine) sweepOthers(maxRows int, beside func(*Reading)) error {
	for range len(m.unsettled) {
		k := m.unsettled[0]
		m.unsettled[0] = nil // or a deleted one would stay in memory
		m.unsettled = m.unsettled[1:]
		k.isUnsettled = false
		if k.Gone() {
			continue
		}
		if !k.canSettle() {
			m.sweepLater(k)
			continue
		}
		before := k.kv.Swept()
		done, err := k.settleStep(maxRows, beside)
		if err != nil {
			return fmt.Errorf("keyspace %q: %w", k.Info().Name, err)
		}
		after := k.kv.Swept()
		m.swept.Sweeps += after.Sweeps - before.Sweeps
		m.swept.Rows += after.Rows - before.Rows
		k.count(k.kv.RowBytes())
		if !done {
			m.sweepLater(k)
		}
		return nil
	}
	return nil
}

// sweepLater has the next steps settle a keyspace.
func (m *Machine) sweepLater(k *Keyspace) {
	if !k.isUnsettled {
		k.isUnsettled = true
		m.unsettled = append(m.unsettled, k)
	}
}

// purge is the progress of removing a deleted keyspace's rows.
type purge struct {
	// found tells whether the next rows were found. Until then, it owns the other fields.
	found *Reading
	space engine.Space
	// next is the key to go on with; nil: the first one of the space.
	next []byte
	// removal deletes the rows that were found.
	removal *engine.Batch
}

// purge removes up to maxRows rows of the first keyspace in gone. After a restart it begins with
// the first row again, and steps over those that the engine has not forgotten.
func (m *Machine) purge(maxRows int, beside func(*Reading)) error {
	p := &m.purging
	if p.found == nil {
		m.findGone(beside)
	}
	if found, err := p.found.Done(maxRows); err != nil || !found {
		return err
	}
	b := p.removal
	if p.next == nil {
		p.space++
	}
	if p.space == engine.SpaceCount {
		b.Delete(engine.Meta, rowKey(m.prefix, rowKeyspaceGone, uint64(m.gone[0])))
		m.gone, m.purging = m.gone[1:], purge{}
	}
	if len(m.gone) > 0 {
		m.findGone(beside) // for the next step
	}
	if err := m.engine.Apply(b); err != nil {
		return err
	}
	m.isPurging.Store(len(m.gone) > 0)
	return nil
}

// Purging tells whether deleted keyspaces still have rows.
func (m *Machine) Purging() bool { return m.isPurging.Load() }

// findGone begins to look for the next rows of the first keyspace in gone. An engine on disk
// reads their values, too, which takes long on a slow volume.
func (m *Machine) findGone(beside func(*Reading)) {
	p, b, prefix := &m.purging, engine.NewBatch(), prefixOf(m.group, m.gone[0]).Key()
	p.removal = b
	p.found = mvcc.NewReading(func(maxRows int) (done bool, err error) {
		from := p.next
		if from == nil {
			from = prefix
		}
		p.next, err = m.engine.ScanStep(p.space, from, engine.PrefixEnd(prefix), maxRows, func(key, _ []byte) error {
			b.Delete(p.space, key)
			return nil
		})
		return true, err
	}, beside)
}

// Swept tells what compaction has removed since Open. Call it on Apply's goroutine.
func (m *Machine) Swept() Swept {
	s := Swept(m.kv.Swept())
	return Swept{Sweeps: s.Sweeps + m.swept.Sweeps, Rows: s.Rows + m.swept.Rows}
}
