package grpcserver

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// onlyConn waits for the first connection and returns the server's side of it.
func (r *testServer) onlyConn(t *testing.T) *conn {
	t.Helper()
	s := r.server.(*Server)
	var only *conn
	eventually(t, "a connection", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		for c := range s.conns {
			only = c
		}
		return only != nil
	})
	return only
}

// blockedCalls returns the sum of conn.blockedCalls over all connections.
func (r *testServer) blockedCalls() (n int) {
	s := r.server.(*Server)
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		n += c.blockedCalls()
	}
	return n
}

func (c *conn) usageNow() connResourceUsage {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.connResourceUsage
}

// blockedCalls counts the RPCs that may not start yet, and those whose response is not fully sent.
func (c *conn) blockedCalls() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := len(c.streamsAwaitingAdmission)
	for _, x := range c.streamByID {
		if x.finalStatus != nil {
			n++
		}
	}
	return n
}

func eventually(t *testing.T, what string, is func() bool) {
	t.Helper()
	for end := time.Now().Add(waitLimit); !is(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("never: %s", what)
		}
	}
}

// request frames a message as gRPC does.
func request(t *testing.T, m proto.Message) []byte {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(b))), b...)
}

// A handler whose stream the client has reset counts toward maxHandlersRunningAfterReset until it returns.
func TestAbandonedHandlersBlockNewRPCs(t *testing.T) {
	r := start(t, "transport")
	w := dialRaw(t, r.addr)
	for i := range uint32(5 * maxHandlersRunningAfterReset) {
		w.headers(2*i+1, false, ":path", pb.Maintenance_Defragment_FullMethodName)
		w.must(w.WriteData(2*i+1, true, emptyMessage))
		w.must(w.WriteRSTStream(2*i+1, http2.ErrCodeCancel))
	}
	next := uint32(10*maxHandlersRunningAfterReset + 1)
	w.headers(next, false)
	w.must(w.WriteData(next, true, emptyMessage))
	c := r.onlyConn(t)
	eventually(t, "the next call waits", func() bool {
		u := c.usageNow()
		return len(u.streamsAwaitingAdmission) == 1 && u.streamsAwaitingAdmission[0].id == next
	})
	eventually(t, "the handlers run", func() bool { return r.defragments.Load() == maxHandlersRunningAfterReset })
	if n := c.usageNow().handlersRunningAfterReset; n != maxHandlersRunningAfterReset {
		t.Errorf("%d handlers are counted", n)
	}
	close(r.release)
	if heard := w.readReply(); heard != ":status=200 data:7 grpc-status=0" {
		t.Errorf("the next call: %s", heard)
	}
	eventually(t, "nothing is counted any more", func() bool {
		u := c.usageNow()
		return u.handlersRunningAfterReset == 0 && u.requestBytes == 0
	})
}

// A call ends at its deadline even if its request is incomplete, or if it may not start yet.
func TestDeadlineBeforeCallBegins(t *testing.T) {
	r := start(t, "transport")
	w := dialRaw(t, r.addr)
	w.headers(1, false, "grpc-timeout", "50m")
	if heard := w.readReply(); heard != ":status=200 grpc-status=4" {
		t.Errorf("without a request: %s", heard)
	}
	w.readReply() // read the RST_STREAM frame for the incomplete request
	for i := range uint32(maxHandlersRunningAfterReset) {
		w.headers(2*i+3, false, ":path", pb.Maintenance_Defragment_FullMethodName)
		w.must(w.WriteData(2*i+3, true, emptyMessage))
		w.must(w.WriteRSTStream(2*i+3, http2.ErrCodeCancel))
	}
	w.headers(1001, false, "grpc-timeout", "50m")
	w.must(w.WriteData(1001, true, emptyMessage))
	if heard := w.readReply(); heard != ":status=200 grpc-status=4" {
		t.Errorf("while others run on: %s", heard)
	}
	close(r.release)
}

