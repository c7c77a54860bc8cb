package grpcserver

import (
	"context"
	"log"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// handleHeaderFragment adds a fragment of a header block, and handles the block after the last fragment.
func (r *connReader) handleHeaderFragment(id uint32, b []byte, last bool) error {
	// The limit includes frame headers, so that a client cannot send empty CONTINUATION frames forever.
	if r.headerBlockBytes += frameHeaderBytes + len(b); r.headerBlockBytes > maxHeaderBytes {
		return http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
	}
	// Collect all fragments and decode the block in one piece. The HPACK decoder could join fragments itself,
	// but would never free the buffer that it uses for that.
	if !last || len(r.partialHeaderBlock) > 0 {
		r.partialHeaderBlock = append(r.partialHeaderBlock, b...)
		b = r.partialHeaderBlock
	}
	if !last {
		return nil
	}
	r.partialHeaderBlock = nil
	if h := r.headerBlockCache.findHeader(b); h != nil && id > r.conn.lastStreamID && id%2 == 1 && !r.conn.sentFinalGoAway {
		return r.acceptStream(id, h)
	}
	if _, err := r.hpackDecoder.Write(b); err != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}
	if err := r.hpackDecoder.Close(); err != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}
	r.currentCachedHeader = nil
	err := r.handleHeaders(id)
	r.headerBlockCache.recordDecodedBlock(b, r.currentCachedHeader, r.grpcTimeoutValue)
	// Drop the references to the field strings, so that an idle connection does not keep them in memory.
	clear(r.headerFields)
	if cap(r.headerFields) > maxRetainedHeaderFields {
		r.headerFields = nil
	}
	return err
}

// logsHeaderFields completes the frame log of package http2, which shows header fields only if it decodes them itself.
// etcd's TestAuthority reads this log.
var logsHeaderFields = strings.Contains(os.Getenv("GODEBUG"), "http2debug=2")

// onHeaderField is the HPACK decoder's callback for each field.
func (r *connReader) onHeaderField(f hpack.HeaderField) {
	if logsHeaderFields {
		log.Printf("http2: decoded hpack field %+v", f)
	}
	r.headerFieldBytes += int(f.Size())
	if f.Name == "grpc-timeout" {
		r.grpcTimeoutValue = f.Value
	} else if r.headerFieldBytes <= maxHeaderBytes {
		r.headerFields = append(r.headerFields, f)
	}
}

// handleHeaders handles a decoded header block, which either opens a stream or holds the trailers of a
// request.
func (r *connReader) handleHeaders(id uint32) error {
	c := r.conn
	if x := c.streamByID[id]; x != nil {
		if x.recvBuf.receivedEndStream {
			return http2.StreamError{StreamID: id, Code: http2.ErrCodeStreamClosed}
		}
		if !r.headerEndsStream || r.headerFieldBytes > maxHeaderBytes || !areValidTrailers(r.headerFields) ||
			x.reqHeader.contentLength > x.receivedBytes {
			return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
		}
		r.handleEndStream(x)
		return nil
	}
	switch {
	case id <= c.lastStreamID && r.headerEndsStream && areValidTrailers(r.headerFields), id > c.lastStreamID && c.sentFinalGoAway:
		return nil // ignore the frame: the client sent it before it learned that the stream or connection was closed
	case id%2 == 0:
		return http2.ConnectionError(http2.ErrCodeProtocol)
	case id <= c.lastStreamID:
		return http2.ConnectionError(http2.ErrCodeStreamClosed)
	}
	if r.headerFieldBytes > maxHeaderBytes {
		c.lastStreamID = id
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeFrameSize}
	}
	return r.acceptStream(id, r.lookupOrParseHeader())
}

// acceptStream opens a stream for a new RPC, unless its header is malformed or there are too many streams.
func (r *connReader) acceptStream(id uint32, h *requestHeader) error {
	c := r.conn
	c.lastStreamID = id
	switch {
	case h.isMalformed:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	case uint32(len(c.streamByID)) >= c.server.opts.MaxConcurrentStreams, c.incompleteRequestCount >= maxIncompleteRequests:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeRefusedStream}
	}
	return r.openStream(id, h)
}

