package driver

import "time"

const (
	// spreadElections is how many election timeouts lie between two looks at who leads.
	spreadElections = 2
	// A member that lacks more than spreadLag entries does not get the leadership.
	spreadLag = 1000
)

// spread gives the leadership of this group to a member that leads fewer groups, so that the
// groups' leaders spread over the members. It is called at each tick. The first group stays
// where it is: its leader is chosen by people, too.
func (h *Host) spread() {
	if h.ticks++; h.ticks%uint64(spreadElections*h.c.ElectionTicks) != 0 || h.isFirst() {
		return
	}
	s := h.replica.Status()
	// A member whose disk or applying hangs answers, too. But it has not stored or applied what was
	// committed at the last look.
	before := h.spreadFrom
	h.spreadFrom = s.Committed
	if !s.IsLeader() {
		return
	}
	led := map[uint64]int{}
	for _, o := range h.c.Groups.All() {
		leader := o.replica.Status().Leader
		led[leader]++
		if leader == s.ID && o.c.Group > h.c.Group {
			return // that one goes first
		}
	}
	target := uint64(0)
	for _, id := range h.successors() {
		// A process that hangs keeps its connection. It must not get the leadership.
		answers := h.heard[id]+1 >= h.ticks
		steady := h.c.Runtime.Now().Sub(h.peers.Connected(id)) >= min(healthyFor, spreadElections*time.Duration(h.c.ElectionTicks)*h.c.TickInterval)
		if answers && steady && s.Progress[id] >= before && h.replica.MayHaveApplied(id, before) && s.Progress[id]+spreadLag >= s.Progress[s.ID] && (target == 0 || led[id] < led[target]) {
			target = id
		}
	}
	if target != 0 && led[s.ID]-led[target] >= 2 {
		h.c.Logger.Info("this member leads more groups than another one, which gets the leadership", "group", h.c.Group, "member", target)
		h.replica.TransferLeader(target)
	}
}
