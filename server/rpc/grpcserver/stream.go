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
	// maxUnsentBytesPerStream is how much unsent data a stream may queue before SendMsg blocks.
	maxUnsentBytesPerStream = 64 << 10
)

// stream is one RPC or plain HTTP request. Handlers of streaming RPCs receive it as a grpc.ServerStream.
type stream struct {
	conn      *conn
	id        uint32
	reqHeader *requestHeader
	ctx       context.Context // created lazily by ensureContext
	cancel    context.CancelFunc
	// deadline is the RPC's deadline, or zero if it has none.
	deadline time.Time
	// unaryRequest holds the single message of a unary RPC. It is empty if the client sent none.
	unaryRequest []encodedMessage

	// conn.mu guards the fields below.

	recvBuf recvBuffer
	// replyPending is set if the handler has received a message and has not sent one since, so its next
	// message is probably a reply.
	replyPending bool
	// inlineMessageHandler responds to messages directly on the goroutine that reads the connection (see
	// SetInlineMessageHandler). It is used only while isBlockedInRecvMsg is set.
	inlineMessageHandler func(message, dst []byte) (response []byte, ok bool)
	// isBlockedInRecvMsg is set while the RPC's handler waits in RecvMsg for the next message.
	isBlockedInRecvMsg bool
	// These channels wake the handler when a message arrives and when all data has been sent.
	messageArrivedCh, allDataSentCh chan struct{}

	responseHeader, responseTrailer metadata.MD
	headersSent                     bool // the response headers have been queued
	// finalStatus is the RPC's status, once known. It is sent after the last byte of data.
	finalStatus *status.Status
	// closed is set once the RPC has finished or was reset. Nothing more is sent.
	closed bool
	// cancelListener, if not nil, is notified when the client resets the stream.
	cancelListener CancelListener
	// handedOffToWorker is set once DeferredCall.HandOffToWorker has passed the RPC to a worker goroutine. Only
	// that goroutine may then end the RPC.
	handedOffToWorker bool
	isSendBlocked     bool  // the stream is in conn.sendBlockedStreams
	sendWindowBytes   int64 // the stream's remaining flow control window for sending

	// awaitingRequest is set while the RPC cannot start because its request is incomplete. handlerRunning is
	// set while the handler runs. resetWhileHandlerRunning is set if the client reset the stream while the handler
	// was running.
	awaitingRequest, handlerRunning, resetWhileHandlerRunning bool
	// stopDeadlineTimer cancels the timer that armDeadlineTimer started. It is nil if there is no such timer.
	stopDeadlineTimer func() bool
	// receivedBytes is how much of the request body has arrived.
	receivedBytes int64
	// headerFieldBytes is the size of the request's header fields.
	headerFieldBytes int
	// accountedRequestBytes is this RPC's current share of conn.requestBytes. Once the request has fully
	// arrived, it is also counted in conn.fullyReceivedRequestBytes.
	accountedRequestBytes int
	// hasLargeRecvWindow is set if the stream's receive window exceeds streamRecvWindowBytes. requestComplete is
	// set once the whole request has arrived. awaitingWindowUpdate is set while the stream is in
	// conn.streamsAwaitingWindowUpdate.
	hasLargeRecvWindow, requestComplete, awaitingWindowUpdate bool

	// unsentData holds the data to send. The first unsentOffset bytes of its first buffer have already been sent.
	unsentData   mem.BufferSlice
	unsentOffset int
	unsentBytes  int // the number of bytes left to send
	// lastSendProgressOffset is used to detect a client that has stopped reading. It is the time, as an
	// offset from conn.createdAt, at which unsentData was queued or last partly sent.
	lastSendProgressOffset time.Duration
	// hasUnbudgetedResponse is set if the RPC has finished and its unsent data counts toward
	// connResourceUsage.unbudgetedResponseBytes.
	hasUnbudgetedResponse bool
}

// ensureContext creates the RPC's context if it has none yet. The context is created lazily, because an RPC
// that completes on the goroutine that reads the connection never needs one.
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

func (x *stream) isUnary() bool {
	return x.reqHeader.method != nil && x.reqHeader.method.unaryHandler != nil
}

// needsCompleteRequest reports whether the whole request must arrive before the handler starts. This is true
// for unary RPCs. It is also true for HTTP requests with a short body, so that a wrong content-length is
// detected before the handler runs.
func (x *stream) needsCompleteRequest() bool {
	if x.isUnary() {
		return true
	}
	return x.reqHeader.contentLength >= 0 && x.reqHeader.contentLength <= streamRecvWindowBytes
}

