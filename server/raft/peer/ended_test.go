package peer

import (
	"net"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// A member learns that a peer's process has ended only after it has handled all messages of
// that peer.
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

// Connections end while both processes live, as when a proxy between them is restarted.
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
	// If the second connection of a peer replaces the first, nothing has ended either.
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

// A peer's connections have ended, and it accepts a new one without an answer: its process
// may hang, or a proxy may stand before it.
func TestNoWordOfTheEnd(t *testing.T) {
	a, b := pair(t)
	// A listener at a's address that only accepts takes the place of a.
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
	a.cut() // b connects again
	silent := <-accepted
	a.Close() // the connection from a ends, too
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
	// One side may hear the other before that one knows that it is connected, and may send.
	waitFor(t, "the connections", func() bool {
		return !a.Connected(2).IsZero() && !b.Connected(1).IsZero() && a.hears(2) && b.hears(1)
	})
	return a, b
}

// end does what the operating system does at the end of a process.
func (s *side) end() {
	_ = s.server.Close()
	s.Close()
}

// cut ends the connections that the member has accepted.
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
