package node

import (
	"fmt"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// KeyspaceSummary summarizes a running member's copy of a keyspace at one revision.
type KeyspaceSummary struct {
	// KVHash is the result of HashKV at the revision. It depends on CompactRevision, the latest compacted
	// revision, which is negative if the keyspace was never compacted.
	KVHash          uint32
	CompactRevision int64
	KeyCount        int64
}

// SummarizeDefaultKeyspace summarizes the default keyspace at rev, bypassing authorization. It fails if rev is
// compacted or in the future. Call it only after the member is Ready. It is safe for concurrent use with all
// methods except Stop.
func (n *Node) SummarizeDefaultKeyspace(rev int64) (KeyspaceSummary, error) {
	return summarizeKeyspace(n.firstGroupDriver.Machine().Keyspace, rev)
}

// SummarizeKeyspace is like SummarizeDefaultKeyspace, for the named keyspace.
func (n *Node) SummarizeKeyspace(name string, rev int64) (KeyspaceSummary, error) {
	k := n.raftGroups.FindKeyspace(name)
	if k == nil || !k.IsServable() {
		return KeyspaceSummary{}, fmt.Errorf("keyspace %q not found", name)
	}
	return summarizeKeyspace(k, rev)
}

func summarizeKeyspace(k *state.Keyspace, rev int64) (c KeyspaceSummary, err error) {
	kv := k.KV()
	if c.KVHash, c.CompactRevision, _, err = kv.HashKV(rev); err != nil {
		return c, fmt.Errorf("hash revision %d: %w", rev, err)
	}
	result, err := kv.Range([]byte{0}, []byte{0}, mvcc.RangeOptions{Rev: rev, CountOnly: true})
	if err != nil {
		return c, fmt.Errorf("count the keys of revision %d: %w", rev, err)
	}
	c.KeyCount = result.Count
	return c, nil
}
