package cluster

import (
	"fmt"

	"metastore.io/metastore/api/v1alpha1"
)

// IndexMemory is a member's report on its key indexes; see metastorepb.IndexMemory. It is zero for older members.
type IndexMemory struct {
	UsedBytes, LimitBytes int64
	LacksHeadroom         bool
	CompactionSuffices    bool
	KeyspaceID            uint32
	IsCompacting          bool
}

// IndexMemoryProblem describes why the key index keeps a NOSPACE alarm active and what resolves that, or returns "".
func (w *State) IndexMemoryProblem() string {
	if d := w.planIndexMemoryRecovery(); d != nil {
		return d.Message
	}
	return ""
}

// planIndexMemoryRecovery handles a NOSPACE alarm while a member's key index lacks memory, which neither a
// defragmentation nor a larger volume changes. It compacts the largest history first, so that other keyspaces
// keep theirs.
func (w *State) planIndexMemoryRecovery() *Decision {
	for _, m := range w.Members {
		x := m.IndexMemory
		if !x.LacksHeadroom {
			continue
		}
		cause := fmt.Sprintf("the key index of member %d uses %d bytes of its %d-byte memory limit",
			m.Ordinal, x.UsedBytes, x.LimitBytes)
		isReadOnly := x.KeyspaceID == 0 && w.IsReadOnly
		switch {
		case !x.CompactionSuffices || isReadOnly:
			// The wait is overdue at once, so that it does not delay the rolling update that adds memory.
			return w.waitWithTimeout(opReclaimSpace, m.Ordinal, 0, v1alpha1.ReasonIndexMemoryFull,
				"%s, and compaction cannot free enough; increase spec.resources.limits.memory, or delete keys "+
					"(for a replica, compact its source)", cause)
		case x.IsCompacting || m.LagEntries > w.Limits.MaxLagEntries || m.HasNoLeader:
			// A member that is behind may not have applied the last compaction yet.
			return w.waitWithTimeout(opReclaimSpace, m.Ordinal, w.Limits.DefragmentTimeout,
				v1alpha1.ReasonCompactingIndex, "%s; waiting for the member to catch up on compactions", cause)
		}
		s := newStep(CompactHistory, m.Ordinal)
		s.KeyspaceID = x.KeyspaceID
		return stepDecision(opReclaimSpace, m.Ordinal, s, v1alpha1.ReasonCompactingIndex,
			"%s; compacting the keyspace with the most history (no keys are deleted)", cause)
	}
	return nil
}
