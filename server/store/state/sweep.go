package state

import (
	"fmt"
	"slices"
	"time"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// BackgroundScan is a read-only scan that must finish before Step removes rows.
type Reading = mvcc.Reading

// Step does a bounded amount of background work, and reports whether more is left. It writes about maxRows
// tombstones of a large delete, or removes as many rows for a compaction or a deleted keyspace.
//
// Step must run on the apply goroutine. It passes long scans to offload, which runs them on another
// goroutine. If offload is nil, Step runs them itself.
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
			return false, fmt.Errorf("purge a deleted keyspace: %w", err)
		}
	}
	done = done && !slices.ContainsFunc(m.unsettled, (*Keyspace).canSettle)
	m.sweeping.note(!done)
	return !done || len(m.gone) > 0, nil
}

// backgroundStep advances a large delete or, if there is none, a compaction. done reports whether both have
// finished.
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

// canStep reports whether backgroundStep may be called. PauseCompaction does not stop large deletes.
func (k *Keyspace) canSettle() bool { return k.held.Load() == 0 || k.kv.Deleting() }

// stepNextKeyspace does one step for the next non-default keyspace, round robin.
func (m *Machine) sweepOthers(maxRows int, beside func(*Reading)) error {
	for range len(m.unsettled) {
		k := m.unsettled[0]
		m.unsettled[0] = nil // do not retain a deleted keyspace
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

// queueBackgroundWork adds a keyspace to workQueue, unless it is already there.
func (m *Machine) sweepLater(k *Keyspace) {
	if !k.isUnsettled {
		k.isUnsettled = true
		m.unsettled = append(m.unsettled, k)
	}
}

// purgeProgress tracks the removal of a deleted keyspace's rows.
type purge struct {
	// scan finds the next rows to delete. It owns the other fields until it is done.
	found *Reading
	space engine.Space
	// next is the key at which the scan resumes, or nil for the start of the space.
	next []byte
	// deletes is the batch that deletes the rows found by scan.
	removal *engine.Batch
}

// purgeStep removes up to maxRows rows of the first keyspace in purgeQueue. After a restart it scans from the
// first key again, skipping the deleted rows that the engine has not yet dropped.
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
		m.findGone(beside) // scan ahead for the next step
	}
	if err := m.engine.Apply(b); err != nil {
		return err
	}
	m.isPurging.Store(len(m.gone) > 0)
	return nil
}

// Purging reports whether any deleted keyspace still has rows.
func (m *Machine) Purging() bool { return m.isPurging.Load() }

// startPurgeScan starts looking for the next rows of the first keyspace in purgeQueue. An on-disk engine
// reads the values too, which can take long on a slow volume.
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

// SweepStats returns the compaction totals of all keyspaces since Open. It must be called on the apply
// goroutine.
func (m *Machine) Swept() Swept {
	s := Swept(m.kv.Swept())
	return Swept{Sweeps: s.Sweeps + m.swept.Sweeps, Rows: s.Rows + m.swept.Rows}
}
