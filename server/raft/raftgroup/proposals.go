package raftgroup

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// Limits on the number and size of the proposals that one member makes.
const (
	// maxEntryBytes limits the size of the commands in one entry. A single command may be larger.
	maxEntryBytes = 512 << 10
	// maxEntryCommands limits the number of commands in one Raft entry, which bounds the work of applying the
	// entry.
	maxEntryCommands = 4096
	// maxPendingProposals and maxPendingProposalBytes limit the pending proposals. Beyond them, Add returns
	// ErrTooManyRequests.
	maxPendingProposals     = 50_000
	maxPendingProposalBytes = 256 << 20
	// abandonedWaiterSweepThreshold is how many abandoned (timed-out or canceled) proposals may stay in the
	// queues before the queues are scanned to remove them. The scan is needed because nothing is dequeued
	// while there is no leader.
	abandonedWaiterSweepThreshold = 1024
)

// pendingEntry is a Raft entry that this member has proposed but not yet applied. It has one waiter per
// command, in the order of the commands.
type pendingEntry struct {
	firstSeq uint64
	waiters  []*ProposalWaiter
	// unfinishedWaiterCount counts the entry's waiters that have neither received a reply nor been abandoned.
	// When it reaches 0, the entry is no longer tracked: if the entry was lost on its way to the leader,
	// nothing else would remove it.
	unfinishedWaiterCount int
	// logIndex is the entry's index in this member's log, or 0 if it has not been appended there.
	// requeueOverwrittenEntries uses it to detect that a new leader overwrote the entry.
	logIndex uint64
	// disconnectWhileInFlight is non-nil if the connection to the leader closed while the entry was being
	// forwarded, so that the entry may have been lost.
	disconnectWhileInFlight *leaderDisconnect
}

// ProposalTracker tracks this member's proposals from Add until their reply. Each proposed entry carries the
// member ID, an incarnation ID that changes at every startup, and the sequence number of its first command.
// Entries from other members, or from before a restart, are therefore never mistaken for a pending proposal
// (invariant 6 in ARCHITECTURE.md). All methods are safe for concurrent use.
type ProposalTracker struct {
	proposer state.ProposerID
	// checkCommand refuses the commands that must not enter the Raft log. Every command of this member passes through
	// it. Those that other members forward were checked there.
	checkCommand func(*state.Command) error

	mu sync.Mutex
	// queuedCommands holds the commands that have not been proposed yet.
	queuedCommands fairProposalQueue
	// entryBuilder batches commands into Raft entries. It is reused to avoid allocations.
	entryBuilder entryBuilder
	// queuedMemberChanges holds the membership changes that have not been proposed yet. Unlike commands, they
	// cannot share a Raft entry.
	queuedMemberChanges []*ProposalWaiter
	// abandonedWaiterCount counts the proposals in queuedCommands and queuedMemberChanges whose callers have
	// stopped waiting.
	abandonedWaiterCount int
	// nextSeq is the sequence number of the next proposal. Only the raft goroutine writes it, so that
	// goroutine may read it without mu.
	nextSeq uint64
	// pendingBytesLimit is the total size of pending commands at which new proposals are rejected.
	pendingBytesLimit int
	// inflightEntriesBySeq holds the entries that were proposed but not yet applied, keyed by the sequence
	// number of their first command.
	inflightEntriesBySeq map[uint64]*pendingEntry
	lossDetector         lostProposalDetector
	// pendingCount is the number of proposals that are waiting for a reply, and pendingBytes is the size of
	// their commands. pendingCount and failedCount are atomic so that PendingAndFailedCounts can read them
	// without mu.
	pendingCount atomic.Int64
	pendingBytes int
	stopped      bool
	failedCount  atomic.Uint64
}

// NewProposalTracker returns the ProposalTracker for a member that is starting. origin is stored in each
// proposed entry, and must differ from the value used at any earlier startup.
func NewProposalTracker(origin state.ProposerID) *ProposalTracker {
	return &ProposalTracker{
		proposer: origin, nextSeq: 1, pendingBytesLimit: maxPendingProposalBytes,
		inflightEntriesBySeq: map[uint64]*pendingEntry{}, queuedCommands: newFairQueue(),
	}
}

// Add queues a command to be proposed, and returns the waiter that will receive the reply. The caller must
// then wake the raft goroutine. Like AddAsync, Add refuses a command above the cluster's feature level.
func (p *ProposalTracker) Add(c state.Command) (*ProposalWaiter, error) {
	return p.addWithReplyChannel(&ProposalWaiter{command: c})
}

// AddAsync queues a command whose reply is delivered to receiver, unless Abandon is called first. The caller
// allocates w, which may be embedded in the receiver.
func (p *ProposalTracker) AddAsync(w *ProposalWaiter, c state.Command, receiver ReplyReceiver) error {
	w.command = c
	w.receiver = receiver
	if w.StartedAt.IsZero() {
		w.StartedAt = time.Now()
	}
	return p.add(w)
}

// AddMemberChange queues a membership change.
func (p *ProposalTracker) AddMemberChange(c state.MemberChange) (*ProposalWaiter, error) {
	return p.addWithReplyChannel(&ProposalWaiter{memberChange: &c})
}

func (p *ProposalTracker) addWithReplyChannel(w *ProposalWaiter) (*ProposalWaiter, error) {
	w.replyCh = make(replyChan, 1)
	w.receiver = w.replyCh
	if err := p.add(w); err != nil {
		return nil, err
	}
	return w, nil
}

