package replica

import (
	"errors"
	"fmt"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

const (
	// maxStopBytes is the most that PrepareRestart writes, since a process that is told
	// to stop has only a few seconds.
	maxStopBytes = 1 << 30
	// PrepareRestart keeps an existing image if a start then replays at most minReplayBytes
	// of the log, or at most 1/replayShare of the bytes that a flush would write.
	minReplayBytes = 1 << 20
	replayShare    = 8
)

// Log is the part of wal.Log that LogOf and PrepareRestart use.
type Log interface {
	Compact(id wal.GroupID, index uint64) error
	Group(id wal.GroupID) *wal.Group
}

// LogOf returns the log of a group. Only here is a group ID of state turned into one of the log.
func LogOf(log Log, id state.GroupID) *wal.Group { return log.Group(wal.GroupID(id)) }

// PrepareRestart makes the next start of a member quick: it flushes the state to the
// engine, shortens the log, and writes an image of the state's index beside the engine, or
// returns ErrNoImageRoom at the end.
// It only shortens the log if the rest would take too long or save too little. Call it when
// nothing uses the log and the state any more, and before they are closed.
//
// flushed is the index that the engine has already made durable. compactTo is given the
// durable index after the flush, and returns the last index that the log no longer needs;
// 0: it needs all.
//
// A crash at any step does no harm. The log is shortened and the image written only after
// the flush.
func PrepareRestart(log Log, engines *Engines, m *state.Machine, flushed uint64, compactTo func(durable uint64) uint64) error {
	group := LogOf(log, m.Group())
	durable, isWorth := flushed, isWorthPreparing(group, m, flushed)
	var noImage error
	if isWorth {
		if noImage = engines.MakeRoom(); noImage != nil && !errors.Is(noImage, ErrNoImageRoom) {
			return noImage
		}
		var err error
		if durable, err = m.Flush(); err != nil {
			return err
		}
	}
	if index := min(compactTo(durable), group.LastIndex()); index >= group.FirstIndex() {
		if err := log.Compact(group.ID(), index); err != nil {
			return fmt.Errorf("shorten the log: %w", err)
		}
	}
	if !isWorth || !m.Settled() || noImage != nil {
		return noImage
	}
	return engines.WriteImage(m.WriteImage)
}

func isWorthPreparing(log *wal.Group, m *state.Machine, flushed uint64) bool {
	applied, _ := m.Applied()
	cost, unflushed := m.FlushCostBytes(), log.BytesSince(flushed)
	switch {
	case applied == 0, applied == m.Imaged(), cost > maxStopBytes:
		return false
	case flushed == m.Imaged():
		return unflushed > max(minReplayBytes, cost/replayShare)
	}
	return true
}