// run implements workerTask.
func (x *stream) run() {
	if x.reqHeader.isPlainHTTP {
		defer x.cancel()
		x.serveHTTP()
		return
	}
	x.ctx = x.handlerContext()
	m := x.reqHeader.method
	if m.unaryHandler == nil {
		defer x.cancel()
		x.endRPC(finalMessage{}, m.StreamInterceptor(m.serviceImpl, x, &m.streamInfo, m.streamHandler), true)
		return
	}
	response, err := m.unaryHandler(m.serviceImpl, x.ctx, x.decodeRequest, m.UnaryInterceptor)
	x.sendUnaryResponse(response, err, true)
}

// finalMessage is the last response message of an RPC. At most one of its buffers is set. The caller keeps
// ownership of borrowedBytes, so the stream copies them. The stream takes ownership of ownedBuffers and frees
// them.
type finalMessage struct {
	borrowedBytes []byte
	ownedBuffers  mem.BufferSlice
	isBudgeted    bool // see BudgetedResponse
}

// responseBufferPool provides the buffers for small responses.
var responseBufferPool = sync.Pool{New: func() any { return new([]byte) }}

// sendUnaryResponse ends a unary RPC with a response or an error. If mayBlock is set, the calling goroutine
// may write to the connection itself, which blocks if the client is not reading.
func (x *stream) sendUnaryResponse(response any, err error, mayBlock bool) {
	if x.cancel != nil { // cancel is nil if the RPC never needed a context
		defer x.cancel()
	}
	if copying := x.conn.server.fastPathCodec; err == nil && copying != nil && x.reqHeader.compressor == nil {
		b := responseBufferPool.Get().(*[]byte)
		defer responseBufferPool.Put(b)
		var small bool
		if *b, small = copying.AppendSmallResponse((*b)[:0], response); small {
			x.endRPC(finalMessage{borrowedBytes: *b}, nil, mayBlock)
			return
		}
	}
	var data mem.BufferSlice
	if err == nil {
		data, err = x.encodeMessage(response)
	}
	x.endRPC(finalMessage{ownedBuffers: data, isBudgeted: x.isBudgeted(response)}, err, mayBlock)
}

// decodeRequest decodes the message of a unary RPC. It returns the same errors as grpc.Server.
func (x *stream) decodeRequest(m any) error {
	if len(x.unaryRequest) == 0 {
		if err := x.recvBuf.endOfStreamError(); err != io.EOF { //nolint:errorlint // nobody wraps it
			return err
		}
		return status.Error(codes.Internal, "cardinality violation: received no request message from non-client-streaming RPC")
	}
	if err := x.decodeMessage(x.unaryRequest[0], m); err != nil {
		return err
	}
	if err := x.recvBuf.endOfStreamError(); err != io.EOF { //nolint:errorlint // nobody wraps it
		return err
	}
	return nil
}

var (
	statusOK               = status.New(codes.OK, "")
	statusMultipleRequests = status.New(codes.Internal,
		"cardinality violation: received multiple request messages for non-client-streaming RPC")
)

// endRPC sends the last message, if there is one, and the status.
func (x *stream) endRPC(m finalMessage, err error, mayBlock bool) {
	st := statusOK
	if err != nil {
		var ok bool
		if st, ok = status.FromError(err); !ok {
			st = status.FromContextError(err)
		}
	}
	c := x.conn
	c.mu.Lock()
	wasOpen := !x.closed
	// Recycle the stream if its RPC has just ended and NotifyOnCancel was called earlier. The handler may not
	// use its DeferredCall after these two steps, so no references to the stream remain.
	if x.endRPCLocked(m, st); wasOpen && x.closed && x.cancelListener != nil {
		x.recycle()
	}
	isWriter := mayBlock && c.tryBecomeWriter()
	hasOtherStreams := len(c.streamByID) > 0
	if !isWriter {
		c.scheduleWrite()
	}
	c.mu.Unlock()
	if isWriter {
		c.yieldAndWrite(hasOtherStreams)
	}
}