// The number of incomplete requests is limited even if the number of streams is not.
func TestIncompleteRequestLimit(t *testing.T) {
	r := startWith(t, func(o *Options) { o.MaxConcurrentStreams = 1 << 20 })
	w := dialRaw(t, r.addr)
	for i := range uint32(maxIncompleteRequests) {
		w.headers(2*i+1, false)
	}
	w.headers(2*maxIncompleteRequests+1, false)
	if heard := w.readReply(); heard != "reset:REFUSED_STREAM" {
		t.Errorf("one too many: %s", heard)
	}
	w.must(w.WriteData(1, true, emptyMessage))
	if heard := w.readReply(); heard != ":status=200 data:7 grpc-status=0" {
		t.Errorf("the first: %s", heard)
	}
	w.headers(2*maxIncompleteRequests+3, false)
	w.must(w.WriteData(2*maxIncompleteRequests+3, true, emptyMessage))
	if heard := w.readReply(); heard != ":status=200 data:7 grpc-status=0" {
		t.Errorf("another in its place: %s", heard)
	}
}

// A request takes memory for the data that has arrived, not for the length that its prefix claims.
func TestRequestMemoryFollowsData(t *testing.T) {
	in := recvBuffer{}
	message := append(binary.BigEndian.AppendUint32([]byte{0}, 1<<20), make([]byte, 1<<20)...)
	sent := 0
	for _, n := range []int{6, 1, 100, 16 << 10, 100_000, 400_000} {
		if st := in.appendData(message[sent:sent+n], 2<<20); st != nil {
			t.Fatal(st)
		}
		if sent += n; in.sizeBytes() > 2*sent+messageOverheadBytes {
			t.Errorf("%d bytes of memory for %d received bytes", in.sizeBytes(), sent)
		}
	}
	if st := in.appendData(message[sent:], 2<<20); st != nil || len(in.messages) != 1 ||
		!bytes.Equal(in.messages[0].data, message[messagePrefixBytes:]) {
		t.Errorf("%d messages, %v", len(in.messages), st)
	}
}

// Incomplete requests of more than maxConnRequestBytes are refused so that clients may retry them.
func TestRequestBytes(t *testing.T) {
	r := startWith(t, func(o *Options) { o.MaxConcurrentStreams = 1 << 20 })
	w := dialRaw(t, r.addr)
	heard := make(chan string, 1)
	go func() { heard <- w.readReply() }()
	part := make([]byte, initialMaxFrameBytes)
	copy(part, binary.BigEndian.AppendUint32([]byte{0}, maxReceiveBytes))
	sent := 0
	for id := uint32(1); len(heard) == 0; id += 2 {
		w.headers(id, false)
		for range streamRecvWindowBytes / initialMaxFrameBytes { // fill the initial window
			w.must(w.WriteData(id, false, part))
			sent += len(part)
		}
	}
	if got := <-heard; got != "reset:REFUSED_STREAM" || sent < maxConnRequestBytes/8 {
		t.Errorf("after %d bytes: %s", sent, got)
	}
	if used := r.onlyConn(t).usageNow().requestBytes; used > maxConnRequestBytes+maxReceiveBytes {
		t.Errorf("%d bytes are held", used)
	}
}

// Many large requests from one client are received in turn, and all are served.
func TestConcurrentLargeRequests(t *testing.T) {
	r := start(t, "transport")
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	value, failed := make([]byte, 2<<20), make(chan error, maxStreams)
	for range maxStreams {
		go func() {
			resp, err := pb.NewKVClient(r.conn).Put(ctx, &pb.PutRequest{Value: value})
			if err == nil && len(resp.PrevKv.Value) != len(value) {
				err = fmt.Errorf("%d bytes came back", len(resp.PrevKv.Value))
			}
			failed <- err
		}()
	}
	for range maxStreams {
		if err := <-failed; err != nil {
			t.Error(err)
		}
	}
	if u := r.onlyConn(t).usageNow(); u.requestBytes != 0 || u.unbudgetedResponseBytes != 0 ||
		u.largeWindowStreamCount != 0 {
		t.Errorf("at last, %+v", u)
	}
}

