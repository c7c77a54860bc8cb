package system

import (
	"math/rand/v2"
	"sync"
	"time"
)

// link is one direction of the way between two members.
type link struct {
	// cut lets nothing through. On a relay, data wait, like data that TCP sends again;
	// packets are lost.
	cut bool
	// reset ends connections that say something (relays only).
	reset bool
	// refused ends connections that the first member makes to the second one, but none the
	// other way round (relays only).
	refused       bool
	delay, jitter time.Duration
	// rate is how many bytes a second each connection carries (relays only); 0: any number.
	rate int
	// Shares of packets that are lost, come twice, and come late. A relay carries streams,
	// so it delays a piece instead, and everything behind it.
	lost, twice, late float64
}

const (
	// resent is how long a lost piece of a stream takes to be sent again.
	resent = 200 * time.Millisecond
	// lateness is by how much a late packet is overtaken.
	lateness = 20 * time.Millisecond
)

// latency returns a random travel time for this link.
func (l link) latency() time.Duration {
	d := l.delay
	if l.jitter > 0 {
		d += rand.N(l.jitter)
	}
	return d
}

// links are the links between members, by the members' places. The zero link is a good
// one. Clients do not use them.
type links struct {
	// carried has the connections through relays, with their speakers.
	carried sync.Map
	mu      sync.Mutex
	// ways and changed are guarded by mu; changed is closed at each change.
	ways    map[[2]int]link
	changed chan struct{}
}

func newLinks() *links { return &links{ways: map[[2]int]link{}, changed: make(chan struct{})} }

// between returns the present link; changed is closed at the next change.
func (l *links) between(from, to int) (now link, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ways[[2]int{from, to}], l.changed
}

// spoil makes links of n members bad, and all others good.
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

// These functions choose the links that are bad.

func all(int, int) bool { return true }

// of are all links of a member, in both directions.
func of(m int) func(from, to int) bool {
	return func(from, to int) bool { return from == m || to == m }
}

// mute is a member that hears and is not heard, deaf the other way round.
func mute(m int) func(from, to int) bool { return func(from, _ int) bool { return from == m } }
func deaf(m int) func(from, to int) bool { return func(_, to int) bool { return to == m } }

// apart are two members that do not reach each other.
func apart(a, b int) func(from, to int) bool {
	return func(from, to int) bool { return from == a && to == b || from == b && to == a }
}

// parted keeps some members from the others.
func parted(some map[int]bool) func(from, to int) bool {
	return func(from, to int) bool { return some[from] != some[to] }
}

// chance chooses each link at random.
func chance(share float64) func(from, to int) bool {
	return func(int, int) bool { return rand.Float64() < share }
}
