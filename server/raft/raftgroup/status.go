package raftgroup

import (
	"maps"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"metastore.io/metastore/server/store/state"
)

// Status is this member's view of itself and its group. Reading it never blocks on Raft.
type Status struct {
	ClusterID, ID uint64
	// LeaderID is 0 while no leader is known.
	LeaderID, Term uint64
	// Invariant: AppliedIndex <= CommitIndex.
	CommitIndex, AppliedIndex uint64
	// IsLearner is set if this member is not a voter. It is also set while a new member is waiting for its
	// first snapshot, since it does not know its role yet.
	IsLearner bool
	// ServingState and IsLeaderless are set by package driver.
	ServingState ServingState
	// IsLeaderless is set if the group has had no leader for longer than an election normally takes.
	IsLeaderless bool
	// PendingProposalCount is the number of this member's pending proposals.
	PendingProposalCount int
	// LeaderChangeCount counts the leader changes that this member has seen since it started.
	LeaderChangeCount uint64
	// MatchIndexByMember maps each member to its match index, the highest index known to be in its log. It is set only
	// on the leader, and must not be modified.
	MatchIndexByMember map[uint64]uint64
	// SilentLearnerIDs lists the learners that have not responded for half an election timeout. It is set only on the
	// leader.
	SilentLearnerIDs []uint64
}

// IsLeader reports whether this member is the leader of its group.
func (s Status) IsLeader() bool { return s.LeaderID != 0 && s.LeaderID == s.ID }

// HasUsableLeader reports whether this member may accept or continue an RPC that requires a leader. Knowing the
// leader is not enough: the member may receive nothing from it but heartbeats.
func (s Status) HasUsableLeader() bool { return s.LeaderID != 0 && !s.ServingState.IsFault() }

// GroupStatus is the status of one of a member's groups.
type GroupStatus struct {
	GroupID state.GroupID
	Status
	// KeyspaceCount is the number of keyspaces in the group, excluding the default one.
	KeyspaceCount int
	SizeBytes     int64
	// LastLogIndex and LastLogTerm identify the last entry in this member's log, whether or not it is
	// committed.
	LastLogIndex, LastLogTerm uint64
}

// SoftDeletedKeyspace describes a deleted keyspace that can still be undeleted.
type SoftDeletedKeyspace struct {
	state.KeyspaceInfo
	SizeBytes int64
	// PurgeAt is when the keyspace will be purged. It is purged earlier if the members run low on space.
	PurgeAt time.Time
}

// Status returns the most recently published status. It may be called from any goroutine.
func (r *Group) Status() Status { return *r.status.Load() }

// publishStatus updates the status that Status returns.
func (r *Group) publishStatus() {
	bs := r.rawNode.BasicStatus()
	m := r.storage.stateMachine.Load()
	applied, _ := m.AppliedIndexAndTerm()
	s := Status{
		ClusterID: r.clusterID, ID: r.memberID, LeaderID: r.leaderID, Term: bs.GetTerm(),
		CommitIndex: max(bs.GetCommit(), applied), AppliedIndex: applied, LeaderChangeCount: r.leaderChangeCount,
	}
	conf := m.ConfState()
	for _, l := range conf.Learners {
		s.IsLearner = s.IsLearner || l == r.memberID
		if r.isLeader && r.peerHealth.isSilent(l) {
			s.SilentLearnerIDs = append(s.SilentLearnerIDs, l)
		}
	}
	voters := 0
	if r.isLeader {
		progress := make(map[uint64]uint64, len(conf.Voters)+len(conf.Learners))
		r.rawNode.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
			progress[id] = pr.Match
			if kind == raft.ProgressTypePeer {
				voters++
			}
		})
		if old := r.status.Load(); old != nil && maps.Equal(old.MatchIndexByMember, progress) {
			progress = old.MatchIndexByMember
		}
		s.MatchIndexByMember = progress
	}
	r.status.Store(&s)
	// Evict the entries that this member has applied and, if it is the leader, that all members have
	// received.
	for _, match := range s.MatchIndexByMember {
		applied = min(applied, match)
	}
	r.storage.log.EvictCache(min(applied, r.ReleasedIndex()))
	// The voter count comes from Raft's configuration, not from the state machine, because Raft's
	// configuration determines which entries are committed.
	r.isSoleVoter = voters == 1
	r.Reads.setSoleVoter(r.isSoleVoter && s.IsLeader() && !r.isAwaitingFirstCommitInTerm() &&
		bs.RaftState == raft.StateLeader, bs.GetCommit())
}
