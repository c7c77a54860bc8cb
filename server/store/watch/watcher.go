package watch

import (
	"bytes"
	"slices"

	"metastore.io/metastore/server/store/mvcc"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

type watcherState uint8

const (
	live      watcherState = iota // in the hub's index
	lagging                       // replays history
	compacted                     // ended because its next revision is compacted; the client still has to cancel it
	gone                          // canceled, or its stream has ended
)

// watcher is one watched key or range of a stream.
type watcher struct {
	stream *Stream
	id     int64
	key    []byte
	end    []byte // nil: no end, unless single
	single bool   // it watches key only
	start  int64  // the first revision that the client wants

	noPut, noDelete            bool
	prevKV, progress, fragment bool

	// state is guarded by Hub.mu.
	state watcherState
	// next is the first revision that the watcher still needs. While it lags, next
	// belongs to the stream's goroutine. While it is live, next is guarded by Hub.mu
	// and may be too low, since the watcher has everything up to Hub.rev.
	next int64
	// lagFrom and lagHubRev are next and Hub.rev at the time when the watcher last began to lag. They
	// are guarded like next.
	lagFrom, lagHubRev int64
	// tail is guarded by Hub.mu. Only a lagging watcher may have one.
	tail *tail

	// The stream's goroutine owns the fields below.

	// Note is free for the function that Run calls.
	Note any
	// dropped: End was called, or the response to Cancel was sent.
	dropped bool
	// busy: events were sent since the last progress notification was due.
	busy bool
	// replayed has the events of the current replay step, and belongs to that step until it is done.
	replayed []*mvccpb.Event
	// joinInto is the item that Stream.join adds the watcher's later events to. It is
	// valid in the round joinRound.
	joinRound uint64
	joinInto  int
}

// Range returns what the watcher watches. As in a request, end is empty for a single key, and {0} if
// there is no end.
func (w *watcher) Range() (key, end []byte) {
	if !w.single && w.end == nil {
		return w.key, []byte{0}
	}
	return w.key, w.end
}

// keyRange returns the watched keys in the form of package mvcc.
func (w *watcher) keyRange() mvcc.KeyRange {
	if w.single {
		return mvcc.KeyRange{From: w.key, To: append(slices.Clip(w.key), 0)}
	}
	return mvcc.KeyRange{From: w.key, To: w.end}
}

// variants is the number of different event sets that watchers of the same keys may want.
const variants = 8

// variant returns the number of the event set that the watcher wants.
func (w *watcher) variant() (kind int) {
	for i, on := range []bool{w.noPut, w.noDelete, w.prevKV} {
		if on {
			kind |= 1 << i
		}
	}
	return kind
}

// filter removes the events that the watcher does not want.
func (w *watcher) filter(list []*mvccpb.Event) []*mvccpb.Event {
	if !w.noPut && !w.noDelete {
		return list
	}
	var out []*mvccpb.Event
	for _, ev := range list {
		if !w.filtered(ev) {
			out = append(out, ev)
		}
	}
	return out
}

// filtered tells whether the watcher does not want this kind of event.
func (w *watcher) filtered(ev *mvccpb.Event) bool {
	if ev.Type == mvccpb.Event_DELETE {
		return w.noDelete
	}
	return w.noPut
}

// emptyRange tells whether the range from key to end has no keys.
func emptyRange(key, end []byte) bool {
	return len(end) != 0 && bytes.Compare(key, end) >= 0
}
