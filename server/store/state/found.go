package state

import (
	"fmt"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// First is the entry of the log that stands for the first state of a cluster.
var First = mvcc.Applied{Index: 1, Term: 1}

// Found is Machine.Bootstrap for an engine that no machine is open on, and which
// was filled with rows up to a revision.
func Found(e engine.Engine, g GroupID, rev int64, clusterID uint64, members []Member) error {
	_, err := found(e, g, rev, clusterID, members)
	return err
}

func found(e engine.Engine, g GroupID, rev int64, clusterID uint64, members []Member) (*cluster, error) {
	c, b, prefix := &cluster{id: clusterID}, engine.NewBatch(), g.Prefix()
	putClusterID(b, prefix, clusterID)
	for _, member := range members {
		if _, found := c.find(member.ID); found {
			return nil, fmt.Errorf("bootstrap with member %x twice: %w", member.ID, ErrIDExists)
		}
		c = c.withMember(member.Clone())
		putMember(b, prefix, member)
	}
	putApplied(b, prefix, First.Index, First.Term, rev)
	if err := e.Apply(b); err != nil {
		return nil, fmt.Errorf("write first state: %w", err)
	}
	if err := e.Flush(); err != nil {
		return nil, fmt.Errorf("flush first state: %w", err)
	}
	return c, nil
}
