package watch

import (
	"go.etcd.io/etcd/pkg/v3/adt"
)

// group has the watchers of one key or one range. An event is matched once for all of
// them.
type group struct {
	watchers map[*watcher]struct{}
	// prevWatchers is how many of them want previous values.
	prevWatchers int
	// Publish uses matches and shared under Hub.mu. matches has the events of the
	// current run that the group watches. shared has, for each variant, the events that
	// its watchers share.
	matches positions
	shared  [variants]*Events
}

// index finds the watchers of a key.
type index struct {
	keys   map[string]*group // the groups of a single key
	ranges adt.IntervalTree  // the groups of a range
	// rangeCount is the number of ranges in the tree. prevWatchers is how many watchers want
	// previous values.
	rangeCount, prevWatchers int
}

func newIndex() *index {
	return &index{keys: make(map[string]*group), ranges: adt.NewIntervalTree()}
}

// interval returns a watcher's range for the tree, where an empty end means no end.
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

// find returns the group for a watcher; nil: there is none.
func (x *index) find(w *watcher) *group {
	if w.single {
		return x.keys[string(w.key)]
	}
	if iv := x.ranges.Find(interval(w)); iv != nil {
		return iv.Val.(*group)
	}
	return nil
}

// wantsPrev returns a function that tells whether any watcher wants the previous value of a key;
// nil: none wants any.
func (x *index) wantsPrev() func(key []byte) bool {
	if x.prevWatchers == 0 {
		return nil
	}
	return func(key []byte) (wanted bool) {
		x.match(key, func(g *group) { wanted = wanted || g.prevWatchers > 0 })
		return wanted
	}
}

// matchRange calls fn once for each group that watches any key of from <= key < to; a nil to is
// unbounded.
func (x *index) matchRange(from, to []byte, fn func(*group)) {
	for key, g := range x.keys {
		if key >= string(from) && (to == nil || key < string(to)) {
			fn(g)
		}
	}
	if len(from) == 0 { // the tree takes an empty key for the largest one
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
