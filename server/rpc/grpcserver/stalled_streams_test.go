package grpcserver

import (
	"encoding/binary"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"google.golang.org/grpc/test/bufconn"
)

// dialInBubble connects to a new server without a socket, so that the clock of synctest advances.
func dialInBubble(t *testing.T, o Options, settings ...http2.Setting) (*rawClient, *conn) {
	t.Helper()
	r := &testServer{server: NewServer(o)}
	registerEcho(r, newEcho())
	l := bufconn.Listen(1 << 20)
	go func() { _ = r.Serve(l) }() // Serve returns when Stop is called
	t.Cleanup(r.Stop)
	nc, err := l.Dial()
	if err != nil {
		t.Fatal(err)
	}
	return newRawClient(t, nc, settings...), r.onlyConn(t)
}

func (c *conn) isOpen(id uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.streamByID[id] != nil
}

// Streams that do not read their unbudgeted responses make way for a waiting RPC. If the whole connection is
// slow, the RPC keeps waiting and no response is lost.
func TestStalledResponsesMakeWay(t *testing.T) {
	const size, calls, waitingID = 15 << 10, 12, 101
	for name, streamsAreSlow := range map[string]bool{"slow streams": true, "slow connection": false} {
		synctest.Test(t, func(t *testing.T) {
			o := options()
			o.StallTimeout, o.MaxUnbudgetedResponseBytes = time.Second, 0
			window := http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 20}
			if streamsAreSlow {
				window.Val = 100
			}
			w, c := dialInBubble(t, o, window)
			id := uint32(1)
			for ; len(c.usageNow().streamsAwaitingAdmission) == 0 && id <= 2*calls; id += 2 {
				w.headers(id, false)
				w.must(w.WriteData(id, true, request(t, &pb.PutRequest{Value: make([]byte, size)})))
				synctest.Wait()
			}
			w.headers(waitingID, false)
			w.must(w.WriteData(waitingID, true, emptyMessage))
			if synctest.Wait(); !c.isOpen(waitingID) {
				t.Fatalf("%s: the RPC did not wait", name)
			}
			before := c.unsentBytes()
			time.Sleep(3 * o.StallTimeout)
			switch {
			case streamsAreSlow && (c.isOpen(waitingID) || c.isOpen(1) || !c.isOpen(3)):
				t.Errorf("%s: still open: the waiting RPC %t, the oldest response %t, the next %t; want only the next",
					name, c.isOpen(waitingID), c.isOpen(1), c.isOpen(3))
			case !streamsAreSlow && c.unsentBytes() != before:
				t.Errorf("%s: %d bytes are unsent, want %d", name, c.unsentBytes(), before)
			}
		})
	}
}

// Clients that stop in the middle of a large request make way for the next one. A slow client continues.
func TestStalledRequestsMakeWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := options()
		o.StallTimeout = time.Second
		w, c := dialInBubble(t, o)
		id := uint32(1)
		for ; len(c.usageNow().streamsAwaitingWindowUpdate) == 0; id += 2 {
			w.headers(id, false)
			w.must(w.WriteData(id, false, binary.BigEndian.AppendUint32([]byte{0}, maxReceiveBytes)))
			synctest.Wait()
		}
		for range 2 * stalledRequestTimeoutFactor {
			w.must(w.WriteData(1, false, []byte{0}))
			time.Sleep(o.StallTimeout)
		}
		if waiting := len(c.usageNow().streamsAwaitingWindowUpdate); waiting > 0 || !c.isOpen(1) || !c.isOpen(id-2) {
			t.Fatalf("%d requests wait; open: the slow request %t, the last %t", waiting, c.isOpen(1), c.isOpen(id-2))
		}
		if heard := w.readReply(); !strings.HasSuffix(heard, "reset:REFUSED_STREAM") {
			t.Errorf("a stalled client hears %s", heard)
		}
	})
}
