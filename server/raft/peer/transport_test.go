package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testMember is one member's transport behind a real listener.
type testMember struct {
	// second is the handler of the second Raft group, or nil if this member has only one group.
	second *testMember
	*Transport
	url      string
	server   *http.Server
	received chan *raftpb.Message

	mu             sync.Mutex
	snapshot       string
	removed        map[uint64]bool
	removedByPeers bool
	unsent         []*raftpb.Message
	ended          []uint64
	disconnected   int
	unreachable    int
	parts          int
	met            map[uint64][]string
	level          state.FeatureLevel
}

func (s *testMember) ReceiveMessage(m *raftpb.Message) { s.received <- m }

func (s *testMember) ReceiveSnapshot(_ context.Context, _ *raftpb.Message, r io.Reader) error {
	b, err := io.ReadAll(r)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.snapshot = string(b)
	return err
}

func (s *testMember) ServeCall(_ context.Context, kind string, body []byte) ([]byte, error) {
	if kind == "bad/kind" {
		return nil, errors.New("refused")
	}
	return fmt.Appendf(nil, "%s(%s)", kind, body), nil
}

// GroupHandler implements Handler. The second group, if there is one, is another testMember.
func (s *testMember) GroupHandler(id state.GroupID) GroupHandler {
	switch {
	case id == state.FirstGroup:
		return s
	case id == 2 && s.second != nil:
		return s.second
	}
	return nil
}

func (s *testMember) ReportUnreachable(uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unreachable++
}

func (s *testMember) HandleDisconnect(uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disconnected++
}

func (s *testMember) HandlePartialMessage(uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.parts++
}

func (s *testMember) HandlePeerExit(id uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = append(s.ended, id)
}

func (s *testMember) HandleUnsentProposal(m *raftpb.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unsent = append(s.unsent, m)
}

func (s *testMember) FeatureLevel() state.FeatureLevel {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.level
}

func (s *testMember) ShouldRejectRemovedMember(id uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.removed[id]
}

func (s *testMember) RecordPeerURLs(id uint64, urls []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.met[id] = urls
}

func (s *testMember) HandleOwnRemoval() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removedByPeers = true
}

func newTestMember(t *testing.T, id, cluster uint64) *testMember {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return newTestMemberAt(t, id, cluster, l, "http://"+l.Addr().String())
}

func newTestMemberAt(t *testing.T, id, cluster uint64, l net.Listener, url string) *testMember {
	t.Helper()
	s := &testMember{url: url, received: make(chan *raftpb.Message, 1000), removed: map[uint64]bool{}, met: map[uint64][]string{}}
	s.Transport = New(Config{ID: id, ClusterID: cluster, Handler: s, Logger: slog.New(slog.DiscardHandler)})
	mux := http.NewServeMux()
	s.RegisterRoutes(mux)
	s.server = &http.Server{Handler: mux, ReadHeaderTimeout: time.Second}
	done := make(chan struct{})
	go func() { defer close(done); _ = s.server.Serve(l) }()
	t.Cleanup(func() {
		_ = s.server.Close()
		<-done
		s.Close()
	})
	return s
}

func (s *testMember) setPeers(others ...*testMember) {
	urls := map[uint64][]string{}
	for _, o := range others {
		urls[o.cfg.ID] = []string{o.url}
	}
	s.SetPeers(urls)
}

func waitFor(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); !ok(); {
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain: %s", what)
		}
		time.Sleep(5 * time.Millisecond) // poll interval
	}
}

func heartbeat(from, to, commit uint64) *raftpb.Message {
	return &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &from, To: &to, Commit: &commit}
}

// Peers are also reachable through Unix sockets. The URL may have an absolute path or, as in etcd, the
// socket's name in place of a host.
func TestPeersOnSockets(t *testing.T) {
	t.Chdir(t.TempDir())
	a := newTestMember(t, 1, 7)
	for id, url := range map[uint64]string{2: "unix://" + filepath.Join(t.TempDir(), "b.sock"), 3: "unix://localhost:1"} {
		l, err := net.Listen("unix", strings.TrimPrefix(url, "unix://"))
		if err != nil {
			t.Fatal(err)
		}
		b := newTestMemberAt(t, id, 7, l, url)
		a.setPeers(b)
		waitFor(t, "the connection", func() bool { return !a.ConnectedSince(id).IsZero() })
		a.Send([]*raftpb.Message{heartbeat(1, id, 5)})
		select {
		case <-b.received:
		case <-time.After(10 * time.Second):
			t.Fatal("a message did not come")
		}
		if got, err := a.Transport.Call(t.Context(), id, "some/kind", []byte("x")); err != nil || string(got) != "some/kind(x)" {
			t.Errorf("call: %q, %v", got, err)
		}
		if err := a.SendSnapshot(t.Context(), &raftpb.Message{
			Type: raftpb.MsgSnap.Enum(), From: proto.Uint64(1), To: proto.Uint64(id),
		}, func(w io.Writer) error { _, err := io.WriteString(w, "state"); return err }); err != nil {
			t.Errorf("snapshot: %v", err)
		}
	}
}

