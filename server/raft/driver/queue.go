package driver

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/replica"
)

// queue passes work from one goroutine to another, in order. Raft bounds its length: appends by the limit on
// in-flight messages, and applies by the limit on committed bytes per Ready.
type queue[T any] struct {
	mu    sync.Mutex
	items []T
	wake  chan struct{}
}

func (q *queue[T]) init() { q.wake = make(chan struct{}, 1) }

func (q *queue[T]) put(v T) {
	q.mu.Lock()
	q.items = append(q.items, v)
	q.mu.Unlock()
	signal(q.wake)
}

// take removes and returns all queued items.
func (q *queue[T]) take() []T {
	q.mu.Lock()
	defer q.mu.Unlock()
	items := q.items
	q.items = nil
	return items
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // a signal is already pending
	}
}

// maxInboxMessages limits the queued messages from peers. Further messages are dropped, which Raft tolerates.
const maxInboxMessages = 16384

// inbox is the work queue of the raft goroutine.
type inbox struct {
	wake chan struct{}

	mu       sync.Mutex
	messages []*raftpb.Message
	// calls are functions that need the replica, such as completions from the WAL and apply goroutines and
	// reports from the transport. They are never dropped.
	calls []func(*replica.Replica) error
	// exitedPeerIDs lists the peers whose process has exited. It is handled after the queued messages, which
	// may include the last ones from those peers.
	exited []uint64
}

func (b *inbox) addMessage(m *raftpb.Message) {
	b.mu.Lock()
	if len(b.messages) < maxInboxMessages {
		b.messages = append(b.messages, m)
	}
	b.mu.Unlock()
	signal(b.wake)
}

func (b *inbox) schedule(f func(*replica.Replica) error) {
	b.mu.Lock()
	b.calls = append(b.calls, f)
	b.mu.Unlock()
	signal(b.wake)
}

func (b *inbox) addExited(peer uint64) {
	b.mu.Lock()
	b.exited = append(b.exited, peer)
	b.mu.Unlock()
	signal(b.wake)
}

func (b *inbox) take() (messages []*raftpb.Message, calls []func(*replica.Replica) error, exited []uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	messages, calls, exited = b.messages, b.calls, b.exited
	b.messages, b.calls, b.exited = nil, nil, nil
	return messages, calls, exited
}
