package node

import (
	"fmt"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// Content describes the data of a keyspace at one revision, as a running member has them.
type Content struct {
	// Hash is the result of HashKV at the revision. It depends on CompactRevision, the newest
	// compacted revision; below 0: none.
	Hash            uint32
	CompactRevision int64
	// Keys counts the keys.
	Keys int64
}

// Content reads the default keyspace, whatever the rights of clients are. It fails if the revision
// is compacted or not there yet. Call it when the member is Ready. It may run concurrently with
// everything except Stop.
func (n *Node) Content(rev int64) (Content, error) { return contentAt(n.host.Machine().Keyspace, rev) }

// KeyspaceContent is Content for another keyspace.
func (n *Node) KeyspaceContent(name string, rev int64) (Content, error) {
	k := n.groups.Find(name)
	if k == nil || !k.Ready() {
		return Content{}, fmt.Errorf("there is no keyspace %q", name)
	}
	return contentAt(k, rev)
}

func contentAt(k *state.Keyspace, rev int64) (c Content, err error) {
	kv := k.KV()
	if c.Hash, c.CompactRevision, _, err = kv.HashKV(rev); err != nil {
		return c, fmt.Errorf("hash revision %d: %w", rev, err)
	}
	found, err := kv.Range([]byte{0}, []byte{0}, mvcc.RangeOptions{Rev: rev, CountOnly: true})
	if err != nil {
		return c, fmt.Errorf("count the keys of revision %d: %w", rev, err)
	}
	c.Keys = found.Count
	return c, nil
}
