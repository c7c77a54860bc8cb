// Package usage sums up the sizes of keys by prefix, to show what takes a store's space. A prefix ends with a slash.
// The package knows no application's layout: it finds the depth that matters from the sizes. It is pure, and its
// memory does not grow with the number of keys.
package usage

import (
	"bytes"
)

const (
	// MaxPrefixBytes and maxDepth limit a prefix. Keys count toward their longest prefix within both limits.
	MaxPrefixBytes = 256
	maxDepth       = 10
	// Resolution is the inverse of the smallest share of a store that a prefix must have to get its own Node.
	Resolution = 2000
)

// Totals is the size of a set of keys. Bytes are those of the uncompressed rows, as in mvcc.Store.RowBytes.
type Totals struct {
	// Keys and LiveBytes cover the keys that exist, with their current values.
	Keys, LiveBytes int64
	// HistoryBytes covers overwritten values and deleted keys, which a compaction removes.
	HistoryBytes int64
}

// Bytes returns the size of all rows.
func (t Totals) Bytes() int64 { return t.LiveBytes + t.HistoryBytes }

// Add adds o to t.
func (t *Totals) Add(o Totals) {
	t.Keys += o.Keys
	t.LiveBytes += o.LiveBytes
	t.HistoryBytes += o.HistoryBytes
}

// Node is a prefix with the totals of all keys under it. The prefix of the root is empty.
type Node struct {
	Prefix string
	Totals
	// Children lists, in key order, the prefixes one level deeper that are large enough to matter.
	Children []*Node
	// ChildCount also counts the children that are too small to be listed.
	ChildCount int
	// DirectLiveBytes is the part of LiveBytes that is under no child.
	DirectLiveBytes int64
}

// Builder builds a tree from keys in ascending order.
type Builder struct {
	// A prefix gets a Node if it reaches minBytes or minKeys.
	minBytes, minKeys int64
	// open holds the prefixes of the last key, starting with the root. path is the longest of them.
	open []openPrefix
	path []byte
}

type openPrefix struct {
	length int
	Node
}

// NewBuilder returns a Builder for a store of about the given size.
func NewBuilder(totalBytes, totalKeys int64) *Builder {
	return &Builder{minBytes: totalBytes/Resolution + 1, minKeys: totalKeys/Resolution + 1, open: make([]openPrefix, 1, maxDepth+1)}
}

// Add adds a key, which must be greater than the previous one. It does not retain the key.
func (b *Builder) Add(key []byte, t Totals) {
	for !bytes.HasPrefix(key, b.path) {
		b.closePrefix()
	}
	for len(b.open) <= maxDepth {
		i := bytes.IndexByte(key[len(b.path):min(len(key), MaxPrefixBytes)], '/')
		if i < 0 {
			break
		}
		b.path = append(b.path, key[len(b.path):len(b.path)+i+1]...)
		b.open = append(b.open, openPrefix{length: len(b.path)})
	}
	last := &b.open[len(b.open)-1]
	last.Add(t)
	last.DirectLiveBytes += t.LiveBytes
}

func (b *Builder) closePrefix() {
	last := &b.open[len(b.open)-1]
	parent := &b.open[len(b.open)-2]
	parent.Add(last.Totals)
	parent.ChildCount++
	if last.Bytes() >= b.minBytes || last.Keys >= b.minKeys {
		child := last.Node
		child.Prefix = string(b.path)
		parent.Children = append(parent.Children, &child)
	}
	b.open = b.open[:len(b.open)-1]
	b.path = b.path[:parent.length]
}

// Finish returns the root. The Builder must not be used afterwards.
func (b *Builder) Finish() *Node {
	for len(b.open) > 1 {
		b.closePrefix()
	}
	return new(b.open[0].Node)
}
