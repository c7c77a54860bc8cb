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

	"metastore.io/metastore/server/sys/tick"
)

// RegisterRoutes registers the handlers of the peer protocol on the mux that serves the peer URLs.
func (t *Transport) RegisterRoutes(mux *http.ServeMux) {
	mux.HandleFunc("POST "+pathRaftStream, t.withPeerValidation(t.handleStream))
	mux.HandleFunc("POST "+pathSnapshot, t.withPeerValidation(t.handleSnapshot))
	mux.HandleFunc("POST "+pathPeerCall+"{kind...}", t.withPeerValidation(t.handleCall))
}

// withPeerValidation wraps a handler, and rejects requests that are not from a member of this cluster or not
// addressed to this member.
func (t *Transport) withPeerValidation(next func(http.ResponseWriter, *http.Request, uint64)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		cluster, err1 := strconv.ParseUint(r.Header.Get(headerClusterID), 16, 64)
		from, err2 := strconv.ParseUint(r.Header.Get(headerFromMemberID), 16, 64)
		to, err3 := strconv.ParseUint(r.Header.Get(headerToMemberID), 16, 64)
		urls := strings.FieldsFunc(r.Header.Get(headerPeerURLs), func(c rune) bool { return c == ',' })
		switch {
		case errors.Join(err1, err2, err3) != nil:
			http.Error(w, "the X-Metastore-Cluster, X-Metastore-From and X-Metastore-To headers must be hexadecimal IDs",
				http.StatusBadRequest)
		case cluster != t.cfg.ClusterID:
			t.reportOtherCluster(OtherClusterRequest{ClusterID: cluster, From: from, To: to, PeerURLs: urls})
			message := fmt.Sprintf("this is cluster %x, not %x", t.cfg.ClusterID, cluster)
			if HaveSameBootstrapConfig(cluster, t.cfg.ClusterID) {
				message += ": the members were restored from different data, or only one of them was restored"
			}
			http.Error(w, message, http.StatusPreconditionFailed)
		case to != t.cfg.ID:
			http.Error(w, fmt.Sprintf("this is member %x, not %x", t.cfg.ID, to), http.StatusPreconditionFailed)
		case t.cfg.Handler.ShouldRejectRemovedMember(from):
			http.Error(w, fmt.Sprintf("member %x was removed", from), http.StatusGone)
		case RejectIfVersionTooOld(w, r, t.cfg.Handler.FeatureLevel()):
			// The sender was rejected as too old for the cluster's feature level. The real cause may be that
			// this member lost its data and bootstrapped a new cluster at the latest level. Report the sender
			// to the handler so that it can detect this, even if the sender's version sends no peer URLs.
			t.cfg.Handler.RecordPeerURLs(from, urls)
		default:
			if len(urls) > 0 {
				t.cfg.Handler.RecordPeerURLs(from, urls)
			}
			next(w, r, from)
		}
	}
}

func (t *Transport) handleStream(w http.ResponseWriter, r *http.Request, from uint64) {
	if !strings.EqualFold(r.Header.Get("Upgrade"), httpUpgradeProtocol) {
		http.Error(w, "an upgrade to "+httpUpgradeProtocol+" is expected", http.StatusBadRequest)
		return
	}
	if millis, _ := strconv.Atoi(r.Header.Get(headerElectionTimeout)); millis > 0 && t.cfg.OnElectionTimeout != nil {
		t.cfg.OnElectionTimeout(from, time.Duration(millis)*time.Millisecond)
	}
	h, ok := w.(http.Hijacker)
	if !ok {
		http.Error(w, "this connection cannot be upgraded", http.StatusBadRequest)
		return
	}
	conn, rw, err := h.Hijack()
	if err != nil {
		t.cfg.Logger.Warn("failed to accept a connection from a peer", "peer", fmt.Sprintf("%x", from), "error", err)
		return
	}
	if !t.trackInboundConn(conn, from) {
		_ = conn.Close() // the transport has been closed, so the connection is not needed
		return
	}
	defer t.inboundStreamWG.Done()
	_, err = conn.Write([]byte("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: " + httpUpgradeProtocol + "\r\n\r\n"))
	if err == nil {
		err = t.receiveMessages(conn, rw.Reader, from)
	}
	if !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
		t.cfg.Logger.Debug("a connection from a peer was closed", "peer", fmt.Sprintf("%x", from), "error", err)
	}
	t.closeInboundConn(conn, from)
}

func (t *Transport) trackInboundConn(conn net.Conn, from uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return false
	}
	t.peerIDByInboundConn[conn] = from
	t.inboundStreamWG.Add(1)
	return true
}

// closeInboundConn closes a connection from a peer, and checks whether the peer's process has exited.
func (t *Transport) closeInboundConn(conn net.Conn, from uint64) {
	_ = conn.Close() // ignore the error, since the connection may already be closed
	t.mu.Lock()
	delete(t.peerIDByInboundConn, conn)
	t.mu.Unlock()
	t.checkPeerExited(from)
}

// readBufferBytes is the size of the read buffer of an inbound connection.
const readBufferBytes = 64 << 10

// receiveMessages passes incoming messages to the handler until the connection fails, and sends keepalives in the
// meantime.
func (t *Transport) receiveMessages(conn net.Conn, r *bufio.Reader, from uint64) error {
	stop := make(chan struct{})
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		sendKeepalives(conn, stop)
	}()
	defer func() { close(stop); <-stopped }()
	stream := newDeadlineReader(conn, r)
	observer := t.cfg.Observer.ForPeer(from)
	counted := &countingReader{source: bufio.NewReaderSize(stream, readBufferBytes)}
	frames := frameReader{source: counted, onProgress: func() { t.cfg.Handler.HandlePartialMessage(from) }}
	for {
		group, m, err := frames.readMessage()
		observer.ObserveReceive(counted.bytesRead, ignoreConnClosedError(err))
		counted.bytesRead = 0
		if err != nil {
			return err
		}
		if stream.isExpired() {
			return errReadDeadlineMissed
		}
		if t.cfg.Handler.ShouldRejectRemovedMember(from) {
			return ErrRemoved // the peer learns of its removal when it tries to reconnect
		}
		if m == nil {
			continue
		}
		// Messages for a group that this member has not opened yet are dropped. Raft resends them.
		if g := t.cfg.Handler.GroupHandler(group); g != nil {
			g.ReceiveMessage(m)
		}
	}
}

// ignoreConnClosedError returns nil if err only means that either side closed the connection.
func ignoreConnClosedError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

func sendKeepalives(conn net.Conn, stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-tick.Next(keepaliveInterval):
			if conn.SetWriteDeadline(time.Now().Add(writeTimeout)) != nil {
				return
			}
			if _, err := conn.Write([]byte{1}); err != nil {
				_ = conn.Close() // closing the connection also stops receiveMessages
				return
			}
		}
	}
}

func (t *Transport) handleCall(w http.ResponseWriter, r *http.Request, _ uint64) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxPeerCallBodyBytes))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	group := t.groupHandler(w, r)
	if group == nil {
		return
	}
	response, err := group.ServeCall(r.Context(), r.PathValue("kind"), body)
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_, _ = w.Write(response) // the write fails only if the requesting member has disconnected
}
