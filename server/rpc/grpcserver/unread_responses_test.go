package grpcserver

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
)

// An RPC is reset if its client stops reading the response. A slow client is not affected, and neither are
// other RPCs on the connection.
func TestSendTimeout(t *testing.T) {
	for _, slow := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) { testSendTimeout(t, slow) })
	}
}

func testSendTimeout(t *testing.T, slow bool) {
	const size, window, part, limit = 48 << 10, 1 << 10, 16 << 10, 3 * time.Second
	o := options()
	o.SendTimeout = limit
	w, c := dialInBubble(t, o, http2.Setting{ID: http2.SettingInitialWindowSize, Val: window})
	w.headers(1, false)
	b := request(t, &pb.PutRequest{Value: make([]byte, size)})
	for ; len(b) > initialMaxFrameBytes; b = b[initialMaxFrameBytes:] {
		w.must(w.WriteData(1, false, b[:initialMaxFrameBytes]))
	}
	w.must(w.WriteData(1, true, b))
	eventually(t, "the answer waits", func() bool { return c.unsentBytes() > 0 })
	for left := size; slow && left > 0; left -= part {
		time.Sleep(limit * 2 / 5) // each pause is below the send timeout, but together they exceed it
		w.must(w.WriteWindowUpdate(1, part))
	}
	if slow && c.unsentBytes() > part {
		t.Errorf("%d bytes are left", c.unsentBytes())
	}
	eventually(t, "nothing waits any more", func() bool { return c.unsentBytes() == 0 })
	want := map[bool]string{false: "reset:INTERNAL_ERROR", true: "grpc-status=0"}[slow]
	if heard := w.readReply(); !strings.HasSuffix(heard, want) {
		t.Errorf("slow: %t: the client hears %s, want %s", slow, heard, want)
	}
	w.headers(3, false)
	w.must(w.WriteData(3, true, emptyMessage))
	if heard := w.readReply(); !strings.HasSuffix(heard, "grpc-status=0") {
		t.Errorf("slow: %t: the next call: %s", slow, heard)
	}
}

// unsentBytes returns the total unsent size of all responses.
func (c *conn) unsentBytes() (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range c.streamByID {
		n += x.unsentBytes
	}
	return n
}

// A client that sends but never reads is disconnected, because the replies to it take memory.
func TestClientThatNeverReadsIsDisconnected(t *testing.T) {
	r := startWith(t, func(o *Options) { o.SendTimeout = 300 * time.Millisecond })
	w := dialRaw(t, r.addr)
	c := r.onlyConn(t)
	w.must(w.nc.SetDeadline(time.Now().Add(waitLimit)))
	// The server must acknowledge each of these SETTINGS frames.
	settings := bytes.Repeat([]byte{0, 0, 0, byte(http2.FrameSettings), 0, 0, 0, 0, 0}, 4096)
	for err := error(nil); err == nil; {
		_, err = w.nc.Write(settings)
	}
	eventually(t, "the connection ends", func() bool { c.mu.Lock(); defer c.mu.Unlock(); return c.closed })
}

// A client may always leave a few small responses unread. Beyond that, if all clients together exceed the
// limit, it must read them before its next RPC starts.
func TestUnreservedResponseLimit(t *testing.T) {
	const size = 8 << 10
	const calls = 2 * unbudgetedBytesAllowedPerConn / size
	r := startWith(t, func(o *Options) { o.MaxUnbudgetedResponseBytes = unbudgetedBytesAllowedPerConn * 3 / 2 })
	clients := []*rawClient{
		dialRaw(t, r.addr, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0}),
		dialRaw(t, r.addr, http2.Setting{ID: http2.SettingInitialWindowSize, Val: 0}),
	}
	blocked := 0
	for _, w := range clients {
		for i := range uint32(calls) {
			w.headers(2*i+1, false)
			w.must(w.WriteData(2*i+1, true, request(t, &pb.PutRequest{Value: make([]byte, size)})))
			blocked++
			eventually(t, "the call was answered or waits", func() bool { return r.blockedCalls() == blocked })
		}
	}
	s := r.server.(*Server)
	if n := s.unbudgetedResponseBytes.Load(); n < unbudgetedBytesAllowedPerConn*3/2 || n > unbudgetedBytesAllowedPerConn*5/2+2*size {
		t.Errorf("%d bytes wait", n)
	}
	w := clients[0]
	w.must(w.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 20}))
	w.must(w.WriteWindowUpdate(0, 1<<20))
	for range calls {
		if heard := w.readReply(); !strings.HasSuffix(heard, "grpc-status=0") {
			t.Fatal(heard)
		}
	}
	w.must(clients[1].nc.Close())
	eventually(t, "nothing is counted", func() bool { return s.unbudgetedResponseBytes.Load() == 0 })
}
