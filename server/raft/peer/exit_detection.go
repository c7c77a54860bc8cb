package peer

import (
	"errors"
	"syscall"
	"time"
)

// A closed connection does not prove that the peer's process has exited, since a proxy in between may have
// restarted. The sender therefore reconnects immediately. If the peer's host refuses the connection, nothing
// is listening there any more. A live process also reconnects to this member on its own. A peer counts as
// exited only if it neither accepts nor opens a connection. A timeout proves nothing.

// peerExitGracePeriod is how long a disconnected peer has to reconnect before its process is considered to
// have exited. A live peer needs only one network round trip to reconnect.
const peerExitGracePeriod = 5 * time.Millisecond

// peerExitDetector collects the evidence that a peer's process has exited: when the connection to the peer
// closed, and how many dials were refused since.
type peerExitDetector struct {
	// disconnectedAt is when the connection closed. It is zero if there is a connection, there never was one,
	// or the exit has already been reported.
	disconnectedAt time.Time
	// refusedDialCount counts the consecutive connection attempts that were refused.
	refusedDialCount int
}

// recordDialResult records the outcome of a connection attempt.
func (a *peerExitDetector) recordDialResult(err error) {
	if errors.Is(err, syscall.ECONNREFUSED) {
		a.refusedDialCount++
	} else {
		a.refusedDialCount = 0
	}
}

// checkPeerExited calls Handler.HandlePeerExit if a peer's process has exited. It is called after a dial
// fails or a connection closes, and reports each exit once.
func (t *Transport) checkPeerExited(id uint64) {
	if s := t.senderForPeer(id); s != nil && !t.hasInboundConn(id) && s.hasPeerProcessExited() {
		t.cfg.Handler.HandlePeerExit(id)
	}
}

// hasInboundConn reports whether a peer has a stream connection to this member.
func (t *Transport) hasInboundConn(id uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, from := range t.peerIDByInboundConn {
		if from == id {
			return true
		}
	}
	return false
}

// hasPeerProcessExited reports whether the peer has been disconnected for peerExitGracePeriod and all of its URLs
// refuse connections. It returns true only once per disconnection.
func (s *streamSender) hasPeerProcessExited() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := &s.exitDetector
	if a.disconnectedAt.IsZero() || time.Since(a.disconnectedAt) < peerExitGracePeriod || a.refusedDialCount < len(s.peerURLs) {
		return false
	}
	a.disconnectedAt = time.Time{}
	return true
}
