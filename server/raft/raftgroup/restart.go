package raftgroup

import (
	"errors"
	"fmt"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

const (
	// maxShutdownFlushBytes is the size of the largest engine flush that PrepareRestart performs, because a
	// graceful shutdown has only a few seconds.
	maxShutdownFlushBytes = 1 << 30
	// PrepareRestart skips the flush and keeps the existing index checkpoint if the next startup would have
	// little of the log to replay: at most negligibleReplayBytes, or at most 1/minReplaySizeFlushDivisor of
	// the bytes that the flush would write.
	negligibleReplayBytes     = 1 << 20
	minReplaySizeFlushDivisor = 8
)

// Log is the subset of wal.Log that GroupLog and PrepareRestart use.
type Log interface {
	Compact(id wal.GroupID, index uint64) error
	Group(id wal.GroupID) *wal.Group
}

// GroupLog returns a group's part of the WAL. It is the only place that converts a state.GroupID to a
// wal.GroupID.
func GroupLog(log Log, id state.GroupID) *wal.Group { return log.Group(wal.GroupID(id)) }

// PrepareRestart speeds up a member's next startup: it flushes the engine, truncates the Raft log, and writes
// an index checkpoint. If there is no space for the checkpoint, it does the rest and returns
// ErrNoCheckpointSpace. If the flush would take too long or gain too little, it only truncates the log. Call
// it when nothing uses the log and the state machine any more, and before closing them.
//
// flushed is the applied index that is already durable in the engine. The function truncationIndex is called
// with the durable index after the flush, and returns the last index that can be removed from the log, or 0
// if all entries are needed.
//
// A crash at any point is safe, because the log is truncated and the checkpoint is written only after the
// flush.
func PrepareRestart(log Log, engines *Engines, m *state.Machine, flushed uint64, truncationIndex func(durable uint64) uint64) error {
	group := GroupLog(log, m.Group())
	durable := flushed
	worthFlushing := isWorthFlushing(group, m, flushed)
	var checkpointErr error
	if worthFlushing {
		if checkpointErr = engines.RemoveCheckpointIfDiskFull(); checkpointErr != nil && !errors.Is(checkpointErr, ErrNoCheckpointSpace) {
			return checkpointErr
		}
		var err error
		if durable, err = m.Flush(); err != nil {
			return err
		}
	}
	if index := min(truncationIndex(durable), group.LastIndex()); index >= group.FirstIndex() {
		if err := log.Compact(group.ID(), index); err != nil {
			return fmt.Errorf("truncate the Raft log: %w", err)
		}
	}
	if !worthFlushing || !m.BackgroundWorkDone() || checkpointErr != nil {
		return checkpointErr
	}
	return engines.WriteCheckpoint(m.WriteCheckpoint)
}

func isWorthFlushing(log *wal.Group, m *state.Machine, flushed uint64) bool {
	applied, _ := m.AppliedIndexAndTerm()
	cost := m.FlushCostBytes()
	unflushed := log.EntryBytesAfter(flushed)
	switch {
	case applied == 0, applied == m.CheckpointAppliedIndex(), cost > maxShutdownFlushBytes:
		return false
	case flushed == m.CheckpointAppliedIndex():
		return unflushed > max(negligibleReplayBytes, cost/minReplaySizeFlushDivisor)
	}
	return true
}
