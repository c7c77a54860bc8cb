package grpcserver

import (
	"bytes"
	"encoding/binary"
	"net"
	"strings"
	"testing"

	"github.com/soheilhy/cmux"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"google.golang.org/protobuf/proto"
)

// newSocket finds the socket of a connection behind the listeners that a member uses.
func TestSocketOfAcceptedConnections(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := cmux.New(LimitListener(l, NewConnLimit(1, func() {})))
	all, done := m.Match(cmux.Any()), make(chan error, 1)
	go func() { done <- m.Serve() }()
	t.Cleanup(func() {
		m.Close()
		_ = l.Close()
		<-done
	})
	accepted := make(chan net.Conn)
	go func() {
		for c, err := all.Accept(); err == nil; c, err = all.Accept() {
			accepted <- c
		}
	}()
	for range 2 {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
	}
	first := <-accepted
	if newSocket(first, nil) == nil {
		t.Error("the socket is hidden")
	}
	select {
	case <-accepted:
		t.Error("there are two connections, and one is allowed")
	default:
	}
	_ = first.Close()
	_ = (<-accepted).Close()
}

// A closed socket reports no bytes, even if it has read and written some before.
func TestClosedSocket(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	s := newSocket(accepted, func() error { return nil })
	b := []byte("hello")
	if n, err := client.Write(b); n != len(b) || err != nil {
		t.Fatal(n, err)
	}
	if n, err := s.Read(b); n != len(b) || err != nil {
		t.Errorf("read %d bytes: %v", n, err)
	}
	if n, err := s.write(b); n != len(b) || err != nil {
		t.Errorf("wrote %d bytes: %v", n, err)
	}
	_ = accepted.Close()
	if n, err := s.Read(b); n != 0 || err == nil {
		t.Errorf("read %d bytes after the end: %v", n, err)
	}
	if n, err := s.write(b); n != 0 || err == nil {
		t.Errorf("wrote %d bytes after the end: %v", n, err)
	}
}

// watchRaw opens a stream with the largest windows, and waits until its handler is in RecvMsg.
func watchRaw(t *testing.T, addr string, e echo) *rawClient {
	w := dialRaw(t, addr, http2.Setting{ID: http2.SettingInitialWindowSize, Val: maxWindowBytes})
	w.must(w.WriteWindowUpdate(0, maxWindowBytes-initialWindowBytes))
	w.headers(1, false, ":path", pb.Watch_Watch_FullMethodName)
	for e.servedInline.Load() == 0 { // until then, the handler has answered every request
		w.must(w.WriteData(1, false, watchRequest(t, "brief")))
		w.nextData()
	}
	return w
}

func watchRequest(t *testing.T, key string) []byte {
	b, err := proto.Marshal(&pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(b))), b...)
}

// nextData returns the data of the next DATA frame.
func (w *rawClient) nextData() []byte {
	w.t.Helper()
	for {
		f, err := w.ReadFrame()
		w.must(err)
		if d, ok := f.(*http2.DataFrame); ok {
			return d.Data()
		}
	}
}

// A client that half-closes the connection after its request still gets the response.
func TestResponseAfterClientHalfClose(t *testing.T) {
	r := start(t, "transport")
	w := watchRaw(t, r.addr, r.echo)
	w.must(w.WriteData(1, false, watchRequest(t, "brief and last")))
	w.must(w.nc.(*net.TCPConn).CloseWrite())
	if b := w.nextData(); !bytes.HasSuffix(b, []byte("brief and last")) {
		t.Errorf("the answer is %q", b)
	}
}

// smallBuffers accepts connections with small send buffers.
type smallBuffers struct{ net.Listener }

func (l smallBuffers) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return c, c.(*net.TCPConn).SetWriteBuffer(4 << 10)
}

// The server keeps reading from a client that sends all its requests before it reads any response.
func TestClientSendsBeforeItReads(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s, e, done := NewServer(options()), newEcho(), make(chan error, 1)
	registerEcho(s, e)
	go func() { done <- s.Serve(smallBuffers{l}) }()
	t.Cleanup(func() {
		s.Stop()
		<-done
	})
	w := watchRaw(t, l.Addr().String(), e)
	w.must(w.nc.(*net.TCPConn).SetReadBuffer(4 << 10))
	const requests = 6 // this many requests fit into the stream's flow control window
	key := "brief" + strings.Repeat("x", 10_000)
	for range requests {
		w.must(w.WriteData(1, false, watchRequest(t, key)))
	}
	for got := 0; got < requests*len(key); {
		got += len(w.nextData())
	}
}
