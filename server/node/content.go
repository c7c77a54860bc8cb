package node

import (
	"fmt"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// Content summarizes a running member's copy of a keyspace at one revision.
type Content struct {
	// KVHash is the result of HashKV at the revision. It depends on CompactRevision, the latest compacted
	// revision, which is negative if the keyspace was never compacted.
	Hash            uint32
	CompactRevision int64
	Keys            int64
}

// Content summarizes the default keyspace at rev, bypassing authorization. It fails if rev is compacted or in
// the future. Call it only after the member is Ready. It is safe for concurrent use with all methods except
// Stop.
func (n *Node) Content(rev int64) (Content, error) { return contentAt(n.host.Machine().Keyspace, rev) }

// SummarizeKeyspace is like SummarizeDefaultKeyspace, for the named keyspace.
func (n *Node) KeyspaceContent(name string, rev int64) (Content, error) {
	k := n.groups.Find(name)
	if k == nil || !k.Ready() {
		return Content{}, fmt.Errorf("keyspace %q not found", name)
	}
	return contentAt(k, rev)
}

func contentAt(k *state.Keyspace, rev int64) (c Content, err error) {
	kv := k.KV()
	if c.Hash, c.CompactRevision, _, err = kv.HashKV(rev); err != nil {
		return c, fmt.Errorf("hash revision %d: %w", rev, err)
	}
	result, err := kv.Range([]byte{0}, []byte{0}, mvcc.RangeOptions{Rev: rev, CountOnly: true})
	if err != nil {
		return c, fmt.Errorf("count the keys of revision %d: %w", rev, err)
	}
	c.Keys = result.Count
	return c, nil
}
