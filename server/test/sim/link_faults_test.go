package sim

import "go.etcd.io/raft/v3/raftpb"

// silentTimeout is how long a member waits for a peer that never responds.
const silentTimeout = 10 * second

// linkFault is a kind of long-lasting link failure.
type linkFault int

const (
	// refused means that connections are refused, and the sender gets an error.
	refused linkFault = iota + 1
	// silent means that the receiver accepts everything and never responds. The sender gets no error.
	silent
)

// brokenLink is a link that stays broken until a deadline, even if partitions are healed.
type brokenLink struct {
	kind  linkFault
	until int64
}

func (w *world) breakLink(from, to uint64, how linkFault, until int64) {
	w.net.broken[link{from, to}] = brokenLink{how, until}
}

// linkFault returns the long-lasting fault on a link, or 0 if there is none.
func (w *world) linkFault(from, to uint64) linkFault {
	if b := w.net.broken[link{from, to}]; w.now < b.until {
		return b.kind
	}
	return 0
}

// isSilent reports whether a request between two members would hang without a response.
func (w *world) isSilent(from, to uint64) bool {
	return w.linkFault(from, to) == silent || w.linkFault(to, from) == silent
}

// reportLost reports a lost message to the sender, if a real sender could detect the loss.
func (p simTransport) reportLost(m *raftpb.Message) {
	g, r := p.g, p.g.r
	w, to := r.w, m.GetTo()
	how := w.linkFault(r.m.id, to)
	if how == silent {
		return
	}
	if m.GetType() == raftpb.MsgProp {
		if how == refused || w.chance(0.5) {
			p.returnUnsent(m)
		} else { // The message was buffered in a connection that has closed.
			r.all.Disconnected(to)
		}
	}
	if how == refused {
		g.driver.ReportUnreachable(to)
	} else if w.chance(0.5) { // The connection has closed.
		r.all.Unreachable(to)
	}
}

// returnUnsent returns an unsent forwarded proposal to the driver. Under bugLateWrites, it keeps retrying the
// proposal instead.
func (p simTransport) returnUnsent(m *raftpb.Message) {
	if p.g.r.w.bug != bugLateWrites {
		p.g.driver.HandleUnsentProposal(m)
		return
	}
	p.g.r.after(second, func() { p.Send([]*raftpb.Message{m}) })
}

// closeConnections closes all connections of a member while all processes stay alive. Both sides detect the
// closure and reconnect.
func (w *world) closeConnections(m *member) {
	m.reconnectedAt = w.now
	for _, other := range w.members {
		if other == m || other.process == nil || m.process == nil || !w.connected(m.id, other.id) || !w.connected(other.id, m.id) {
			continue
		}
		other.process.disconnected(m.id)
		m.process.disconnected(other.id)
		if l := other.process.first; w.bug == bugElectionOnDisconnect {
			l.transferTo(other.id)
		}
	}
}

// disconnected notifies the process that its connection to a live peer has closed.
func (r *process) disconnected(id uint64) {
	r.after(r.w.messageLatency(), func() { r.all.Disconnected(id) })
}

// The faults below last for many election timeouts.

// hangingDisk blocks all operations on a disk for a long time.
func hangingDisk(w *world, r *process) { r.m.hangsUntil = w.now + w.between(3*second, 10*second) }

// silentPeer makes a member accept all messages and never respond.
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

// longOneWayPartition prevents a member from connecting to one peer, usually the leader, while it still
// receives from that peer.
func longOneWayPartition(w *world, r *process) {
	to := w.members[w.rng.IntN(len(w.members))].id
	if l := w.leader(); l != nil && w.chance(0.7) {
		to = l.m.id
	}
	if to != r.m.id {
		w.breakLink(r.m.id, to, refused, w.now+w.between(3*second, 20*second))
	}
}
