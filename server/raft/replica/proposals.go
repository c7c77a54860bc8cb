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
	// maxPending and maxPendingBytes limit the pending proposals. Beyond them, Add returns
	// ErrTooManyRequests.
	maxPending      = 50_000
	maxPendingBytes = 256 << 20
	// minAbandoned is the number of abandoned waiters that may always stay in the queues. More are swept,
	// because nothing else removes them while there is no leader.
	minAbandoned = 1024
)

// pendingEntry is a proposed entry, with the waiters of its commands in order.
type pendingEntry struct {
	seq     uint64
	waiters []*Waiter
	// unfinished counts the waiters that are not finished. At 0 the entry is no longer tracked, because it
	// may have been lost on its way to the leader.
	unfinished int
	// index is the entry's index in this member's log, or 0 if it is not there. requeueSuperseded uses it to
	// detect that the entry was overwritten.
	index uint64
	// inDoubtSince is set if the entry may have been lost on its way to the leader.
	inDoubtSince *disconnect
}

// Proposals tracks this member's proposals from Add to their reply. An entry is identified by the member ID,
// the member's incarnation, and the sequence number of its first command. The incarnation changes at every
// startup, so entries from other members or earlier runs never complete a waiter here (invariant 6 in
// ARCHITECTURE.md). All methods are safe for concurrent use.
type Proposals struct {
	origin state.Origin

	mu sync.Mutex
	// queued holds the commands that have not been proposed yet.
	queued fairQueue
	// builder is reused to build each entry.
	builder entryBuilder
	// changes holds the queued membership changes. Each needs its own entry.
	changes []*Waiter
	// abandoned counts the abandoned waiters that are still in queuedCommands and queuedMemberChanges.
	abandoned int
	// nextSeq is written only by the raft goroutine, which may read it without mu.
	nextSeq uint64
	// limitBytes is the limit for pendingBytes.
	limitBytes int
	// inflight holds the proposed entries by their first sequence number.
	inflight map[uint64]*pendingEntry
	doubts   doubtTracker
	// pendingCount counts the unfinished waiters, and pendingBytes is the size of their commands.
	// PendingAndFailedCounts reads pendingCount and failedCount without mu.
	pending      atomic.Int64
	pendingBytes int
	stopped      bool
	failed       atomic.Uint64
	added        uint64
}

// NewProposals returns the ProposalTracker for one run of a member. origin must never have been used before.
func NewProposals(origin state.Origin) *Proposals {
	return &Proposals{origin: origin, nextSeq: 1, limitBytes: maxPendingBytes, inflight: map[uint64]*pendingEntry{}, queued: newFairQueue()}
}

// Add queues a command. The caller must then wake the raft goroutine.
func (p *Proposals) Add(c state.Command) (*Waiter, error) {
	return p.addWithChannel(&Waiter{command: c})
}

// AddAsync queues a command whose reply is delivered to receiver, unless Abandon is called first. The caller
// allocates w, which may be embedded in the receiver.
func (p *Proposals) AddAsync(w *Waiter, c state.Command, receiver Receiver) error {
	w.command, w.receiver = c, receiver
	if w.StartedAt.IsZero() {
		w.StartedAt = time.Now()
	}
	return p.add(w)
}

// AddChange queues a membership change.
func (p *Proposals) AddChange(c state.MemberChange) (*Waiter, error) {
	return p.addWithChannel(&Waiter{change: &c})
}

func (p *Proposals) addWithChannel(w *Waiter) (*Waiter, error) {
	w.reply = make(replyChan, 1)
	w.receiver = w.reply
	if err := p.add(w); err != nil {
		return nil, err
	}
	return w, nil
}

func (p *Proposals) add(w *Waiter) error {
	w.proposals = p
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.stopped:
		return ErrStopped
	case p.pending.Load() >= maxPending || p.pendingBytes >= p.limitBytes || !p.queued.admits(w.command.Keyspace, p.limitBytes):
		p.failed.Add(1)
		return ErrTooManyRequests
	}
	p.added++
	p.pending.Add(1)
	p.pendingBytes += w.command.SizeBytes()
	if w.change != nil {
		p.changes = append(p.changes, w)
		return nil
	}
	p.queued.account(w, 1)
	p.queued.push(w)
	return nil
}

