package replica

import (
	"time"

	"metastore.io/metastore/server/store/state"
)

// Status describes a replica and its group, as far as the replica knows. Getting one never
// waits for raft.
type Status struct {
	ClusterID, ID uint64
	// Leader is 0 while no leader is known.
	Leader, Term uint64
	// Invariant: Applied <= Committed.
	Committed, Applied uint64
	// Learner says that this member has no vote. It is also set while a new member
	// waits for its first snapshot, since it does not know its role yet.
	Learner bool
	// Pending counts this member's proposals that have no result yet.
	Pending int
	// LeaderChanges counts changes of the known leader since start.
	LeaderChanges uint64
	// Progress maps each member to the highest index that is known to be in its log. Only the
	// leader sets it. Do not change the map.
	Progress map[uint64]uint64
}

// IsLeader reports whether this member leads its group.
func (s Status) IsLeader() bool { return s.Leader != 0 && s.Leader == s.ID }

// GroupStatus is the status of one of a member's groups.
type GroupStatus struct {
	Group state.GroupID
	Status
	// Leaderless says that the group has had no leader for longer than elections take.
	Leaderless bool
	// Keyspaces counts the keyspaces beside the default one.
	Keyspaces int
	SizeBytes int64
	// LogIndex and LogTerm are the last entry of this member's own log, committed or not.
	LogIndex, LogTerm uint64
}

// RetiredKeyspace is a deleted keyspace that can come back.
type RetiredKeyspace struct {
	state.KeyspaceInfo
	SizeBytes int64
	// Until is when its data are deleted, or earlier if the members get full.
	Until time.Time
}
