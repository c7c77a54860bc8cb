package peer

import (
	"net"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// A peer's exit is reported only after all its messages were handled.
func TestProcessEnds(t *testing.T) {
	a, b := pair(t)
	const last = 500
	for i := range uint64(last) {
		a.Send([]*raftpb.Message{heartbeat(1, 2, i+1)})
	}
	waitFor(t, "the last message", func() bool { return len(b.received) == last })
	a.end()
	waitFor(t, "word of the end", func() bool { return slices.Equal(b.heardEnded(), []uint64{1}) })
}

// Connections close while both processes are alive, as when a proxy between them restarts.
func TestOnlyConnectionsEnd(t *testing.T) {
	a, b := pair(t)
	for range 5 {
		was := a.Connected(2)
		a.cut()
		b.cut()
		waitFor(t, "new connections", func() bool {
			return !a.Connected(2).IsZero() && a.Connected(2) != was && !b.Connected(1).IsZero() && a.hears(2) && b.hears(1)
		})
	}
	// A peer's second connection replacing its first is not an exit either.
	was := b.streams()[0]
	a.SetPeers(map[uint64][]string{2: {strings.Replace(b.url, "127.0.0.1", "localhost", 1)}})
	waitFor(t, "the second connection alone", func() bool { now := b.streams(); return len(now) == 1 && now[0] != was })
	for _, s := range []*side{a, b} {
		if n := s.disconnections(); n < 5 {
			t.Errorf("member %d heard of %d disconnections", s.c.ID, n)
		}
		if ended := s.heardEnded(); len(ended) > 0 {
			t.Errorf("member %d heard that %v ended", s.c.ID, ended)
		}
	}
}

// A peer's connections have closed, and it accepts a new one without responding. Its process may be hung or
// behind a proxy, so no exit is reported.
func TestNoWordOfTheEnd(t *testing.T) {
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
	a.cut() // b reconnects
	silent := <-accepted
	a.Close() // also closes the connection from a
	waitFor(t, "the end of the connection from a", func() bool { return !b.hears(1) })
	if ended := b.heardEnded(); len(ended) > 0 {
		t.Errorf("heard that %v ended, but it is silent", ended)
	}
	_, _ = l.Close(), silent.Close()
	waitFor(t, "word of the end", func() bool { return len(b.heardEnded()) == 1 })
}

// pair returns two members that are connected both ways.
func pair(t *testing.T) (a, b *side) {
	t.Helper()
	a, b = newSide(t, 1, 7), newSide(t, 2, 7)
	a.knows(b)
	b.knows(a)
	// One side may receive from the other before that one knows that it is connected and may send.
	waitFor(t, "the connections", func() bool {
		return !a.Connected(2).IsZero() && !b.Connected(1).IsZero() && a.hears(2) && b.hears(1)
	})
	return a, b
}

// exit closes the member's sockets, as the operating system does when a process exits.
func (s *side) end() {
	_ = s.server.Close()
	s.Close()
}

// closeInbound closes the connections that the member has accepted.
func (s *side) cut() {
	for _, c := range s.streams() {
		_ = c.Close()
	}
}

func (s *side) streams() (all []net.Conn) {
	s.Transport.mu.Lock()
	defer s.Transport.mu.Unlock()
	for c := range s.accepted {
		all = append(all, c)
	}
	return all
}

func (s *side) disconnections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.disconnected
}

func (s *side) heardEnded() []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.ended)
}