// Large requests wait while running handlers hold much memory.
func TestLargeRequestsWaitForHandlers(t *testing.T) {
	r := start(t, "transport")
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	request, failed := &pb.TxnRequest{Compare: []*pb.Compare{{Key: make([]byte, 2<<20)}}}, make(chan error, maxStreams)
	for range maxStreams {
		go func() {
			_, err := pb.NewKVClient(r.conn).Txn(ctx, request)
			failed <- err
		}()
	}
	c := r.onlyConn(t)
	eventually(t, "a request waits for the handlers", func() bool {
		u := c.usageNow()
		return len(u.streamsAwaitingWindowUpdate) > 0 && u.largeWindowStreamCount == 0
	})
	close(r.release)
	for range maxStreams {
		if err := <-failed; err != nil {
			t.Error(err)
		}
	}
	if u := c.usageNow(); u.requestBytes != 0 || u.fullyReceivedRequestBytes != 0 || u.largeWindowStreamCount != 0 {
		t.Errorf("at last, %+v", u)
	}
}

// unreadLimitBytes is Options.MaxUnbudgetedResponseBytes in the tests with large responses.
const unreadLimitBytes = 4 << 20

// No new RPC starts while the client leaves too many unbudgeted responses unread.
func TestUnreadResponseLimit(t *testing.T) {
	t.Run("read", func(t *testing.T) { testUnreadResponseLimit(t, false) })
	t.Run("cancelled", func(t *testing.T) { testUnreadResponseLimit(t, true) })
}

func testUnreadResponseLimit(t *testing.T, cancelled bool) {
	r := startWith(t, func(o *Options) { o.MaxUnbudgetedResponseBytes = unreadLimitBytes })
	w := dialRaw(t, r.addr)
	const size = 1 << 20
	large := request(t, &pb.PutRequest{Value: make([]byte, size)})
	const calls = 2 * unreadLimitBytes / size
	c := r.onlyConn(t)
	for i := range uint32(calls) {
		w.headers(2*i+1, false)
		w.send(2*i+1, large)
		eventually(t, "the call was answered or waits", func() bool { return c.blockedCalls() == int(i)+1 })
	}
	if u := c.usageNow(); len(u.streamsAwaitingAdmission) == 0 || u.unbudgetedResponseBytes > unreadLimitBytes+2*size {
		t.Errorf("%d bytes of answers are held", u.unbudgetedResponseBytes)
	}
	if cancelled {
		wait := len(c.usageNow().streamsAwaitingAdmission)
		for i := range uint32(3) {
			w.must(w.WriteRSTStream(2*i+1, http2.ErrCodeCancel))
		}
		eventually(t, "another call begins", func() bool { return len(c.usageNow().streamsAwaitingAdmission) < wait })
		return
	}
	w.must(w.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 2 * size}))
	w.must(w.WriteWindowUpdate(0, 2*calls*size))
	for answered := 0; answered < calls; {
		if heard := w.readReply(); strings.HasSuffix(heard, "grpc-status=0") {
			answered++
		} else {
			t.Fatalf("after %d answers: %s", answered, heard)
		}
	}
}

// A single large unread response does not block the client's other RPCs.
func TestLargeUnreadResponse(t *testing.T) {
	r := startWith(t, func(o *Options) { o.MaxRecvMessageBytes = 2 * unreadLimitBytes })
	w := dialRaw(t, r.addr)
	c := r.onlyConn(t)
	w.headers(1, false)
	w.send(1, request(t, &pb.PutRequest{Value: make([]byte, unreadLimitBytes*3/2)}))
	eventually(t, "the answer waits", func() bool { return c.unsentBytes() > unreadLimitBytes })
	w.must(w.WriteWindowUpdate(0, 1<<20))
	w.headers(3, false)
	w.must(w.WriteData(3, true, emptyMessage))
	for heard := ""; !strings.HasSuffix(heard, "grpc-status=0"); {
		if heard = w.readReply(); strings.Contains(heard, "end") {
			t.Fatal(heard)
		}
	}
	if c.unsentBytes() <= unreadLimitBytes {
		t.Error("the large answer is sent")
	}
}

