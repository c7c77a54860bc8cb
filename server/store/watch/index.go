package watch

import (
	"go.etcd.io/etcd/pkg/v3/adt"
)

// watcherGroup holds the watchers of one key or key range, so that an event is matched once for all of them.
type group struct {
	watchers map[*watcher]struct{}
	// prevKVWatchers is the number of watchers that requested previous values.
	prevWatchers int
	// matches and shared are scratch state of Publish, guarded by Hub.mu. matches holds the events of the
	// current batch that match the group. shared holds the events that the watchers of each variant share.
	matches positions
	shared  [variants]*Events
}

// watcherIndex finds the watchers of a key.
type index struct {
	keys   map[string]*group // groups that watch a single key
	ranges adt.IntervalTree  // groups that watch a range
	// rangeCount is the number of ranges in the tree. prevKVWatchers is the number of watchers that requested
	// previous values.
	rangeCount, prevWatchers int
}

func newIndex() *index {
	return &index{keys: make(map[string]*group), ranges: adt.NewIntervalTree()}
}

// interval returns a watcher's range as a tree interval, in which an empty end means unbounded.
func interval(w *watcher) adt.Interval {
	return adt.NewStringAffineInterval(string(w.key), string(w.end))
}

func (x *index) add(w *watcher) {
	g := x.find(w)
	if g == nil {
		g = &group{watchers: make(map[*watcher]struct{}, 1)}
		if w.single {
			x.keys[string(w.key)] = g
		} else {
			x.ranges.Insert(interval(w), g)
			x.rangeCount++
		}
	}
	g.watchers[w] = struct{}{}
	if w.prevKV {
		g.prevWatchers++
		x.prevWatchers++
	}
}

func (x *index) remove(w *watcher) {
	g := x.find(w)
	delete(g.watchers, w)
	if w.prevKV {
		g.prevWatchers--
		x.prevWatchers--
	}
	if len(g.watchers) > 0 {
		return
	}
	if w.single {
		delete(x.keys, string(w.key))
	} else {
		x.ranges.Delete(interval(w))
		x.rangeCount--
	}
}

// find returns the group for a watcher's key or range, or nil.
func (x *index) find(w *watcher) *group {
	if w.single {
		return x.keys[string(w.key)]
	}
	if iv := x.ranges.Find(interval(w)); iv != nil {
		return iv.Val.(*group)
	}
	return nil
}

// prevKVPredicate returns a function that reports whether any watcher needs the previous value of a key. It
// returns nil if no watcher requested previous values.
func (x *index) wantsPrev() func(key []byte) bool {
	if x.prevWatchers == 0 {
		return nil
	}
	return func(key []byte) (wanted bool) {
		x.match(key, func(g *group) { wanted = wanted || g.prevWatchers > 0 })
		return wanted
	}
}

// matchRange calls fn once for each group that watches any key in [from, to). A nil to means unbounded.
func (x *index) matchRange(from, to []byte, fn func(*group)) {
	for key, g := range x.keys {
		if key >= string(from) && (to == nil || key < string(to)) {
			fn(g)
		}
	}
	if len(from) == 0 { // the tree treats an empty key as the largest key
		from = []byte{0}
	}
	x.ranges.Visit(adt.NewStringAffineInterval(string(from), string(to)), func(n *adt.IntervalValue) bool {
		fn(n.Val.(*group))
		return true
	})
}

// match calls fn once for each group that watches the key.
func (x *index) match(key []byte, fn func(*group)) {
	if g := x.keys[string(key)]; g != nil {
		fn(g)
	}
	if x.rangeCount == 0 {
		return
	}
	x.ranges.Visit(adt.NewStringAffinePoint(string(key)), func(n *adt.IntervalValue) bool {
		fn(n.Val.(*group))
		return true
	})
}
