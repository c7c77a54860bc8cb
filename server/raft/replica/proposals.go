package replica

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// Limits for the proposals of one member.
const (
	// maxEntryBytes limits the size of the commands in one entry. A single command may be larger.
	maxEntryBytes = 512 << 10
	// maxEntryCommands limits the number of commands in one entry, and so the work to apply it.
	maxEntryCommands = 4096
	// maxPendingProposals and maxPendingProposalBytes limit the pending proposals. Beyond them, Add returns
	// ErrTooManyRequests.
	maxPendingProposals     = 50_000
	maxPendingProposalBytes = 256 << 20
	// abandonedWaiterSweepThreshold is the number of abandoned waiters that may always stay in the queues. More are swept,
	// because nothing else removes them while there is no leader.
	abandonedWaiterSweepThreshold = 1024
)

// pendingEntry is a proposed entry, with the waiters of its commands in order.
type pendingEntry struct {
	firstSeq uint64
	waiters  []*ProposalWaiter
	// unfinishedWaiterCount counts the waiters that are not finished. At 0 the entry is no longer tracked, because it
	// may have been lost on its way to the leader.
	unfinishedWaiterCount int
	// logIndex is the entry's index in this member's log, or 0 if it is not there. requeueOverwrittenEntries uses it to
	// detect that the entry was overwritten.
	logIndex uint64
	// possiblyLostSince is set if the entry may have been lost on its way to the leader.
	possiblyLostSince *leaderDisconnect
}

// ProposalTracker tracks this member's proposals from Add to their reply. An entry is identified by the member ID,
// the member's incarnation, and the sequence number of its first command. The incarnation changes at every
// startup, so entries from other members or earlier runs never complete a waiter here (invariant 6 in
// ARCHITECTURE.md). All methods are safe for concurrent use.
type ProposalTracker struct {
	proposer state.ProposerID

	mu sync.Mutex
	// queuedCommands holds the commands that have not been proposed yet.
	queuedCommands fairProposalQueue
	// entryBuilder is reused to build each entry.
	entryBuilder entryBuilder
	// queuedMemberChanges holds the queued membership changes. Each needs its own entry.
	queuedMemberChanges []*ProposalWaiter
	// abandonedWaiterCount counts the abandoned waiters that are still in queuedCommands and queuedMemberChanges.
	abandonedWaiterCount int
	// nextSeq is written only by the raft goroutine, which may read it without mu.
	nextSeq uint64
	// pendingBytesLimit is the limit for pendingBytes.
	pendingBytesLimit int
	// inflightEntriesBySeq holds the proposed entries by their first sequence number.
	inflightEntriesBySeq map[uint64]*pendingEntry
	lossDetector         lostProposalDetector
	// pendingCount counts the unfinished waiters, and pendingBytes is the size of their commands.
	// PendingAndFailedCounts reads pendingCount and failedCount without mu.
	pendingCount atomic.Int64
	pendingBytes int
	stopped      bool
	failedCount  atomic.Uint64
	addedCount   uint64
}

// NewProposalTracker returns the ProposalTracker for one run of a member. origin must never have been used before.
func NewProposalTracker(origin state.ProposerID) *ProposalTracker {
	return &ProposalTracker{proposer: origin, nextSeq: 1, pendingBytesLimit: maxPendingProposalBytes, inflightEntriesBySeq: map[uint64]*pendingEntry{}, queuedCommands: newFairQueue()}
}

// Add queues a command. The caller must then wake the raft goroutine.
func (p *ProposalTracker) Add(c state.Command) (*ProposalWaiter, error) {
	return p.addWithChannel(&ProposalWaiter{command: c})
}

// AddAsync queues a command whose reply is delivered to receiver, unless Abandon is called first. The caller
// allocates w, which may be embedded in the receiver.
func (p *ProposalTracker) AddAsync(w *ProposalWaiter, c state.Command, receiver ReplyReceiver) error {
	w.command, w.receiver = c, receiver
	if w.StartedAt.IsZero() {
		w.StartedAt = time.Now()
	}
	return p.add(w)
}

// AddMemberChange queues a membership change.
func (p *ProposalTracker) AddMemberChange(c state.MemberChange) (*ProposalWaiter, error) {
	return p.addWithChannel(&ProposalWaiter{memberChange: &c})
}

func (p *ProposalTracker) addWithChannel(w *ProposalWaiter) (*ProposalWaiter, error) {
	w.replyCh = make(replyChan, 1)
	w.receiver = w.replyCh
	if err := p.add(w); err != nil {
		return nil, err
	}
	return w, nil
}

