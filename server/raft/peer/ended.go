package peer

import (
	"errors"
	"syscall"
	"time"
)

// The end of a connection does not say that the peer's process has ended: a proxy between
// them may have been restarted. So the sender connects again at once. If the peer's host
// refuses that, nobody listens there any more. A process that still lives also connects
// again by itself. Only a peer that does neither has ended. Silence says nothing.

// endsAfter is how long a peer has to connect again. A living one needs a round trip.
const endsAfter = 5 * time.Millisecond

// absence holds what a sender has learned about a peer since the connection to it ended.
type absence struct {
	// began is when it ended; zero: there is a connection, there never was one, or the end
	// of the process was reported.
	began time.Time
	// refusals counts the last attempts to connect that were all refused.
	refusals int
}

// note adds the outcome of an attempt to connect.
func (a *absence) note(err error) {
	if errors.Is(err, syscall.ECONNREFUSED) {
		a.refusals++
	} else {
		a.refusals = 0
	}
}

// reportEnded tells the handler if a peer's process has ended. It is called whenever one of
// the signs may be new, and reports each end once.
func (t *Transport) reportEnded(id uint64) {
	if s := t.peer(id); s != nil && !t.hears(id) && s.findsEnded() {
		t.c.Handler.ProcessEnded(id)
	}
}

// hears tells whether a peer has a connection over which it sends.
func (t *Transport) hears(id uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, from := range t.accepted {
		if from == id {
			return true
		}
	}
	return false
}

// findsEnded tells, once, that all of the peer's URLs refuse connections.
func (s *sender) findsEnded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := &s.absence
	if a.began.IsZero() || time.Since(a.began) < endsAfter || a.refusals < len(s.urls) {
		return false
	}
	a.began = time.Time{}
	return true
}
