package peer

import (
	"net"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// A peer's exit is reported only after all its messages were handled.
func TestProcessExitIsReported(t *testing.T) {
	a, b := pair(t)
	const last = 500
	for i := range uint64(last) {
		a.Send([]*raftpb.Message{heartbeat(1, 2, i+1)})
	}
	waitFor(t, "the last message", func() bool { return len(b.received) == last })
	a.exit()
	waitFor(t, "word of the end", func() bool { return slices.Equal(b.reportedExits(), []uint64{1}) })
}

// No process exit is reported if the connections close while both processes are alive, as when a proxy
// between them restarts.
func TestClosedConnectionsAreNotAnExit(t *testing.T) {
	a, b := pair(t)
	for range 5 {
		was := a.ConnectedSince(2)
		a.closeInbound()
		b.closeInbound()
		waitFor(t, "new connections", func() bool {
			return !a.ConnectedSince(2).IsZero() && a.ConnectedSince(2) != was && !b.ConnectedSince(1).IsZero() &&
				a.hasInboundConn(2) && b.hasInboundConn(1)
		})
	}
	// A peer's second connection replacing its first is not an exit either.
	was := b.streams()[0]
	a.SetPeers(map[uint64][]string{2: {strings.Replace(b.url, "127.0.0.1", "localhost", 1)}})
	waitFor(t, "the second connection alone", func() bool { now := b.streams(); return len(now) == 1 && now[0] != was })
	for _, s := range []*testMember{a, b} {
		if n := s.disconnections(); n < 5 {
			t.Errorf("member %d heard of %d disconnections", s.cfg.ID, n)
		}
		if ended := s.reportedExits(); len(ended) > 0 {
			t.Errorf("member %d heard that %v ended", s.cfg.ID, ended)
		}
	}
}

// A peer's connections have closed, and it accepts a new one without responding. Its process may be hung or
// behind a proxy, so no exit is reported.
func TestUnresponsivePeerIsNotAnExit(t *testing.T) {
	a, b := pair(t)
	// Replace a with a listener that only accepts connections.
	_ = a.server.Close()
	l, err := net.Listen("tcp", strings.TrimPrefix(a.url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	accepted := make(chan net.Conn, 1)
	go func() {
		c, err := l.Accept()
		if err == nil {
			accepted <- c
		}
	}()
	a.closeInbound() // makes b reconnect
	silent := <-accepted
	a.Close() // also closes a's connection to b
	waitFor(t, "the end of the connection from a", func() bool { return !b.hasInboundConn(1) })
	if ended := b.reportedExits(); len(ended) > 0 {
		t.Errorf("heard that %v ended, but it is silent", ended)
	}
	_, _ = l.Close(), silent.Close()
	waitFor(t, "word of the end", func() bool { return len(b.reportedExits()) == 1 })
}

// pair returns two members that are connected both ways.
func pair(t *testing.T) (a, b *testMember) {
	t.Helper()
	a, b = newTestMember(t, 1, 7), newTestMember(t, 2, 7)
	a.setPeers(b)
	b.setPeers(a)
	// Wait for both members, because one may receive a connection before the other has recorded that it is
	// connected and can send.
	waitFor(t, "the connections", func() bool {
		return !a.ConnectedSince(2).IsZero() && !b.ConnectedSince(1).IsZero() && a.hasInboundConn(2) && b.hasInboundConn(1)
	})
	return a, b
}

// exit closes the member's sockets, as the operating system does when a process exits.
func (s *testMember) exit() {
	_ = s.server.Close()
	s.Close()
}

// closeInbound closes the connections that the member has accepted.
func (s *testMember) closeInbound() {
	for _, c := range s.streams() {
		_ = c.Close()
	}
}

func (s *testMember) streams() (all []net.Conn) {
	s.Transport.mu.Lock()
	defer s.Transport.mu.Unlock()
	for c := range s.peerIDByInboundConn {
		all = append(all, c)
	}
	return all
}

func (s *testMember) disconnections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.disconnected
}

func (s *testMember) reportedExits() []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.ended)
}
