package lean

import (
	"context"
	"encoding/binary"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Call is a unary RPC. It can be reused after it has finished.
type Call struct {
	Method         string // "/package.Service/Method"
	Request, Reply proto.Message
	// Done is called once, on the connection's reader goroutine. It may start other calls, and must not
	// block.
	Done func(error)

	c        *Conn
	exchange exchange
	body     []byte
}

// Start sends the call's request. If it returns an error, nothing was started and OnDone will not be called.
func (c *Conn) Start(call *Call) error {
	call.c, call.body = c, call.body[:0]
	call.exchange.method, call.exchange.handler = call.Method, call
	return c.begin(&call.exchange, call.Request, true)
}

func (call *Call) deliver(b []byte) {
	x := &call.exchange
	if len(call.body)+len(b) <= maxResponseBytes { // an oversized response is truncated and fails to decode
		call.body = append(call.body, b...)
	}
	if x.unackedBytes += len(b); x.unackedBytes >= call.c.opt.StreamWindow/2 {
		call.c.sendWindowUpdate(x.id, &x.unackedBytes)
	}
}

func (call *Call) finish(err error) {
	if err == nil {
		err = call.decode()
	}
	if cap(call.body) > maxReusedBufferBytes {
		call.body = nil
	}
	call.Done(err)
}

func (call *Call) decode() error {
	n, err := messageLength(call.body)
	if err != nil {
		return err
	}
	if n < 0 || n != len(call.body)-messagePrefixBytes {
		return status.Errorf(codes.Internal, "the response's %d bytes are not exactly one message", len(call.body))
	}
	return decode(call.body[messagePrefixBytes:], call.Reply)
}

func decode(b []byte, m proto.Message) error {
	if err := proto.Unmarshal(b, m); err != nil {
		return status.Errorf(codes.Internal, "decode the response: %v", err)
	}
	return nil
}

// messageLength returns the length from a gRPC message prefix, or -1 if the prefix is incomplete.
func messageLength(b []byte) (int, error) {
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
	call := &Call{Method: method, Request: request, Reply: reply, Done: func(err error) { done <- err }}
	if err := c.Start(call); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		c.mu.Lock()
		live := c.active[call.exchange.id] == &call.exchange
		if live {
			c.abort(&call.exchange)
		} else {
			c.queued = without(c.queued, &call.exchange)
		}
		c.unlockAndFlush()
		return status.FromContextError(ctx.Err()).Err()
	}
}
