package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// link is one direction between two members.
type link struct{ from, to uint64 }

// network carries messages between members.
type network struct {
	// cut has the links on which everything is lost.
	cut map[link]bool
	// broken has the links with a long-lasting fault.
	broken map[link]brokenLink
	// established has the connections that were made so far. A process announces its peer URLs when it
	// connects.
	established map[connection]bool
	// healedAt is when partitions were last healed.
	healedAt int64
	// snapshotDelay is added to the transfer time of each snapshot.
	snapshotDelay int64
	calls         peerCalls
	// keepsOrder delivers messages in order, as a healthy TCP connection does.
	keepsOrder bool
}

// connection is a connection from one process to another.
type connection struct{ from, to *process }

func (w *world) healPartitions() {
	clear(w.net.cut)
	w.net.healedAt = w.now
}

func (w *world) connected(from, to uint64) bool {
	return !w.net.cut[link{from, to}] && w.linkFault(from, to) == 0
}

// dropsMessage decides whether a message that is sent now is lost.
func (w *world) dropsMessage(from, to uint64) bool {
	return !w.connected(from, to) || (!w.healing && w.chance(w.p.dropRate))
}

func (w *world) messageLatency() int64 {
	if w.net.keepsOrder {
		return w.p.delay
	}
	d := w.jitter(w.p.delay) + 50
	if !w.healing && w.chance(w.p.lateRate) {
		d += w.jitter(w.p.delay * 50)
	}
	return d
}

// simTransport simulates peer.Transport. It reaches only the members whose addresses it was given.
type simTransport struct{ g *groupDriver }

func (p simTransport) SetPeers(urls map[uint64][]string) { p.g.r.urls = urls }

// ConnectedSince returns since when the two processes have been connected, or the zero time.
func (p simTransport) ConnectedSince(id uint64) time.Time {
	r := p.g.r
	w, other := r.w, r.w.member(id)
	if !r.knowsAddress(id) || other == nil || other.process == nil || !w.connected(r.m.id, id) || !w.connected(id, r.m.id) {
		return time.Time{}
	}
	since := max(r.began, other.process.began, w.net.healedAt, r.m.reconnectedAt, other.reconnectedAt)
	return r.m.time().Add(-time.Duration(w.now-since) * time.Microsecond)
}

// FetchMemberPeerURLs requests the member list from each member whose address is known.
func (p simTransport) FetchMemberPeerURLs(context.Context) (map[uint64][]string, error) {
	r, members := p.g.r, map[uint64][]string{}
	for _, id := range slices.Sorted(maps.Keys(r.urls)) {
		wait := 2 * r.w.messageLatency()
		if r.w.isSilent(r.m.id, id) {
			wait = silentTimeout
		}
		if err := r.suspend(wait); err != nil {
			return nil, err
		}
		other := r.w.member(id)
		if !r.knowsAddress(id) || other == nil || other.process == nil || r.w.dropsMessage(r.m.id, id) ||
			r.w.dropsMessage(id, r.m.id) || r.w.bug == bugNoPeerDiscovery {
			continue
		}
		for _, m := range other.process.first.machine().Members() {
			members[m.ID] = m.PeerURLs
		}
	}
	return members, nil
}

// addressOf returns a member's peer URL.
func addressOf(id uint64) string { return fmt.Sprintf("http://m%d", id) }

// knowsAddress reports whether the process knows a member's peer URL.
func (r *process) knowsAddress(id uint64) bool { return slices.Contains(r.urls[id], addressOf(id)) }

func (p simTransport) Send(messages []*raftpb.Message) {
	g, r := p.g, p.g.r
	w := r.w
	w.letRequestsRun() // A read may have completed, and Raft accepts new proposals next.
	for _, m := range messages {
		g.checkSent(m)
		to := m.GetTo()
		if !r.knowsAddress(to) || g.suppressesTransfer(m) {
			continue
		}
		b, err := proto.Marshal(w.overstateCommit(m))
		if err != nil {
			w.failf("encode a message: %v", err)
		}
		if w.dropsMessage(r.m.id, to) {
			p.reportLost(m)
			continue
		}
		w.after(w.messageLatency(), func() { w.deliver(g, to, b) })
		mayDouble := m.GetType() != raftpb.MsgProp || w.bug == bugDuplicateProposal
		if !w.healing && mayDouble && w.chance(w.p.duplicateRate) {
			w.after(w.messageLatency(), func() { w.deliver(g, to, b) })
		}
	}
}

