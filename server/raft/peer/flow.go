package peer

import (
	"context"
	"errors"
	"io"
	"net"
	"time"
)

// errLate: the bytes were read long after the deadline, since this process was stopped for a
// while, for example. The peer has given up the connection, and what is left in it is old.
var errLate = errors.New("peer: the connection was not read for too long")

// flow reads a connection on which something arrives all the time, at least keepalives. A
// large message may take long on a slow link, as long as its bytes keep coming.
type flow struct {
	conn net.Conn
	r    io.Reader // reads conn
	// last is when something was read, and deadline when the next read has to end.
	last, deadline time.Time
}

func newFlow(conn net.Conn, r io.Reader) *flow { return &flow{conn: conn, r: r, last: time.Now()} }

// Read implements io.Reader.
func (f *flow) Read(b []byte) (int, error) {
	// The deadline moves in steps, since each move costs as much as a small message. It counts
	// from the last read, so that a stop of the process between two reads is noticed, too.
	if f.deadline.Sub(f.last) < keepaliveTimeout {
		f.deadline = f.last.Add(keepaliveTimeout + keepaliveInterval)
		if err := f.conn.SetReadDeadline(f.deadline); err != nil {
			return 0, err
		}
	}
	n, err := f.r.Read(b)
	f.last = time.Now()
	if err == nil && f.isLate() {
		return 0, errLate
	}
	return n, err
}

// isLate tells whether the deadline is over. Bytes that were read before it may have waited in a
// buffer while the process was stopped.
func (f *flow) isLate() bool { return time.Now().After(f.deadline) }

// writePiece is how much has to leave within writeTimeout.
const writePiece = 256 << 10

// write writes all of b. It fails once a piece of it does not leave in time, or the context ends.
func write(ctx context.Context, conn net.Conn, b []byte) (written int, err error) {
	for {
		if err := ctx.Err(); err != nil {
			return written, err
		}
		if err := conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
			return written, err
		}
		n, err := conn.Write(b[:min(len(b), writePiece)])
		written += n
		if b = b[n:]; err != nil || len(b) == 0 {
			return written, err
		}
	}
}