func (p *ProposalTracker) add(w *ProposalWaiter) error {
	w.tracker = p
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.stopped:
		return ErrStopped
	case p.pendingCount.Load() >= maxPendingProposals || p.pendingBytes >= p.pendingBytesLimit || !p.queuedCommands.hasCapacityFor(w.command.Keyspace, p.pendingBytesLimit):
		p.failedCount.Add(1)
		return ErrTooManyRequests
	}
	p.addedCount++
	p.pendingCount.Add(1)
	p.pendingBytes += w.command.SizeBytes()
	if w.memberChange != nil {
		p.queuedMemberChanges = append(p.queuedMemberChanges, w)
		return nil
	}
	p.queuedCommands.updatePendingUsage(w, 1)
	p.queuedCommands.push(w)
	return nil
}

// Abandon stops waiting for a proposal. A command that has not been proposed yet is dropped; any other may
// still take effect. Abandon returns false if the waiter has already received its reply.
func (p *ProposalTracker) Abandon(w *ProposalWaiter) bool { return p.abandon(w) != nil }

// abandon implements Abandon. It returns the receiver, or nil if the waiter has already received its reply.
func (p *ProposalTracker) abandon(w *ProposalWaiter) ReplyReceiver {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.isFinished {
		return nil
	}
	receiver := w.receiver
	p.failedCount.Add(1)
	p.finishWaiter(w)
	if w.entry != nil {
		return receiver
	}
	if p.abandonedWaiterCount++; p.abandonedWaiterCount > abandonedWaiterSweepThreshold+(p.queuedCommands.len()+len(p.queuedMemberChanges))/2 {
		p.queuedCommands.removeFinishedWaiters()
		p.queuedMemberChanges, p.abandonedWaiterCount = removeFinishedWaiters(p.queuedMemberChanges), 0
	}
	return receiver
}

