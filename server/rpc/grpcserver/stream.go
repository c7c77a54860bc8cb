package grpcserver

import (
	"context"
	"encoding/binary"
	"io"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	// messagePrefixBytes is the length of gRPC's message prefix: a compression flag and a four-byte length.
	messagePrefixBytes = 5
	// maxUnsentBytes is how much unsent data a stream may queue before SendMsg blocks.
	maxUnsentBytes = 64 << 10
)

// stream is one RPC or plain HTTP request. Handlers of streaming RPCs receive it as a grpc.ServerStream.
type stream struct {
	c         *conn
	id        uint32
	reqHeader *requestHeader
	ctx       context.Context // created lazily by ensureContext
	cancel    context.CancelFunc
	// deadline is the RPC's deadline, or zero if it has none.
	deadline time.Time
	// request holds the single message of a unary RPC. It is empty if the client sent none.
	request []message

	// conn.mu guards the fields below.

	recvBuf recvBuffer
	// replyPending is set if the handler has received a message and has not sent one since.
	replyPending bool
	// inlineMessageHandler responds to messages on the reader's goroutine while the handler is blocked in
	// RecvMsg, which sets isBlockedInRecvMsg (see SetInlineMessageHandler).
	inlineMessageHandler func(message, dst []byte) (response []byte, ok bool)
	receiving            bool
	arrived, sent        chan struct{} // wake the handler when a message arrives or all data has been sent

	header, trailer metadata.MD
	headersSent     bool // the response headers have been queued
	// finalStatus is the RPC's status, once known. It is sent after the last byte of data.
	finalStatus *status.Status
	// closed is set once the RPC has finished or was reset. Nothing more is sent.
	closed bool
	// cancelListener, if not nil, is notified when the client resets the stream. continuedOnWorker is set
	// once DeferredCall.ContinueOnWorker has passed the RPC to a worker; only that worker may then end it.
	cancelListener CancelListener
	continued      bool
	parked         bool  // listed in conn.sendBlockedStreams
	sendWindow     int64 // the stream's remaining send window

	// awaitingRequest is set while the RPC cannot start because its request is incomplete. handlerRunning is
	// set while the handler runs. handlerAbandoned is set if the client reset the stream while the handler
	// was running.
	awaitingRequest, running, abandoned bool
	// stopDeadlineWatch undoes watchDeadline. It is nil if the deadline is not being watched.
	stopDeadlineWatch func() bool
	// receivedBytes is how much of the request body has arrived. fieldBytes is the size of the request's
	// header fields.
	receivedBytes int64
	fieldBytes    int
	// accountedRequestBytes is this RPC's share of conn.requestBytes and, if the request is complete, of
	// conn.completeRequestBytes. hasLargeRecvWindow is set if conn.largeWindowStreamCount counts this RPC,
	// and awaitingWindowUpdate if the RPC is in conn.streamsAwaitingWindow.
	countedBytes                   int
	largeWindow, complete, stalled bool

	// unsent holds the data to send. The first unsentOffset bytes of its first buffer have already been sent.
	unsent       mem.BufferSlice
	unsentOffset int
	unsentBytes  int // the number of bytes left to send
	// lastProgress is when unsent data was last sent, or first queued, relative to conn.createdAt.
	lastProgress time.Duration
	// unreserved is set if the response is counted in connResourceUsage.unreservedResponseBytes.
	unreserved bool
}

// ensureContext creates the RPC's context if it has none yet. An RPC that completes inline never needs one.
func (x *stream) ensureContext() {
	switch {
	case x.ctx != nil:
	case x.deadline.IsZero():
		x.ctx, x.cancel = context.WithCancel(x.reqHeader.ctx)
	default:
		x.ctx, x.cancel = context.WithDeadline(x.reqHeader.ctx, x.deadline)
	}
}

// handlerContext returns the RPC's context with the stream attached, as grpc.SetHeader and similar functions
// require.
func (x *stream) handlerContext() context.Context {
	return grpc.NewContextWithServerTransportStream(x.ctx, (*transportStream)(x))
}