// endRPCLocked is like endRPC, but the caller holds conn.mu and must make sure that the queued frames are
// written.
func (x *stream) endRPCLocked(m finalMessage, st *status.Status) {
	if x.onHandlerReturned(); x.closed {
		m.ownedBuffers.Free()
		return
	}
	switch {
	case m.ownedBuffers != nil:
		x.queueMessage(m.ownedBuffers)
	case x.isUnary() && st == statusOK: // a unary response is sent even if it is empty
		x.queueMessageCopy(m.borrowedBytes)
	}
	x.finalStatus = st
	if x.unsentBytes > 0 && !m.isBudgeted {
		x.hasUnbudgetedResponse = true
		x.conn.addUnbudgetedResponseBytes(x.unsentBytes)
	}
	x.sendUnsentData()
}

// sendHeaders queues the response headers, unless they have already been sent.
func (x *stream) sendHeaders() {
	if !x.headersSent {
		x.headersSent = true
		c := x.conn
		c.keepalive.sentDataSinceClientPing = true
		out := c.ensureWriteBuffer()
		block := c.headerEncoder.encodeHeaders(x.reqHeader, x.responseHeader)
		*c.writeBuf = appendHeadersFrames(out, block, c.peerSettings.maxFrameBytes, 0, x.id)
	}
}

// queueMessageParts queues an uncompressed message that is the concatenation of parts. The caller may modify
// the first slice afterwards, but not the others.
func (x *stream) queueMessageParts(parts ...[]byte) {
	x.sendHeaders()
	if !x.trySendNow(parts...) {
		data := mem.BufferSlice{mem.SliceBuffer(slices.Clone(parts[0]))}
		for _, p := range parts[1:] {
			data = append(data, mem.SliceBuffer(p))
		}
		x.queueMessage(data)
	}
}

