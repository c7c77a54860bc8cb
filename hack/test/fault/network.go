// Package fault injects network and disk faults into the members that a test or a benchmark starts. It needs no
// privileges, and works with both MetaStore and etcd.
package fault

import (
	"math/rand/v2"
	"sync"
	"time"
)

// Link describes the faults on one direction of the path between two members.
type Link struct {
	// Cut blocks all traffic. A relay holds the data back, as TCP retransmission would. A packet network
	// drops it.
	Cut bool
	// Reset closes any connection that sends data (relays only).
	Reset bool
	// Refused closes connections that the source dials to the destination, but not those in the other
	// direction (relays only).
	Refused       bool
	Delay, Jitter time.Duration
	// Rate is the bandwidth of each connection in bytes per second, or 0 for no limit (relays only).
	Rate int
	// UplinkRate is the bandwidth that all connections of the source share, in bytes per second, or 0 for no limit. They
	// also share its queue, so one transfer delays all others (relays only).
	UplinkRate int
	// These are the fractions of packets that are dropped, duplicated and reordered. A relay carries byte
	// streams, so it simulates a loss by delaying a chunk and everything after it.
	DropRate, DuplicateRate, ReorderRate float64
}

const (
	// retransmitDelay is how long a relay delays a lost chunk.
	retransmitDelay = 200 * time.Millisecond
	// maxUplinkQueueDelay is how long an uplink's queue grows before the senders have to wait.
	maxUplinkQueueDelay = 250 * time.Millisecond
	// ReorderDelay is the extra delay of a reordered packet.
	ReorderDelay = 20 * time.Millisecond
)

// Latency returns a random one-way delay for this link.
func (l Link) Latency() time.Duration {
	d := l.Delay
	if l.Jitter > 0 {
		d += rand.N(l.Jitter)
	}
	return d
}

// Links holds the state of the links between members, by member index. The zero link is healthy. Client
// traffic does not use these links.
type Links struct {
	// relayed maps each relayed connection to its connOrigin.
	relayed sync.Map
	// indexByID maps the member IDs in request headers to member indexes.
	indexByID sync.Map
	mu        sync.Mutex
	// byPair and changed are guarded by mu. changed is closed and replaced on every change.
	byPair  map[[2]int]Link
	changed chan struct{}
	// uplinkIdleAt holds the time at which each member's uplink has sent its queue. It is guarded by mu.
	uplinkIdleAt map[int]time.Time
}

// NewLinks returns healthy links.
func NewLinks() *Links {
	return &Links{byPair: map[[2]int]Link{}, changed: make(chan struct{}), uplinkIdleAt: map[int]time.Time{}}
}

// Between returns the current state of a link, and a channel that is closed on the next change.
func (l *Links) Between(from, to int) (now Link, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byPair[[2]int{from, to}], l.changed
}

// SetFault applies a fault to the selected links between n members, and heals all other links.
func (l *Links) SetFault(n int, fault Link, selected func(from, to int) bool) {
	l.Set(n, func(from, to int) Link {
		if selected(from, to) {
			return fault
		}
		return Link{}
	})
}

// Set sets each link between n members.
func (l *Links) Set(n int, linkOf func(from, to int) Link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.byPair)
	for from := range n {
		for to := range n {
			if from != to {
				l.byPair[[2]int{from, to}] = linkOf(from, to)
			}
		}
	}
	close(l.changed)
	l.changed = make(chan struct{})
}

// enqueue queues data on a member's uplink, and returns the time at which it has been sent.
func (l *Links) enqueue(from, sizeBytes, rate int) time.Time {
	sentAt := time.Now()
	if rate == 0 {
		return sentAt
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if idleAt := l.uplinkIdleAt[from]; idleAt.After(sentAt) {
		sentAt = idleAt
	}
	l.uplinkIdleAt[from] = sentAt.Add(time.Duration(sizeBytes) * time.Second / time.Duration(rate))
	return l.uplinkIdleAt[from]
}

// Heal ends all faults.
func (l *Links) Heal() {
	l.SetFault(0, Link{}, nil)
}

// AllLinks selects every link. It and the following functions are selectors for SetFault.
func AllLinks(int, int) bool { return true }

// LinksOf selects all links of a member, in both directions.
func LinksOf(m int) func(from, to int) bool {
	return func(from, to int) bool { return from == m || to == m }
}

// LinksFrom selects a member's outgoing links.
func LinksFrom(m int) func(from, to int) bool { return func(from, _ int) bool { return from == m } }

// LinksTo selects a member's incoming links.
func LinksTo(m int) func(from, to int) bool { return func(_, to int) bool { return to == m } }

// LinksBetween selects both directions between two members.
func LinksBetween(a, b int) func(from, to int) bool {
	return func(from, to int) bool {
		forward := from == a && to == b
		backward := from == b && to == a
		return forward || backward
	}
}

// LinksAcross selects the links between a set of members and all others.
func LinksAcross(some map[int]bool) func(from, to int) bool {
	return func(from, to int) bool { return some[from] != some[to] }
}

// RandomLinks selects each link with the given probability.
func RandomLinks(share float64) func(from, to int) bool {
	return func(int, int) bool { return rand.Float64() < share }
}
