package sim

import "go.etcd.io/raft/v3/raftpb"

// silentTimeout is after how long a member gives up a peer that never answers.
const silentTimeout = 10 * second

// breakage is how a link is broken for long.
type breakage int

const (
	// refused: no connection can be made, and whoever sends something is told.
	refused breakage = iota + 1
	// silent: the other side takes everything and never answers. The sender is not told.
	silent
)

// brokenLink is a link that stays broken until its time is over, also if the network is mended.
type brokenLink struct {
	how   breakage
	until int64
}

func (w *world) breakLink(from, to uint64, how breakage, until int64) {
	w.net.broken[link{from, to}] = brokenLink{how, until}
}

// breakage tells how a link is broken for long; 0: it is not.
func (w *world) breakage(from, to uint64) breakage {
	if b := w.net.broken[link{from, to}]; w.now < b.until {
		return b.how
	}
	return 0
}

// isSilent tells whether a call from one member to another gets no answer.
func (w *world) isSilent(from, to uint64) bool {
	return w.breakage(from, to) == silent || w.breakage(to, from) == silent
}

// noteLost tells the sender that a message was lost, if it can know.
func (p hostPeers) noteLost(m *raftpb.Message) {
	g, r := p.g, p.g.r
	w, to := r.w, m.GetTo()
	how := w.breakage(r.m.id, to)
	if how == silent {
		return
	}
	if m.GetType() == raftpb.MsgProp {
		if how == refused || w.chance(0.5) {
			p.giveBack(m)
		} else { // it was in the buffer of a connection that has ended
			r.all.Disconnected(to)
		}
	}
	if how == refused {
		g.host.Unreachable(to)
	} else if w.chance(0.5) { // the connection has ended
		r.all.Unreachable(to)
	}
}

// giveBack returns a forwarded proposal to the member, or keeps it until it can be sent: that is
// a planted defect.
func (p hostPeers) giveBack(m *raftpb.Message) {
	if p.g.r.w.planted != plantLateWrites {
		p.g.host.Unsent(m)
		return
	}
	p.g.r.after(second, func() { p.Send([]*raftpb.Message{m}) })
}

// endConnections ends all connections of a member, whose process and peers go on. Both sides
// notice, and connect again.
func (w *world) endConnections(m *member) {
	m.connectedAgain = w.now
	for _, other := range w.members {
		if other == m || other.process == nil || m.process == nil || !w.connected(m.id, other.id) || !w.connected(other.id, m.id) {
			continue
		}
		other.process.disconnected(m.id)
		m.process.disconnected(other.id)
		if l := other.process.first; w.planted == plantDeposed {
			l.transferTo(other.id)
		}
	}
}

// disconnected tells the process that its connection to a peer has ended, whose process lives.
func (r *process) disconnected(id uint64) {
	r.after(r.w.travelTime(), func() { r.all.Disconnected(id) })
}

// The faults below last for many election timeouts.

// hangingDisk makes a disk do nothing for long, and then go on.
func hangingDisk(w *world, r *process) { r.m.hangsUntil = w.now + w.between(3*second, 10*second) }

// silentPeer makes a member accept what others send, and never answer.
func silentPeer(w *world, r *process) {
	until, deaf := w.now+w.between(2*second, 15*second), w.chance(0.5)
	for _, m := range w.members {
		if m == r.m {
			continue
		}
		w.breakLink(m.id, r.m.id, silent, until)
		if !deaf {
			w.breakLink(r.m.id, m.id, silent, until)
		}
	}
}

// oneWayForLong cuts a member off from another one, mostly the leader, which it still hears.
func oneWayForLong(w *world, r *process) {
	to := w.members[w.rng.IntN(len(w.members))].id
	if l := w.leader(); l != nil && w.chance(0.7) {
		to = l.m.id
	}
	if to != r.m.id {
		w.breakLink(r.m.id, to, refused, w.now+w.between(3*second, 20*second))
	}
}
