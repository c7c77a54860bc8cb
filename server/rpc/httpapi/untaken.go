package httpapi

import (
	"net/http"
	"slices"
	"time"
)

const (
	// sendTimeout is how long a client may stop reading a response before its connection is closed. The
	// response pins memory that others need.
	untakenTime = time.Minute
	// writeChunkBytes is the amount written under one deadline.
	pieceBytes = 64 << 10
)

// deadlineWriter writes an HTTP/1 response in chunks, each with its own write deadline. For HTTP/2,
// grpcserver enforces the same timeout.
type timedWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	limit   time.Duration
}

func newTimedWriter(w http.ResponseWriter, limit time.Duration) *timedWriter {
	return &timedWriter{ResponseWriter: w, control: http.NewResponseController(w), limit: limit}
}

// Write implements http.ResponseWriter.
func (w *timedWriter) Write(b []byte) (n int, err error) {
	if len(b) == 0 {
		return w.ResponseWriter.Write(b)
	}
	for piece := range slices.Chunk(b, pieceBytes) {
		_ = w.control.SetWriteDeadline(time.Now().Add(w.limit)) // unsupported over HTTP/2, where it is not needed
		k, err := w.ResponseWriter.Write(piece)
		if n += k; err != nil {
			return n, err
		}
	}
	return n, nil
}

// Flush implements http.Flusher.
func (w *timedWriter) Flush() { _ = w.control.Flush() } // on failure, the next Write fails too

// clearDeadline removes the write deadline so that the connection can serve its next request.
func (w *timedWriter) end() { _ = w.control.SetWriteDeadline(time.Time{}) }
