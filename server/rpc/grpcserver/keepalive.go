package grpcserver

import (
	"time"

	"golang.org/x/net/http2"
)

const (
	// maxPingStrikes is how many too-early pings a client may send before it is disconnected.
	maxPingStrikes = 2
	// minIdlePingInterval is the minimum time between pings on a connection without streams.
	minIdlePingInterval = 2 * time.Hour
)

// keepaliveState tracks the client's pings and the server's own keepalive pings. conn.mu guards it.
type keepaliveState struct {
	// pingStrikeCount counts the client's pings that came too early, and lastPing is the time of its last
	// ping. sentSincePing is set if the server has sent data since then, which permits the next ping.
	strikes       int
	lastPing      time.Time
	sentSincePing bool
	// probedAt is when the server last pinged an idle client, relative to conn.createdAt. It is 0 if the
	// client has sent data since. checkTimer calls checkKeepalive.
	probedAt time.Duration
	timer    *time.Timer
}

type tooManyPingsError struct{}

func (tooManyPingsError) Error() string { return "too_many_pings" }

// handlePing acknowledges a PING frame. On a plaintext connection, it returns an error if the client pings
// too often. Over TLS there is no limit, which matches etcd, where Go's HTTP server handles TLS connections.
func (r *reader) handlePing(f *http2.PingFrame) error {
	c := r.c
	if f.IsAck() {
		if f.Data == drainPing && c.draining {
			c.sendFinalGoAway()
			c.linger()
		}
		return nil
	}
	c.queueFrame(func(fr *http2.Framer) error { return fr.WritePing(true, f.Data) })
	if c.secure {
		return nil
	}
	now := time.Now()
	minInterval := c.s.opts.Enforcement.MinTime
	if len(c.streams) == 0 && !c.s.opts.Enforcement.PermitWithoutStream {
		minInterval = minIdlePingInterval
	}
	if c.keepalive.sentSincePing {
		c.keepalive.strikes, c.keepalive.sentSincePing = 0, false
	} else if now.Sub(c.keepalive.lastPing) < minInterval {
		c.keepalive.strikes++
	}
	if c.keepalive.lastPing = now; c.keepalive.strikes > maxPingStrikes {
		return tooManyPingsError{}
	}
	return nil
}

// checkKeepalive pings a client that has been idle for a while, and closes the connection if the client does
// not respond.
func (c *conn) checkKeepalive() {
	c.mu.Lock()
	k, now, lastRead := &c.s.opts.Keepalive, time.Since(c.createdAt), time.Duration(c.lastRead.Load())
	if lastRead >= c.keepalive.probedAt {
		c.keepalive.probedAt = 0
	}
	dead := c.keepalive.probedAt > 0 && now-c.keepalive.probedAt >= k.Timeout
	switch {
	case c.closed || dead:
	case c.keepalive.probedAt > 0:
		c.keepalive.timer.Reset(k.Timeout - (now - c.keepalive.probedAt))
	case now-lastRead < k.Time:
		c.keepalive.timer.Reset(k.Time - (now - lastRead))
	default:
		c.keepalive.probedAt = now
		c.queueFrame(func(fr *http2.Framer) error { return fr.WritePing(false, [8]byte{}) })
		c.scheduleWrite()
		c.keepalive.timer.Reset(k.Timeout)
	}
	c.mu.Unlock()
	if dead {
		c.close()
	}
}
