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
func (r *reader) fragment(id uint32, b []byte, last bool) error {
	if r.packedBytes += frameHeaderBytes + len(b); r.packedBytes > maxHeaderBytes { // frame headers count too, so that empty CONTINUATION frames cannot go on forever
		return http2.ConnectionError(http2.ErrCodeEnhanceYourCalm)
	}
	if !last || len(r.packed) > 0 { // fed in fragments, the decoder would retain the block's memory
		r.packed = append(r.packed, b...)
		b = r.packed
	}
	if !last {
		return nil
	}
	r.packed = nil
	if h := r.packedHeads.find(b); h != nil && id > r.c.lastID && id%2 == 1 && !r.c.leaving {
		return r.call(id, h)
	}
	if _, err := r.decoder.Write(b); err != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}
	if err := r.decoder.Close(); err != nil {
		return http2.ConnectionError(http2.ErrCodeCompression)
	}
	r.remembered = nil
	err := r.headers(id)
	r.packedHeads.add(b, r.remembered, r.timeout)
	clear(r.fields) // an idle connection must not retain the strings of old fields
	if cap(r.fields) > maxReusedFields {
		r.fields = nil
	}
	return err
}

// onHeaderField is the HPACK decoder's callback for each field.
func (r *reader) field(f hpack.HeaderField) {
	r.fieldBytes += int(f.Size())
	if f.Name == "grpc-timeout" {
		r.timeout = f.Value
	} else if r.fieldBytes <= maxHeaderBytes {
		r.fields = append(r.fields, f)
	}
}

// handleHeaders handles a decoded header block, which either opens a stream or holds the trailers of a
// request.
func (r *reader) headers(id uint32) error {
	c := r.c
	if x := c.streams[id]; x != nil {
		if x.inbox.ended {
			return http2.StreamError{StreamID: id, Code: http2.ErrCodeStreamClosed}
		}
		if !r.endsStream || r.fieldBytes > maxHeaderBytes || !areTrailers(r.fields) || x.head.length > x.received {
			return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
		}
		r.requestEnds(x)
		return nil
	}
	switch {
	case id <= c.lastID && r.endsStream && areTrailers(r.fields), id > c.lastID && c.leaving:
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
	return r.call(id, r.head())
}

// acceptStream opens a stream for a new RPC, unless its header is malformed or there are too many streams.
func (r *reader) call(id uint32, h *head) error {
	c := r.c
	c.lastID = id
	switch {
	case h.malformed:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	case uint32(len(c.streams)) >= c.s.o.MaxConcurrentStreams, c.unfinished >= maxUnfinished:
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeRefusedStream}
	}
	return r.open(id, h)
}

// lookupHeader returns the requestHeader for r.fields. If the previous RPC to the same path had the same
// fields, its header is reused without parsing.
func (r *reader) head() *head {
	path := ""
	if i := slices.IndexFunc(r.fields, func(f hpack.HeaderField) bool { return f.Name == ":path" }); i >= 0 {
		path = r.fields[i].Value
	}
	if h := r.heads[path]; h != nil && slices.Equal(h.fields, r.fields) {
		r.remembered = h
		return h
	}
	h := newHead(r.c, r.fields)
	h.size = r.fieldBytes
	r.remember(path, h)
	return h
}

// cacheHeader caches a header for the next RPC, unless the header is large or names no known method. If the
// cache is full, it is cleared first.
func (r *reader) remember(path string, h *head) {
	if h.method == nil || h.size > maxHeadBytes/2 {
		return
	}
	if old := r.heads[path]; old != nil {
		r.headBytes -= old.size
		clear(r.packedHeads)
	}
	if len(r.heads) == maxHeads || r.headBytes+h.size > maxHeadBytes {
		clear(r.heads)
		clear(r.packedHeads)
		r.headBytes = 0
	}
	r.heads[path], r.remembered = h, h
	r.headBytes += h.size
}

// openStream creates the stream of an RPC. The RPC starts either now or when its request is complete.
func (r *reader) open(id uint32, h *head) error {
	c := r.c
	x := spareStreams.Get().(*stream)
	*x = stream{c: c, id: id, head: h, window: c.peer.window, fieldBytes: h.size}
	x.inbox.raw, x.inbox.ended = h.web, r.endsStream
	if h.web {
		x.inbox.missing = int(min(max(h.length, 0), int64(c.s.o.MaxReceiveBytes)))
		if r.timeout != "" { // the field has a meaning only in gRPC, so pass it on to the HTTP handler
			h.fields = append(h.fields, hpack.HeaderField{Name: "grpc-timeout", Value: r.timeout})
		}
	}
	if !r.endsStream {
		x.inbox.window = streamWindow
	} else if h.length > 0 {
		return http2.StreamError{StreamID: id, Code: http2.ErrCodeProtocol}
	}
	c.streams[id] = x
	if h.refusal != nil {
		r.refuse(x, h.refusal)
		return nil
	}
	if x.updateUsage(); c.requestBytes > maxRequestBytes {
		return c.checkRequestBytes(x)
	}
	if r.timeout != "" && !h.web {
		limit, err := parseTimeout(r.timeout)
		if err != nil {
			bad := *h
			bad.httpStatus = http.StatusBadRequest
			x.head = &bad
			r.refuse(x, status.Newf(codes.Internal, "malformed grpc-timeout: %v", err))
			return nil
		}
		if limit == 0 {
			r.refuse(x, status.FromContextError(context.DeadlineExceeded))
			return nil
		}
		x.deadline = time.Now().Add(limit)
	}
	if !x.isUnary() {
		x.arrived, x.sent = make(chan struct{}, 1), make(chan struct{}, 1)
	}
	switch {
	case r.endsStream || !x.isUnary() && !h.web:
		x.makeContext()
		r.toStart = x
	default:
		if h.expectsContinue {
			*c.out = appendHeaders(c.outBuffer(), c.fields.webHeaders(http.StatusContinue, nil), c.peer.maxFrame, 0, id)
		}
		x.unfinished = true
		c.unfinished++
		if r.timeout != "" {
			r.withDeadline = append(r.withDeadline, x)
		}
	}
	return nil
}
