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
	// maxEntryBytes bounds the commands in one entry. A single command may be larger.
	maxEntryBytes = 512 << 10
	// maxEntryCommands bounds the commands in one entry, and so the work to apply it.
	maxEntryCommands = 4096
	// maxPending and maxPendingBytes bound the proposals that wait for a result. Add
	// refuses more.
	maxPending      = 50_000
	maxPendingBytes = 256 << 20
	// minAbandoned is how many forgotten waiters may stay in the queues. Without a leader
	// nothing else would remove them.
	minAbandoned = 1024
)

// pendingEntry is an entry that was proposed, with the waiters of its commands in order.
type pendingEntry struct {
	seq     uint64
	waiters []*Waiter
	// open counts the waiters that are not over. At 0 the entry is no longer tracked,
	// since it may have been lost on its way to the leader.
	open int
	// index is the entry's index in this member's log, 0 if it is not there. superseded uses it
	// to notice that another entry has taken its place.
	index uint64
	// doubt is set if the entry may have been lost on its way to the leader.
	doubt *doubt
}

// Proposals has this member's proposals, from Add to their reply. An entry is
// identified by the member, its incarnation and the first sequence number. The
// incarnation is new at each start, so that entries of other members or earlier runs
// wake no waiter here (invariant 6). All methods may run concurrently.
type Proposals struct {
	origin state.Origin

	mu sync.Mutex
	// waiting has the commands that are in no entry yet.
	waiting lanes
	// next is the memory of the next entry.
	next entry
	// changes has the waiting membership changes. Each needs an entry of its own.
	changes []*Waiter
	// abandoned counts the forgotten waiters in waiting and changes.
	abandoned int
	// nextSeq is written only by the raft goroutine, which may read it without mu.
	nextSeq uint64
	// limitBytes is the limit for pendingBytes.
	limitBytes int
	// inflight has the proposed entries by their first sequence number.
	inflight map[uint64]*pendingEntry
	doubts   doubts
	// pending and pendingBytes count the waiters that are not over, and their commands'
	// bytes. Counts reads pending and failed without mu.
	pending      atomic.Int64
	pendingBytes int
	stopped      bool
	failed       atomic.Uint64
	added        uint64
}

// NewProposals returns the proposals of one run of a member. The origin must never have
// been used before.
func NewProposals(origin state.Origin) *Proposals {
	return &Proposals{origin: origin, nextSeq: 1, limitBytes: maxPendingBytes, inflight: map[uint64]*pendingEntry{}, waiting: newLanes()}
}

// Add queues a command. The caller then wakes the raft goroutine.
func (p *Proposals) Add(c state.Command) (*Waiter, error) {
	return p.await(&Waiter{command: c})
}

// AddThen queues a command. The receiver gets the reply, unless Forget is called first. The
// caller has made w, which may be a part of the receiver.
func (p *Proposals) AddThen(w *Waiter, c state.Command, receiver Receiver) error {
	w.command, w.receiver = c, receiver
	if w.Since.IsZero() {
		w.Since = time.Now()
	}
	return p.add(w)
}

// AddChange queues a membership change.
func (p *Proposals) AddChange(c state.MemberChange) (*Waiter, error) {
	return p.await(&Waiter{change: &c})
}

func (p *Proposals) await(w *Waiter) (*Waiter, error) {
	w.reply = make(replies, 1)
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
	case p.pending.Load() >= maxPending || p.pendingBytes >= p.limitBytes || !p.waiting.admits(w.command.Keyspace, p.limitBytes):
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
	p.waiting.count(w, 1)
	p.waiting.push(w)
	return nil
}

// Forget stops waiting. A proposal that is in no entry yet is dropped; any other may
// still take effect. Forget returns false if there was a reply already.
func (p *Proposals) Forget(w *Waiter) bool { return p.forget(w) != nil }

// forget is Forget. It returns the receiver, nil if there was a reply already.
func (p *Proposals) forget(w *Waiter) Receiver {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.over {
		return nil
	}
	receiver := w.receiver
	p.failed.Add(1)
	p.drop(w)
	if w.entry != nil {
		return receiver
	}
	if p.abandoned++; p.abandoned > minAbandoned+(p.waiting.len()+len(p.changes))/2 {
		p.waiting.clean()
		p.changes, p.abandoned = remaining(p.changes), 0
	}
	return receiver
}

