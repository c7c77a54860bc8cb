package httpapi

import (
	"net/http"
	"slices"
	"time"
)

const (
	// sendTimeout is how long a client may stop reading a response before its connection is closed. The
	// response pins memory that others need.
	sendTimeout = time.Minute
	// writeChunkBytes is how much of a response is written before the write deadline is renewed.
	writeChunkBytes = 64 << 10
)

// deadlineWriter writes an HTTP/1 response in chunks, each with its own write deadline. For HTTP/2,
// grpcserver enforces the same timeout.
type deadlineWriter struct {
	http.ResponseWriter
	responseController *http.ResponseController
	chunkWriteTimeout  time.Duration
}

func newDeadlineWriter(w http.ResponseWriter, limit time.Duration) *deadlineWriter {
	return &deadlineWriter{ResponseWriter: w, responseController: http.NewResponseController(w), chunkWriteTimeout: limit}
}

// Write implements http.ResponseWriter.
func (w *deadlineWriter) Write(b []byte) (n int, err error) {
	if len(b) == 0 {
		return w.ResponseWriter.Write(b)
	}
	for chunk := range slices.Chunk(b, writeChunkBytes) {
		// The error is ignored: SetWriteDeadline is not supported for HTTP/2, where grpcserver enforces the
		// timeout.
		_ = w.responseController.SetWriteDeadline(time.Now().Add(w.chunkWriteTimeout))
		k, err := w.ResponseWriter.Write(chunk)
		if n += k; err != nil {
			return n, err
		}
	}
	return n, nil
}

// Flush implements http.Flusher. It ignores errors, because the next Write then fails too.
func (w *deadlineWriter) Flush() { _ = w.responseController.Flush() }

// clearDeadline removes the write deadline so that the connection can serve its next request.
func (w *deadlineWriter) clearDeadline() { _ = w.responseController.SetWriteDeadline(time.Time{}) }