// queueMessageCopy queues a copy of an uncompressed message, so the caller may reuse b.
func (x *stream) queueMessageCopy(b []byte) {
	x.sendHeaders()
	if !x.trySendNow(b) {
		x.queueMessage(mem.BufferSlice{mem.SliceBuffer(slices.Clone(b))})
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
	c := x.conn
	out := append(appendFrameHeader(c.ensureWriteBuffer(), messagePrefixBytes+n, http2.FrameData, 0, x.id), 0)
	out = binary.BigEndian.AppendUint32(out, uint32(n))
	for _, p := range parts {
		out = append(out, p...)
	}
	*c.writeBuf = out
	x.consumeSendWindow(messagePrefixBytes + n)
	return true
}

// canSendNow reports whether n bytes can be sent immediately in a single frame.
func (x *stream) canSendNow(n int) bool {
	c := x.conn
	return x.unsentBytes == 0 && int64(n) <= min(x.sendWindowBytes, c.sendWindowBytes) &&
		n <= c.peerSettings.maxFrameBytes && c.writeBufLen() <= maxWriteBufferBytes
}

// queueMessage queues an encoded message, and sends it immediately if possible.
func (x *stream) queueMessage(data mem.BufferSlice) {
	x.sendHeaders()
	n := data.Len()
	var prefixBuf [messagePrefixBytes]byte
	prefix := prefixBuf[:]
	if x.reqHeader.isPlainHTTP {
		prefix = nil
	} else if binary.BigEndian.PutUint32(prefix[1:], uint32(n)); x.reqHeader.compressor != nil {
		prefix[0] = 1
	}
	c := x.conn
	if n += len(prefix); !x.canSendNow(n) {
		if x.unsentBytes == 0 {
			x.lastSendProgressOffset = time.Since(c.createdAt)
		}
		if len(prefix) > 0 {
			x.unsentData = append(x.unsentData, mem.SliceBuffer(slices.Clone(prefix)))
		}
		x.unsentData = append(x.unsentData, data...)
		x.unsentBytes += n
		return
	}
	out := append(appendFrameHeader(c.ensureWriteBuffer(), n, http2.FrameData, 0, x.id), prefix...)
	for _, b := range data {
		out = append(out, b.ReadOnlyData()...)
		b.Free()
	}
	*c.writeBuf = out
	x.consumeSendWindow(n)
}

func (x *stream) consumeSendWindow(n int) {
	x.sendWindowBytes -= int64(n)
	x.conn.sendWindowBytes -= int64(n)
	x.conn.keepalive.sentDataSinceClientPing = true
}

// sendUnsentData sends as much data as flow control and maxWriteBufferBytes allow, and adds the stream to
// conn.sendBlockedStreams if data remains. If the RPC has ended, the status follows the last byte.
func (x *stream) sendUnsentData() {
	c := x.conn
	for x.unsentBytes > 0 {
		n := min(int64(min(x.unsentBytes, c.peerSettings.maxFrameBytes)), x.sendWindowBytes, c.sendWindowBytes)
		if n <= 0 || c.writeBufLen() >= maxWriteBufferBytes {
			if !x.isSendBlocked {
				x.isSendBlocked = true
				c.sendBlockedStreams = append(c.sendBlockedStreams, x)
				if x.hasSendTimeout() {
					c.armSendTimeout()
				}
			}
			return
		}
		*c.writeBuf = x.dequeueUnsentData(appendFrameHeader(c.ensureWriteBuffer(), int(n), http2.FrameData, 0, x.id), int(n))
		x.consumeSendWindow(int(n))
	}
	signalNonBlocking(x.allDataSentCh)
	if x.finalStatus != nil {
		x.sendStatusAndClose()
	}
}

// dequeueUnsentData appends the next n bytes of unsent data to out.
func (x *stream) dequeueUnsentData(out []byte, n int) []byte {
	x.unsentBytes -= n
	x.lastSendProgressOffset = time.Since(x.conn.createdAt)
	if x.hasUnbudgetedResponse {
		x.conn.addUnbudgetedResponseBytes(-n)
	}
	for n > 0 {
		b := x.unsentData[0].ReadOnlyData()[x.unsentOffset:]
		k := min(n, len(b))
		out = append(out, b[:k]...)
		n -= k
		if x.unsentOffset += k; k == len(b) {
			x.unsentData[0].Free()
			x.unsentData[0] = nil
			x.unsentData = x.unsentData[1:]
			x.unsentOffset = 0
		}
	}
	return out
}

// sendStatusAndClose sends the status and closes the stream.
func (x *stream) sendStatusAndClose() {
	c := x.conn
	httpStatus := 0
	c.keepalive.sentDataSinceClientPing = true
	if x.reqHeader.isPlainHTTP {
		x.finishHTTPResponse()
		return
	}
	if len(x.responseHeader) > 0 {
		x.sendHeaders()
	}
	if !x.headersSent {
		httpStatus = x.reqHeader.rejectionHTTPStatus
	}
	out := c.ensureWriteBuffer()
	*c.writeBuf = appendHeadersFrames(out, c.headerEncoder.encodeTrailers(httpStatus, x.reqHeader, x.finalStatus, x.responseTrailer),
		c.peerSettings.maxFrameBytes, http2.FlagHeadersEndStream, x.id)
	if !x.recvBuf.receivedEndStream {
		c.queueRSTStream(x.id, http2.ErrCodeNo)
	}
	x.closed = true
	x.updateRequestMemoryUsage()
	c.deleteStream(x)
}

// stopAwaitingRequest removes the stream from the connection's count of incomplete requests.
func (x *stream) stopAwaitingRequest() {
	if x.awaitingRequest {
		x.awaitingRequest = false
		x.conn.incompleteRequestCount--
	}
}

// closeWithoutSending closes the stream without sending anything. It does not notify the handler;
// cancelHandler does that.
func (x *stream) closeWithoutSending() {
	c := x.conn
	x.closed = true
	x.stopAwaitingRequest()
	if x.hasUnbudgetedResponse {
		c.addUnbudgetedResponseBytes(-x.unsentBytes)
	}
	if len(x.unsentData) > 0 {
		x.unsentData.Free()
	}
	x.unsentData = nil
	x.unsentBytes = 0
	if x.isSendBlocked {
		x.isSendBlocked = false
		c.sendBlockedStreams = removeStream(c.sendBlockedStreams, x)
	}
	if x.awaitingWindowUpdate {
		x.awaitingWindowUpdate = false
		c.streamsAwaitingWindowUpdate = removeStream(c.streamsAwaitingWindowUpdate, x)
	}
	if x.handlerRunning {
		x.resetWhileHandlerRunning = true
		c.handlersRunningAfterReset++
		x.recvBuf.messages = nil
	} else {
		c.streamsAwaitingAdmission = removeStream(c.streamsAwaitingAdmission, x)
		x.recvBuf.clear()
	}
	x.updateRequestMemoryUsage()
}

// cancelHandler cancels the context of an RPC whose stream was closed early (see closeWithoutSending), and
// notifies its CancelListener. The caller must not hold conn.mu.
func (x *stream) cancelHandler() {
	x.conn.mu.Lock()
	listener := x.cancelListener
	unwatch := x.stopDeadlineTimer
	cancel := x.cancel
	x.conn.mu.Unlock()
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

func signalNonBlocking(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default: // the channel is nil, or the wake-up is already pending
	}
}
