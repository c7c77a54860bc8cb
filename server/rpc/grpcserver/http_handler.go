package grpcserver

import (
	"errors"
	"maps"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
)

// maxBufferedBytes is how much of an HTTP response is buffered before its headers are sent. A response that
// fits gets a Content-Length.
const maxBufferedBytes = 4 << 10

// serveHTTP passes a request that is not gRPC to the HTTP handler.
func (x *stream) serveHTTP() {
	w := &httpResponseWriter{x: x, header: http.Header{}}
	defer func() {
		if p := recover(); p != nil {
			if err, ok := p.(error); !ok || !errors.Is(err, http.ErrAbortHandler) {
				x.c.s.httpLog.Printf("http2: panic serving %s: %v\n%s", w.path, p, debug.Stack())
			}
			x.resetAfterPanic()
		}
	}()
	r, err := x.newHTTPRequest()
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
	} else {
		w.path, w.isHead = r.URL.Path, r.Method == http.MethodHead
		x.c.s.httpHandler.ServeHTTP(w, r)
	}
	w.end()
}

// resetAfterPanic resets the stream of an HTTP handler that has panicked.
func (x *stream) resetAfterPanic() {
	c := x.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if x.handlerReturned(); !x.closed {
		c.resetCall(x, http2.ErrCodeInternal)
	}
	c.scheduleWrite()
}

// newHTTPRequest builds the http.Request for the HTTP handler.
func (x *stream) newHTTPRequest() (*http.Request, error) {
	r := (&http.Request{Proto: "HTTP/2.0", ProtoMajor: 2, Header: http.Header{}, ContentLength: x.reqHeader.contentLength}).WithContext(x.ctx)
	for _, f := range x.reqHeader.fields {
		switch f.Name {
		case ":method":
			r.Method = f.Value
		case ":path":
			r.RequestURI = f.Value
		case ":authority":
			r.Host = f.Value
		case ":scheme":
		case "host":
			if r.Host == "" {
				r.Host = f.Value
			}
		case "cookie": // RFC 9113, 8.2.3
			if old := r.Header.Get("Cookie"); old != "" {
				f.Value = old + "; " + f.Value
			}
			r.Header.Set("Cookie", f.Value)
		default:
			r.Header.Add(f.Name, f.Value)
		}
	}
	var err error
	if r.URL, err = url.ParseRequestURI(r.RequestURI); err != nil {
		return nil, err
	}
	if p, ok := peer.FromContext(x.ctx); ok {
		r.RemoteAddr = p.Addr.String()
		if t, ok := p.AuthInfo.(credentials.TLSInfo); ok {
			r.TLS = &t.State
		}
	}
	r.Body = http.NoBody
	if !x.requestEnded() {
		r.Body = &httpRequestBody{x: x}
	}
	return r, nil
}

func (x *stream) requestEnded() bool {
	x.c.mu.Lock()
	defer x.c.mu.Unlock()
	return x.recvBuf.ended && len(x.recvBuf.messages) == 0
}

// httpRequestBody reads the body of a plain HTTP request from its stream.
type httpRequestBody struct {
	x    *stream
	rest []byte
}

func (b *httpRequestBody) Read(p []byte) (int, error) {
	for len(b.rest) == 0 {
		m, err := b.x.receive()
		if err != nil {
			return 0, err
		}
		b.rest = m.data
	}
	n := copy(p, b.rest)
	b.rest = b.rest[n:]
	return n, nil
}

func (*httpRequestBody) Close() error { return nil }

// httpResponseWriter implements http.ResponseWriter and http.Flusher on a stream.
type httpResponseWriter struct {
	x           *stream
	path        string
	isHead      bool
	header      http.Header
	status      int // 0 until the handler sets it or writes
	headersSent bool
	buffered    []byte
}

func (w *httpResponseWriter) Header() http.Header { return w.header }

func (w *httpResponseWriter) WriteHeader(status int) {
	if w.status == 0 && status >= http.StatusOK { // informational responses (1xx) are not sent
		w.status = status
	}
}

func (w *httpResponseWriter) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if w.status == http.StatusNoContent || w.status == http.StatusNotModified {
		return 0, http.ErrBodyNotAllowed
	}
	if w.header.Get("Content-Type") == "" && len(w.buffered) == 0 && !w.headersSent {
		w.header.Set("Content-Type", http.DetectContentType(b))
	}
	if !w.headersSent && len(w.buffered)+len(b) <= maxBufferedBytes {
		w.buffered = append(w.buffered, b...)
		return len(b), nil
	}
	w.Flush()
	return len(b), w.send(b)
}

// Flush implements http.Flusher.
func (w *httpResponseWriter) Flush() {
	w.sendHeaders()
	_ = w.send(w.buffered) // after an error, the next write fails as well
	w.buffered = nil
}

func (w *httpResponseWriter) sendHeaders() {
	if w.headersSent {
		return
	}
	w.headersSent = true
	w.WriteHeader(http.StatusOK)
	if w.header.Get("Date") == "" {
		w.header.Set("Date", time.Now().UTC().Format(http.TimeFormat))
	}
	c := w.x.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if w.x.closed {
		return
	}
	if strings.EqualFold(w.header.Get("Connection"), "close") { // as in net/http
		c.sendFinalGoAway()
	}
	w.x.headersSent, c.keepalive.sentSincePing = true, true
	out := c.writeBuffer()
	*c.writeBuf = appendHeaders(out, c.headerEncoder.httpHeaders(w.status, w.header), c.peer.maxFrame, 0, w.x.id)
	c.scheduleWrite()
}

func (w *httpResponseWriter) send(b []byte) error {
	if w.isHead {
		return nil
	}
	for chunk := range slices.Chunk(b, maxUnsentBytes) { // sendEncodedMessage applies backpressure after each chunk
		if err := w.x.send(mem.BufferSlice{mem.SliceBuffer(slices.Clone(chunk))}); err != nil {
			return err
		}
	}
	return nil
}

// end sends the rest of the response.
func (w *httpResponseWriter) end() {
	hasBody := w.status != http.StatusNoContent && w.status != http.StatusNotModified && (!w.isHead || len(w.buffered) > 0)
	if !w.headersSent && w.header.Get("Content-Length") == "" && hasBody {
		w.header.Set("Content-Length", strconv.Itoa(len(w.buffered)))
	}
	w.Flush()
	w.x.end(finalMessage{}, nil, true)
}

// finishHTTP closes the stream after the last byte of an HTTP response.
func (x *stream) finishHTTP() {
	c := x.c
	*c.writeBuf = appendFrameHeader(c.writeBuffer(), 0, http2.FrameData, http2.FlagDataEndStream, x.id)
	if !x.recvBuf.ended {
		c.queueReset(x.id, http2.ErrCodeNo)
	}
	x.closed = true
	x.updateUsage()
	c.deleteStream(x)
}

// httpHeaders returns the header block of an HTTP response.
func (f *headerEncoder) httpHeaders(status int, header http.Header) []byte {
	f.reset()
	f.write(":status", strconv.Itoa(status), false)
	for _, name := range slices.Sorted(maps.Keys(header)) {
		lower := strings.ToLower(name)
		switch lower {
		case "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade":
			continue
		}
		for _, v := range header[name] {
			if isValidFieldName(lower) && isValidFieldValue(v) {
				f.write(lower, v, false)
			}
		}
	}
	return f.buffer.Bytes()
}
