package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"time"
)

// errReadDeadlineMissed means that data from a peer was read only after the read deadline, for example because this
// process was suspended. The peer has given up on the connection by then, so the remaining data is stale.
var errReadDeadlineMissed = errors.New("peer: data arrived after the read deadline, so the connection is stale")

// deadlineReader reads from a peer's Raft connection, and fails if the peer is silent for too long. A live
// peer always sends at least keepalives. The deadline is extended whenever bytes arrive, so a large message
// may take a long time on a slow link.
type deadlineReader struct {
	conn       net.Conn
	connReader io.Reader // reads from conn
	// lastReadAt is when the last read returned, and readDeadline is the current read deadline.
	lastReadAt, readDeadline time.Time
}

func newDeadlineReader(conn net.Conn, r io.Reader) *deadlineReader {
	return &deadlineReader{conn: conn, connReader: r, lastReadAt: time.Now()}
}

// Read implements io.Reader.
func (f *deadlineReader) Read(b []byte) (int, error) {
	// Extend the read deadline only occasionally, because setting it costs as much as reading a small
	// message. Compute it from the time of the last read rather than from now, so that it also expires if the
	// process was suspended between two reads.
	if f.readDeadline.Sub(f.lastReadAt) < keepaliveTimeout {
		f.readDeadline = f.lastReadAt.Add(keepaliveTimeout + keepaliveInterval)
		if err := f.conn.SetReadDeadline(f.readDeadline); err != nil {
			return 0, err
		}
	}
	n, err := f.connReader.Read(b)
	f.lastReadAt = time.Now()
	if err == nil && f.isExpired() {
		return 0, errReadDeadlineMissed
	}
	return n, err
}

// isExpired reports whether the read deadline has passed. A read can succeed even then, because its bytes may
// have been waiting in a buffer while this process was suspended.
func (f *deadlineReader) isExpired() bool { return time.Now().After(f.readDeadline) }

// writeChunkBytes is the chunk size for writes to a peer. Each chunk must be written within writeTimeout.
const writeChunkBytes = 256 << 10

// writeChunked writes all of b. It fails if a chunk is not written within writeTimeout, or if the context is
// done.
func writeChunked(ctx context.Context, conn net.Conn, b []byte) (written int, err error) {
	for {
		if err := ctx.Err(); err != nil {
			return written, err
		}
		if err := conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
			return written, err
		}
		n, err := conn.Write(b[:min(len(b), writeChunkBytes)])
		written += n
		if b = b[n:]; err != nil || len(b) == 0 {
			return written, err
		}
	}
}
