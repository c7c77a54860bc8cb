package grpcserver

import (
	"context"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// statusForcedReconnect is the status of streaming RPCs whose connection is closed to make the client
// authenticate again. Clients treat it as if the member had stopped, and continue on a new connection.
var statusForcedReconnect = status.New(codes.Unavailable, "the connection was closed because the client must authenticate again")

// reconnectGracePeriod is how long running RPCs may continue after ForceReconnect, before the connection is
// closed. It is long enough for a write, which waits for the rate limiter and then for a quorum, each with a
// shorter timeout.
const reconnectGracePeriod = 15 * time.Second

// ForceReconnect closes the connection of the RPC in ctx, so that the client reconnects and its certificate
// is verified against the current CAs.
//
// started must be true if the RPC may already have had an effect. If it is false, the stream is reset with
// REFUSED_STREAM, which gRPC clients retry transparently, even for a write. ForceReconnect is a no-op if the
// RPC is not served by this package.
func ForceReconnect(ctx context.Context, started bool) {
	x := streamFromContext(ctx)
	switch {
	case x == nil:
	case started:
		x.conn.forceReconnect(nil)
	default:
		x.conn.forceReconnect(x)
	}
}

// ForceReconnect closes every connection for which stale returns true, so that its client must authenticate
// again. The context passed to stale carries the peer.
func (s *Server) ForceReconnect(stale func(context.Context) bool) {
	s.mu.Lock()
	conns := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	s.mu.Unlock()
	for _, c := range conns {
		if stale(c.ctx) {
			c.forceReconnect(nil)
		}
	}
}

// forceReconnect sends GOAWAY and ends the connection's RPCs. Unary RPCs that have started still get their
// responses, because they may have had an effect and must not be retried. The exception is retryable, if not
// nil: that RPC is known to have had no effect, and is refused so that the client retries it.
func (c *conn) forceReconnect(retryable *stream) {
	c.mu.Lock()
	if !c.prefaceExchanged {
		c.mu.Unlock()
		c.close()
		return
	}
	c.sendFinalGoAway()
	if !c.reconnectForced {
		c.reconnectForced = true
		time.AfterFunc(reconnectGracePeriod, c.close)
	}
	ended := make([]*stream, 0, len(c.streamByID))
	for _, x := range c.streamByID {
		switch {
		case x == retryable, !x.handlerRunning && x.finalStatus == nil:
			c.resetRPCStream(x, http2.ErrCodeRefusedStream) // gRPC clients retry a refused stream transparently
		case x.isUnary():
			continue
		case x.unsentBytes > 0 && !x.reqHeader.isPlainHTTP:
			// Close the stream without a status, because a message is only partly sent. A status in the
			// middle of a message would be an internal error for the client, whereas a closed connection
			// makes it retry.
			x.closeWithoutSending()
			c.deleteStream(x)
		default:
			c.rejectStream(x, statusForcedReconnect)
		}
		ended = append(ended, x)
	}
	c.scheduleWrite()
	c.mu.Unlock()
	for _, x := range ended {
		x.cancelHandler()
	}
}
