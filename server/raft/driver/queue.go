package driver

import (
	"sync"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/replica"
)

// queue passes work from the raft goroutine to another one, in order. Raft bounds its
// length: appends by the messages in flight, applies by the bytes that may be applied
// at a time.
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

// take returns everything that waits.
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
	default: // a signal is already waiting
	}
}

// maxInboxMessages bounds the messages of peers that wait. More are dropped; raft copes
// with lost messages.
const maxInboxMessages = 16384

// inbox is the queue of work for the raft goroutine.
type inbox struct {
	wake chan struct{}

	mu       sync.Mutex
	messages []*raftpb.Message
	// calls use the replica: results of the log and apply goroutines, reports of the
	// transport. They are never dropped.
	calls []func(*replica.Replica) error
	// ended has the peers whose process has ended. It is handled after messages, which may
	// be their last ones.
	ended []uint64
}

func (b *inbox) message(m *raftpb.Message) {
	b.mu.Lock()
	if len(b.messages) < maxInboxMessages {
		b.messages = append(b.messages, m)
	}
	b.mu.Unlock()
	signal(b.wake)
}

func (b *inbox) do(f func(*replica.Replica) error) {
	b.mu.Lock()
	b.calls = append(b.calls, f)
	b.mu.Unlock()
	signal(b.wake)
}

func (b *inbox) processEnded(peer uint64) {
	b.mu.Lock()
	b.ended = append(b.ended, peer)
	b.mu.Unlock()
	signal(b.wake)
}

func (b *inbox) take() (messages []*raftpb.Message, calls []func(*replica.Replica) error, ended []uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	messages, calls, ended = b.messages, b.calls, b.ended
	b.messages, b.calls, b.ended = nil, nil, nil
	return messages, calls, ended
}
