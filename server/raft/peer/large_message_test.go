package peer

import (
	"bufio"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/store/state"
)

// The handler is notified while a large message is arriving, but not for keepalives and small messages.
func TestLargeMessageProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &testMember{received: make(chan *raftpb.Message, 1)}
		s.Transport = New(Config{ID: 1, Handler: s, Logger: slog.New(slog.DiscardHandler)})
		defer s.Close()
		near, far := net.Pipe()
		defer near.Close()
		var running sync.WaitGroup
		defer running.Wait()
		running.Go(func() { _ = s.receiveMessages(far, bufio.NewReader(far), 2) })
		// Consume the keepalives that the receiver sends.
		running.Go(func() {
			for b := make([]byte, 1); ; {
				if _, err := near.Read(b); err != nil {
					return
				}
			}
		})
		defer far.Close()
		write := func(b []byte) {
			time.Sleep(100 * time.Millisecond)
			if _, err := near.Write(b); err != nil {
				t.Fatal(err)
			}
		}
		parts := func() int {
			synctest.Wait()
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.parts
		}
		for range 20 {
			write([]byte{0, 0, 0, 0})
		}
		if n := parts(); n != 0 {
			t.Errorf("keepalives count as %d parts", n)
		}
		small, err := appendFrame(nil, state.FirstGroup, &raftpb.Message{Context: make([]byte, 1<<10)})
		if err != nil {
			t.Fatal(err)
		}
		for range 20 {
			write(small[:len(small)/2])
			if _, err := near.Write(small[len(small)/2:]); err != nil {
				t.Fatal(err)
			}
			<-s.received
		}
		if n := parts(); n != 0 {
			t.Errorf("messages that arrive at once count as %d parts", n)
		}
		frame, err := appendFrame(nil, state.FirstGroup, &raftpb.Message{Context: make([]byte, 1<<20)})
		if err != nil {
			t.Fatal(err)
		}
		for len(frame) > 0 {
			n := min(len(frame), 64<<10)
			write(frame[:n])
			frame = frame[n:]
		}
		if n := parts(); n < 15 || n > 17 {
			t.Errorf("heard of %d parts, want one each 100 ms", n)
		}
		if m := <-s.received; len(m.GetContext()) != 1<<20 {
			t.Errorf("the message has %d bytes", len(m.GetContext()))
		}
	})
}