func (p *ProposalTracker) add(w *ProposalWaiter) error {
	w.tracker = p
	if w.memberChange == nil && p.checkCommand != nil {
		if err := p.checkCommand(&w.command); err != nil {
			return err
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.stopped:
		return ErrStopped
	case p.pendingCount.Load() >= maxPendingProposals || p.pendingBytes >= p.pendingBytesLimit ||
		!p.queuedCommands.hasCapacityFor(w.command.Keyspace, p.pendingBytesLimit):
		p.failedCount.Add(1)
		return ErrTooManyRequests
	}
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

// abandon implements Abandon. It returns the waiter's ReplyReceiver, or nil if the waiter has already
// received its reply.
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
	if p.abandonedWaiterCount++; p.abandonedWaiterCount > abandonedWaiterSweepThreshold+
		(p.queuedCommands.len()+len(p.queuedMemberChanges))/2 {
		p.queuedCommands.removeFinishedWaiters()
		p.queuedMemberChanges = removeFinishedWaiters(p.queuedMemberChanges)
		p.abandonedWaiterCount = 0
	}
	return receiver
}

// ExpiredWaiters returns the proposals queued with AddAsync that have waited for at least timeout or are past
// their deadline. morePending reports whether there are also AddAsync proposals that have not expired yet.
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

// finishWaiter marks a proposal as no longer pending, and stops tracking its Raft entry if no other proposal
// in that entry is pending. The caller must hold mu.
func (p *ProposalTracker) finishWaiter(w *ProposalWaiter) {
	w.isFinished = true
	if w.memberChange == nil {
		p.queuedCommands.updatePendingUsage(w, -1)
	}
	p.pendingCount.Add(-1)
	p.pendingBytes -= w.command.SizeBytes()
	w.command.Body = nil
	w.command.RewrittenValueBytes = 0
	if e := w.entry; e != nil {
		if e.unfinishedWaiterCount--; e.unfinishedWaiterCount == 0 {
			delete(p.inflightEntriesBySeq, e.firstSeq)
		}
	}
}

// removeFinishedWaiters removes the waiters that have a reply or were abandoned from the slice, in place.
func removeFinishedWaiters(waiters []*ProposalWaiter) []*ProposalWaiter {
	return slices.DeleteFunc(waiters, func(w *ProposalWaiter) bool { return w.isFinished })
}

// PendingAndFailedCounts returns the number of pending proposals, and the total number that were abandoned or
// rejected. It takes no lock, because it is called for every request.
func (p *ProposalTracker) PendingAndFailedCounts() (pending int, failed uint64) {
	return int(p.pendingCount.Load()), p.failedCount.Load()
}

// Stop fails every proposal with ErrStopped.
func (p *ProposalTracker) Stop() {
	p.mu.Lock()
	p.stopped = true
	all := append(p.queuedCommands.takeAll(), p.queuedMemberChanges...)
	p.queuedMemberChanges = nil
	p.abandonedWaiterCount = 0
	for _, e := range p.inflightEntriesBySeq {
		all = append(all, e.waiters...)
	}
	p.finishWaiters(all)
	p.mu.Unlock()
	deliverReplies(all, func(int) ProposalReply { return ProposalReply{Err: ErrStopped} })
}

// buildNextEntry batches queued commands into a Raft entry, and returns the entry's data and the sequence
// number of its first command. data is nil if no command is queued. If Raft drops the entry, the caller must
// call requeueEntry.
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

// trackEntry assigns sequence numbers to the proposals of a new Raft entry, and adds the entry to
// inflightEntriesBySeq. It returns the first of these numbers, which identifies the entry.
func (p *ProposalTracker) trackEntry(waiters []*ProposalWaiter) uint64 {
	e := &pendingEntry{firstSeq: p.nextSeq, waiters: waiters, unfinishedWaiterCount: len(waiters)}
	p.nextSeq += uint64(len(waiters))
	p.inflightEntriesBySeq[e.firstSeq] = e
	for _, w := range waiters {
		w.entry = e
	}
	return e.firstSeq
}

// untrackEntry stops tracking a proposed entry that can never be committed. It returns the entry's proposals
// that are still waiting for a reply, which may be proposed again.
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

// requeueEntry requeues the commands of an entry that Raft dropped. The entry must not be in any member's log
// or in any message in flight, or its commands could be applied twice.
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

// isOwnEntry reports whether this member proposed entry e since its last startup. If so, it also returns the
// sequence number of the entry's first command.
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

// deliverEntryResults delivers the results of an applied entry to the proposals that wait for it. It ignores
// entries that were proposed by other members, or by this member before a restart.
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

// requeueOverwrittenEntries requeues the proposals whose entries a new leader has overwritten, and reports
// whether there were any. An entry that is still pending although its log index has been applied must have
// been overwritten, and can never be committed.
func (p *ProposalTracker) requeueOverwrittenEntries(applied uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	var overwritten []uint64
	for seq, e := range p.inflightEntriesBySeq {
		if e.logIndex != 0 && e.logIndex <= applied {
			overwritten = append(overwritten, seq)
		}
	}
	slices.Sort(overwritten) // requeue in the order in which the proposals were made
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

// resetPendingLogIndexes forgets the log indexes of the pending entries after a snapshot has replaced the log. It
// is then unknown whether these entries were committed, so they must not be proposed again, and their waiters
// are left to time out.
func (p *ProposalTracker) resetPendingLogIndexes() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.inflightEntriesBySeq {
		e.logIndex = 0
	}
}

// finishWaiters marks proposals as no longer pending before they get their reply, and detaches the receivers
// of those that were already abandoned. The caller must hold mu, and call deliverReplies after releasing it.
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
