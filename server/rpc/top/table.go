package top

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

// maxTableRows limits the rows of a table while a member counts.
const maxTableRows = 2048

// Load is what a set of requests costs. The fields are those of metastorepb.TopLoad.
type Load struct {
	Requests, Writes, Errors, Events int64
	ReceivedBytes, SentBytes         int64
	// Timed counts the requests that Latency is the sum of.
	Timed               int64
	Latency, MaxLatency time.Duration
}

func (l *Load) add(o Load) {
	l.Requests += o.Requests
	l.Writes += o.Writes
	l.Errors += o.Errors
	l.Events += o.Events
	l.ReceivedBytes += o.ReceivedBytes
	l.SentBytes += o.SentBytes
	l.Timed += o.Timed
	l.Latency += o.Latency
	l.MaxLatency = max(l.MaxLatency, o.MaxLatency)
}

// shareOf returns l's largest share of the total's requests, of its requests and events, and of its bytes. Requests
// also count alone, so that many watchers cannot hide a writer.
func (l Load) shareOf(total Load) float64 {
	return max(float64(l.Requests)/float64(max(total.Requests, 1)),
		float64(l.Requests+l.Events)/float64(max(total.Requests+total.Events, 1)),
		float64(l.ReceivedBytes+l.SentBytes)/float64(max(total.ReceivedBytes+total.SentBytes, 1)))
}

// name identifies a row. Names form a tree, whose root is the zero name.
type name struct{ Keyspace, Prefix, User, Address string }

// parent returns the next more general name.
func (n name) parent() name {
	switch {
	case n.Address != "":
		n.Address = ""
	case n.User != "":
		n.User = ""
	case n.Prefix != "":
		n.Prefix = n.Prefix[:strings.LastIndexByte(n.Prefix[:len(n.Prefix)-1], '/')+1]
	default:
		n.Keyspace = ""
	}
	return n
}

func (n name) depth() (depth int) {
	for ; n != (name{}); n = n.parent() {
		depth++
	}
	return depth
}

// table divides a load among disjoint rows. It stays small by folding light rows into their parents, which loses
// detail but no load. This finds hierarchical heavy hitters (Cormode et al., VLDB 2003): a flood of distinct keys
// ends up in the row of the prefix that they share.
type table map[name]Load

// add adds to a row, and folds the lighter half of a full table. A new row competes with the median rather than
// with a share of the total, so a client that starts late in a sample still gets its row. At least a quarter of the
// table becomes free, because a new parent remains only if it replaces two rows or more.
func (t table) add(n name, l Load) {
	t.addToRow(n, l)
	if len(t) < maxTableRows {
		return
	}
	total := t.total()
	shares := make([]float64, 0, len(t))
	for _, row := range t {
		shares = append(shares, row.shareOf(total))
	}
	slices.Sort(shares)
	t.fold(shares[len(shares)/2])
}

func (t table) addToRow(n name, l Load) {
	l.add(t[n])
	t[n] = l
}

func (t table) total() (total Load) {
	for _, row := range t {
		total.add(row)
	}
	return total
}

// fold moves each row with at most the given share into its parent, deepest first.
func (t table) fold(share float64) {
	total := t.total()
	namesByDepth := map[int][]name{}
	deepest := 0
	for n := range t {
		depth := n.depth()
		namesByDepth[depth] = append(namesByDepth[depth], n)
		deepest = max(deepest, depth)
	}
	for depth := deepest; depth > 0; depth-- {
		for _, n := range namesByDepth[depth] {
			row := t[n]
			parent := n.parent()
			if row.shareOf(total) > share {
				continue
			}
			if _, ok := t[parent]; !ok {
				namesByDepth[depth-1] = append(namesByDepth[depth-1], parent)
			}
			delete(t, n)
			t.addToRow(parent, row)
		}
	}
}

// reduced returns a copy with at most limit rows, in which the rows with up to minShare are folded. Both arguments
// must be positive.
func (t table) reduced(limit int, minShare float64) table {
	for share := minShare; ; share *= 1.3 {
		folded := maps.Clone(t)
		if folded.fold(share); len(folded) <= limit {
			return folded
		}
	}
}

// sortedNames returns the names of the rows, heaviest first.
func (t table) sortedNames() []name {
	total := t.total()
	return slices.SortedFunc(maps.Keys(t), func(a, b name) int {
		return cmp.Or(cmp.Compare(t[b].shareOf(total), t[a].shareOf(total)),
			slices.Compare([]string{a.Keyspace, a.Prefix, a.User, a.Address},
				[]string{b.Keyspace, b.Prefix, b.User, b.Address}))
	})
}
