package grpcserver

import (
	"time"

	"golang.org/x/net/http2"
)

const (
	// maxStrikes is how many pings of a client may come too soon.
	maxStrikes = 2
	// pingsWithoutCalls is the shortest time between pings of a client without calls.
	pingsWithoutCalls = 2 * time.Hour
)

// pings keeps track of the client's pings and of the server's own. conn.mu guards it.
type pings struct {
	// strikes counts the client's pings that came too soon. lastPing is when it last pinged.
	// sentSincePing: the server has sent data since then, so the next ping is allowed.
	strikes       int
	lastPing      time.Time
	sentSincePing bool
	// probedAt is when the server last pinged a silent client, counted from conn.begin; 0: the
	// client has sent something since. timer calls checkAlive.
	probedAt time.Duration
	timer    *time.Timer
}

type tooManyPings struct{}

func (tooManyPings) Error() string { return "too_many_pings" }

// ping answers a ping. Without TLS, it returns an error if the client pings too often. Over TLS,
// clients may ping as often as they like. The same is true of etcd, because it uses Go's HTTP
// server there.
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

// checkAlive pings a client that has been silent for a while. It closes the connection if the
// client stays silent.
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
