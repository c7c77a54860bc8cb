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
	lost, twice, late float64
}

const (
	// retransmitDelay is how long a relay delays a lost chunk.
	resent = 200 * time.Millisecond
	// reorderDelay is the extra delay of a reordered packet.
	lateness = 20 * time.Millisecond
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
	carried sync.Map
	mu      sync.Mutex
	// byPair and changed are guarded by mu. changed is closed and replaced on every change.
	ways    map[[2]int]link
	changed chan struct{}
}

func newLinks() *links { return &links{ways: map[[2]int]link{}, changed: make(chan struct{})} }

// between returns the current state of a link, and a channel that is closed on the next change.
func (l *links) between(from, to int) (now link, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ways[[2]int{from, to}], l.changed
}

// setFault applies a fault to the selected links between n members, and heals all other links.
func (l *links) spoil(n int, bad link, which func(from, to int) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.ways)
	for from := range n {
		for to := range n {
			if from != to && which(from, to) {
				l.ways[[2]int{from, to}] = bad
			}
		}
	}
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *links) heal() {
	l.spoil(0, link{}, nil)
}

// allLinks selects every link. It and the following functions are selectors for setFault.

func all(int, int) bool { return true }

// linksOf selects all links of a member, in both directions.
func of(m int) func(from, to int) bool {
	return func(from, to int) bool { return from == m || to == m }
}

// linksFrom selects a member's outgoing links, and linksTo selects its incoming links.
func mute(m int) func(from, to int) bool { return func(from, _ int) bool { return from == m } }
func deaf(m int) func(from, to int) bool { return func(_, to int) bool { return to == m } }

// linksBetween selects both directions between two members.
func apart(a, b int) func(from, to int) bool {
	return func(from, to int) bool { return from == a && to == b || from == b && to == a }
}

// linksAcross selects the links between a set of members and all others.
func parted(some map[int]bool) func(from, to int) bool {
	return func(from, to int) bool { return some[from] != some[to] }
}

// randomLinks selects each link with the given probability.
func chance(share float64) func(from, to int) bool {
	return func(int, int) bool { return rand.Float64() < share }
}
