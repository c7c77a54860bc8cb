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
// The leader transfers leadership only if a majority has both begun and finished an append during the stall. Disks
// that are as slow as its own never do that. Without such a majority no other member could do better, and
// linearizable reads would lose their leader.
type diskStallDetector struct {
	electionTicks int
	// stalledTicks counts the ticks since an fsync or an append of the WAL last completed. It is 0 while no append is
	// pending.
	stalledTicks int
	// syncCount is the WAL's count of fsyncs at the previous tick.
	syncCount uint64
	// lastIndex is the last entry that was handed to the WAL, and indexBeforeProbe its value when the current stall had
	// lasted for half an election timeout.
	lastIndex, indexBeforeProbe uint64
}

// isStalled reports whether WAL appends have been pending for an election timeout without any progress.
func (d *diskStallDetector) isStalled() bool { return d.stalledTicks >= d.electionTicks }

// hungElectionTimeouts is how long a member hides a stalled disk from its clients by applying entries ahead. It then
// stops, which bounds a leader's backlog, and shows the fault to tools that probe it with ordinary requests.
const hungElectionTimeouts = 5

func (d *diskStallDetector) isHung() bool {
	return d.stalledTicks >= hungElectionTimeouts*d.electionTicks
}

// IsDiskHung reports whether this member has stopped applying entries that the others have committed without its disk.
// A committed entry is durable on a quorum, so this is never true of all members.
func (r *Group) IsDiskHung() bool {
	return r.diskStallDetector.isHung() && r.applyScheduler.commitIndex > r.storage.log.LastIndex()
}

func (d *diskStallDetector) observeAppend(a *AppendBatch) {
	if entries := a.WALWrite.Entries; len(entries) > 0 {
		d.lastIndex = entries[len(entries)-1].GetIndex()
	}
}

func (d *diskStallDetector) tick(r *Group) {
	if count := r.storage.log.SyncCount(); count != d.syncCount {
		d.syncCount = count
		d.stalledTicks = 0
	}
	if r.pendingAppendCount == 0 {
		d.stalledTicks = 0
		return
	}
	d.stalledTicks++
	if d.stalledTicks == d.electionTicks/2 {
		d.indexBeforeProbe = d.lastIndex
	}
	if d.stalledTicks == hungElectionTimeouts*d.electionTicks {
		r.logger.Warn("the disk does not respond; this member's requests now wait for it", "member", formatMemberID(r.memberID))
	}
	if !r.isLeader {
		return
	}
	if d.stalledTicks%d.electionTicks == d.electionTicks/2 {
		// Propose an empty entry to find out whether the followers can still write to their disks, which is
		// required before transferring leadership. The stalled appends may contain no entries that would show
		// this. Raft's limit on uncommitted bytes never rejects an empty entry.
		_ = r.rawNode.Propose(nil) // ignore the error, which occurs during a leadership transfer; a later tick proposes again
	}
	// Try to transfer leadership twice in quick succession, and then pause. Each attempt resets Raft's
	// CheckQuorum timer, so without pauses this leader would never notice that it has lost its quorum.
	late := d.stalledTicks - d.electionTicks
	round := late / (3 * d.electionTicks)
	phase := late % (3 * d.electionTicks)
	isAttemptDue := phase == 0 || phase == d.electionTicks/2
	if late >= 0 && isAttemptDue {
		r.transferLeaderOnDiskStall(2*round + min(phase, 1))
	}
}

// transferLeaderOnDiskStall transfers leadership to a voter that has stored committed entries that are
// missing from this member's WAL. attempt is the number of earlier attempts, and rotates through such voters.
func (r *Group) transferLeaderOnDiskStall(attempt int) {
	committed := r.rawNode.BasicStatus().GetCommit()
	if committed <= max(r.storage.log.LastIndex(), r.diskStallDetector.indexBeforeProbe) {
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

// votersWithMinIndex returns the IDs of the other voters that have reached at least minIndex, by election timeout and
// then most advanced first. The callback index returns the index to compare for a voter, given its ID and its Raft
// match index.
func (r *Group) votersWithMinIndex(minIndex uint64, index func(id, match uint64) uint64) (ids []uint64) {
	indexes := map[uint64]uint64{}
	r.rawNode.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		if i := index(id, pr.Match); id != r.memberID && kind == raft.ProgressTypePeer && i >= minIndex {
			indexes[id] = i
			ids = append(ids, id)
		}
	})
	slices.SortFunc(ids, func(a, b uint64) int {
		byTimeout := cmp.Compare(r.electionTimeoutOf(a), r.electionTimeoutOf(b))
		return cmp.Or(byTimeout, cmp.Compare(indexes[b], indexes[a]), cmp.Compare(a, b))
	})
	return ids
}
