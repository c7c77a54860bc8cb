package state

import (
	"fmt"
	"slices"
	"time"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// BackgroundScan is a read-only scan that must finish before BackgroundStep removes rows.
type BackgroundScan = mvcc.BackgroundScan

// BackgroundStep does a bounded amount of background work, and reports whether more is left. It writes about
// maxRows tombstones of a large delete, or removes as many rows for a compaction or a deleted keyspace.
//
// BackgroundStep must run on the apply goroutine. It passes long scans to offload, which runs them on another
// goroutine. If offload is nil, BackgroundStep runs them itself.
func (m *Machine) Step(maxRows int, offload func(*BackgroundScan)) (more bool, err error) {
	if m.failed != nil {
		return false, m.failed
	}
	done, err := m.backgroundStep(maxRows, offload)
	if err != nil {
		return false, err
	}
	if err := m.stepNextKeyspace(maxRows, offload); err != nil {
		return false, err
	}
	if len(m.purgeQueue) > 0 {
		if err := m.purgeStep(maxRows, offload); err != nil {
			return false, fmt.Errorf("purge a deleted keyspace: %w", err)
		}
	}
	done = done && !slices.ContainsFunc(m.workQueue, (*Keyspace).canStep)
	m.compacting.set(!done)
	return !done || len(m.purgeQueue) > 0, nil
}

// backgroundStep advances a large delete or, if there is none, a compaction. done reports whether both have
// finished.
func (k *Keyspace) backgroundStep(maxRows int, offload func(*BackgroundScan)) (done bool, err error) {
	if k.kv.HasPendingDeletes() {
		err := k.kv.DeleteStep(maxRows)
		return k.kv.BackgroundWorkDone(), err
	}
	if k.compactionDelayed() {
		return false, nil
	}
	sweptTo := k.kv.OldestRetainedRev()
	if done, err = k.kv.CompactStep(maxRows, offload); err != nil {
		return false, fmt.Errorf("compact: %w", err)
	}
	if k.kv.OldestRetainedRev() != sweptTo {
		k.holds.waitingSince = time.Time{}
	}
	return done, nil
}

// canStep reports whether backgroundStep may be called. PauseCompaction does not stop large deletes.
func (k *Keyspace) canStep() bool { return k.compactionPauses.Load() == 0 || k.kv.HasPendingDeletes() }

// stepNextKeyspace does one step for the next non-default keyspace, round robin.
func (m *Machine) stepNextKeyspace(maxRows int, offload func(*BackgroundScan)) error {
	for range len(m.workQueue) {
		k := m.workQueue[0]
		m.workQueue[0] = nil // do not retain a deleted keyspace
		m.workQueue = m.workQueue[1:]
		k.workQueued = false
		if k.IsDeleted() {
			continue
		}
		if !k.canStep() {
			m.queueBackgroundWork(k)
			continue
		}
		before := k.kv.SweepStats()
		done, err := k.backgroundStep(maxRows, offload)
		if err != nil {
			return fmt.Errorf("keyspace %q: %w", k.Info().Name, err)
		}
		after := k.kv.SweepStats()
		m.sweepStats.Sweeps += after.Sweeps - before.Sweeps
		m.sweepStats.Rows += after.Rows - before.Rows
		k.setRowBytes(k.kv.RowBytes())
		if !done {
			m.queueBackgroundWork(k)
		}
		return nil
	}
	return nil
}

// queueBackgroundWork adds a keyspace to workQueue, unless it is already there.
func (m *Machine) queueBackgroundWork(k *Keyspace) {
	if !k.workQueued {
		k.workQueued = true
		m.workQueue = append(m.workQueue, k)
	}
}

// purgeProgress tracks the removal of a deleted keyspace's rows.
type purgeProgress struct {
	// rowScan finds the next rows to delete. It owns the other fields until it is done.
	scan  *BackgroundScan
	space engine.Space
	// next is the key at which rowScan resumes, or nil for the start of engineSpace.
	next []byte
	// deletes is the batch that deletes the rows found by rowScan.
	deletes *engine.Batch
}

// purgeStep removes up to maxRows rows of the first keyspace in keyspaceIDsToPurge. After a restart it scans
// from the first key again, skipping the deleted rows that the engine has not yet dropped.
func (m *Machine) purgeStep(maxRows int, offload func(*BackgroundScan)) error {
	p := &m.purging
	if p.scan == nil {
		m.startPurgeScan(offload)
	}
	if found, err := p.scan.Done(maxRows); err != nil || !found {
		return err
	}
	b := p.deletes
	if p.next == nil {
		p.space++
	}
	if p.space == engine.SpaceCount {
		b.Delete(engine.Meta, rowKey(m.prefix, rowKeyspaceGone, uint64(m.purgeQueue[0])))
		m.purgeQueue, m.purging = m.purgeQueue[1:], purgeProgress{}
	}
	if len(m.purgeQueue) > 0 {
		m.startPurgeScan(offload) // scan ahead for the next step
	}
	if err := m.engine.Apply(b); err != nil {
		return err
	}
	m.isPurging.Store(len(m.purgeQueue) > 0)
	return nil
}

// Purging reports whether any deleted keyspace still has rows.
func (m *Machine) Purging() bool { return m.isPurging.Load() }

// startPurgeScan starts looking for the next rows of the first keyspace in purgeQueue. An on-disk engine
// reads the values too, which can take long on a slow volume.
func (m *Machine) startPurgeScan(offload func(*BackgroundScan)) {
	p, b, prefix := &m.purging, engine.NewBatch(), prefixOf(m.group, m.purgeQueue[0]).Key()
	p.deletes = b
	p.scan = mvcc.NewBackgroundScan(func(maxRows int) (done bool, err error) {
		from := p.next
		if from == nil {
			from = prefix
		}
		p.next, err = m.engine.ScanStep(p.space, from, engine.PrefixEnd(prefix), maxRows, func(key, _ []byte) error {
			b.Delete(p.space, key)
			return nil
		})
		return true, err
	}, offload)
}

// SweepStats returns the compaction totals of all keyspaces since Open. It must be called on the apply
// goroutine.
func (m *Machine) SweepStats() SweepStats {
	s := SweepStats(m.kv.SweepStats())
	return SweepStats{Sweeps: s.Sweeps + m.sweepStats.Sweeps, Rows: s.Rows + m.sweepStats.Rows}
}
