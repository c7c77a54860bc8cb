package grpcserver

import (
	"context"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

// This file implements grpc.ServerStream for the handlers of streaming RPCs.

// Context implements grpc.ServerStream.
func (x *stream) Context() context.Context { return x.ctx }

// SendMsg implements grpc.ServerStream. It blocks while the stream has more than maxUnsentBytesPerStream queued.
func (x *stream) SendMsg(m any) error {
	if copying := x.conn.server.fastPathCodec; copying != nil && x.reqHeader.compressor == nil {
		if parts := copying.EncodeAsByteSlices(m); parts != nil {
			return x.sendMessageParts(parts)
		}
	}
	data, err := x.encodeMessage(m)
	if err != nil {
		return err
	}
	return x.sendEncodedMessage(data)
}

func (x *stream) sendEncodedMessage(data mem.BufferSlice) error {
	x.conn.mu.Lock()
	if x.closed {
		x.conn.mu.Unlock()
		data.Free()
		return x.closedError()
	}
	x.queueMessage(data)
	return x.sendQueuedAndUnlock()
}

func (x *stream) sendMessageParts(parts [][]byte) error {
	x.conn.mu.Lock()
	if x.closed {
		x.conn.mu.Unlock()
		return x.closedError()
	}
	x.queueMessageParts(parts...)
	return x.sendQueuedAndUnlock()
}

// sendQueuedAndUnlock sends the message that was just queued on the stream. It blocks while the stream has
// more than maxUnsentBytesPerStream unsent. The caller must hold conn.mu, which is released on return.
func (x *stream) sendQueuedAndUnlock() error {
	c := x.conn
	x.sendUnsentData()
	// When replying to a client message, write to the connection from this goroutine, for lower latency.
	// Other messages, such as watch events, usually come in bursts, so let a worker goroutine write them in
	// one batch.
	isWriter := x.replyPending && c.tryBecomeWriter()
	hasOtherStreams := len(c.streamByID) > 1
	if x.replyPending = false; !isWriter {
		c.scheduleWrite()
	}
	wait := isWriter || x.unsentBytes > maxUnsentBytesPerStream
	c.mu.Unlock()
	if isWriter {
		c.yieldAndWrite(hasOtherStreams)
	}
	if !wait {
		return nil
	}
	return x.waitUntilDataSent()
}

func (x *stream) waitUntilDataSent() error {
	for {
		x.conn.mu.Lock()
		n := x.unsentBytes
		closed := x.closed
		x.conn.mu.Unlock()
		switch {
		case closed:
			return x.closedError()
		case n <= maxUnsentBytesPerStream:
			return nil
		}
		select {
		case <-x.allDataSentCh:
		case <-x.ctx.Done():
			return x.closedError()
		}
	}
}

// closedError returns the error that the handler sees after its stream was reset.
func (x *stream) closedError() error {
	if err := x.ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	// The stream is closed, and its context is about to be canceled.
	return status.Error(codes.Canceled, context.Canceled.Error())
}

// RecvMsg implements grpc.ServerStream.
func (x *stream) RecvMsg(m any) error {
	message, err := x.receiveMessage()
	if err != nil {
		return err
	}
	return x.decodeMessage(*message, m)
}

// receiveMessage blocks until a message arrives.
func (x *stream) receiveMessage() (*encodedMessage, error) {
	for {
		message, err := x.tryReceiveMessage()
		if err != nil || message != nil {
			return message, err
		}
		select {
		case <-x.messageArrivedCh:
		case <-x.ctx.Done():
			return nil, x.closedError()
		}
	}
}

// tryReceiveMessage returns the next buffered message, or nil if none has arrived yet.
func (x *stream) tryReceiveMessage() (*encodedMessage, error) {
	c := x.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(x.recvBuf.messages) == 0 && x.recvBuf.receivedEndStream {
		return nil, x.recvBuf.endOfStreamError()
	}
	if x.isBlockedInRecvMsg = len(x.recvBuf.messages) == 0; x.isBlockedInRecvMsg {
		return nil, nil
	}
	x.replyPending = true
	before := c.writeBufLen()
	next := x.popMessage()
	if c.extendRecvWindow(x); c.writeBufLen() > before {
		c.scheduleWrite()
	}
	return &next, nil
}

// popMessage removes the first message from recvBuf.
func (x *stream) popMessage() encodedMessage {
	first := x.recvBuf.messages[0]
	x.recvBuf.messages = x.recvBuf.messages[1:]
	x.recvBuf.unreadBytes -= first.sizeBytes()
	x.updateRequestMemoryUsage()
	return first
}

// RefuseStream resets the stream of the RPC in ctx with REFUSED_STREAM, which gRPC clients retry transparently. The RPC
// must have had no effect and sent nothing. RefuseStream is a no-op if the RPC is not served by this package.
func RefuseStream(ctx context.Context) {
	x := streamFromContext(ctx)
	if x == nil {
		return
	}
	x.conn.mu.Lock()
	if !x.closed {
		x.conn.resetRPCStream(x, http2.ErrCodeRefusedStream)
		x.conn.scheduleWrite()
	}
	x.conn.mu.Unlock()
	x.cancelHandler()
}

// SetInlineMessageHandler lets the goroutine that reads the connection respond to small stream messages while
// the regular handler is blocked in RecvMsg. This saves one goroutine wake-up per message.
//
// handler appends the encoded response to dst, and must retain neither dst nor message. It must never block.
// If it would have to, or if it has an error to report, it returns false, and RecvMsg returns the message
// instead.
//
// SetInlineMessageHandler is a no-op if the client uses compression, or if another server implementation
// serves the RPC.
func SetInlineMessageHandler(ctx context.Context, handler func(message, dst []byte) (response []byte, ok bool)) {
	x := streamFromContext(ctx)
	if x == nil || x.reqHeader.compressor != nil {
		return
	}
	x.conn.mu.Lock()
	defer x.conn.mu.Unlock()
	x.inlineMessageHandler = handler
}
