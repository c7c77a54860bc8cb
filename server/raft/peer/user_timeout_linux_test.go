package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sys/unix"
	"google.golang.org/protobuf/proto"
)

// A receiver may take a long time to store a snapshot that it has read. The sender waits for that, but not
// for a receiver whose machine has lost power.
func TestReceiverIsSilentAfterTheLastByte(t *testing.T) {
	t.Parallel()
	const silence = 2 * time.Second
	for name, vanishes := range map[string]bool{"stores for long": false, "vanishes": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if vanishes {
				skipWithoutSocketFilters(t)
			}
			url := serveSnapshots(t, func(conn net.Conn, ended <-chan struct{}) {
				if vanishes {
					blackhole(t, conn)
					<-ended
					return
				}
				time.Sleep(3 * silence) // simulate a receiver that is slowly writing to its disk
			})
			a := newTestMember(t, 1, 7)
			a.httpClient = &http.Client{Transport: Dialer{}.newHTTPTransport(Dialer{}.newStallDetectingDialFunc(silence))}
			a.SetPeers(map[uint64][]string{2: {url}})
			ctx, cancel := context.WithTimeout(t.Context(), 10*silence)
			defer cancel()
			m := &raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: proto.Uint64(1), To: proto.Uint64(2)}
			err := a.SendSnapshot(ctx, m, func(w io.Writer) error { _, err := io.WriteString(w, "state"); return err })
			if failed := err != nil; failed != vanishes || ctx.Err() != nil {
				t.Errorf("the snapshot ends with %v", err)
			}
		})
	}
}

type connKey struct{}

// serveSnapshots serves a member that only reads snapshots, and then calls store. It returns the
// member's URL. ended is closed at the end of the test.
func serveSnapshots(t *testing.T, store func(conn net.Conn, ended <-chan struct{})) (url string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended, done := make(chan struct{}), make(chan struct{})
	mux := http.NewServeMux()
	mux.HandleFunc(pathSnapshot, func(_ http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			t.Errorf("read the snapshot: %v", err)
		}
		store(r.Context().Value(connKey{}).(net.Conn), ended)
	})
	s := &http.Server{Handler: mux, ReadHeaderTimeout: time.Second, ConnContext: func(ctx context.Context, c net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, c)
	}}
	go func() { defer close(done); _ = s.Serve(l) }()
	t.Cleanup(func() { close(ended); _ = s.Close(); <-done })
	return "http://" + l.Addr().String()
}

// blackhole makes the kernel drop all incoming packets of a connection, so that it acknowledges nothing.
func blackhole(t *testing.T, conn net.Conn) {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Error(err)
		return
	}
	cerr := raw.Control(func(fd uintptr) { err = dropAllPackets(int(fd)) })
	if cerr != nil || err != nil {
		t.Errorf("drop what arrives: %v, %v", cerr, err)
	}
}

// skipWithoutSocketFilters skips the test if the kernel does not let this user attach a filter to a
// TCP socket.
func skipWithoutSocketFilters(t *testing.T) {
	t.Helper()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Close(fd) }()
	if err := dropAllPackets(fd); errors.Is(err, unix.EPERM) {
		t.Skipf("attaching a filter to a TCP socket needs privileges on this kernel: %v", err)
	}
}

func dropAllPackets(fd int) error {
	filter := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: 0}}
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &filter)
}