// ExpiredWaiters returns the waiters of AddAsync that have waited for at least timeout or are past their deadline.
// morePending reports whether other such waiters remain.
func (p *ProposalTracker) ExpiredWaiters(now time.Time, timeout time.Duration) (expired []*ProposalWaiter, morePending bool) {
	check := func(waiters []*ProposalWaiter) {
		for _, w := range waiters {
			switch {
			case w.isFinished || w.replyCh != nil:
			case now.Sub(w.StartedAt) >= timeout, !w.Deadline.IsZero() && now.After(w.Deadline):
				expired = append(expired, w)
			default:
				morePending = true
			}
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.queuedCommands.keyspaceQueues {
		check(a.waiters)
	}
	for _, e := range p.inflightEntriesBySeq {
		check(e.waiters)
	}
	return expired, morePending
}

// finishWaiter marks a waiter as finished, and stops tracking its entry if no other waiter needs it. The caller
// must hold mu.
func (p *ProposalTracker) finishWaiter(w *ProposalWaiter) {
	w.isFinished = true
	if w.memberChange == nil {
		p.queuedCommands.updatePendingUsage(w, -1)
	}
	p.pendingCount.Add(-1)
	p.pendingBytes -= w.command.SizeBytes()
	w.command.Body, w.command.RewrittenValueBytes = nil, 0
	if e := w.entry; e != nil {
		if e.unfinishedWaiterCount--; e.unfinishedWaiterCount == 0 {
			delete(p.inflightEntriesBySeq, e.firstSeq)
		}
	}
}

// removeFinishedWaiters removes the finished waiters from the slice, in place.
func removeFinishedWaiters(waiters []*ProposalWaiter) []*ProposalWaiter {
	return slices.DeleteFunc(waiters, func(w *ProposalWaiter) bool { return w.isFinished })
}

// PendingAndFailedCounts returns the number of pending proposals, and the total number that were abandoned or rejected. It
// takes no lock, because it is called for every request.
func (p *ProposalTracker) PendingAndFailedCounts() (pending int, failed uint64) {
	return int(p.pendingCount.Load()), p.failedCount.Load()
}

// Stop fails every proposal with ErrStopped.
func (p *ProposalTracker) Stop() {
	p.mu.Lock()
	p.stopped = true
	all := append(p.queuedCommands.takeAll(), p.queuedMemberChanges...)
	p.queuedMemberChanges, p.abandonedWaiterCount = nil, 0
	for _, e := range p.inflightEntriesBySeq {
		all = append(all, e.waiters...)
	}
	p.finishWaiters(all)
	p.mu.Unlock()
	deliverReplies(all, func(int) ProposalReply { return ProposalReply{Err: ErrStopped} })
}

// buildNextEntry builds an entry from queued commands, and returns its data and first sequence number. data is nil
// if no command is queued. If Raft drops the entry, the caller must call requeueEntry.
func (p *ProposalTracker) buildNextEntry() (data []byte, firstSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := &p.entryBuilder
	p.abandonedWaiterCount -= p.queuedCommands.fillEntry(e)
	if len(e.commands) == 0 {
		return nil, 0
	}
	firstSeq = p.trackEntry(slices.Clone(e.waiters))
	data = state.EncodeCommands(p.proposer, firstSeq, e.commands)
	e.reset()
	return data, firstSeq
}

// trackEntry starts tracking an entry, and returns its first sequence number.
func (p *ProposalTracker) trackEntry(waiters []*ProposalWaiter) uint64 {
	e := &pendingEntry{firstSeq: p.nextSeq, waiters: waiters, unfinishedWaiterCount: len(waiters)}
	p.nextSeq += uint64(len(waiters))
	p.inflightEntriesBySeq[e.firstSeq] = e
	for _, w := range waiters {
		w.entry = e
	}
	return e.firstSeq
}

// untrackEntry stops tracking an entry that can never be committed, and returns its unfinished waiters, which may
// be proposed again.
func (p *ProposalTracker) untrackEntry(seq uint64) []*ProposalWaiter {
	e := p.inflightEntriesBySeq[seq]
	if e == nil {
		return nil
	}
	delete(p.inflightEntriesBySeq, seq)
	waiters := removeFinishedWaiters(e.waiters)
	for _, w := range waiters {
		w.entry = nil
	}
	return waiters
}

// requeueEntry requeues the commands of an entry that Raft dropped. The entry must not be in any log or message.
func (p *ProposalTracker) requeueEntry(firstSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queuedCommands.pushFront(p.untrackEntry(firstSeq))
}

// requeueEntries requeues the commands of several entries, preserving their order.
func (p *ProposalTracker) requeueEntries(firstSeqs []uint64) {
	if len(firstSeqs) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, seq := range slices.Backward(firstSeqs) {
		p.queuedCommands.pushFront(p.untrackEntry(seq))
	}
}

// isOwnEntry reports whether this run of this member proposed an entry, and returns its first sequence number.
func (p *ProposalTracker) isOwnEntry(e *raftpb.Entry) (firstSeq uint64, own bool) {
	if e.GetType() != raftpb.EntryConfChange {
		origin, firstSeq, ok := state.PeekProposerID(e.GetData())
		return firstSeq, ok && origin == p.proposer
	}
	var c raftpb.ConfChange
	if proto.Unmarshal(e.GetData(), &c) != nil {
		return 0, false
	}
	origin, seq, _, err := decodeConfChangeContext(c.GetContext())
	return seq, err == nil && origin == p.proposer
}

// hasWaiters reports whether anyone on this member is waiting for the results of an entry.
func (p *ProposalTracker) hasWaiters(id proposalID) bool {
	if id.proposer != p.proposer {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.inflightEntriesBySeq[id.seq] != nil
}

// deliverEntryResults delivers the results of an applied entry to its waiters. It ignores entries from other members and
// earlier runs.
func (p *ProposalTracker) deliverEntryResults(origin state.ProposerID, firstSeq uint64, result func(i int) ProposalReply) {
	if origin != p.proposer {
		return
	}
	p.mu.Lock()
	e := p.inflightEntriesBySeq[firstSeq]
	if e == nil {
		p.mu.Unlock()
		return
	}
	p.finishWaiters(e.waiters)
	p.mu.Unlock()
	deliverReplies(e.waiters, result)
}

// requeueOverwrittenEntries finds the tracked entries whose log position, at or below the applied index, was
// overwritten, so that they can never be committed. It requeues their proposals, and reports whether there
// were any.
func (p *ProposalTracker) requeueOverwrittenEntries(applied uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	var overwritten []uint64
	for seq, e := range p.inflightEntriesBySeq {
		if e.logIndex != 0 && e.logIndex <= applied {
			overwritten = append(overwritten, seq)
		}
	}
	slices.Sort(overwritten) // requeue in the order of Add
	for _, seq := range overwritten {
		for _, w := range p.untrackEntry(seq) {
			if w.memberChange != nil {
				p.queuedMemberChanges = append(p.queuedMemberChanges, w)
			} else {
				p.queuedCommands.push(w)
			}
		}
	}
	return len(overwritten) > 0
}

// clearEntryIndexes is called after a snapshot has replaced the log. It is then unknown whether the tracked
// entries were committed, so their waiters are left to time out.
func (p *ProposalTracker) clearEntryIndexes() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.inflightEntriesBySeq {
		e.logIndex = 0
	}
}

// finishWaiters finishes waiters that are about to get a reply. The caller must hold mu, and call deliverReplies
// after releasing it.
func (p *ProposalTracker) finishWaiters(waiters []*ProposalWaiter) {
	for _, w := range waiters {
		if w.isFinished {
			w.receiver = nil
		} else {
			p.finishWaiter(w)
		}
	}
}

func deliverReplies(waiters []*ProposalWaiter, result func(i int) ProposalReply) {
	for i, w := range waiters {
		if w.receiver != nil {
			w.receiver.Receive(result(i))
		}
	}
}

// dropLeadingElements removes the first n elements.
func dropLeadingElements[T any](s []T, n int) []T {
	if n == len(s) {
		clear(s)
		return s[:0]
	}
	return s[n:]
}