// connectionsClosed closes the connections of a process that has exited. Not all members detect it.
func (w *world) connectionsClosed(id uint64) {
	for _, m := range w.members {
		if m.id != id && m.process != nil && w.connected(id, m.id) && w.chance(0.7) {
			m.process.connectionClosed(id)
		}
	}
}

// connectionClosed notifies the process that a peer's process has exited, or appears to have.
func (r *process) connectionClosed(id uint64) {
	r.after(r.w.messageLatency(), func() { r.all.ProcessExited(id) })
}

// checkSent checks invariant 3: a message to a peer relies only on state that is durable.
func (g *groupDriver) checkSent(m *raftpb.Message) {
	w, hard, last := g.r.w, &g.durable.hard, g.log().LastIndex()
	switch {
	case m.GetReject() || hard.GetTerm() > m.GetTerm():
	case m.GetType() == raftpb.MsgAppResp && (hard.GetTerm() < m.GetTerm() || m.GetIndex() > last):
		w.failf("member %s acknowledges index %d of term %d, but only index %d of term %d is durable",
			g, m.GetIndex(), m.GetTerm(), last, hard.GetTerm())
	case m.GetType() == raftpb.MsgVoteResp && (hard.GetTerm() < m.GetTerm() || hard.GetVote() != m.GetTo()):
		w.failf("member %s gives its vote in term %d to %d, but what is durable is %d in term %d",
			g, m.GetTerm(), m.GetTo(), hard.GetVote(), hard.GetTerm())
	case m.GetType() == raftpb.MsgVote && (hard.GetTerm() < m.GetTerm() || hard.GetVote() != g.r.m.id):
		w.failf("member %s asks for votes in term %d, but what is durable is the vote %d in term %d",
			g, m.GetTerm(), hard.GetVote(), hard.GetTerm())
	case m.GetType() == raftpb.MsgApp && hard.GetTerm() < m.GetTerm():
		w.failf("member %s leads in term %d, but only term %d is durable", g, m.GetTerm(), hard.GetTerm())
	}
}

// establish gives a process the peer URLs of another process that connects to it.
func (w *world) establish(from, to *process) {
	if m := (connection{from, to}); from != nil && !w.net.established[m] {
		w.net.established[m] = true
		to.recordCaller(from.m.id)
		if w.bug != bugNoPeerDiscovery {
			to.first.driver.LearnURLs(from.m.id, []string{addressOf(from.m.id)})
		}
	}
}

// deliver delivers a Raft message to the same group on another member.
func (w *world) deliver(sender *groupDriver, to uint64, b []byte) {
	from := sender.r.m.id
	target := w.member(to)
	if target == nil || target.process == nil || !w.connected(from, to) {
		return
	}
	r := target.process
	if r.first.driver.ShouldRejectRemovedMember(from) {
		// The sender is told that it was removed, and stops permanently.
		if s := w.member(from); s != nil && s.process != nil {
			s.process.removedByPeers()
		}
		return
	}
	m := &raftpb.Message{}
	if err := proto.Unmarshal(b, m); err != nil {
		w.failf("decode a message: %v", err)
	}
	w.tracef("%s receives %s of %d, term %d, index %d, %d entries", memberLabel(to, sender.id), m.GetType(), from,
		m.GetTerm(), m.GetIndex(), len(m.GetEntries()))
	r.run(func() {
		w.establish(w.member(from).process, r)
		if g := r.group(sender.id); g != nil { // Otherwise the message is dropped, and Raft retries.
			g.driver.ReceiveMessage(m)
		}
	})
}
