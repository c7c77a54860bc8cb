package grpcserver

import (
	"context"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// errDismissed ends the calls of a dismissed connection. Clients react as if the member stopped,
// and continue over another connection.
var errDismissed = status.New(codes.Unavailable, "the connection has ended, because its client has to identify itself again")

// lastAnswersTime is how long the calls of a dismissed connection may still take. A write waits for
// its turn and then for a quorum, and both waits have shorter limits.
const lastAnswersTime = 15 * time.Second

// Dismiss ends the connection of a call. The client has to connect again, and its new handshake is
// checked against the current rules. Set begun if the call may have had an effect. Otherwise gRPC
// clients retry it by themselves, even if it is a write. Dismiss does nothing if another server
// serves the call.
func Dismiss(ctx context.Context, begun bool) {
	x := streamOf(ctx)
	switch {
	case x == nil:
	case begun:
		x.c.dismiss(nil)
	default:
		x.c.dismiss(x)
	}
}

// Dismiss ends the connections for which stale returns true, so that their clients have to identify
// themselves again. stale gets a context that names the peer.
func (s *Server) Dismiss(stale func(context.Context) bool) {
	s.mu.Lock()
	conns := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	s.mu.Unlock()
	for _, c := range conns {
		if stale(c.ctx) {
			c.dismiss(nil)
		}
	}
}

// dismiss tells the client to hang up, and ends its calls. Unary calls that have started still get
// their answers: they may have changed something, so clients must not repeat them. untouched is a
// call that has started without any effect; nil: there is none.
func (c *conn) dismiss(untouched *stream) {
	c.mu.Lock()
	if !c.greeted {
		c.mu.Unlock()
		c.close()
		return
	}
	c.leave()
	if !c.dismissed {
		c.dismissed = true
		time.AfterFunc(lastAnswersTime, c.close)
	}
	ended := make([]*stream, 0, len(c.streams))
	for _, x := range c.streams {
		switch {
		case x == untouched, !x.running && x.final == nil:
			c.resetCall(x, http2.ErrCodeRefusedStream) // gRPC clients retry it
		case x.isUnary():
			continue
		case x.unsentLen > 0 && !x.head.web:
			// To a client, a status in the middle of a message is an internal error. The end of the connection is not.
			x.drop()
			c.forget(x)
		default:
			c.refuse(x, errDismissed)
		}
		ended = append(ended, x)
	}
	c.writeSoon()
	c.mu.Unlock()
	for _, x := range ended {
		x.abort()
	}
}
