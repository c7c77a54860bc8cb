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

// maxBufferedHTTPBodyBytes is how much of an HTTP response is buffered before its headers are sent. A response that
// fits gets a Content-Length.
const maxBufferedHTTPBodyBytes = 4 << 10

// serveHTTP passes a request that is not gRPC to the HTTP handler.
func (x *stream) serveHTTP() {
	w := &httpResponseWriter{stream: x, header: http.Header{}}
	defer func() {
		if p := recover(); p != nil {
			if err, ok := p.(error); !ok || !errors.Is(err, http.ErrAbortHandler) {
				x.conn.server.httpPanicLogger.Printf("http2: panic serving %s: %v\n%s", w.requestPath, p, debug.Stack())
			}
			x.resetAfterPanic()
		}
	}()
	r, err := x.newHTTPRequest()
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
	} else {
		w.requestPath = r.URL.Path
		w.isHeadRequest = r.Method == http.MethodHead
		x.conn.server.httpHandler.ServeHTTP(w, r)
	}
	w.finishResponse()
}

// resetAfterPanic resets the stream of an HTTP handler that has panicked.
func (x *stream) resetAfterPanic() {
	c := x.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if x.onHandlerReturned(); !x.closed {
		c.resetRPCStream(x, http2.ErrCodeInternal)
	}
	c.scheduleWrite()
}

// newHTTPRequest builds the http.Request for the HTTP handler.
func (x *stream) newHTTPRequest() (*http.Request, error) {
	r := (&http.Request{
		Proto: "HTTP/2.0", ProtoMajor: 2, Header: http.Header{}, ContentLength: x.reqHeader.contentLength,
	}).WithContext(x.ctx)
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
		case "cookie": // HTTP/2 may split the cookie header, so join the parts (RFC 9113, 8.2.3)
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
	if !x.hasRequestEnded() {
		r.Body = &httpRequestBody{stream: x}
	}
	return r, nil
}

func (x *stream) hasRequestEnded() bool {
	x.conn.mu.Lock()
	defer x.conn.mu.Unlock()
	return x.recvBuf.receivedEndStream && len(x.recvBuf.messages) == 0
}

// httpRequestBody reads the body of a plain HTTP request from its stream.
type httpRequestBody struct {
	stream     *stream
	unreadData []byte
}

func (b *httpRequestBody) Read(p []byte) (int, error) {
	for len(b.unreadData) == 0 {
		m, err := b.stream.receiveMessage()
		if err != nil {
			return 0, err
		}
		b.unreadData = m.data
	}
	n := copy(p, b.unreadData)
	b.unreadData = b.unreadData[n:]
	return n, nil
}

func (*httpRequestBody) Close() error { return nil }

// httpResponseWriter implements http.ResponseWriter and http.Flusher on a stream.
type httpResponseWriter struct {
	stream        *stream
	requestPath   string
	isHeadRequest bool
	header        http.Header
	statusCode    int // 0 until the handler calls WriteHeader or Write
	headersSent   bool
	bufferedBody  []byte
}

func (w *httpResponseWriter) Header() http.Header { return w.header }

func (w *httpResponseWriter) WriteHeader(status int) {
	if w.statusCode == 0 && status >= http.StatusOK { // informational responses (1xx) are not sent
		w.statusCode = status
	}
}

func (w *httpResponseWriter) Write(b []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if w.statusCode == http.StatusNoContent || w.statusCode == http.StatusNotModified {
		return 0, http.ErrBodyNotAllowed
	}
	if w.header.Get("Content-Type") == "" && len(w.bufferedBody) == 0 && !w.headersSent {
		w.header.Set("Content-Type", http.DetectContentType(b))
	}
	if !w.headersSent && len(w.bufferedBody)+len(b) <= maxBufferedHTTPBodyBytes {
		w.bufferedBody = append(w.bufferedBody, b...)
		return len(b), nil
	}
	w.Flush()
	return len(b), w.sendBody(b)
}

// Flush implements http.Flusher.
func (w *httpResponseWriter) Flush() {
	w.sendHeaders()
	_ = w.sendBody(w.bufferedBody) // the error is ignored, because the next Write fails too
	w.bufferedBody = nil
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
	c := w.stream.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if w.stream.closed {
		return
	}
	// As in net/http, "Connection: close" shuts down the HTTP/2 connection gracefully.
	if strings.EqualFold(w.header.Get("Connection"), "close") {
		c.sendFinalGoAway()
	}
	w.stream.headersSent = true
	c.keepalive.sentDataSinceClientPing = true
	out := c.ensureWriteBuffer()
	*c.writeBuf = appendHeadersFrames(out, c.headerEncoder.encodeHTTPHeaders(w.statusCode, w.header),
		c.peerSettings.maxFrameBytes, 0, w.stream.id)
	c.scheduleWrite()
}

func (w *httpResponseWriter) sendBody(b []byte) error {
	if w.isHeadRequest {
		return nil
	}
	// Send the body in chunks, so that a slow client blocks the handler before much data is queued.
	// sendEncodedMessage always queues its whole argument.
	for chunk := range slices.Chunk(b, maxUnsentBytesPerStream) {
		if err := w.stream.sendEncodedMessage(mem.BufferSlice{mem.SliceBuffer(slices.Clone(chunk))}); err != nil {
			return err
		}
	}
	return nil
}

// finishResponse sends the rest of the response.
func (w *httpResponseWriter) finishResponse() {
	statusAllowsBody := w.statusCode != http.StatusNoContent && w.statusCode != http.StatusNotModified
	isLengthKnown := !w.isHeadRequest || len(w.bufferedBody) > 0
	hasBody := statusAllowsBody && isLengthKnown
	if !w.headersSent && w.header.Get("Content-Length") == "" && hasBody {
		w.header.Set("Content-Length", strconv.Itoa(len(w.bufferedBody)))
	}
	w.Flush()
	w.stream.endRPC(finalMessage{}, nil, true)
}

// finishHTTPResponse closes the stream after the last byte of an HTTP response.
func (x *stream) finishHTTPResponse() {
	c := x.conn
	*c.writeBuf = appendFrameHeader(c.ensureWriteBuffer(), 0, http2.FrameData, http2.FlagDataEndStream, x.id)
	if !x.recvBuf.receivedEndStream {
		c.queueRSTStream(x.id, http2.ErrCodeNo)
	}
	x.closed = true
	x.updateRequestMemoryUsage()
	c.deleteStream(x)
}

// encodeHTTPHeaders returns the header block of an HTTP response.
func (f *headerEncoder) encodeHTTPHeaders(status int, header http.Header) []byte {
	f.reset()
	f.writeField(":status", strconv.Itoa(status), false)
	for _, name := range slices.Sorted(maps.Keys(header)) {
		lower := strings.ToLower(name)
		switch lower {
		case "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade":
			continue
		}
		for _, v := range header[name] {
			if isValidFieldName(lower) && isValidFieldValue(v) {
				f.writeField(lower, v, false)
			}
		}
	}
	return f.buffer.Bytes()
}
