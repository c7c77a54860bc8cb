package grpcserver

import (
	"time"

	"golang.org/x/net/http2"
)

const (
	// maxPingStrikes is how many too-early pings a client may send before it is disconnected.
	maxStrikes = 2
	// minIdlePingInterval is the minimum time between pings on a connection without streams.
	pingsWithoutCalls = 2 * time.Hour
)

// keepaliveState tracks the client's pings and the server's own keepalive pings. conn.mu guards it.
type pings struct {
	// strikes counts the client's pings that came too early, and lastPing is the time of its last ping.
	// sentSincePing is set if the server has sent data since then, which permits the next ping.
	strikes       int
	lastPing      time.Time
	sentSincePing bool
	// probedAt is when the server last pinged an idle client, relative to conn.createdAt. It is 0 if the
	// client has sent data since. timer calls checkKeepalive.
	probedAt time.Duration
	timer    *time.Timer
}

type tooManyPings struct{}

func (tooManyPings) Error() string { return "too_many_pings" }

// handlePing acknowledges a PING frame. On a plaintext connection, it returns an error if the client pings
// too often. Over TLS there is no limit, which matches etcd, where Go's HTTP server handles TLS connections.
func (r *reader) ping(f *http2.PingFrame) error {
	c := r.c
	if f.IsAck() {
		if f.Data == drainPing && c.draining {
			c.leave()
			c.linger()
		}
		return nil
	}
	c.frame(func(fr *http2.Framer) error { return fr.WritePing(true, f.Data) })
	if c.secure {
		return nil
	}
	now := time.Now()
	least := c.s.o.Enforcement.MinTime
	if len(c.streams) == 0 && !c.s.o.Enforcement.PermitWithoutStream {
		least = pingsWithoutCalls
	}
	if c.alive.sentSincePing {
		c.alive.strikes, c.alive.sentSincePing = 0, false
	} else if now.Sub(c.alive.lastPing) < least {
		c.alive.strikes++
	}
	if c.alive.lastPing = now; c.alive.strikes > maxStrikes {
		return tooManyPings{}
	}
	return nil
}

// checkKeepalive pings a client that has been idle for a while, and closes the connection if the client does
// not respond.
func (c *conn) checkAlive() {
	c.mu.Lock()
	k, now, heard := &c.s.o.Keepalive, time.Since(c.begin), time.Duration(c.lastRead.Load())
	if heard >= c.alive.probedAt {
		c.alive.probedAt = 0
	}
	dead := c.alive.probedAt > 0 && now-c.alive.probedAt >= k.Timeout
	switch {
	case c.closed || dead:
	case c.alive.probedAt > 0:
		c.alive.timer.Reset(k.Timeout - (now - c.alive.probedAt))
	case now-heard < k.Time:
		c.alive.timer.Reset(k.Time - (now - heard))
	default:
		c.alive.probedAt = now
		c.frame(func(fr *http2.Framer) error { return fr.WritePing(false, [8]byte{}) })
		c.writeSoon()
		c.alive.timer.Reset(k.Timeout)
	}
	c.mu.Unlock()
	if dead {
		c.close()
	}
}
