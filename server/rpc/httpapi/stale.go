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
	if errors.Is(err, access.ErrStale) {
		w.Header().Set("Connection", "close")
	}
	st := status.Convert(err)
	http.Error(w, st.Message(), runtime.HTTPStatusFromCode(st.Code()))
}

// certCheckingWriter aborts a response once the keyspace no longer trusts the client's certificate.
type checkedWriter struct {
	http.ResponseWriter
	check  func() error       // fails once the client is no longer trusted
	cancel context.CancelFunc // cancels the request
	begun  bool
}

var errEnded = errors.New("response aborted: the client certificate is no longer trusted")

// Write implements http.ResponseWriter.
func (w *checkedWriter) Write(b []byte) (int, error) {
	if w.check() != nil {
		if !w.begun {
			WriteError(w.ResponseWriter, access.ErrStale)
		}
		w.begun = true
		w.cancel()
		return 0, errEnded
	}
	w.begun = true
	return w.ResponseWriter.Write(b)
}

// Flush implements http.Flusher.
func (w *checkedWriter) Flush() {
	if f, ok := w.ResponseWriter.(http.Flusher); ok {
		w.begun = true
		f.Flush()
	}
}
