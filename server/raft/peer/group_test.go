package peer

import (
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// Two groups share a connection, and each receives only its own messages.
func TestGroupsShareAConnection(t *testing.T) {
	a, b := newTestMember(t, 1, 7), newTestMember(t, 2, 7)
	b.second = &testMember{received: make(chan *raftpb.Message, 1000)}
	a.setPeers(b)
	waitFor(t, "the connection", func() bool { return !a.ConnectedSince(2).IsZero() })
	a.ForGroup(3).Send([]*raftpb.Message{heartbeat(1, 2, 3)}) // b has no group 3, and just drops this message
	a.ForGroup(2).Send([]*raftpb.Message{heartbeat(1, 2, 22)})
	a.Send([]*raftpb.Message{heartbeat(1, 2, 11)})
	for _, want := range []struct {
		from   *testMember
		commit uint64
	}{{b.second, 22}, {b, 11}} {
		select {
		case m := <-want.from.received:
			if m.GetCommit() != want.commit {
				t.Errorf("got message %d, want %d", m.GetCommit(), want.commit)
			}
		case <-time.After(10 * time.Second):
			t.Fatalf("message %d did not come", want.commit)
		}
	}
	b.Transport.mu.Lock()
	n := len(b.peerIDByInboundConn)
	b.Transport.mu.Unlock()
	if n != 1 {
		t.Errorf("%d connections, want 1", n)
	}

	snapshot := &raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: proto.Uint64(1), To: proto.Uint64(2)}
	write := func(w io.Writer) error { _, err := io.WriteString(w, "state"); return err }
	if err := a.ForGroup(2).SendSnapshot(t.Context(), snapshot, write); err != nil {
		t.Errorf("snapshot: %v", err)
	}
	if b.second.snapshot != "state" || b.snapshot != "" {
		t.Errorf("the first group got the snapshot %q, the second %q", b.snapshot, b.second.snapshot)
	}
	if got, err := a.ForGroup(2).Call(t.Context(), 2, "kind", []byte("x")); err != nil || string(got) != "kind(x)" {
		t.Errorf("call: %q, %v", got, err)
	}
	var refused *CallError
	if _, err := a.ForGroup(3).Call(t.Context(), 2, "kind", nil); !errors.As(err, &refused) ||
		refused.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("a call for a group that is not there: %v", err)
	}
}

// Only the group whose message is dropped is notified. Otherwise the cost of an unreachable peer would be
// quadratic in the number of groups.
func TestDroppedMessageNotifiesOnlyItsGroup(t *testing.T) {
	a := newTestMember(t, 1, 7)
	a.second = &testMember{}
	a.SetPeers(map[uint64][]string{2: {"http://127.0.0.1:1"}})
	a.ForGroup(2).Send([]*raftpb.Message{heartbeat(1, 2, 1)})
	if first, second := a.lostMessages(), a.second.lostMessages(); first != 0 || second != 1 {
		t.Errorf("the first group heard of %d lost messages, the second of %d, want 0 and 1", first, second)
	}
}

func (s *testMember) lostMessages() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unreachable
}
