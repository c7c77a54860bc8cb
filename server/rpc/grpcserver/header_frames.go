package grpcserver

import (
	"context"
	"net/http"
	"slices"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// handleHeaderFragment adds a fragment of a header block, and handles the block after the last fragment.
func (r *reader) handleHeaderFragment(id uint32, b []byte, last bool) error {
	if r.blockBytes += frameHeaderBytes + len(b); r.blockBytes > maxHeaderBytes { // frame headers count too, so that empty CONTINUATION frames cannot go on forever
		return http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
	}
	if !last || len(r.block) > 0 { // fed in fragments, the decoder would retain the block's memory
		r.block = append(r.block, b...)
		b = r.block
	}
	if !last {
		return nil
	}
	r.block = nil
	if h := r.blockCache.find(b); h != nil && id > r.c.lastID && id%2 == 1 && !r.c.closing {
		return r.acceptStream(id, h)
	}
	if _, err := r.decoder.Write(b); err != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}
	if err := r.decoder.Close(); err != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}
	r.cachedHeader = nil
	err := r.handleHeaders(id)
	r.blockCache.add(b, r.cachedHeader, r.timeout)
	clear(r.fields) // an idle connection must not retain the strings of old fields
	if cap(r.fields) > maxReusedFields {
		r.fields = nil
	}
	return err
}

// onHeaderField is the HPACK decoder's callback for each field.
func (r *reader) onHeaderField(f hpack.HeaderField) {
	r.fieldBytes += int(f.Size())
	if f.Name == "grpc-timeout" {
		r.timeout = f.Value
	} else if r.fieldBytes <= maxHeaderBytes {
		r.fields = append(r.fields, f)
	}
}

// handleHeaders handles a decoded header block, which either opens a stream or holds the trailers of a
// request.
func (r *reader) handleHeaders(id uint32) error {
	c := r.c
	if x := c.streams[id]; x != nil {
		if x.recvBuf.ended {
			return http2.StreamError{StreamID: id, Code: http2.ErrCodeStreamClosed}
		}
		if !r.endsStream || r.fieldBytes > maxHeaderBytes || !areValidTrailers(r.fields) || x.reqHeader.contentLength > x.receivedBytes {
			return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
		}
		r.handleEndStream(x)
		return nil
	}
	switch {
	case id <= c.lastID && r.endsStream && areValidTrailers(r.fields), id > c.lastID && c.closing:
		return nil // the client sent this before it learned that the stream or connection was closed
	case id%2 == 0:
		return http2.ConnectionError(http2.ErrCodeProtocol)
	case id <= c.lastID:
		return http2.ConnectionError(http2.ErrCodeStreamClosed)
	}
	if r.fieldBytes > maxHeaderBytes {
		c.lastID = id
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeFrameSize}
	}
	return r.acceptStream(id, r.lookupHeader())
}

// acceptStream opens a stream for a new RPC, unless its header is malformed or there are too many streams.
func (r *reader) acceptStream(id uint32, h *requestHeader) error {
	c := r.c
	c.lastID = id
	switch {
	case h.malformed:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	case uint32(len(c.streams)) >= c.s.opts.MaxConcurrentStreams, c.incompleteRequests >= maxIncompleteRequests:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeRefusedStream}
	}
	return r.openStream(id, h)
}

// lookupHeader returns the requestHeader for r.headerFields. If the previous RPC to the same path had the
// same fields, its header is reused without parsing.
func (r *reader) lookupHeader() *requestHeader {
	path := ""
	if i := slices.IndexFunc(r.fields, func(f hpack.HeaderField) bool { return f.Name == ":path" }); i >= 0 {
		path = r.fields[i].Value
	}
	if h := r.headerCache[path]; h != nil && slices.Equal(h.fields, r.fields) {
		r.cachedHeader = h
		return h
	}
	h := parseRequestHeader(r.c, r.fields)
	h.size = r.fieldBytes
	r.cacheHeader(path, h)
	return h
}

// cacheHeader caches a header for the next RPC, unless the header is large or names no known method. If the
// cache is full, it is cleared first.
func (r *reader) cacheHeader(path string, h *requestHeader) {
	if h.method == nil || h.size > maxCachedHeaderBytes/2 {
		return
	}
	if old := r.headerCache[path]; old != nil {
		r.headerCacheBytes -= old.size
		clear(r.blockCache)
	}
	if len(r.headerCache) == maxCachedHeaders || r.headerCacheBytes+h.size > maxCachedHeaderBytes {
		clear(r.headerCache)
		clear(r.blockCache)
		r.headerCacheBytes = 0
	}
	r.headerCache[path], r.cachedHeader = h, h
	r.headerCacheBytes += h.size
}

// openStream creates the stream of an RPC. The RPC starts either now or when its request is complete.
func (r *reader) openStream(id uint32, h *requestHeader) error {
	c := r.c
	x := streamPool.Get().(*stream)
	*x = stream{c: c, id: id, reqHeader: h, sendWindow: c.peer.window, fieldBytes: h.size}
	x.recvBuf.isHTTPBody, x.recvBuf.ended = h.isHTTP, r.endsStream
	if h.isHTTP {
		x.recvBuf.missingBytes = int(min(max(h.contentLength, 0), int64(c.s.opts.MaxReceiveBytes)))
		if r.timeout != "" { // the field has a meaning only in gRPC, so pass it on to the HTTP handler
			h.fields = append(h.fields, hpack.HeaderField{Name: "grpc-timeout", Value: r.timeout})
		}
	}
	if !r.endsStream {
		x.recvBuf.window = streamWindow
	} else if h.contentLength > 0 {
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	}
	c.streams[id] = x
	if h.rejection != nil {
		r.reject(x, h.rejection)
		return nil
	}
	if x.updateUsage(); c.requestBytes > maxRequestBytes {
		return c.checkRequestBytes(x)
	}
	if r.timeout != "" && !h.isHTTP {
		limit, err := parseTimeout(r.timeout)
		if err != nil {
			bad := *h
			bad.httpStatus = http.StatusBadRequest
			x.reqHeader = &bad
			r.reject(x, status.Newf(codes.Internal, "malformed grpc-timeout: %v", err))
			return nil
		}
		if limit == 0 {
			r.reject(x, status.FromContextError(context.DeadlineExceeded))
			return nil
		}
		x.deadline = time.Now().Add(limit)
	}
	if !x.isUnary() {
		x.arrived, x.sent = make(chan struct{}, 1), make(chan struct{}, 1)
	}
	switch {
	case r.endsStream || !x.isUnary() && !h.isHTTP:
		x.ensureContext()
		r.toStart = x
	default:
		if h.expectsContinue {
			*c.writeBuf = appendHeaders(c.writeBuffer(), c.headerEncoder.httpHeaders(http.StatusContinue, nil), c.peer.maxFrame, 0, id)
		}
		x.awaitingRequest = true
		c.incompleteRequests++
		if r.timeout != "" {
			r.withDeadline = append(r.withDeadline, x)
		}
	}
	return nil
}