func (x *stream) isUnary() bool { return x.reqHeader.method != nil && x.reqHeader.method.unary != nil }

// needsCompleteRequest reports whether the handler starts only once the request is complete. This applies to
// unary RPCs, and to HTTP requests with a short body so that a wrong content-length is caught first. HTTP
// requests with a longer body start when their first data arrives.
func (x *stream) needsCompleteRequest() bool {
	return x.isUnary() || x.reqHeader.contentLength >= 0 && x.reqHeader.contentLength <= streamWindow
}

// run implements workerTask.
func (x *stream) run() {
	if x.reqHeader.isHTTP {
		defer x.cancel()
		x.serveHTTP()
		return
	}
	x.ctx = x.handlerContext()
	m, s := x.reqHeader.method, x.c.s
	if m.unary == nil {
		defer x.cancel()
		x.end(finalMessage{}, s.opts.Stream(m.impl, x, &m.info, m.stream), true)
		return
	}
	response, err := m.unary(m.impl, x.ctx, x.decodeRequest, s.opts.Unary)
	x.respond(response, err, true)
}

// finalMessage is the last message of an RPC, in one of two forms. borrowedBytes still belongs to the caller
// and must be copied. Ownership of ownedBuffers passes to the stream.
type finalMessage struct {
	borrowed []byte
	data     mem.BufferSlice
}

// responseBufferPool provides the buffers for small responses.
var responseBufferPool = sync.Pool{New: func() any { return new([]byte) }}

// respond ends a unary RPC with a response or an error. If mayBlock is set, the calling goroutine may write
// to the connection itself and so may block on the client.
func (x *stream) respond(response any, err error, mayBlock bool) {
	if x.cancel != nil { // nil if the RPC never needed a context
		defer x.cancel()
	}
	if copying := x.c.s.copyingCodec; err == nil && copying != nil && x.reqHeader.compressor == nil {
		b := responseBufferPool.Get().(*[]byte)
		defer responseBufferPool.Put(b)
		var small bool
		if *b, small = copying.AppendSmall((*b)[:0], response); small {
			x.end(finalMessage{borrowed: *b}, nil, mayBlock)
			return
		}
	}
	var data mem.BufferSlice
	if err == nil {
		data, err = x.encode(response)
	}
	x.end(finalMessage{data: data}, err, mayBlock)
}

// decodeRequest decodes the message of a unary RPC. It returns the same errors as grpc.Server.
func (x *stream) decodeRequest(m any) error {
	if len(x.request) == 0 {
		if err := x.recvBuf.endError(); err != io.EOF { //nolint:errorlint // nobody wraps it
			return err
		}
		return status.Error(codes.Internal, "cardinality violation: received no request message from non-client-streaming RPC")
	}
	if err := x.decode(x.request[0], m); err != nil {
		return err
	}
	if err := x.recvBuf.endError(); err != io.EOF { //nolint:errorlint // nobody wraps it
		return err
	}
	return nil
}

var (
	statusOK               = status.New(codes.OK, "")
	statusMultipleRequests = status.New(codes.Internal, "cardinality violation: received multiple request messages for non-client-streaming RPC")
)

// end sends the last message, if there is one, and the status.
func (x *stream) end(m finalMessage, err error, mayBlock bool) {
	st := statusOK
	if err != nil {
		var ok bool
		if st, ok = status.FromError(err); !ok {
			st = status.FromContextError(err)
		}
	}
	c := x.c
	c.mu.Lock()
	wasOpen := !x.closed
	if x.endLocked(m, st); wasOpen && x.closed && x.cancelListener != nil { // after NotifyOnCancel, x is used only to end the RPC, so it is now free
		x.recycle()
	}
	isWriter, hasOtherStreams := mayBlock && c.tryBecomeWriter(), len(c.streams) > 0
	if !isWriter {
		c.scheduleWrite()
	}
	c.mu.Unlock()
	if isWriter {
		c.yieldAndWrite(hasOtherStreams)
	}
}

