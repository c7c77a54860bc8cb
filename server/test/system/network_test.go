package system

import (
	"math/rand/v2"
	"sync"
	"time"
)

// link describes the faults on one direction of the path between two members.
type link struct {
	// cut blocks all traffic. A relay holds the data back, as TCP retransmission would. A packet network
	// drops it.
	cut bool
	// reset closes any connection that sends data (relays only).
	reset bool
	// refused closes connections that the source dials to the destination, but not those in the other
	// direction (relays only).
	refused       bool
	delay, jitter time.Duration
	// rate is the bandwidth of each connection in bytes per second, or 0 for no limit (relays only).
	rate int
	// These are the fractions of packets that are dropped, duplicated and reordered. A relay carries byte
	// streams, so it simulates a loss by delaying a chunk and everything after it.
	dropRate, duplicateRate, reorderRate float64
}

const (
	// retransmitDelay is how long a relay delays a lost chunk.
	retransmitDelay = 200 * time.Millisecond
	// reorderDelay is the extra delay of a reordered packet.
	reorderDelay = 20 * time.Millisecond
)

// latency returns a random one-way delay for this link.
func (l link) latency() time.Duration {
	d := l.delay
	if l.jitter > 0 {
		d += rand.N(l.jitter)
	}
	return d
}

// links holds the state of the links between members, by member index. The zero link is healthy. Client
// traffic does not use these links.
type links struct {
	// relayed maps each relayed connection to its connOrigin.
	relayed sync.Map
	mu      sync.Mutex
	// byPair and changed are guarded by mu. changed is closed and replaced on every change.
	byPair  map[[2]int]link
	changed chan struct{}
}

func newLinks() *links { return &links{byPair: map[[2]int]link{}, changed: make(chan struct{})} }

// between returns the current state of a link, and a channel that is closed on the next change.
func (l *links) between(from, to int) (now link, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byPair[[2]int{from, to}], l.changed
}

// setFault applies a fault to the selected links between n members, and heals all other links.
func (l *links) setFault(n int, fault link, selected func(from, to int) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.byPair)
	for from := range n {
		for to := range n {
			if from != to && selected(from, to) {
				l.byPair[[2]int{from, to}] = fault
			}
		}
	}
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *links) heal() {
	l.setFault(0, link{}, nil)
}

// allLinks selects every link. It and the following functions are selectors for setFault.

func allLinks(int, int) bool { return true }

// linksOf selects all links of a member, in both directions.
func linksOf(m int) func(from, to int) bool {
	return func(from, to int) bool { return from == m || to == m }
}

// linksFrom selects a member's outgoing links, and linksTo selects its incoming links.
func linksFrom(m int) func(from, to int) bool { return func(from, _ int) bool { return from == m } }
func linksTo(m int) func(from, to int) bool   { return func(_, to int) bool { return to == m } }

// linksBetween selects both directions between two members.
func linksBetween(a, b int) func(from, to int) bool {
	return func(from, to int) bool { return from == a && to == b || from == b && to == a }
}

// linksAcross selects the links between a set of members and all others.
func linksAcross(some map[int]bool) func(from, to int) bool {
	return func(from, to int) bool { return some[from] != some[to] }
}

// randomLinks selects each link with the given probability.
func randomLinks(share float64) func(from, to int) bool {
	return func(int, int) bool { return rand.Float64() < share }
}
