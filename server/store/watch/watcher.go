package watch

import (
	"bytes"
	"slices"

	"metastore.io/metastore/server/store/mvcc"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

type watcherState uint8

const (
	stateSynced   watcherState = iota // the watcher receives events as they are published
	stateUnsynced                     // the watcher is catching up by reading history
	stateCanceled                     // the client or a compaction canceled the watcher, or its stream was closed
)

// watcher is one watch on a stream, for a single key or a key range.
type watcher struct {
	stream      *Stream
	id          int64
	key         []byte
	rangeEnd    []byte // the exclusive end of the range; nil means unbounded, unless isSingleKey is set
	isSingleKey bool   // true if the watcher watches only key, not a range
	startRev    int64  // the start revision that the client requested

	noPut, noDelete                       bool
	prevKV, progressNotify, allowFragment bool

	// state says whether the watcher is synced, unsynced or canceled. It is guarded by Hub.mu.
	state watcherState
	// nextRev is the first revision that the watcher still needs. While the watcher is unsynced, only the
	// stream's goroutine accesses it. While the watcher is synced, it is guarded by Hub.mu, and is not
	// advanced as events are delivered.
	nextRev int64
	// nextRevAtReplayStart and publishedRevAtReplayStart are the values of nextRev and Hub.publishedRev when
	// the watcher last became unsynced. They are used to compute how fast the watcher is catching up, and are
	// synchronized like nextRev.
	nextRevAtReplayStart, publishedRevAtReplayStart int64
	// liveBuffer holds the events that are published while the watcher is unsynced and catching up, or is
	// nil. It is guarded by Hub.mu.
	liveBuffer *liveEventBuffer

	// Only the goroutine that calls Stream.Run uses the fields below.

	// UserData lets the send function passed to Stream.Run attach its own state to the watcher. This package
	// does not use it.
	UserData any
	// isDropped is true once no more events may be sent for the watcher, because DropWatcher has been called
	// or the cancel response has been sent.
	isDropped bool
	// sentEventsSinceProgressTick is true if the watcher has been sent events since the progress notification timer
	// last fired.
	sentEventsSinceProgressTick bool
	// replayedEvents holds the events that the current history read has found for the watcher. The goroutine
	// of that read owns the field until the read is done.
	replayedEvents []*mvccpb.Event
	// coalesceTargetIndex is the position in the send queue of the response into which this watcher's later
	// events are merged. The position is stale unless coalesceWindowID equals the stream's coalesceWindowID.
	coalesceWindowID    uint64
	coalesceTargetIndex int
}

// Range returns the watched key range. As in an etcd watch request, end is empty for a single key and "\x00"
// for no upper bound.
func (w *watcher) Range() (key, end []byte) {
	if !w.isSingleKey && w.rangeEnd == nil {
		return w.key, []byte{0}
	}
	return w.key, w.rangeEnd
}

// keyRange returns the watched keys as an mvcc.KeyRange.
func (w *watcher) keyRange() mvcc.KeyRange {
	if w.isSingleKey {
		return mvcc.KeyRange{From: w.key, To: append(slices.Clip(w.key), 0)}
	}
	return mvcc.KeyRange{From: w.key, To: w.rangeEnd}
}

// numWatchOptionCombinations is the number of combinations of the noPut, noDelete and prevKV options.
const numWatchOptionCombinations = 8

// optionsBitmask encodes the watcher's noPut, noDelete and prevKV options as a number below
// numWatchOptionCombinations. Watchers of the same keys with the same number receive identical events.
func (w *watcher) optionsBitmask() (kind int) {
	for i, on := range []bool{w.noPut, w.noDelete, w.prevKV} {
		if on {
			kind |= 1 << i
		}
	}
	return kind
}

// filterEvents returns the events that pass the watcher's filters.
func (w *watcher) filterEvents(list []*mvccpb.Event) []*mvccpb.Event {
	if !w.noPut && !w.noDelete {
		return list
	}
	var out []*mvccpb.Event
	for _, ev := range list {
		if !w.excludesEvent(ev) {
			out = append(out, ev)
		}
	}
	return out
}

// excludesEvent reports whether the watcher filters out this type of event.
func (w *watcher) excludesEvent(ev *mvccpb.Event) bool {
	if ev.Type == mvccpb.Event_DELETE {
		return w.noDelete
	}
	return w.noPut
}

// isEmptyRange reports whether the range [key, end) contains no keys.
func isEmptyRange(key, end []byte) bool {
	return len(end) != 0 && bytes.Compare(key, end) >= 0
}