// send sends the body of a request, and never opens the client's own window.
func (w *rawClient) send(id uint32, body []byte) {
	for credit := streamRecvWindowBytes; len(body) > 0; {
		n := min(len(body), initialMaxFrameBytes)
		for credit < n { // read until the server's window allows more
			f, err := w.ReadFrame()
			w.must(err)
			switch f := f.(type) {
			case *http2.WindowUpdateFrame:
				if f.StreamID == id {
					credit += int(f.Increment)
				}
			case *http2.HeadersFrame:
				_, err := w.decoder.DecodeFull(f.HeaderBlockFragment())
				w.must(err)
			}
		}
		w.must(w.WriteData(id, n == len(body), body[:n]))
		body, credit = body[n:], credit-n
	}
}

// A connection keeps little memory for header fields, even after large ones.
func TestHeaderCacheIsBounded(t *testing.T) {
	r := start(t, "transport")
	heap := func() uint64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	w := dialRaw(t, r.addr)
	call := func(id uint32, path, said string) {
		b := slices.Clone(w.fields(":path", path, "said", said))
		n := min(len(b), initialMaxFrameBytes)
		w.must(w.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: b[:n], EndHeaders: n == len(b)}))
		for b = b[n:]; len(b) > 0; b = b[n:] {
			n = min(len(b), initialMaxFrameBytes)
			w.must(w.WriteContinuation(id, n == len(b), b[:n]))
		}
		w.must(w.WriteData(id, true, emptyMessage))
		if heard := w.readReply(); !strings.Contains(heard, "grpc-status") {
			t.Fatalf("call %d: %s", id, heard)
		}
	}
	call(1, pb.KV_Put_FullMethodName, "")
	before := heap()
	id := uint32(3)
	for _, path := range []string{
		pb.KV_Put_FullMethodName, pb.KV_DeleteRange_FullMethodName, pb.Maintenance_Status_FullMethodName,
		pb.Maintenance_Hash_FullMethodName,
	} {
		for _, size := range []int{900_000, 7_000, 6_000, 100} {
			call(id, path, strings.Repeat(path[len(path)-1:], size))
			id += 2
		}
	}
	w.block, w.encoder = bytes.Buffer{}, nil // do not measure the client's memory
	if after := heap(); after > before+500_000 {
		t.Errorf("%d bytes more are held", after-before)
	}
}

// Many consecutive rejections are written out before the server stops reading at writeBufferHighWatermarkBytes.
func TestManyRefusalsInOnePacket(t *testing.T) {
	r := start(t, "transport")
	w := dialRaw(t, r.addr)
	path := "/" + strings.Repeat("%", maxRejectionMessageBytes) // the response escapes each as three bytes
	var packet bytes.Buffer
	framer, n := http2.NewFramer(&packet, nil), uint32(2*writeBufferHighWatermarkBytes/maxRejectionMessageBytes)
	for i := range n {
		w.must(framer.WriteHeaders(http2.HeadersFrameParam{
			StreamID: 2*i + 1, BlockFragment: w.fields(":path", path), EndHeaders: true, EndStream: true,
		}))
	}
	go func() { _, _ = w.nc.Write(packet.Bytes()) }() // an error shows up as missing responses below
	for i := range n {
		if heard := w.readReply(); heard != ":status=200 grpc-status=12" {
			t.Fatalf("answer %d: %s", i, heard)
		}
	}
}

