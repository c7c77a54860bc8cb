package keyindex

const (
	// keyOverheadBytes covers a key's record, its hash bucket and its share of the tree.
	keyOverheadBytes = 47
	// revisionCostBytes is what an older revision takes just after its history block has doubled. The size class adds
	// an eighth.
	revisionCostBytes = 2 * encodedRevisionBytes * 9 / 8
	// maxRevisionsInChunk is the capacity of the largest history block that is not a standalone block.
	maxRevisionsInChunk = minStandaloneBlockBytes / encodedRevisionBytes / 2
)

// Size estimates the memory of an index from its contents. Only the sharing of key prefixes depends on how the index
// was built.
//
// The allocated bytes would be a poor measure for a limit. They double at once if all keys are written at the same
// rate, and they fall after a restart but not after a compaction, because freed blocks stay on the arena's free lists.
type Size struct {
	LiveKeyBytes, DeletedKeyBytes int64
	// HistoryBytes is the most that the older revisions take; see historyCostBytes.
	HistoryBytes int64
}

// TotalBytes returns the sum of all parts.
func (s Size) TotalBytes() int64 { return s.LiveKeyBytes + s.DeletedKeyBytes + s.HistoryBytes }

// Size returns the estimated memory of the index, in constant time.
func (x *Index) Size() Size {
	s := x.keyTable.size
	// A shared prefix has no single owner, so live and deleted keys bear the prefixes in proportion.
	deletedShare := float64(s.DeletedKeyBytes) / float64(max(s.LiveKeyBytes+s.DeletedKeyBytes, 1))
	ofDeleted := int64(deletedShare * float64(x.keyTable.prefixBytes))
	s.DeletedKeyBytes += ofDeleted
	s.LiveKeyBytes += x.keyTable.prefixBytes - ofDeleted
	return s
}

// accountKey adds a key to the size if sign is 1, and subtracts it if sign is -1.
func (t *keyTable) accountKey(r *keyRecord, sign int64) {
	p, suffix := t.prefixRefAndSuffix(r)
	bytes := sign * int64(keyOverheadBytes+roundUpToSizeClass(encodedKeySize(len(suffix), p != 0)))
	if r.isLive() {
		t.size.LiveKeyBytes += bytes
	} else {
		t.size.DeletedKeyBytes += bytes
	}
}

// accountHistory is like accountKey for a history block with n older revisions.
func (t *keyTable) accountHistory(n int, sign int64) {
	if n == 0 { // the block holds only the key's version, which no compaction removes
		t.size.LiveKeyBytes += sign * historyHeaderBytes
	} else {
		t.size.HistoryBytes += sign * historyCostBytes(n)
	}
}

// historyCostBytes returns the worst case for a key with n > 0 older revisions, which heartbeats do reach: its block
// has just doubled, and no other key has reused the blocks that it has outgrown.
func historyCostBytes(n int) int64 {
	outgrown := min(n-1, maxRevisionsInChunk)
	return int64(n+outgrown) * revisionCostBytes
}
