package history

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
)

// Kind says how a key differs between two points.
type Kind string

// These are the kinds of differences.
const (
	Created Kind = "created"
	// Changed includes a key that was deleted and created again, or was put with the same value.
	Changed Kind = "changed"
	Deleted Kind = "deleted"
	// Temporary is a key that existed only between the points.
	Temporary Kind = "temporary"
)

// Difference is a key that was written between two points, with its last change.
type Difference struct {
	Version
	Kind Kind
}

// Diff returns the keys that were written between q.Since and q.Until, sorted by key.
func Diff(ctx context.Context, s Source, q Query) ([]Difference, Coverage, error) {
	d := &differ{existed: map[string]bool{}, lastChange: map[string]Version{}}
	c, err := s.Scan(ctx, q, d)
	var all []Difference
	for _, key := range slices.Sorted(maps.Keys(d.lastChange)) {
		v := d.lastChange[key]
		kind := Created
		switch {
		case d.existed[key] && v.Deleted:
			kind = Deleted
		case d.existed[key]:
			kind = Changed
		case v.Deleted:
			kind = Temporary
		}
		all = append(all, Difference{Version: v, Kind: kind})
	}
	return all, c, err
}

type differ struct {
	existed    map[string]bool
	lastChange map[string]Version
}

func (d *differ) Existing(v Version) { d.existed[v.Key] = true }
func (d *differ) Changed(v Version)  { d.lastChange[v.Key] = v }
func (d *differ) Gap(Gap)            {}
func (d *differ) ReachedUntil() bool { return false }

// PrefixSummary counts the differences under a prefix.
type PrefixSummary struct {
	Prefix string
	Counts map[Kind]int
}

// Summarize groups sorted differences by the first path segment in which their keys differ.
func Summarize(all []Difference) []PrefixSummary {
	if len(all) == 0 {
		return nil
	}
	shared := strings.LastIndexByte(commonPrefix(all[0].Key, all[len(all)-1].Key), '/') + 1
	byPrefix := map[string]PrefixSummary{}
	for _, d := range all {
		prefix := d.Key[:shared+strings.IndexByte(d.Key[shared:], '/')+1]
		if _, ok := byPrefix[prefix]; !ok {
			byPrefix[prefix] = PrefixSummary{Prefix: prefix, Counts: map[Kind]int{}}
		}
		byPrefix[prefix].Counts[d.Kind]++
	}
	return slices.SortedFunc(maps.Values(byPrefix), func(a, b PrefixSummary) int { return cmp.Compare(a.Prefix, b.Prefix) })
}