// After GracefulStop, a new call is ignored, and its frames do no harm to older calls.
func TestLateCallIsCancelled(t *testing.T) {
	r := start(t, "transport")
	w := dialRaw(t, r.addr)
	w.headers(1, false)
	c := r.onlyConn(t)
	eventually(t, "the call is here", func() bool { return c.usageNow().incompleteRequestCount == 1 })
	go r.GracefulStop()
	for {
		f, err := w.ReadFrame()
		w.must(err)
		if p, ok := f.(*http2.PingFrame); ok {
			w.must(w.WritePing(true, p.Data))
		}
		if a, ok := f.(*http2.GoAwayFrame); ok && a.LastStreamID == 1 {
			break
		}
	}
	w.headers(3, false)
	w.must(w.WriteData(3, false, emptyMessage))
	w.must(w.WriteWindowUpdate(3, 10))
	w.must(w.WriteRSTStream(3, http2.ErrCodeCancel))
	w.must(w.WriteData(1, true, emptyMessage))
	if heard := w.readReply(); heard != ":status=200 data:7 grpc-status=0" {
		t.Errorf("the first call: %s", heard)
	}
}

// A silent client stays connected as long as it answers pings.
func TestServerPings(t *testing.T) {
	r := startWith(t, func(o *Options) {
		o.Keepalive = keepalive.ServerParameters{Time: 100 * time.Millisecond, Timeout: time.Second}
	})
	w := dialRaw(t, r.addr)
	next := func() (pinged bool, err error) {
		for {
			f, err := w.ReadFrame()
			if p, ok := f.(*http2.PingFrame); ok && !p.IsAck() {
				return true, w.WritePing(true, p.Data)
			}
			if err != nil {
				return false, err
			}
		}
	}
	for i := range 3 { // The pings are one Timeout apart, so three of them outlast it.
		if _, err := next(); err != nil {
			t.Fatalf("ping %d: %v", i, err)
		}
	}
	for { // answer no further pings, until the server hangs up
		if _, err := w.ReadFrame(); err != nil {
			return
		}
	}
}

// secure makes the server treat a plain connection as one with TLS.
type secure struct {
	credentials.TransportCredentials
}

func (secure) ServerHandshake(nc net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nc, credentials.TLSInfo{}, nil
}

// As in etcd, a client that pings too often is disconnected, except over TLS.
func TestClientPings(t *testing.T) {
	for want, c := range map[string]credentials.TransportCredentials{
		"away:ENHANCE_YOUR_CALM":           insecure.NewCredentials(),
		":status=200 data:7 grpc-status=0": secure{insecure.NewCredentials()},
	} {
		r := startWith(t, func(o *Options) { o.Credentials = c })
		w := dialRaw(t, r.addr)
		for range 2 * maxPingStrikes {
			w.must(w.WritePing(false, [8]byte{}))
		}
		w.headers(1, false)
		_ = w.WriteData(1, true, emptyMessage) // the server may already have closed the connection
		if heard := w.readReply(); heard != want {
			t.Errorf("got %s, want %s", heard, want)
		}
	}
}

// A status message is percent-encoded, and is omitted if it exceeds the client's header size limit.
func TestStatusFitsClient(t *testing.T) {
	f := headerEncoder{}
	f.init()
	h := &requestHeader{responseContentType: grpcContentType}
	f.encodeTrailers(0, h, status.New(codes.Unknown, strings.Repeat("x", 1000)), nil)
	whole := f.headerListBytes
	f.maxHeaderListBytes = 200
	f.encodeTrailers(0, h, status.New(codes.Unknown, strings.Repeat("x", 1000)), nil)
	if whole < 1000 || f.headerListBytes > f.maxHeaderListBytes || f.headerListBytes == 0 {
		t.Errorf("%d bytes, and %d where %d are taken", whole, f.headerListBytes, f.maxHeaderListBytes)
	}
	if got := encodeStatusMessage("50% ü \xff\n"); got != "50%25 %C3%BC %EF%BF%BD%0A" {
		t.Errorf("got %s", got)
	}
}
