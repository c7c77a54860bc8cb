package auth

import (
	"bytes"
	"slices"
	"sort"
	"strings"

	"go.etcd.io/etcd/api/v3/authpb"
)

// span is the key range from <= key < to. If unbounded is set, to is ignored.
type span struct {
	from, to  string
	unbounded bool
}

// newSpan converts a range in etcd's API convention: an empty end means a single key, and a single zero byte
// means unbounded.
func newSpan(key, end []byte) span {
	switch {
	case len(end) == 0:
		return span{from: string(key), to: string(key) + "\x00"}
	case isUnbounded(end):
		return span{from: string(key), unbounded: true}
	}
	return span{from: string(key), to: string(end)}
}

func isUnbounded(end []byte) bool { return len(end) == 1 && end[0] == 0 }

// validRange reports whether a permission may be granted for the range.
func validRange(key, end []byte) bool {
	switch {
	case len(key) == 0:
		return false
	case len(end) == 0, isUnbounded(end):
		return true
	}
	return bytes.Compare(key, end) < 0
}

// endsBefore reports whether s ends before o.
func (s span) endsBefore(o span) bool { return !s.unbounded && (o.unbounded || s.to < o.to) }

// spans is a sorted list of key ranges that neither overlap nor touch. A range is therefore covered only if a
// single element covers it.
type spans []span

// merge sorts a list and joins key ranges that overlap or touch.
func merge(list []span) spans {
	slices.SortFunc(list, func(a, b span) int { return strings.Compare(a.from, b.from) })
	var out spans
	for _, s := range list {
		if !s.unbounded && s.from >= s.to {
			continue
		}
		last := len(out) - 1
		if last < 0 || (!out[last].unbounded && out[last].to < s.from) {
			out = append(out, s)
			continue
		}
		if out[last].endsBefore(s) {
			out[last].to, out[last].unbounded = s.to, s.unbounded
		}
	}
	return out
}

// cover reports whether every key of s is in the list. If s is empty because its end is not after its start,
// only the start has to be covered, as in etcd.
func (list spans) cover(s span) bool {
	i := sort.Search(len(list), func(i int) bool { return list[i].from > s.from }) - 1
	if i < 0 || (!list[i].unbounded && list[i].to <= s.from) {
		return false
	}
	return !list[i].endsBefore(s)
}

// gaps calls yield for the ranges that the list does not cover. A nil to is unbounded.
func (list spans) gaps(yield func(from, to []byte) bool) {
	from := ""
	for _, s := range list {
		if from < s.from && !yield([]byte(from), []byte(s.from)) || s.unbounded {
			return
		}
		from = s.to
	}
	yield([]byte(from), nil)
}

// permissions holds the merged ranges that a user may read and write.
type permissions struct {
	read, write spans
	// grantedRanges is the number of ranges before merging.
	grantedRanges int
}

func (p *permissions) forType(need authpb.Permission_Type) spans {
	if need == authpb.Permission_READ {
		return p.read
	}
	return p.write
}

// roleRanges holds the unmerged ranges that a role may read and write.
type roleRanges struct{ read, write []span }

func newRoleRanges(role *authpb.Role) *roleRanges {
	var r roleRanges
	for _, p := range role.GetKeyPermission() {
		s := newSpan(p.Key, p.RangeEnd)
		if p.PermType == authpb.Permission_READ || p.PermType == authpb.Permission_READWRITE {
			r.read = append(r.read, s)
		}
		if p.PermType == authpb.Permission_WRITE || p.PermType == authpb.Permission_READWRITE {
			r.write = append(r.write, s)
		}
	}
	return &r
}

// userPermissions merges the ranges of all of a user's roles. Roles that do not exist are ignored.
func userPermissions(u *authpb.User, roles map[string]*roleRanges) *permissions {
	var read, write []span
	for _, name := range u.Roles {
		if r := roles[name]; r != nil {
			read, write = append(read, r.read...), append(write, r.write...)
		}
	}
	return &permissions{read: merge(read), write: merge(write), grantedRanges: len(read) + len(write)}
}