func TestMessagesArriveInOrder(t *testing.T) {
	a, b := newTestMember(t, 1, 7), newTestMember(t, 2, 7)
	a.setPeers(b)
	waitFor(t, "the connection", func() bool { return !a.ConnectedSince(2).IsZero() })
	for i := range uint64(500) {
		a.Send([]*raftpb.Message{heartbeat(1, 2, i)})
	}
	for i := range uint64(500) {
		select {
		case m := <-b.received:
			if m.GetCommit() != i {
				t.Fatalf("message %d came where %d was due", m.GetCommit(), i)
			}
		case <-time.After(10 * time.Second):
			t.Fatalf("message %d did not come", i)
		}
	}
}

func TestSnapshotAndCall(t *testing.T) {
	a, b := newTestMember(t, 1, 7), newTestMember(t, 2, 7)
	a.setPeers(b)
	m := &raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: proto.Uint64(1), To: proto.Uint64(2)}
	content := strings.Repeat("snapshot", 100_000)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	err := a.SendSnapshot(ctx, m, func(w io.Writer) error {
		_, err := io.WriteString(w, content)
		return err
	})
	if err != nil || b.snapshot != content {
		t.Fatalf("%d bytes came, %v", len(b.snapshot), err)
	}
	// Requests from another cluster or from a removed member are rejected.
	if err := a.SendSnapshot(ctx, m, func(io.Writer) error { return errors.New("disk gone") }); err == nil {
		t.Fatal("a snapshot that failed counts as sent")
	}
	if got, err := a.Transport.Call(ctx, 2, "lease/renew", []byte("5")); err != nil || string(got) != "lease/renew(5)" {
		t.Fatalf("%q, %v", got, err)
	}
	var refused *CallError
	if _, err := a.Transport.Call(ctx, 2, "bad/kind", nil); !errors.As(err, &refused) {
		t.Fatalf("got %v", err)
	}
	if _, err := a.Transport.Call(ctx, 9, "lease/renew", nil); !errors.Is(err, ErrUnknownPeer) {
		t.Fatalf("got %v", err)
	}
}

func TestUnknownSendersAreRejected(t *testing.T) {
	b := newTestMember(t, 2, 7)
	foreign := newTestMember(t, 1, 8)
	foreign.setPeers(b)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	var refused *CallError
	if _, err := foreign.Transport.Call(ctx, 2, "x", nil); !errors.As(err, &refused) ||
		refused.StatusCode != http.StatusPreconditionFailed {
		t.Fatalf("a member of another cluster: %v", err)
	}
	gone := newTestMember(t, 3, 7)
	b.removed[3] = true
	gone.setPeers(b)
	waitFor(t, "word of its removal", func() bool {
		gone.mu.Lock()
		defer gone.mu.Unlock()
		return gone.removedByPeers
	})
	if !gone.ConnectedSince(2).IsZero() {
		t.Fatal("a removed member is connected")
	}
}

func TestMembersOfOlderVersionsAreRefused(t *testing.T) {
	a, b := newTestMember(t, 1, 7), newTestMember(t, 2, 7)
	a.setPeers(b)
	waitFor(t, "a connection at a level that both know", func() bool { return !a.ConnectedSince(2).IsZero() })
	b.mu.Lock()
	b.level = state.MaxSupportedFeatureLevel + 1
	b.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	var refused *CallError
	if _, err := a.Transport.Call(ctx, 2, "x", nil); !errors.As(err, &refused) ||
		refused.StatusCode != http.StatusUpgradeRequired || !strings.Contains(refused.Message, "run a newer version") {
		t.Errorf("a call of an older version: %v", err)
	}
}

// A member that lost its data and started a new cluster at the newest feature level must still
// notice the older members of its real cluster.
func TestRefusedOlderMemberIsReported(t *testing.T) {
	a, b := newTestMember(t, 1, 7), newTestMember(t, 2, 7)
	b.mu.Lock()
	b.level = state.MaxSupportedFeatureLevel + 1
	b.mu.Unlock()
	a.setPeers(b)
	waitFor(t, "the report of the refused member", func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		_, ok := b.met[1]
		return ok
	})
}

// A peer that comes back is reconnected, and then receives messages again.
func TestReconnect(t *testing.T) {
	a, b := newTestMember(t, 1, 7), newTestMember(t, 2, 7)
	a.setPeers(b)
	waitFor(t, "the connection", func() bool { return !a.ConnectedSince(2).IsZero() })
	b.Transport.mu.Lock()
	for c := range b.peerIDByInboundConn {
		_ = c.Close()
	}
	b.Transport.mu.Unlock()
	waitFor(t, "a message after the break", func() bool {
		a.Send([]*raftpb.Message{heartbeat(1, 2, 1)})
		select {
		case <-b.received:
			return true
		default:
			return false
		}
	})
}
