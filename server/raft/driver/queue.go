package driver

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/raftgroup"
)

// goroutineWorkQueue passes work from one goroutine to another, in order. It needs no limit of its own,
// because Raft's flow control bounds it: WAL appends by the limit on in-flight messages, and applies by the
// limit on committed bytes per Ready.
type goroutineWorkQueue[T any] struct {
	mu     sync.Mutex
	items  []T
	wakeCh chan struct{}
}

func (q *goroutineWorkQueue[T]) init() { q.wakeCh = make(chan struct{}, 1) }

func (q *goroutineWorkQueue[T]) push(v T) {
	q.mu.Lock()
	q.items = append(q.items, v)
	q.mu.Unlock()
	signalNonBlocking(q.wakeCh)
}

// takeAll removes and returns all queued items.
func (q *goroutineWorkQueue[T]) takeAll() []T {
	q.mu.Lock()
	defer q.mu.Unlock()
	items := q.items
	q.items = nil
	return items
}

func signalNonBlocking(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
		// A signal is already pending.
	}
}

// maxInboxMessages limits the queued messages from peers. Further messages are dropped, which Raft tolerates.
const maxInboxMessages = 16384

// raftInbox is the work queue of the raft goroutine.
type raftInbox struct {
	wakeCh chan struct{}

	mu       sync.Mutex
	messages []*raftpb.Message
	// raftCallbacks are functions that need the Raft group, such as completions from the WAL and apply goroutines and
	// reports from the transport. They are never dropped.
	raftCallbacks []func(*raftgroup.Group) error
	// exitedPeerIDs lists the peers whose process has exited. The raft goroutine handles the exits after the
	// queued messages, which may include the last ones from those peers.
	exitedPeerIDs []uint64
}

func (b *raftInbox) addMessage(m *raftpb.Message) {
	b.mu.Lock()
	if len(b.messages) < maxInboxMessages {
		b.messages = append(b.messages, m)
	}
	b.mu.Unlock()
	signalNonBlocking(b.wakeCh)
}

func (b *raftInbox) scheduleCallback(f func(*raftgroup.Group) error) {
	b.mu.Lock()
	b.raftCallbacks = append(b.raftCallbacks, f)
	b.mu.Unlock()
	signalNonBlocking(b.wakeCh)
}

func (b *raftInbox) addExitedPeer(peer uint64) {
	b.mu.Lock()
	b.exitedPeerIDs = append(b.exitedPeerIDs, peer)
	b.mu.Unlock()
	signalNonBlocking(b.wakeCh)
}

func (b *raftInbox) takeAll() (messages []*raftpb.Message, calls []func(*raftgroup.Group) error, exited []uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	messages = b.messages
	calls = b.raftCallbacks
	exited = b.exitedPeerIDs
	b.messages = nil
	b.raftCallbacks = nil
	b.exitedPeerIDs = nil
	return messages, calls, exited
}
