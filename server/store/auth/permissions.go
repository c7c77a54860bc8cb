package auth

import (
	"bytes"
	"slices"
	"sort"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
)

// keyRange is the key range from <= key < to. If unbounded is set, to is ignored.
type keyRange struct {
	from, to  string
	unbounded bool
}

// newKeyRange returns the keyRange for a key and range end as given in etcd's API: an empty end means a
// single key, and an end of "\x00" means unbounded.
func newKeyRange(key, end []byte) keyRange {
	switch {
	case len(end) == 0:
		return keyRange{from: string(key), to: string(key) + "\x00"}
	case isUnboundedRangeEnd(end):
		return keyRange{from: string(key), unbounded: true}
	}
	return keyRange{from: string(key), to: string(end)}
}

func isUnboundedRangeEnd(end []byte) bool { return len(end) == 1 && end[0] == 0 }

// isValidPermissionRange reports whether a permission may be granted for [key, end). The key must not be
// empty, and a bounded range must end after it starts.
func isValidPermissionRange(key, end []byte) bool {
	switch {
	case len(key) == 0:
		return false
	case len(end) == 0, isUnboundedRangeEnd(end):
		return true
	}
	return bytes.Compare(key, end) < 0
}

// endsBefore reports whether the end of range s is less than the end of range o.
func (s keyRange) endsBefore(o keyRange) bool {
	if s.unbounded {
		return false
	}
	return o.unbounded || s.to < o.to
}

// mergedKeyRanges is a sorted list of key ranges, no two of which overlap or are adjacent. The list therefore
// covers a range only if a single element covers it.
type mergedKeyRanges []keyRange

// mergeKeyRanges sorts a list of key ranges and joins those that overlap or are adjacent.
func mergeKeyRanges(list []keyRange) mergedKeyRanges {
	slices.SortFunc(list, func(a, b keyRange) int { return strings.Compare(a.from, b.from) })
	var out mergedKeyRanges
	for _, s := range list {
		if !s.unbounded && s.from >= s.to {
			continue
		}
		last := len(out) - 1
		followsGap := last >= 0 && !out[last].unbounded && out[last].to < s.from
		if last < 0 || followsGap {
			out = append(out, s)
			continue
		}
		if out[last].endsBefore(s) {
			out[last].to = s.to
			out[last].unbounded = s.unbounded
		}
	}
	return out
}

// covers reports whether the list contains every key of range s. As in etcd, an empty or inverted range
// counts as covered if its start key is.
func (list mergedKeyRanges) covers(s keyRange) bool {
	i := sort.Search(len(list), func(i int) bool { return list[i].from > s.from }) - 1
	if i < 0 {
		return false
	}
	if containsStart := list[i].unbounded || list[i].to > s.from; !containsStart {
		return false
	}
	return !list[i].endsBefore(s)
}

// forEachUncoveredRange calls yield for each key range that the list does not cover. A nil upper bound means
// unbounded.
func (list mergedKeyRanges) forEachUncoveredRange(yield func(from, to []byte) bool) {
	from := ""
	for _, s := range list {
		if from < s.from && !yield([]byte(from), []byte(s.from)) {
			return
		}
		if s.unbounded {
			return
		}
		from = s.to
	}
	yield([]byte(from), nil)
}

// userKeyRanges holds the key ranges that a user may read and write, merged across all of the user's roles.
type userKeyRanges struct {
	readable, writable mergedKeyRanges
	// unmergedRangeCount is the total number of key ranges that the user's roles grant, before merging.
	// State.SizeBytes uses it to estimate memory.
	unmergedRangeCount int
}

func (p *userKeyRanges) rangesForPermissionType(need authpb.Permission_Type) mergedKeyRanges {
	if need == authpb.Permission_READ {
		return p.readable
	}
	return p.writable
}

// roleKeyRanges holds the key ranges that a role may read and write, as granted. They may overlap.
type roleKeyRanges struct{ readable, writable []keyRange }

func newRoleKeyRanges(role *authpb.Role) *roleKeyRanges {
	var r roleKeyRanges
	for _, p := range role.GetKeyPermission() {
		s := newKeyRange(p.Key, p.RangeEnd)
		if p.PermType == authpb.Permission_READ || p.PermType == authpb.Permission_READWRITE {
			r.readable = append(r.readable, s)
		}
		if p.PermType == authpb.Permission_WRITE || p.PermType == authpb.Permission_READWRITE {
			r.writable = append(r.writable, s)
		}
	}
	return &r
}

// mergeUserKeyRanges merges the ranges of all of a user's roles. Roles that do not exist are ignored.
func mergeUserKeyRanges(u *authpb.User, roles map[string]*roleKeyRanges) *userKeyRanges {
	var read, write []keyRange
	for _, name := range u.Roles {
		if r := roles[name]; r != nil {
			read = append(read, r.readable...)
			write = append(write, r.writable...)
		}
	}
	return &userKeyRanges{readable: mergeKeyRanges(read), writable: mergeKeyRanges(write), unmergedRangeCount: len(read) + len(write)}
}