// Late returns the proposals of AddThen that have waited for a reply for too long, or beyond their deadlines.
// others tells whether more of them wait.
func (p *Proposals) Late(now time.Time, limit time.Duration) (late []*Waiter, others bool) {
	look := func(waiters []*Waiter) {
		for _, w := range waiters {
			switch {
			case w.over || w.reply != nil:
			case now.Sub(w.Since) >= limit, !w.Deadline.IsZero() && now.After(w.Deadline):
				late = append(late, w)
			default:
				others = true
			}
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.waiting.all {
		look(a.waiters)
	}
	for _, e := range p.inflight {
		look(e.waiters)
	}
	return late, others
}

// drop no longer counts a waiter, and stops tracking its entry if it was the last one.
// The caller holds mu.
func (p *Proposals) drop(w *Waiter) {
	w.over = true
	if w.change == nil {
		p.waiting.count(w, -1)
	}
	p.pending.Add(-1)
	p.pendingBytes -= w.command.SizeBytes()
	w.command.Body, w.command.KeptBytes = nil, 0
	if e := w.entry; e != nil {
		if e.open--; e.open == 0 {
			delete(p.inflight, e.seq)
		}
	}
}

// remaining drops the waiters that are over.
func remaining(waiters []*Waiter) []*Waiter {
	return slices.DeleteFunc(waiters, func(w *Waiter) bool { return w.over })
}

// Counts returns how many proposals wait for a reply, and how many were ever forgotten or
// refused. It takes no lock, since each request calls it.
func (p *Proposals) Counts() (pending int, failed uint64) {
	return int(p.pending.Load()), p.failed.Load()
}

// Stop fails every proposal with ErrStopped.
func (p *Proposals) Stop() {
	p.mu.Lock()
	p.stopped = true
	all := append(p.waiting.takeAll(), p.changes...)
	p.changes, p.abandoned = nil, 0
	for _, e := range p.inflight {
		all = append(all, e.waiters...)
	}
	p.end(all)
	p.mu.Unlock()
	reply(all, func(int) Reply { return Reply{Err: ErrStopped} })
}

// takeEntry makes an entry of waiting commands, and returns its data and first sequence
// number; nil: no commands wait. If raft refuses the entry, the caller calls takeBack.
func (p *Proposals) takeEntry() (data []byte, firstSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := &p.next
	p.abandoned -= p.waiting.take(e)
	if len(e.cmds) == 0 {
		return nil, 0
	}
	firstSeq = p.track(slices.Clone(e.waiters))
	data = state.EncodeCommands(p.origin, firstSeq, e.cmds)
	e.reset()
	return data, firstSeq
}

// track begins to track an entry, and returns its first sequence number.
func (p *Proposals) track(waiters []*Waiter) uint64 {
	e := &pendingEntry{seq: p.nextSeq, waiters: waiters, open: len(waiters)}
	p.nextSeq += uint64(len(waiters))
	p.inflight[e.seq] = e
	for _, w := range waiters {
		w.entry = e
	}
	return e.seq
}

// withdraw stops tracking an entry that can never be committed, and returns the waiters that
// still wait. Their proposals may be made again.
func (p *Proposals) withdraw(seq uint64) []*Waiter {
	e := p.inflight[seq]
	if e == nil {
		return nil
	}
	delete(p.inflight, seq)
	waiters := remaining(e.waiters)
	for _, w := range waiters {
		w.entry = nil
	}
	return waiters
}

// takeBack queues the commands of an entry again that raft refused. The entry is in no
// log and in no message.
func (p *Proposals) takeBack(firstSeq uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting.putBack(p.withdraw(firstSeq))
}

// takeBackAll queues the proposals of entries again, in their order, as takeBack does.
func (p *Proposals) takeBackAll(firstSeqs []uint64) {
	if len(firstSeqs) == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, seq := range slices.Backward(firstSeqs) {
		p.waiting.putBack(p.withdraw(seq))
	}
}

// isOwn tells whether this run of this member has made an entry, with its first sequence number.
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

// awaits tells whether anybody waits here for the results of an entry.
func (p *Proposals) awaits(id identity) bool {
	if id.origin != p.origin {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.inflight[id.seq] != nil
}

// resolve gives the results of an applied entry to its waiters. It ignores entries of
// other members and earlier runs.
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
	p.end(e.waiters)
	p.mu.Unlock()
	reply(e.waiters, result)
}

// superseded finds tracked entries whose place in the log, at or below an applied index, was
// taken by other entries. So they can never be committed. It queues their proposals again, and
// tells whether there were any.
func (p *Proposals) superseded(applied uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	var gone []uint64
	for seq, e := range p.inflight {
		if e.index != 0 && e.index <= applied {
			gone = append(gone, seq)
		}
	}
	slices.Sort(gone) // to propose them again in the order of Add
	for _, seq := range gone {
		for _, w := range p.withdraw(seq) {
			if w.change != nil {
				p.changes = append(p.changes, w)
			} else {
				p.waiting.push(w)
			}
		}
	}
	return len(gone) > 0
}

// forgetIndexes is called when a snapshot has replaced the log. It is then unknown
// whether the entries were committed, so their waiters time out.
func (p *Proposals) forgetIndexes() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.inflight {
		e.index = 0
	}
}

// end drops waiters that get a reply now. The caller holds mu, and calls reply once it
// has released mu.
func (p *Proposals) end(waiters []*Waiter) {
	for _, w := range waiters {
		if w.over {
			w.receiver = nil
		} else {
			p.drop(w)
		}
	}
}

func reply(waiters []*Waiter, result func(i int) Reply) {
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
