package httpapi

import (
	"context"
	"errors"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/access"
)

// WriteError writes a gRPC status error as an HTTP response. It closes the connection if the client has to
// reconnect.
func WriteError(w http.ResponseWriter, err error) {
	if errors.Is(err, access.ErrReconnect) {
		w.Header().Set("Connection", "close")
	}
	st := status.Convert(err)
	http.Error(w, st.Message(), runtime.HTTPStatusFromCode(st.Code()))
}

// certCheckingWriter aborts a response once the keyspace no longer trusts the client's certificate.
type certCheckingWriter struct {
	http.ResponseWriter
	check   func() error       // fails once the client is no longer trusted
	cancel  context.CancelFunc // cancels the request
	started bool
}

var errResponseAborted = errors.New("response aborted: the client certificate is no longer trusted")

// Write implements http.ResponseWriter.
func (w *certCheckingWriter) Write(b []byte) (int, error) {
	if w.check() != nil {
		if !w.started {
			WriteError(w.ResponseWriter, access.ErrReconnect)
		}
		w.started = true
		w.cancel()
		return 0, errResponseAborted
	}
	w.started = true
	return w.ResponseWriter.Write(b)
}

// Flush implements http.Flusher.
func (w *certCheckingWriter) Flush() {
	if f, ok := w.ResponseWriter.(http.Flusher); ok {
		w.started = true
		f.Flush()
	}
}