// endLocked is like endRPC, but the caller holds conn.mu and is responsible for the write.
func (x *stream) endLocked(m finalMessage, st *status.Status) {
	if x.handlerReturned(); x.closed {
		m.data.Free()
		return
	}
	switch {
	case m.data != nil:
		x.queue(m.data)
	case x.isUnary() && st == statusOK: // a unary response is sent even if it is empty
		x.queueCopy(m.borrowed)
	}
	x.finalStatus = st
	if x.unsentBytes > 0 {
		x.trackUnreadResponse()
	}
	x.transmit()
}

// sendHeaders queues the response headers, unless they have already been sent.
func (x *stream) sendHeaders() {
	if !x.headersSent {
		x.headersSent = true
		c := x.c
		c.keepalive.sentSincePing = true
		out := c.writeBuffer()
		block := c.headerEncoder.headers(x.reqHeader, x.header)
		*c.writeBuf = appendHeaders(out, block, c.peer.maxFrame, 0, x.id)
	}
}

// queueParts queues an uncompressed message that consists of several parts. The caller may modify the first
// part afterwards, but not the others.
func (x *stream) queueParts(parts ...[]byte) {
	x.sendHeaders()
	if !x.trySendNow(parts...) {
		data := mem.BufferSlice{mem.SliceBuffer(slices.Clone(parts[0]))}
		for _, p := range parts[1:] {
			data = append(data, mem.SliceBuffer(p))
		}
		x.queue(data)
	}
}

// queueCopy queues a copy of an uncompressed message, so the caller may reuse b.
func (x *stream) queueCopy(b []byte) {
	x.sendHeaders()
	if !x.trySendNow(b) {
		x.queue(mem.BufferSlice{mem.SliceBuffer(slices.Clone(b))})
	}
}

// trySendNow copies an uncompressed message into the connection's write buffer. It returns false if the
// message cannot be sent yet.
func (x *stream) trySendNow(parts ...[]byte) bool {
	n := 0
	for _, p := range parts {
		n += len(p)
	}
	if !x.canSendNow(messagePrefixBytes + n) {
		return false
	}
	c := x.c
	out := append(appendFrameHeader(c.writeBuffer(), messagePrefixBytes+n, http2.FrameData, 0, x.id), 0)
	out = binary.BigEndian.AppendUint32(out, uint32(n))
	for _, p := range parts {
		out = append(out, p...)
	}
	*c.writeBuf = out
	x.consumeWindow(messagePrefixBytes + n)
	return true
}

// canSendNow reports whether n bytes can be sent immediately in a single frame.
func (x *stream) canSendNow(n int) bool {
	c := x.c
	return x.unsentBytes == 0 && int64(n) <= min(x.sendWindow, c.sendWindow) && n <= c.peer.maxFrame && c.bufferedBytes() <= maxWriteBufferBytes
}

// queue queues an encoded message, and sends it immediately if possible.
func (x *stream) queue(data mem.BufferSlice) {
	x.sendHeaders()
	n := data.Len()
	var prefixBuf [messagePrefixBytes]byte
	prefix := prefixBuf[:]
	if x.reqHeader.isHTTP {
		prefix = nil
	} else if binary.BigEndian.PutUint32(prefix[1:], uint32(n)); x.reqHeader.compressor != nil {
		prefix[0] = 1
	}
	c := x.c
	if n += len(prefix); !x.canSendNow(n) {
		if x.unsentBytes == 0 {
			x.lastProgress = time.Since(c.createdAt)
		}
		if len(prefix) > 0 {
			x.unsent = append(x.unsent, mem.SliceBuffer(slices.Clone(prefix)))
		}
		x.unsent = append(x.unsent, data...)
		x.unsentBytes += n
		return
	}
	out := append(appendFrameHeader(c.writeBuffer(), n, http2.FrameData, 0, x.id), prefix...)
	for _, b := range data {
		out = append(out, b.ReadOnlyData()...)
		b.Free()
	}
	*c.writeBuf = out
	x.consumeWindow(n)
}

func (x *stream) consumeWindow(n int) {
	x.sendWindow -= int64(n)
	x.c.sendWindow -= int64(n)
	x.c.keepalive.sentSincePing = true
}

