package raftgroup

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// diskStallDetector detects that this member's disk is stalled, and makes a leader transfer leadership.
// Heartbeats need no disk, so the followers would keep such a leader, although it soon applies nothing: its
// clients then get no responses, and no lease can be renewed.
//
// The leader transfers leadership only if a majority makes progress without its disk. Otherwise no other
// member could do better, and linearizable reads would lose their leader.
type diskStallDetector struct {
	electionTicks int
	// ticksSinceLastAppend counts the ticks since a WAL append last completed. It is 0 while no append is
	// pending.
	ticksSinceLastAppend int
}

// isStalled reports whether WAL appends have been pending for an election timeout without any completing.
func (d *diskStallDetector) isStalled() bool { return d.ticksSinceLastAppend >= d.electionTicks }

// hungElectionTimeouts is how long a member hides a stalled disk from its clients by applying entries ahead. It then
// stops, which bounds a leader's backlog, and shows the fault to tools that probe it with ordinary requests.
const hungElectionTimeouts = 5

func (d *diskStallDetector) isHung() bool {
	return d.ticksSinceLastAppend >= hungElectionTimeouts*d.electionTicks
}

func (d *diskStallDetector) tick(r *Group) {
	if r.pendingAppendCount == 0 {
		d.ticksSinceLastAppend = 0
		return
	}
	d.ticksSinceLastAppend++
	if d.ticksSinceLastAppend == hungElectionTimeouts*d.electionTicks {
		r.logger.Warn("the disk does not respond; this member's requests now wait for it", "member", formatMemberID(r.memberID))
	}
	if !r.isLeader {
		return
	}
	if d.ticksSinceLastAppend%d.electionTicks == d.electionTicks/2 {
		// Propose an empty entry to find out whether the followers can still write to their disks, which is
		// required before transferring leadership. The stalled appends may contain no entries that would show
		// this. Raft's limit on uncommitted bytes never rejects an empty entry.
		_ = r.rawNode.Propose(nil) // ignore the error, which occurs during a leadership transfer; a later tick proposes again
	}
	// Try to transfer leadership twice in quick succession, and then pause. Each attempt resets Raft's
	// CheckQuorum timer, so without pauses this leader would never notice that it has lost its quorum.
	late := d.ticksSinceLastAppend - d.electionTicks
	round := late / (3 * d.electionTicks)
	phase := late % (3 * d.electionTicks)
	isAttemptDue := phase == 0 || phase == d.electionTicks/2
	if late >= 0 && isAttemptDue {
		r.transferLeaderOnDiskStall(2*round + min(phase, 1))
	}
}

// transferLeaderOnDiskStall transfers leadership to a voter that has stored committed entries that are
// missing from this member's WAL. attempt is the number of earlier attempts, and rotates through such voters,
// starting with the one that has the longest log.
func (r *Group) transferLeaderOnDiskStall(attempt int) {
	committed := r.rawNode.BasicStatus().GetCommit()
	if committed <= r.storage.log.LastIndex() {
		return
	}
	candidates := r.votersWithMinIndex(committed, func(_, match uint64) uint64 { return match })
	if len(candidates) == 0 {
		return
	}
	to := candidates[attempt%len(candidates)]
	r.logger.Warn("the disk is stalled; transferring leadership to another member", "member",
		formatMemberID(r.memberID), "to", formatMemberID(to))
	r.TransferLeader(to)
}

// votersWithMinIndex returns the IDs of the other voters that have reached at least minIndex, most advanced
// first. The callback index returns the index to compare for a voter, given its ID and its Raft match index.
func (r *Group) votersWithMinIndex(minIndex uint64, index func(id, match uint64) uint64) (ids []uint64) {
	indexes := map[uint64]uint64{}
	r.rawNode.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		if i := index(id, pr.Match); id != r.memberID && kind == raft.ProgressTypePeer && i >= minIndex {
			indexes[id] = i
			ids = append(ids, id)
		}
	})
	slices.SortFunc(ids, func(a, b uint64) int { return cmp.Or(cmp.Compare(indexes[b], indexes[a]), cmp.Compare(a, b)) })
	return ids
}