// Abandon stops waiting for a proposal. A command that has not been proposed yet is dropped; any other may
// still take effect. Abandon returns false if the waiter has already received its reply.
func (p *Proposals) Abandon(w *Waiter) bool { return p.abandon(w) != nil }

// abandon implements Abandon. It returns the receiver, or nil if the waiter has already received its reply.
func (p *Proposals) abandon(w *Waiter) Receiver {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.finished {
		return nil
	}
	receiver := w.receiver
	p.failed.Add(1)
	p.finish(w)
	if w.entry != nil {
		return receiver
	}
	if p.abandoned++; p.abandoned > minAbandoned+(p.queued.len()+len(p.changes))/2 {
		p.queued.removeFinished()
		p.changes, p.abandoned = withoutFinished(p.changes), 0
	}
	return receiver
}

// Expired returns the waiters of AddAsync that have waited for at least timeout or are past their deadline.
// morePending reports whether other such waiters remain.
func (p *Proposals) Expired(now time.Time, timeout time.Duration) (expired []*Waiter, morePending bool) {
	check := func(waiters []*Waiter) {
		for _, w := range waiters {
			switch {
			case w.finished || w.reply != nil:
			case now.Sub(w.StartedAt) >= timeout, !w.Deadline.IsZero() && now.After(w.Deadline):
				expired = append(expired, w)
			default:
				morePending = true
			}
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.queued.queues {
		check(a.waiters)
	}
	for _, e := range p.inflight {
		check(e.waiters)
	}
	return expired, morePending
}

// finish marks a waiter as finished, and stops tracking its entry if no other waiter needs it. The caller
// must hold mu.
func (p *Proposals) finish(w *Waiter) {
	w.finished = true
	if w.change == nil {
		p.queued.account(w, -1)
	}
	p.pending.Add(-1)
	p.pendingBytes -= w.command.SizeBytes()
	w.command.Body, w.command.RewrittenBytes = nil, 0
	if e := w.entry; e != nil {
		if e.unfinished--; e.unfinished == 0 {
			delete(p.inflight, e.seq)
		}
	}
}

// withoutFinished removes the finished waiters from the slice, in place.
func withoutFinished(waiters []*Waiter) []*Waiter {
	return slices.DeleteFunc(waiters, func(w *Waiter) bool { return w.finished })
}

// Counts returns the number of pending proposals, and the total number that were abandoned or rejected. It
// takes no lock, because it is called for every request.
func (p *Proposals) Counts() (pending int, failed uint64) {
	return int(p.pending.Load()), p.failed.Load()
}

// Stop fails every proposal with ErrStopped.
func (p *Proposals) Stop() {
	p.mu.Lock()
	p.stopped = true
	all := append(p.queued.takeAll(), p.changes...)
	p.changes, p.abandoned = nil, 0
	for _, e := range p.inflight {
		all = append(all, e.waiters...)
	}
	p.finishAll(all)
	p.mu.Unlock()
	deliverReplies(all, func(int) Reply { return Reply{Err: ErrStopped} })
}

// takeEntry builds an entry from queued commands, and returns its data and first sequence number. data is nil
// if no command is queued. If Raft drops the entry, the caller must call requeueEntry.
func (p *Proposals) takeEntry() (data []byte, firstSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := &p.builder
	p.abandoned -= p.queued.take(e)
	if len(e.cmds) == 0 {
		return nil, 0
	}
	firstSeq = p.track(slices.Clone(e.waiters))
	data = state.EncodeCommands(p.origin, firstSeq, e.cmds)
	e.reset()
	return data, firstSeq
}

// track starts tracking an entry, and returns its first sequence number.
func (p *Proposals) track(waiters []*Waiter) uint64 {
	e := &pendingEntry{seq: p.nextSeq, waiters: waiters, unfinished: len(waiters)}
	p.nextSeq += uint64(len(waiters))
	p.inflight[e.seq] = e
	for _, w := range waiters {
		w.entry = e
	}
	return e.seq
}

// withdraw stops tracking an entry that can never be committed, and returns its unfinished waiters, which may
// be proposed again.
func (p *Proposals) withdraw(seq uint64) []*Waiter {
	e := p.inflight[seq]
	if e == nil {
		return nil
	}
	delete(p.inflight, seq)
	waiters := withoutFinished(e.waiters)
	for _, w := range waiters {
		w.entry = nil
	}
	return waiters
}

// requeue requeues the commands of an entry that Raft dropped. The entry must not be in any log or message.
func (p *Proposals) requeue(firstSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queued.pushFront(p.withdraw(firstSeq))
}

// requeueAll requeues the commands of several entries, preserving their order.
func (p *Proposals) requeueAll(firstSeqs []uint64) {
	if len(firstSeqs) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, seq := range slices.Backward(firstSeqs) {
		p.queued.pushFront(p.withdraw(seq))
	}
}

// isOwn reports whether this run of this member proposed an entry, and returns its first sequence number.
func (p *Proposals) isOwn(e *raftpb.Entry) (firstSeq uint64, own bool) {
	if e.GetType() != raftpb.EntryConfChange {
		origin, firstSeq, ok := state.PeekOrigin(e.GetData())
		return firstSeq, ok && origin == p.origin
	}
	var c raftpb.ConfChange
	if proto.Unmarshal(e.GetData(), &c) != nil {
		return 0, false
	}
	origin, seq, _, err := decodeChange(c.GetContext())
	return seq, err == nil && origin == p.origin
}

// hasWaiters reports whether anyone on this member is waiting for the results of an entry.
func (p *Proposals) hasWaiters(id proposalID) bool {
	if id.origin != p.origin {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.inflight[id.seq] != nil
}

// resolve delivers the results of an applied entry to its waiters. It ignores entries from other members and
// earlier runs.
func (p *Proposals) resolve(origin state.Origin, firstSeq uint64, result func(i int) Reply) {
	if origin != p.origin {
		return
	}
	p.mu.Lock()
	e := p.inflight[firstSeq]
	if e == nil {
		p.mu.Unlock()
		return
	}
	p.finishAll(e.waiters)
	p.mu.Unlock()
	deliverReplies(e.waiters, result)
}

// requeueSuperseded finds the tracked entries whose log position, at or below the applied index, was
// overwritten, so that they can never be committed. It requeues their proposals, and reports whether there
// were any.
func (p *Proposals) requeueSuperseded(applied uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	var overwritten []uint64
	for seq, e := range p.inflight {
		if e.index != 0 && e.index <= applied {
			overwritten = append(overwritten, seq)
		}
	}
	slices.Sort(overwritten) // requeue in the order of Add
	for _, seq := range overwritten {
		for _, w := range p.withdraw(seq) {
			if w.change != nil {
				p.changes = append(p.changes, w)
			} else {
				p.queued.push(w)
			}
		}
	}
	return len(overwritten) > 0
}

// forgetIndexes is called after a snapshot has replaced the log. It is then unknown whether the tracked
// entries were committed, so their waiters are left to time out.
func (p *Proposals) forgetIndexes() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.inflight {
		e.index = 0
	}
}

// finishAll finishes waiters that are about to get a reply. The caller must hold mu, and call deliverReplies
// after releasing it.
func (p *Proposals) finishAll(waiters []*Waiter) {
	for _, w := range waiters {
		if w.finished {
			w.receiver = nil
		} else {
			p.finish(w)
		}
	}
}

func deliverReplies(waiters []*Waiter, result func(i int) Reply) {
	for i, w := range waiters {
		if w.receiver != nil {
			w.receiver.Receive(result(i))
		}
	}
}

// dropFirst removes the first n elements.
func dropFirst[T any](s []T, n int) []T {
	if n == len(s) {
		clear(s)
		return s[:0]
	}
	return s[n:]
}
