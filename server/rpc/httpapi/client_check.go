package httpapi

import (
	"context"
	"errors"
	"net/http"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/access"
)

// WriteGRPCError writes a gRPC status error as an HTTP response. It closes the connection if the client has to
// reconnect.
func WriteGRPCError(w http.ResponseWriter, err error) {
	if errors.Is(err, access.ErrReconnectRequired) {
		w.Header().Set("Connection", "close")
	}
	st := status.Convert(err)
	http.Error(w, st.Message(), runtime.HTTPStatusFromCode(st.Code()))
}

// certCheckingWriter aborts a response once the keyspace no longer trusts the client's certificate.
type certCheckingWriter struct {
	http.ResponseWriter
	checkClientCert func() error // returns an error once the client's certificate is no longer trusted
	cancelRequest   context.CancelFunc
	responseStarted bool
}

var errResponseAborted = errors.New("response aborted: the client certificate is no longer trusted")

// Write implements http.ResponseWriter.
func (w *certCheckingWriter) Write(b []byte) (int, error) {
	if w.checkClientCert() != nil {
		if !w.responseStarted {
			WriteGRPCError(w.ResponseWriter, access.ErrReconnectRequired)
		}
		w.responseStarted = true
		w.cancelRequest()
		return 0, errResponseAborted
	}
	w.responseStarted = true
	return w.ResponseWriter.Write(b)
}

// Flush implements http.Flusher.
func (w *certCheckingWriter) Flush() {
	if f, ok := w.ResponseWriter.(http.Flusher); ok {
		w.responseStarted = true
		f.Flush()
	}
}