// lookupOrParseHeader returns the requestHeader for r.headerFields. If the previous RPC to the same path had the
// same fields, its header is reused without parsing.
func (r *connReader) lookupOrParseHeader() *requestHeader {
	path := ""
	if i := slices.IndexFunc(r.headerFields, func(f hpack.HeaderField) bool { return f.Name == ":path" }); i >= 0 {
		path = r.headerFields[i].Value
	}
	if h := r.lastHeaderByPath[path]; h != nil && slices.Equal(h.fields, r.headerFields) {
		r.currentCachedHeader = h
		return h
	}
	h := parseRequestHeader(r.conn, r.headerFields)
	h.headerListBytes = r.headerFieldBytes
	r.cacheHeader(path, h)
	return h
}

// cacheHeader saves a parsed header for reuse by later RPCs to the same path. Large headers and headers for
// unknown methods are not cached. If the cache is full, it is cleared first.
func (r *connReader) cacheHeader(path string, h *requestHeader) {
	if h.method == nil || h.headerListBytes > maxCachedHeaderBytes/2 {
		return
	}
	if old := r.lastHeaderByPath[path]; old != nil {
		r.cachedHeaderBytes -= old.headerListBytes
		clear(r.headerBlockCache)
	}
	if len(r.lastHeaderByPath) == maxCachedHeaders || r.cachedHeaderBytes+h.headerListBytes > maxCachedHeaderBytes {
		clear(r.lastHeaderByPath)
		clear(r.headerBlockCache)
		r.cachedHeaderBytes = 0
	}
	r.lastHeaderByPath[path] = h
	r.currentCachedHeader = h
	r.cachedHeaderBytes += h.headerListBytes
}

// openStream creates the stream of an RPC. The RPC starts either now or when its request is complete.
func (r *connReader) openStream(id uint32, h *requestHeader) error {
	c := r.conn
	x := streamPool.Get().(*stream)
	*x = stream{conn: c, id: id, reqHeader: h, sendWindowBytes: c.peerSettings.initialWindowBytes, headerFieldBytes: h.headerListBytes}
	x.recvBuf.isHTTPBody = h.isPlainHTTP
	x.recvBuf.receivedEndStream = r.headerEndsStream
	if h.isPlainHTTP {
		x.recvBuf.remainingMessageBytes = int(min(max(h.contentLength, 0), int64(c.server.opts.MaxRecvMessageBytes)))
		// onHeaderField removed grpc-timeout, but it is an ordinary header for the HTTP handler, so put it back.
		if r.grpcTimeoutValue != "" {
			h.fields = append(h.fields, hpack.HeaderField{Name: "grpc-timeout", Value: r.grpcTimeoutValue})
		}
	}
	if !r.headerEndsStream {
		x.recvBuf.recvWindowBytes = streamRecvWindowBytes
	} else if h.contentLength > 0 {
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	}
	c.streamByID[id] = x
	if h.rejectionStatus != nil {
		r.rejectStream(x, h.rejectionStatus)
		return nil
	}
	if x.updateRequestMemoryUsage(); c.requestBytes > maxConnRequestBytes {
		return c.checkRequestMemoryLimit(x)
	}
	if r.grpcTimeoutValue != "" && !h.isPlainHTTP {
		limit, err := parseGRPCTimeout(r.grpcTimeoutValue)
		if err != nil {
			bad := *h
			bad.rejectionHTTPStatus = http.StatusBadRequest
			x.reqHeader = &bad
			r.rejectStream(x, status.Newf(codes.Internal, "malformed grpc-timeout: %v", err))
			return nil
		}
		if limit == 0 {
			r.rejectStream(x, status.FromContextError(context.DeadlineExceeded))
			return nil
		}
		x.deadline = time.Now().Add(limit)
	}
	if !x.isUnary() {
		x.messageArrivedCh = make(chan struct{}, 1)
		x.allDataSentCh = make(chan struct{}, 1)
	}
	isStreamingRPC := !x.isUnary() && !h.isPlainHTTP
	switch {
	case r.headerEndsStream || isStreamingRPC:
		x.ensureContext()
		r.streamToStart = x
	default:
		if h.expects100Continue {
			*c.writeBuf = appendHeadersFrames(c.ensureWriteBuffer(),
				c.headerEncoder.encodeHTTPHeaders(http.StatusContinue, nil), c.peerSettings.maxFrameBytes, 0, id)
		}
		x.awaitingRequest = true
		c.incompleteRequestCount++
		if r.grpcTimeoutValue != "" {
			r.streamsNeedingDeadlineTimer = append(r.streamsNeedingDeadlineTimer, x)
		}
	}
	return nil
}
