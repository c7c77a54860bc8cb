package watch

import (
	"go.etcd.io/etcd/pkg/v3/adt"
)

// watcherGroup holds the watchers of one key or key range, so that an event is matched once for all of them.
type watcherGroup struct {
	watchers map[*watcher]struct{}
	// prevKVWatcherCount is the number of watchers in the group that requested previous values (prev_kv).
	prevKVWatcherCount int
	// matchedEventIndexes lists the events in the batch being published that match the group's keys. Only
	// Publish uses it, while holding Hub.mu.
	matchedEventIndexes eventIndexList
	// sharedEventsByWatchOptions caches the matching events for each combination of watch options (see
	// watcher.optionsBitmask), so that watchers with the same options share them. Only Publish uses it, while
	// holding Hub.mu.
	sharedEventsByWatchOptions [numWatchOptionCombinations]*SharedEvents
}

// watcherIndex maps keys to the watchers that watch them, either as a single key or as part of a range.
type watcherIndex struct {
	groupsByKey   map[string]*watcherGroup // the watchers of single keys
	groupsByRange adt.IntervalTree         // the watchers of key ranges
	// rangeCount is the number of key ranges in groupsByRange. prevKVWatcherCount is the number of indexed
	// watchers that requested previous values (prev_kv).
	rangeCount, prevKVWatcherCount int
}

func newWatcherIndex() *watcherIndex {
	return &watcherIndex{groupsByKey: make(map[string]*watcherGroup), groupsByRange: adt.NewIntervalTree()}
}

// watcherInterval returns a watcher's key range as an interval for the interval tree, in which an empty end
// means unbounded.
func watcherInterval(w *watcher) adt.Interval {
	return adt.NewStringAffineInterval(string(w.key), string(w.rangeEnd))
}

func (x *watcherIndex) add(w *watcher) {
	g := x.findGroup(w)
	if g == nil {
		g = &watcherGroup{watchers: make(map[*watcher]struct{}, 1)}
		if w.isSingleKey {
			x.groupsByKey[string(w.key)] = g
		} else {
			x.groupsByRange.Insert(watcherInterval(w), g)
			x.rangeCount++
		}
	}
	g.watchers[w] = struct{}{}
	if w.prevKV {
		g.prevKVWatcherCount++
		x.prevKVWatcherCount++
	}
}

func (x *watcherIndex) remove(w *watcher) {
	g := x.findGroup(w)
	delete(g.watchers, w)
	if w.prevKV {
		g.prevKVWatcherCount--
		x.prevKVWatcherCount--
	}
	if len(g.watchers) > 0 {
		return
	}
	if w.isSingleKey {
		delete(x.groupsByKey, string(w.key))
	} else {
		x.groupsByRange.Delete(watcherInterval(w))
		x.rangeCount--
	}
}

// findGroup returns the group of watchers that watch the same key or range as w, or nil if there is none.
func (x *watcherIndex) findGroup(w *watcher) *watcherGroup {
	if w.isSingleKey {
		return x.groupsByKey[string(w.key)]
	}
	if iv := x.groupsByRange.Find(watcherInterval(w)); iv != nil {
		return iv.Val.(*watcherGroup)
	}
	return nil
}

// prevKVPredicate returns a function that reports whether any watcher needs the previous value of a key. It
// returns nil if no watcher requested previous values.
func (x *watcherIndex) prevKVPredicate() func(key []byte) bool {
	if x.prevKVWatcherCount == 0 {
		return nil
	}
	return func(key []byte) (wanted bool) {
		x.forEachGroupOnKey(key, func(g *watcherGroup) { wanted = wanted || g.prevKVWatcherCount > 0 })
		return wanted
	}
}

// forEachGroupInRange calls fn once for each group that watches any key in [from, to). A nil to means unbounded.
func (x *watcherIndex) forEachGroupInRange(from, to []byte, fn func(*watcherGroup)) {
	for key, g := range x.groupsByKey {
		if key < string(from) {
			continue
		}
		if to == nil || key < string(to) {
			fn(g)
		}
	}
	if len(from) == 0 { // the interval tree would treat an empty key as the largest key
		from = []byte{0}
	}
	x.groupsByRange.Visit(adt.NewStringAffineInterval(string(from), string(to)), func(n *adt.IntervalValue) bool {
		fn(n.Val.(*watcherGroup))
		return true
	})
}

// forEachGroupOnKey calls fn once for each group that watches the key.
func (x *watcherIndex) forEachGroupOnKey(key []byte, fn func(*watcherGroup)) {
	if g := x.groupsByKey[string(key)]; g != nil {
		fn(g)
	}
	if x.rangeCount == 0 {
		return
	}
	x.groupsByRange.Visit(adt.NewStringAffinePoint(string(key)), func(n *adt.IntervalValue) bool {
		fn(n.Val.(*watcherGroup))
		return true
	})
}
