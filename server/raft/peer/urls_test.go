package peer

import (
	"net"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// alsoAt also serves the member at a second address, and returns that URL.
func (s *testMember) alsoAt(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() { defer close(done); _ = s.server.Serve(l) }()
	t.Cleanup(func() { _ = l.Close(); <-done })
	return "http://" + l.Addr().String()
}

// An accepted message arrives even if the peer's URL changes at that moment. This matters
// because forwarded proposals are sent only once.
func TestURLChangeLosesNoMessages(t *testing.T) {
	a, b := newTestMember(t, 1, 7), newTestMember(t, 2, 7)
	a.urlSwitchTimeout = time.Minute // connecting may be slow on a busy machine
	urls := []string{b.alsoAt(t), b.url}
	a.setPeers(b)
	waitFor(t, "the connection", func() bool { return !a.ConnectedSince(2).IsZero() })
	sent := map[uint64]bool{}
	for i := range uint64(600) {
		if i%100 == 50 {
			a.SetPeers(map[uint64][]string{2: {urls[i/100%2]}})
		}
		sent[i] = true
		a.Send([]*raftpb.Message{heartbeat(1, 2, i)})
		if i%10 == 0 {
			time.Sleep(time.Millisecond) // spread the messages over the old and the new connection
		}
	}
	for len(sent) > 0 {
		select {
		case m := <-b.received:
			delete(sent, m.GetCommit())
		case <-time.After(10 * time.Second):
			t.Fatalf("%d messages did not come", len(sent))
		}
	}
	waitFor(t, "the end of the connections to old URLs", func() bool {
		b.Transport.mu.Lock()
		defer b.Transport.mu.Unlock()
		return len(b.peerIDByInboundConn) == 1
	})
}

// If a peer's URLs change to unreachable ones, the connection is reported as lost within an election timeout.
func TestURLChangeToUnreachableAddress(t *testing.T) {
	a, b := newTestMember(t, 1, 7), newTestMember(t, 2, 7)
	a.setPeers(b)
	waitFor(t, "the connection", func() bool { return !a.ConnectedSince(2).IsZero() })
	if a.urlSwitchTimeout >= time.Second {
		t.Errorf("the old URLs are used for %s, which is not within the default election timeout", a.urlSwitchTimeout)
	}
	began := time.Now()
	a.SetPeers(map[uint64][]string{2: {"http://127.0.0.1:1"}})
	// The old connection is healthy, so only urlSwitchTimeout can close it.
	waitFor(t, "the loss", func() bool { return a.ConnectedSince(2).IsZero() })
	if took := time.Since(began); took < a.urlSwitchTimeout {
		t.Errorf("the connection was given up after only %s", took)
	}
	a.setPeers(b)
	waitFor(t, "the way back", func() bool { return !a.ConnectedSince(2).IsZero() })
}

// Proposals, which Raft does not resend, are handed back when there is no connection.
func TestUnsentProposalsAreReturned(t *testing.T) {
	a := newTestMember(t, 1, 7)
	a.SetPeers(map[uint64][]string{2: {"http://127.0.0.1:1"}})
	p := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: proto.Uint64(1), To: proto.Uint64(2)}
	a.Send([]*raftpb.Message{heartbeat(1, 2, 1), p})
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.unsent) != 1 || a.unsent[0] != p {
		t.Errorf("back came %v", a.unsent)
	}
}
