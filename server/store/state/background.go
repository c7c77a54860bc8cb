package state

import (
	"fmt"
	"slices"
	"time"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// BackgroundScan is a slow, read-only scan that must finish before BackgroundStep removes the rows of a
// compaction or of a deleted keyspace.
type BackgroundScan = mvcc.BackgroundScan

// BackgroundStep does a bounded amount of background work, and reports whether more is left. The work is to
// write about maxRows tombstones of a large delete, or to remove about maxRows rows for a compaction or a
// deleted keyspace. A keyspace under write load gets more; see backgroundRowsPerWrittenRow.
//
// BackgroundStep must run on the apply goroutine. It passes long scans to offload, which runs them on another
// goroutine. If offload is nil, BackgroundStep runs them itself.
func (m *Machine) BackgroundStep(maxRows int, offload func(*BackgroundScan)) (more bool, err error) {
	if m.fatalErr != nil {
		return false, m.fatalErr
	}
	done, err := m.runBackgroundTurn(maxRows, offload)
	if err != nil {
		return false, err
	}
	if err := m.runNextKeyspaceBackgroundStep(maxRows, offload); err != nil {
		return false, err
	}
	if len(m.keyspaceIDsToPurge) > 0 {
		if err := m.purgeStep(maxRows, offload); err != nil {
			return false, fmt.Errorf("purge a deleted keyspace: %w", err)
		}
	}
	done = done && !slices.ContainsFunc(m.backgroundWorkQueue, (*Keyspace).canRunBackgroundStep)
	m.compactionDoneSignal.setPending(!done)
	return !done || len(m.keyspaceIDsToPurge) > 0, nil
}

// backgroundRowsPerWrittenRow is how many rows of background work a keyspace does for each row that its clients
// write. With a fixed amount per turn, a saturated member, which applies many writes between two turns, would
// never finish a compaction or a large delete before the next one is due.
const backgroundRowsPerWrittenRow = 4

// runBackgroundTurn runs one backgroundStep, and as many more as it takes to outpace the writes since the
// keyspace's previous turn. A turn in which the work has to wait is lost, so that a long wait is not followed by a
// long pause of the apply goroutine.
func (k *Keyspace) runBackgroundTurn(maxRows int, offload func(*BackgroundScan)) (done bool, err error) {
	written := max(k.KV().RowsWritten()-k.rowsWrittenAtLastTurn, 0)
	steps := 1 + backgroundRowsPerWrittenRow*written/int64(max(maxRows, 1))
	for ; steps > 0 && !done && err == nil; steps-- {
		done, err = k.backgroundStep(maxRows, offload)
	}
	k.rowsWrittenAtLastTurn = k.KV().RowsWritten()
	return done, err
}

// backgroundStep writes some tombstones of an unfinished large delete or, if there is none, removes some
// compacted rows. done reports whether the keyspace has no such work left.
func (k *Keyspace) backgroundStep(maxRows int, offload func(*BackgroundScan)) (done bool, err error) {
	if k.KV().HasPendingDeletes() {
		err := k.KV().LargeDeleteStep(maxRows)
		return k.KV().BackgroundWorkDone(), err
	}
	if !k.canRunBackgroundStep() || k.isCompactionDelayed() {
		return false, nil
	}
	sweptTo := k.KV().OldestRetainedRev()
	if done, err = k.KV().CompactStep(maxRows, offload); err != nil {
		return false, fmt.Errorf("compact: %w", err)
	}
	if k.KV().OldestRetainedRev() != sweptTo {
		k.compactionHolds.compactionDelayedSince = time.Time{}
	}
	return done, nil
}

// canRunBackgroundStep reports whether backgroundStep can do any work. While PauseCompaction is in effect, it
// only writes the tombstones of a large delete.
func (k *Keyspace) canRunBackgroundStep() bool {
	return k.compactionPauseCount.Load() == 0 || k.KV().HasPendingDeletes()
}

// runNextKeyspaceBackgroundStep does one step of background work for the next keyspace in backgroundWorkQueue, round
// robin.
func (m *Machine) runNextKeyspaceBackgroundStep(maxRows int, offload func(*BackgroundScan)) error {
	for range len(m.backgroundWorkQueue) {
		k := m.backgroundWorkQueue[0]
		m.backgroundWorkQueue[0] = nil // keep the queue's backing array from retaining the keyspace
		m.backgroundWorkQueue = m.backgroundWorkQueue[1:]
		k.inBackgroundQueue = false
		if k.IsDeleted() {
			continue
		}
		if !k.canRunBackgroundStep() {
			m.queueBackgroundWork(k)
			continue
		}
		before := k.KV().CompactionStats()
		done, err := k.runBackgroundTurn(maxRows, offload)
		if err != nil {
			return fmt.Errorf("keyspace %q: %w", k.Info().Name, err)
		}
		after := k.KV().CompactionStats()
		m.compactionStats.FinishedCount += after.FinishedCount - before.FinishedCount
		m.compactionStats.RemovedRowCount += after.RemovedRowCount - before.RemovedRowCount
		k.setRowBytes(k.KV().RowBytes())
		if !done {
			m.queueBackgroundWork(k)
		}
		return nil
	}
	return nil
}

// queueBackgroundWork adds a keyspace to backgroundWorkQueue, unless it is already there.
func (m *Machine) queueBackgroundWork(k *Keyspace) {
	if !k.inBackgroundQueue {
		k.inBackgroundQueue = true
		k.rowsWrittenAtLastTurn = k.KV().RowsWritten()
		m.backgroundWorkQueue = append(m.backgroundWorkQueue, k)
	}
}

// keyspacePurgeProgress tracks the removal of a deleted keyspace's rows.
type keyspacePurgeProgress struct {
	// rowScan finds the next rows to delete, possibly on another goroutine. Nothing else may access the other
	// fields of this struct until the scan is done.
	rowScan     *BackgroundScan
	engineSpace engine.Space
	// resumeKey is the key at which rowScan resumes, or nil for the start of engineSpace.
	resumeKey []byte
	// deleteBatch is the batch that deletes the rows found by rowScan.
	deleteBatch *engine.Batch
}

// purgeStep removes up to maxRows rows of the first deleted keyspace in keyspaceIDsToPurge. Its progress is
// not stored: after a restart, the scan starts at the first key again and has to skip the deleted rows that
// the engine has not yet dropped.
func (m *Machine) purgeStep(maxRows int, offload func(*BackgroundScan)) error {
	p := &m.purgeProgress
	if p.rowScan == nil {
		m.startPurgeScan(offload)
	}
	if found, err := p.rowScan.PollDone(maxRows); err != nil || !found {
		return err
	}
	b := p.deleteBatch
	if p.resumeKey == nil {
		p.engineSpace++
	}
	if p.engineSpace == engine.SpaceCount {
		b.Delete(engine.MetaSpace, rowKey(m.keyPrefix, pendingPurgeRowPrefix, uint64(m.keyspaceIDsToPurge[0])))
		m.keyspaceIDsToPurge = m.keyspaceIDsToPurge[1:]
		m.purgeProgress = keyspacePurgeProgress{}
	}
	if len(m.keyspaceIDsToPurge) > 0 {
		m.startPurgeScan(offload) // start finding the rows for the next purge step while this batch is written
	}
	if err := m.engine.Apply(b); err != nil {
		return err
	}
	m.hasKeyspacesToPurge.Store(len(m.keyspaceIDsToPurge) > 0)
	return nil
}

// IsPurgingKeyspaces reports whether any deleted keyspace still has rows.
func (m *Machine) IsPurgingKeyspaces() bool { return m.hasKeyspacesToPurge.Load() }

// startPurgeScan starts looking for the next rows to delete from the first keyspace in keyspaceIDsToPurge.
// The scan is passed to offload because an on-disk engine reads the values too, which can take long on a slow
// volume.
func (m *Machine) startPurgeScan(offload func(*BackgroundScan)) {
	p := &m.purgeProgress
	b := engine.NewBatch()
	prefix := keyspaceRowPrefix(m.group, m.keyspaceIDsToPurge[0]).NewKey()
	p.deleteBatch = b
	p.rowScan = mvcc.NewBackgroundScan(func(maxRows int) (done bool, err error) {
		from := p.resumeKey
		if from == nil {
			from = prefix
		}
		p.resumeKey, err = m.engine.ScanBounded(p.engineSpace, from, engine.PrefixEnd(prefix), maxRows, func(key, _ []byte) error {
			b.Delete(p.engineSpace, key)
			return nil
		})
		return true, err
	}, offload)
}

// CompactionStats returns the compaction totals of all keyspaces since Open. It must be called on the apply
// goroutine.
func (m *Machine) CompactionStats() CompactionStats {
	s := CompactionStats(m.KV().CompactionStats())
	return CompactionStats{
		FinishedCount:   s.FinishedCount + m.compactionStats.FinishedCount,
		RemovedRowCount: s.RemovedRowCount + m.compactionStats.RemovedRowCount,
	}
}
