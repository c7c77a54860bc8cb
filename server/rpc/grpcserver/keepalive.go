package grpcserver

import (
	"time"

	"golang.org/x/net/http2"
)

const (
	// maxPingStrikes is how often a client may violate the minimum ping interval before it is disconnected.
	maxPingStrikes = 2
	// minIdlePingInterval is the minimum time that a client must wait between pings on a connection without
	// streams.
	minIdlePingInterval = 2 * time.Hour
)

// keepaliveState tracks the client's pings and the server's own keepalive pings. conn.mu guards it.
type keepaliveState struct {
	// pingStrikeCount counts the client's pings that violated the minimum ping interval.
	pingStrikeCount int
	// lastClientPingAt is when the client's last ping arrived.
	lastClientPingAt time.Time
	// sentDataSinceClientPing is set if the server has sent data since the client's last ping. If so, the
	// client's next ping is exempt from the minimum ping interval.
	sentDataSinceClientPing bool
	// lastServerPingOffset is the time of the server's last keepalive ping, as an offset from conn.createdAt.
	// It is 0 if the client has sent data since that ping.
	lastServerPingOffset time.Duration
	// checkTimer calls checkKeepalive when the next ping or its timeout is due.
	checkTimer *time.Timer
}

type tooManyPingsError struct{}

func (tooManyPingsError) Error() string { return "too_many_pings" }

// handlePing acknowledges a PING frame. On a plaintext connection, it returns an error if the client pings
// too often. Over TLS there is no limit, which matches etcd, where Go's HTTP server handles TLS connections.
func (r *connReader) handlePing(f *http2.PingFrame) error {
	c := r.conn
	if f.IsAck() {
		if f.Data == drainPingPayload && c.sentFirstGoAway {
			c.sendFinalGoAway()
			c.armLingerTimeout()
		}
		return nil
	}
	c.queueFrame(func(fr *http2.Framer) error { return fr.WritePing(true, f.Data) })
	if c.usesTLS {
		return nil
	}
	now := time.Now()
	minInterval := c.server.opts.KeepaliveEnforcement.MinTime
	if len(c.streamByID) == 0 && !c.server.opts.KeepaliveEnforcement.PermitWithoutStream {
		minInterval = minIdlePingInterval
	}
	if c.keepalive.sentDataSinceClientPing {
		c.keepalive.pingStrikeCount = 0
		c.keepalive.sentDataSinceClientPing = false
	} else if now.Sub(c.keepalive.lastClientPingAt) < minInterval {
		c.keepalive.pingStrikeCount++
	}
	if c.keepalive.lastClientPingAt = now; c.keepalive.pingStrikeCount > maxPingStrikes {
		return tooManyPingsError{}
	}
	return nil
}

// checkKeepalive pings a client that has been idle for a while, and closes the connection if the client does
// not respond.
func (c *conn) checkKeepalive() {
	c.mu.Lock()
	k := &c.server.opts.Keepalive
	now := time.Since(c.createdAt)
	lastRead := time.Duration(c.lastReadOffsetNanos.Load())
	if lastRead >= c.keepalive.lastServerPingOffset {
		c.keepalive.lastServerPingOffset = 0
	}
	dead := c.keepalive.lastServerPingOffset > 0 && now-c.keepalive.lastServerPingOffset >= k.Timeout
	switch {
	case c.closed || dead:
	case c.keepalive.lastServerPingOffset > 0:
		c.keepalive.checkTimer.Reset(k.Timeout - (now - c.keepalive.lastServerPingOffset))
	case now-lastRead < k.Time:
		c.keepalive.checkTimer.Reset(k.Time - (now - lastRead))
	default:
		c.keepalive.lastServerPingOffset = now
		c.queueFrame(func(fr *http2.Framer) error { return fr.WritePing(false, [8]byte{}) })
		c.scheduleWrite()
		c.keepalive.checkTimer.Reset(k.Timeout)
	}
	c.mu.Unlock()
	if dead {
		c.close()
	}
}
