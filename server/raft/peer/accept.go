package peer

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// RegisterRoutes registers the handlers of the peer protocol on the mux that serves the peer URLs.
func (t *Transport) Routes(mux *http.ServeMux) {
	mux.HandleFunc("POST "+pathRaft, t.checked(t.acceptStream))
	mux.HandleFunc("POST "+pathSnapshot, t.checked(t.acceptSnapshot))
	mux.HandleFunc("POST "+pathCall+"{kind...}", t.checked(t.acceptCall))
}

// validatePeer wraps a handler, and rejects requests that are not from a member of this cluster or not
// addressed to this member.
func (t *Transport) checked(next func(http.ResponseWriter, *http.Request, uint64)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		cluster, err1 := strconv.ParseUint(r.Header.Get(headerCluster), 16, 64)
		from, err2 := strconv.ParseUint(r.Header.Get(headerFrom), 16, 64)
		to, err3 := strconv.ParseUint(r.Header.Get(headerTo), 16, 64)
		switch {
		case errors.Join(err1, err2, err3) != nil:
			http.Error(w, "the cluster, from and to headers must be hexadecimal IDs", http.StatusBadRequest)
		case cluster != t.c.ClusterID && SameBootstrap(cluster, t.c.ClusterID):
			if urls := r.Header.Get(headerURLs); urls != "" && to == t.c.ID && t.c.OnOtherData != nil {
				t.c.OnOtherData(from, strings.Split(urls, ","))
			}
			http.Error(w, fmt.Sprintf("this is cluster %x, not %x: the members were restored from different data, or only one of them was restored",
				t.c.ClusterID, cluster), http.StatusPreconditionFailed)
		case cluster != t.c.ClusterID:
			http.Error(w, fmt.Sprintf("this is cluster %x, not %x", t.c.ClusterID, cluster), http.StatusPreconditionFailed)
		case to != t.c.ID:
			http.Error(w, fmt.Sprintf("this is member %x, not %x", t.c.ID, to), http.StatusPreconditionFailed)
		case t.c.Handler.Refuses(from):
			http.Error(w, fmt.Sprintf("member %x was removed", from), http.StatusGone)
		case RefusesOlder(w, r, t.c.Handler.Level()):
			// The fault may be with this member, if it lost its data and bootstrapped a new cluster at the
			// latest feature level. The handler can detect that from the request alone, even from the first
			// release, which sends no URLs.
			t.c.Handler.LearnURLs(from, strings.FieldsFunc(r.Header.Get(headerURLs), func(c rune) bool { return c == ',' }))
		default:
			if urls := r.Header.Get(headerURLs); urls != "" {
				t.c.Handler.LearnURLs(from, strings.Split(urls, ","))
			}
			next(w, r, from)
		}
	}
}

func (t *Transport) acceptStream(w http.ResponseWriter, r *http.Request, from uint64) {
	if !strings.EqualFold(r.Header.Get("Upgrade"), upgradeToken) {
		http.Error(w, "an upgrade to "+upgradeToken+" is expected", http.StatusBadRequest)
		return
	}
	h, ok := w.(http.Hijacker)
	if !ok {
		http.Error(w, "this connection cannot be upgraded", http.StatusBadRequest)
		return
	}
	conn, rw, err := h.Hijack()
	if err != nil {
		t.c.Logger.Warn("failed to accept a connection from a peer", "peer", fmt.Sprintf("%x", from), "error", err)
		return
	}
	if !t.adopt(conn, from) {
		_ = conn.Close() // the transport is closed
		return
	}
	defer t.streams.Done()
	_, err = conn.Write([]byte("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + upgradeToken + "\r\n\r\n"))
	if err == nil {
		err = t.receive(conn, rw.Reader, from)
	}
	if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		t.c.Logger.Debug("a connection from a peer was closed", "peer", fmt.Sprintf("%x", from), "error", err)
	}
	t.release(conn, from)
}

func (t *Transport) adopt(conn net.Conn, from uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.accepted[conn] = from
	t.streams.Add(1)
	return true
}

// closeInbound closes a connection from a peer, and checks whether the peer's process has exited.
func (t *Transport) release(conn net.Conn, from uint64) {
	_ = conn.Close() // it may already be closed
	t.mu.Lock()
	delete(t.accepted, conn)
	t.mu.Unlock()
	t.reportEnded(from)
}

// readBufferBytes is the size of the read buffer of an inbound connection.
const receiveBytes = 64 << 10

// receive passes incoming messages to the handler until the connection fails, and sends keepalives in the
// meantime.
func (t *Transport) receive(conn net.Conn, r *bufio.Reader, from uint64) error {
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		sendKeepalives(conn, stop)
	}()
	defer func() { close(stop); <-stopped }()
	flow := newFlow(conn, r)
	observer, counted := t.c.Observer.Peer(from), &countingReader{r: bufio.NewReaderSize(flow, receiveBytes)}
	frames := frameReader{r: counted, part: func() { t.c.Handler.Arriving(from) }}
	for {
		group, m, err := frames.next()
		observer.Received(counted.n, unlessEnded(err))
		counted.n = 0
		if err != nil {
			return err
		}
		if flow.isLate() {
			return errLate
		}
		if t.c.Handler.Refuses(from) {
			return ErrRemoved // the peer is notified when it reconnects
		}
		if m == nil {
			continue
		}
		if g := t.c.Handler.Group(group); g != nil { // messages for an unopened group are dropped; Raft resends them
			g.Receive(m)
		}
	}
}

// ignoreClosed returns nil if err only means that either side closed the connection.
func unlessEnded(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

func sendKeepalives(conn net.Conn, stop <-chan struct{}) {
	tick := time.NewTicker(keepaliveInterval)
	defer tick.Stop()
	for {
		select {
		case <-stop:
			return
		case <-tick.C:
			if conn.SetWriteDeadline(time.Now().Add(writeTimeout)) != nil {
				return
			}
			if _, err := conn.Write([]byte{1}); err != nil {
				_ = conn.Close() // this also stops the reader
				return
			}
		}
	}
}

func (t *Transport) acceptCall(w http.ResponseWriter, r *http.Request, _ uint64) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxCallBytes))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	group := t.groupOf(w, r)
	if group == nil {
		return
	}
	answer, err := group.Call(r.Context(), r.PathValue("kind"), body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_, _ = w.Write(answer) // a failure means that the caller has disconnected
}
