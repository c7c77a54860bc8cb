package peer

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/state"
)

// A snapshot is sent as the body of an HTTP request. The body starts with a header that holds the snapshot's
// MsgSnap:
//
//	length 8 hexadecimal digits | CRC32C 8 hexadecimal digits | raftpb.Message

// SendSnapshot sends a snapshot of the first Raft group (state.FirstGroup) to a peer.
func (t *Transport) SendSnapshot(ctx context.Context, m *raftpb.Message, write func(io.Writer) error) error {
	return t.ForGroup(state.FirstGroup).SendSnapshot(ctx, m, write)
}

func (g GroupTransport) sendSnapshot(ctx context.Context, m *raftpb.Message, write func(io.Writer) error) error {
	header, err := appendSnapshotHeader(nil, m)
	if err != nil {
		return err
	}
	pr, pw := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, err := pw.Write(header)
		if err == nil {
			err = write(pw)
		}
		pw.CloseWithError(err) // the reader gets io.EOF if err is nil
	}()
	_, err = g.postToPeer(ctx, m.GetTo(), pathSnapshot, pr)
	pr.CloseWithError(errors.New("peer: the snapshot request has finished"))
	<-done
	return err
}

func (t *Transport) handleSnapshot(w http.ResponseWriter, r *http.Request, from uint64) {
	group := t.groupHandler(w, r)
	if group == nil {
		return
	}
	finished := t.cfg.Observer.ForPeer(from).SnapshotReceiveStarted()
	body := &stallTimeoutReader{body: r.Body, responseController: http.NewResponseController(w)}
	m, err := readSnapshotHeader(body)
	defer func() { finished(err) }()
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if err = group.ReceiveSnapshot(r.Context(), m, body); err != nil {
		t.cfg.Logger.Warn("failed to receive a snapshot", "peer", fmt.Sprintf("%x", from), "error", err)
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}

func appendSnapshotHeader(b []byte, m *raftpb.Message) ([]byte, error) {
	message, err := proto.Marshal(m)
	if err != nil {
		return b, fmt.Errorf("encode snapshot message: %w", err)
	}
	b = fmt.Appendf(b, "%08x%08x", len(message), crc32.Checksum(message, crc32cTable))
	return append(b, message...), nil
}

func readSnapshotHeader(r io.Reader) (*raftpb.Message, error) {
	var h [16]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return nil, fmt.Errorf("%w: %w", errCorruptFrame, err)
	}
	n, err1 := strconv.ParseUint(string(h[:8]), 16, 32)
	sum, err2 := strconv.ParseUint(string(h[8:]), 16, 32)
	if err1 != nil || err2 != nil || n > maxSnapshotHeaderBytes {
		return nil, fmt.Errorf("%w: invalid snapshot header %q", errCorruptFrame, h)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, fmt.Errorf("%w: %w", errCorruptFrame, err)
	}
	if crc32.Checksum(b, crc32cTable) != uint32(sum) {
		return nil, fmt.Errorf("%w: checksum mismatch in the snapshot header", errCorruptFrame)
	}
	m := &raftpb.Message{}
	if err := proto.Unmarshal(b, m); err != nil || m.GetType() != raftpb.MsgSnap {
		return nil, fmt.Errorf("%w: the snapshot header does not contain a MsgSnap", errCorruptFrame)
	}
	return m, nil
}

// stallTimeoutReader fails if no data arrives for snapshotStallTimeout.
type stallTimeoutReader struct {
	body               io.Reader
	responseController *http.ResponseController
}

func (r *stallTimeoutReader) Read(b []byte) (int, error) {
	if err := r.responseController.SetReadDeadline(time.Now().Add(snapshotStallTimeout)); err != nil {
		return 0, err
	}
	return r.body.Read(b)
}

// stallTimeoutConn fails a write that makes no progress for snapshotStallTimeout.
type stallTimeoutConn struct{ net.Conn }

func (c stallTimeoutConn) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(snapshotStallTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}