// transmit sends as much data as flow control and maxWriteBufferBytes allow, and adds the stream to
// conn.sendBlockedStreams if data remains. If the RPC has ended, the status follows the last byte.
func (x *stream) transmit() {
	c := x.c
	for x.unsentBytes > 0 {
		n := min(int64(min(x.unsentBytes, c.peer.maxFrame)), x.sendWindow, c.sendWindow)
		if n <= 0 || c.bufferedBytes() >= maxWriteBufferBytes {
			if !x.parked {
				x.parked = true
				c.parked = append(c.parked, x)
				if x.hasSendTimeout() {
					c.armSendTimeout()
				}
			}
			return
		}
		*c.writeBuf = x.moveUnsent(appendFrameHeader(c.writeBuffer(), int(n), http2.FrameData, 0, x.id), int(n))
		x.consumeWindow(int(n))
	}
	wake(x.sent)
	if x.finalStatus != nil {
		x.finish()
	}
}

// moveUnsent appends the next n bytes of unsent data to out.
func (x *stream) moveUnsent(out []byte, n int) []byte {
	x.unsentBytes -= n
	x.lastProgress = time.Since(x.c.createdAt)
	if x.finalStatus != nil {
		x.releaseUnreadResponse(n)
	}
	for n > 0 {
		b := x.unsent[0].ReadOnlyData()[x.unsentOffset:]
		k := min(n, len(b))
		out = append(out, b[:k]...)
		n -= k
		if x.unsentOffset += k; k == len(b) {
			x.unsent[0].Free()
			x.unsent[0] = nil
			x.unsent, x.unsentOffset = x.unsent[1:], 0
		}
	}
	return out
}

// finish sends the status and closes the stream.
func (x *stream) finish() {
	c, httpStatus := x.c, 0
	c.keepalive.sentSincePing = true
	if x.reqHeader.isHTTP {
		x.finishHTTP()
		return
	}
	if len(x.header) > 0 {
		x.sendHeaders()
	}
	if !x.headersSent {
		httpStatus = x.reqHeader.httpStatus
	}
	out := c.writeBuffer()
	*c.writeBuf = appendHeaders(out, c.headerEncoder.trailers(httpStatus, x.reqHeader, x.finalStatus, x.trailer), c.peer.maxFrame, http2.FlagHeadersEndStream, x.id)
	if !x.recvBuf.ended {
		c.queueReset(x.id, http2.ErrCodeNo)
	}
	x.closed = true
	x.updateUsage()
	c.deleteStream(x)
}

// stopAwaitingRequest removes the stream from the connection's count of incomplete requests.
func (x *stream) stopAwaitingRequest() {
	if x.awaitingRequest {
		x.awaitingRequest = false
		x.c.incompleteRequests--
	}
}

// closeWithoutSending closes the stream without sending anything. It does not notify the handler;
// cancelHandler does that.
func (x *stream) drop() {
	c := x.c
	x.closed = true
	x.stopAwaitingRequest()
	if x.finalStatus != nil {
		x.releaseUnreadResponse(x.unsentBytes)
	}
	if len(x.unsent) > 0 {
		x.unsent.Free()
	}
	x.unsent, x.unsentBytes = nil, 0
	if x.parked {
		x.parked, c.parked = false, removeStream(c.parked, x)
	}
	if x.stalled {
		x.stalled, c.stalled = false, removeStream(c.stalled, x)
	}
	if x.running {
		x.abandoned = true
		c.abandonedHandlers++
		x.recvBuf.messages = nil
	} else {
		c.waiting = removeStream(c.waiting, x)
		x.recvBuf.clear()
	}
	x.updateUsage()
}

// abort cancels the context of an RPC that closeWithoutSending has closed, and notifies its CancelListener.
// The caller must not hold conn.mu.
func (x *stream) abort() {
	x.c.mu.Lock()
	listener, unwatch, cancel := x.cancelListener, x.stopDeadlineWatch, x.cancel
	x.c.mu.Unlock()
	if unwatch != nil {
		unwatch()
	}
	if cancel != nil {
		cancel()
	}
	if listener != nil {
		listener.OnCancel()
	}
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // the channel is nil, or the wake-up is already pending
	}
}
