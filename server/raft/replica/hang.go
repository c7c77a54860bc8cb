package replica

import (
	"cmp"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// hang notices when this member's disk hangs, and then makes the member hand over if it
// leads. Heartbeats need no disk, so the followers would keep such a leader. But it applies
// nothing: its clients get no answers, and nobody can renew a lease.
//
// The leader hands over only if a majority goes on without its disk. Otherwise no other
// member could do better, and linearizable reads would lose their leader.
type hang struct {
	electionTicks int
	// ticks counts the ticks since an append last ended, while appends are under way.
	ticks int
}

// is tells whether no append has ended for an election timeout.
func (h *hang) is() bool { return h.ticks >= h.electionTicks }

func (h *hang) tick(r *Replica) {
	if r.appends == 0 {
		h.ticks = 0
		return
	}
	h.ticks++
	if !r.isLeader {
		return
	}
	if h.ticks%h.electionTicks == h.electionTicks/2 {
		// The appends may have no entries, and commands of this member wait for them. The
		// empty entry shows whether the others can write. Raft never drops it for its size.
		_ = r.node.Propose(nil) // fails during a transfer, and is repeated later
	}
	// Two attempts come after each other. Then there is a pause: each attempt restarts the
	// clock by which raft notices that this leader has lost its majority.
	late := h.ticks - h.electionTicks
	if round, phase := late/(3*h.electionTicks), late%(3*h.electionTicks); late >= 0 && (phase == 0 || phase == h.electionTicks/2) {
		r.handOver(2*round + min(phase, 1))
	}
}

// handOver gives the leadership to a voter that has stored what this member has not.
// Voters with the longest logs come first; attempt says how many to skip.
func (r *Replica) handOver(attempt int) {
	committed := r.node.BasicStatus().GetCommit()
	if committed <= r.storage.log.LastIndex() {
		return
	}
	able := r.otherVoters(committed, func(_, match uint64) uint64 { return match })
	if len(able) == 0 {
		return
	}
	to := able[attempt%len(able)]
	r.logger.Warn("the disk hangs; another member gets the leadership", "member", idString(r.id), "to", idString(to))
	r.TransferLeader(to)
}

// otherVoters returns the other voters that have reached the index least, the farthest
// first. The function index returns the index of a voter, given its ID and the end of its
// log.
func (r *Replica) otherVoters(least uint64, index func(id, match uint64) uint64) (ids []uint64) {
	got := map[uint64]uint64{}
	r.node.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
		if i := index(id, pr.Match); id != r.id && kind == raft.ProgressTypePeer && i >= least {
			got[id] = i
			ids = append(ids, id)
		}
	})
	slices.SortFunc(ids, func(a, b uint64) int { return cmp.Or(cmp.Compare(got[b], got[a]), cmp.Compare(a, b)) })
	return ids
}
