package replica

import (
	"time"

	"metastore.io/metastore/server/store/state"
)

// Status is a replica's view of itself and its group. Reading it never blocks on Raft.
type Status struct {
	ClusterID, ID uint64
	// Leader is 0 while no leader is known.
	Leader, Term uint64
	// Invariant: AppliedIndex <= CommitIndex.
	Committed, Applied uint64
	// Learner is set if this member is not a voter. It is also set while a new member is waiting for its
	// first snapshot, since it does not know its role yet.
	Learner bool
	// Pending is the number of this member's pending proposals.
	Pending int
	// LeaderChanges counts the leader changes that this member has seen since it started.
	LeaderChanges uint64
	// Progress maps each member to its match index, the highest index known to be in its log. It is set only
	// on the leader, and must not be modified.
	Progress map[uint64]uint64
}

// IsLeader reports whether this member is the leader of its group.
func (s Status) IsLeader() bool { return s.Leader != 0 && s.Leader == s.ID }

// GroupStatus is the status of one of a member's groups.
type GroupStatus struct {
	Group state.GroupID
	Status
	// Leaderless is set if the group has had no leader for longer than an election normally takes.
	Leaderless bool
	// Keyspaces is the number of keyspaces in the group, excluding the default one.
	Keyspaces int
	SizeBytes int64
	// LastLogIndex and LastLogTerm identify the last entry in this member's log, whether or not it is
	// committed.
	LogIndex, LogTerm uint64
}

// SoftDeletedKeyspace describes a deleted keyspace that can still be undeleted.
type SoftDeletedKeyspace struct {
	state.KeyspaceInfo
	SizeBytes int64
	// Until is when the keyspace will be purged. It is purged earlier if the members run low on space.
	Until time.Time
}
