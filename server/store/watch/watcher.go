package watch

import (
	"bytes"
	"slices"

	"metastore.io/metastore/server/store/mvcc"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

type watcherState uint8

const (
	stateSynced    watcherState = iota // in the hub's index
	stateUnsynced                      // replaying history
	stateCompacted                     // its next revision is compacted; the client still has to cancel it
	stateCanceled                      // canceled, or its stream was closed
)

// watcher is one watched key or range of a stream.
type watcher struct {
	stream      *Stream
	id          int64
	key         []byte
	rangeEnd    []byte // nil means unbounded, unless isSingleKey is set
	isSingleKey bool   // watches only key, not a range
	startRev    int64  // the start revision that the client requested

	noPut, noDelete                       bool
	prevKV, progressNotify, allowFragment bool

	// state is guarded by Hub.mu.
	state watcherState
	// nextRev is the first revision that the watcher still needs. While the watcher is unsynced, the stream's
	// goroutine owns nextRev. While it is synced, nextRev is guarded by Hub.mu and may be stale, because the
	// watcher has all events up to Hub.publishedRev.
	nextRev int64
	// unsyncedFromRev and unsyncedAtHubRev are the values of nextRev and Hub.publishedRev when the watcher
	// last became unsynced. They are guarded like nextRev.
	unsyncedFromRev, unsyncedAtHubRev int64
	// liveBuffer is guarded by Hub.mu. Only an unsynced watcher may have one.
	liveBuffer *liveEventBuffer

	// The stream's goroutine owns the fields below.

	// UserData is reserved for the send function passed to Run.
	UserData any
	// isDropped is true once DropWatcher has been called or the cancel response has been sent.
	isDropped bool
	// sentSinceProgressTick is true if events were sent since the last progress tick.
	sentSinceProgressTick bool
	// replayedEvents holds the events of the current replay step, which owns it until the step is done.
	replayedEvents []*mvccpb.Event
	// coalesceTargetIndex is the index of the item into which Stream.coalesceEventItems merges the watcher's later
	// events. It is valid only during round coalesceRound.
	coalesceRound       uint64
	coalesceTargetIndex int
}

// Range returns the watched key range. As in a request, end is empty for a single key and {0} for no upper
// bound.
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

// numWatchOptionVariants is the number of combinations of the noPut, noDelete and prevKV options.
const numWatchOptionVariants = 8

// optionVariant returns the index of the watcher's combination of options. Watchers with the same keys and variant
// receive the same events.
func (w *watcher) optionVariant() (kind int) {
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
