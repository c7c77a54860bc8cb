package watch

import (
	"go.etcd.io/etcd/pkg/v3/adt"
)

// watcherGroup holds the watchers of one key or key range, so that an event is matched once for all of them.
type watcherGroup struct {
	watchers map[*watcher]struct{}
	// prevKVWatchers is the number of watchers that requested previous values.
	prevKVWatchers int
	// These fields are scratch state of Publish, guarded by Hub.mu. matchedEventIndexes locates the events of
	// the current batch that match the group. sharedEventsByVariant holds the events that watchers with the
	// same options share.
	matches positions
	shared  [numVariants]*Events
}

// watcherIndex finds the watchers of a key.
type watcherIndex struct {
	keys   map[string]*watcherGroup // groups that watch a single key
	ranges adt.IntervalTree         // groups that watch a range
	// rangeCount is the number of ranges in the tree. prevKVWatcherCount is the number of watchers that
	// requested previous values.
	rangeCount, prevKVWatchers int
}

func newWatcherIndex() *watcherIndex {
	return &watcherIndex{keys: make(map[string]*watcherGroup), ranges: adt.NewIntervalTree()}
}

// interval returns a watcher's range as a tree interval, in which an empty end means unbounded.
func interval(w *watcher) adt.Interval {
	return adt.NewStringAffineInterval(string(w.key), string(w.end))
}

func (x *watcherIndex) add(w *watcher) {
	g := x.find(w)
	if g == nil {
		g = &watcherGroup{watchers: make(map[*watcher]struct{}, 1)}
		if w.singleKey {
			x.keys[string(w.key)] = g
		} else {
			x.ranges.Insert(interval(w), g)
			x.rangeCount++
		}
	}
	g.watchers[w] = struct{}{}
	if w.prevKV {
		g.prevKVWatchers++
		x.prevKVWatchers++
	}
}

func (x *watcherIndex) remove(w *watcher) {
	g := x.find(w)
	delete(g.watchers, w)
	if w.prevKV {
		g.prevKVWatchers--
		x.prevKVWatchers--
	}
	if len(g.watchers) > 0 {
		return
	}
	if w.singleKey {
		delete(x.keys, string(w.key))
	} else {
		x.ranges.Delete(interval(w))
		x.rangeCount--
	}
}

// find returns the group for a watcher's key or range, or nil.
func (x *watcherIndex) find(w *watcher) *watcherGroup {
	if w.singleKey {
		return x.keys[string(w.key)]
	}
	if iv := x.ranges.Find(interval(w)); iv != nil {
		return iv.Val.(*watcherGroup)
	}
	return nil
}

// prevKVPredicate returns a function that reports whether any watcher needs the previous value of a key. It
// returns nil if no watcher requested previous values.
func (x *watcherIndex) prevKVPredicate() func(key []byte) bool {
	if x.prevKVWatchers == 0 {
		return nil
	}
	return func(key []byte) (wanted bool) {
		x.match(key, func(g *watcherGroup) { wanted = wanted || g.prevKVWatchers > 0 })
		return wanted
	}
}

// matchRange calls fn once for each group that watches any key in [from, to). A nil to means unbounded.
func (x *watcherIndex) matchRange(from, to []byte, fn func(*watcherGroup)) {
	for key, g := range x.keys {
		if key >= string(from) && (to == nil || key < string(to)) {
			fn(g)
		}
	}
	if len(from) == 0 { // the tree treats an empty key as the largest key
		from = []byte{0}
	}
	x.ranges.Visit(adt.NewStringAffineInterval(string(from), string(to)), func(n *adt.IntervalValue) bool {
		fn(n.Val.(*watcherGroup))
		return true
	})
}

// match calls fn once for each group that watches the key.
func (x *watcherIndex) match(key []byte, fn func(*watcherGroup)) {
	if g := x.keys[string(key)]; g != nil {
		fn(g)
	}
	if x.rangeCount == 0 {
		return
	}
	x.ranges.Visit(adt.NewStringAffinePoint(string(key)), func(n *adt.IntervalValue) bool {
		fn(n.Val.(*watcherGroup))
		return true
	})
}
