package usage

import (
	"slices"
	"strconv"
)

// Key is the size of one key.
type Key struct {
	// name has at most one byte more than Printable shows.
	name []byte
	Totals
	Revisions int64
	score     int64
}

// Name returns the key as printable text.
func (k *Key) Name() string { return Printable(string(k.name)) }

// Ranking keeps the keys with the highest scores. Among equal scores, the first keys win.
type Ranking struct {
	// Keys is sorted by descending score. Its capacity is the limit.
	Keys []Key
}

// NewRanking returns a Ranking of at most limit keys. limit must be positive.
func NewRanking(limit int) *Ranking { return &Ranking{Keys: make([]Key, 0, limit)} }

// Add offers a key, which it does not retain. A key without a positive score is ignored.
func (r *Ranking) Add(score int64, key []byte, t Totals, revisions int64) {
	n := len(r.Keys)
	if score <= 0 {
		return
	}
	if n == cap(r.Keys) && score <= r.Keys[n-1].score {
		return
	}
	var name []byte
	if n == cap(r.Keys) {
		n--
		name = r.Keys[n].name[:0]
	}
	at := n
	for at > 0 && r.Keys[at-1].score < score {
		at--
	}
	name = append(name, key[:min(len(key), MaxPrefixBytes+1)]...)
	r.Keys = slices.Insert(r.Keys[:n], at, Key{name: name, Totals: t, Revisions: revisions, score: score})
}

// Printable returns a key or prefix as text that is safe in a terminal, a log or a metric label. It escapes as a Go
// string literal does, and replaces anything beyond MaxPrefixBytes with "...".
func Printable(key string) string {
	if len(key) > MaxPrefixBytes {
		key = key[:MaxPrefixBytes] + "..."
	}
	quoted := strconv.Quote(key)
	return quoted[1 : len(quoted)-1]
}
