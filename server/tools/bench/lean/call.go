package lean

import (
	"context"
	"encoding/binary"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// UnaryCall is a unary RPC. It can be reused after it has finished.
type UnaryCall struct {
	Method         string // Method has the form "/package.Service/Method".
	Request, Reply proto.Message
	// OnDone is called once, on the connection's reader goroutine. It may start other calls, and must not
	// block.
	OnDone func(error)

	conn         *Conn
	http2Stream  http2Stream
	responseBody []byte
}

// StartCall sends the call's request. If it returns an error, nothing was started and OnDone will not be called.
func (c *Conn) StartCall(call *UnaryCall) error {
	call.conn = c
	call.responseBody = call.responseBody[:0]
	call.http2Stream.method = call.Method
	call.http2Stream.handler = call
	return c.startStream(&call.http2Stream, call.Request, true)
}

func (call *UnaryCall) onResponseData(b []byte) {
	x := &call.http2Stream
	if len(call.responseBody)+len(b) <= maxResponseBytes {
		// Data beyond maxResponseBytes is dropped, so an oversized response fails to decode.
		call.responseBody = append(call.responseBody, b...)
	}
	if x.bytesSinceWindowUpdate += len(b); x.bytesSinceWindowUpdate >= call.conn.opts.StreamRecvWindowBytes/2 {
		call.conn.sendWindowUpdate(x.id, &x.bytesSinceWindowUpdate)
	}
}

func (call *UnaryCall) onFinished(err error) {
	if err == nil {
		err = call.decodeResponse()
	}
	if cap(call.responseBody) > maxReusedBufferBytes {
		call.responseBody = nil
	}
	call.OnDone(err)
}

func (call *UnaryCall) decodeResponse() error {
	n, err := parseMessageLength(call.responseBody)
	if err != nil {
		return err
	}
	if n < 0 || n != len(call.responseBody)-messagePrefixBytes {
		return status.Errorf(codes.Internal, "the response body (%d bytes) does not contain exactly one message", len(call.responseBody))
	}
	return decodeMessage(call.responseBody[messagePrefixBytes:], call.Reply)
}

func decodeMessage(b []byte, m proto.Message) error {
	if err := proto.Unmarshal(b, m); err != nil {
		return status.Errorf(codes.Internal, "decode the response: %v", err)
	}
	return nil
}

// parseMessageLength returns the length from a gRPC message prefix, or -1 if the prefix is incomplete.
func parseMessageLength(b []byte) (int, error) {
	if len(b) < messagePrefixBytes {
		return -1, nil
	}
	if b[0] != 0 {
		return 0, status.Error(codes.Internal, "compressed responses are not supported")
	}
	n := binary.BigEndian.Uint32(b[1:])
	if n > maxResponseBytes-messagePrefixBytes {
		return 0, status.Errorf(codes.ResourceExhausted, "message too large: %d bytes", n)
	}
	return int(n), nil
}

// Invoke performs a unary RPC and waits until it finishes or ctx is canceled.
func (c *Conn) Invoke(ctx context.Context, method string, request, reply proto.Message) error {
	done := make(chan error, 1)
	call := &UnaryCall{Method: method, Request: request, Reply: reply, OnDone: func(err error) { done <- err }}
	if err := c.StartCall(call); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		c.mu.Lock()
		live := c.openStreamByID[call.http2Stream.id] == &call.http2Stream
		if live {
			c.resetStream(&call.http2Stream)
		} else {
			c.streamsAwaitingOpen = removeStreamFromList(c.streamsAwaitingOpen, &call.http2Stream)
		}
		c.unlockAndFlush()
		return status.FromContextError(ctx.Err()).Err()
	}
}
