package grpcserver

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

// This file implements grpc.ServerStream for the handlers of streaming RPCs.

// Context implements grpc.ServerStream.
func (x *stream) Context() context.Context { return x.ctx }

// SendMsg implements grpc.ServerStream. It blocks while the stream has more than maxUnsentBytes queued.
func (x *stream) SendMsg(m any) error {
	if copying := x.c.s.copyingCodec; copying != nil && x.reqHeader.compressor == nil {
		if parts := copying.Parts(m); parts != nil {
			return x.sendParts(parts)
		}
	}
	data, err := x.encode(m)
	if err != nil {
		return err
	}
	return x.send(data)
}

func (x *stream) send(data mem.BufferSlice) error {
	x.c.mu.Lock()
	if x.closed {
		x.c.mu.Unlock()
		data.Free()
		return x.closedError()
	}
	x.queue(data)
	return x.sendQueued()
}

func (x *stream) sendParts(parts [][]byte) error {
	x.c.mu.Lock()
	if x.closed {
		x.c.mu.Unlock()
		return x.closedError()
	}
	x.queueParts(parts...)
	return x.sendQueued()
}

// sendQueued sends the data that was just queued. The caller holds conn.mu, and sendQueued releases it.
func (x *stream) sendQueued() error {
	c := x.c
	x.transmit()
	// A handler that replies to a message writes the reply itself. A handler that sends unprompted usually
	// sends several messages, so a worker writes them in one batch.
	isWriter, hasOtherStreams := x.replyPending && c.tryBecomeWriter(), len(c.streams) > 1
	if x.replyPending = false; !isWriter {
		c.scheduleWrite()
	}
	wait := isWriter || x.unsentBytes > maxUnsentBytes
	c.mu.Unlock()
	if isWriter {
		c.yieldAndWrite(hasOtherStreams)
	}
	if !wait {
		return nil
	}
	return x.waitSent()
}

func (x *stream) waitSent() error {
	for {
		x.c.mu.Lock()
		n, closed := x.unsentBytes, x.closed
		x.c.mu.Unlock()
		switch {
		case closed:
			return x.closedError()
		case n <= maxUnsentBytes:
			return nil
		}
		select {
		case <-x.sent:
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
	return status.Error(codes.Canceled, context.Canceled.Error()) // cancelHandler is about to cancel the context
}

// RecvMsg implements grpc.ServerStream.
func (x *stream) RecvMsg(m any) error {
	message, err := x.receive()
	if err != nil {
		return err
	}
	return x.decode(*message, m)
}

// receive blocks until a message arrives.
func (x *stream) receive() (*message, error) {
	for {
		message, err := x.tryReceive()
		if err != nil || message != nil {
			return message, err
		}
		select {
		case <-x.arrived:
		case <-x.ctx.Done():
			return nil, x.closedError()
		}
	}
}

// tryReceive returns the next buffered message, or nil if none has arrived yet.
func (x *stream) tryReceive() (*message, error) {
	c := x.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(x.recvBuf.messages) == 0 && x.recvBuf.ended {
		return nil, x.recvBuf.endError()
	}
	if x.receiving = len(x.recvBuf.messages) == 0; x.receiving {
		return nil, nil
	}
	x.replyPending = true
	before := c.bufferedBytes()
	next := x.popMessage()
	if c.extendWindow(x); c.bufferedBytes() > before {
		c.scheduleWrite()
	}
	return &next, nil
}

// popMessage removes the first message from recvBuf.
func (x *stream) popMessage() message {
	first := x.recvBuf.messages[0]
	x.recvBuf.messages = x.recvBuf.messages[1:]
	x.recvBuf.unreadBytes -= first.sizeBytes()
	x.updateUsage()
	return first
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
	x.c.mu.Lock()
	defer x.c.mu.Unlock()
	x.inlineMessageHandler = handler
}
