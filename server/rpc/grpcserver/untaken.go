package grpcserver

import (
	"slices"
	"time"

	"golang.org/x/net/http2"
)

const (
	// maxSmallResponseBytes is the size of the largest response for which handlers reserve no memory.
	smallAnswerBytes = 16<<10 + prefixBytes
	// unreservedAllowanceBytes is how much of such responses a connection may always leave unread.
	fewAnswerBytes = 64 << 10
)

// trackUnreadResponse starts counting the unsent part of a finished response against the connection's limits.
func (x *stream) waits() {
	x.c.answerBytes += x.unsentLen
	if x.unreserved = x.head.web || x.head.compressor != nil || x.unsentLen <= smallAnswerBytes; x.unreserved {
		x.c.countUnreserved(x.unsentLen)
	}
}

// releaseUnreadResponse stops counting n bytes of a response that were sent or discarded.
func (x *stream) taken(n int) {
	x.c.answerBytes -= n
	if x.unreserved {
		x.c.countUnreserved(-n)
	}
}

func (c *conn) countUnreserved(n int) {
	c.unreservedBytes += n
	c.s.unreservedBytes.Add(int64(n))
}

// hasSendTimeout reports whether Options.SendTimeout applies to the stream. It applies to responses that pin
// memory which others need, and that clients normally read immediately. A watch client may read at its own
// pace.
func (x *stream) holdsMemory() bool {
	return x.head.web || x.final != nil && x.isUnary() || slices.Contains(x.c.s.o.TimedStreams, x.head.method.name)
}

// armSendTimeout starts the timer that resets streams whose client has stopped reading.
func (c *conn) watchUntaken() {
	if c.untaken == nil {
		c.untaken = time.AfterFunc(c.s.o.UntakenTime, c.checkUntaken)
	}
}

func (c *conn) checkUntaken() {
	c.mu.Lock()
	now, longest := time.Since(c.begin), time.Duration(-1)
	var stuck []*stream
	for _, x := range c.parked {
		if !x.holdsMemory() {
			continue
		}
		if idle := now - x.tookAt; idle < c.s.o.UntakenTime {
			longest = max(longest, idle)
		} else {
			stuck = append(stuck, x)
		}
	}
	for _, x := range stuck {
		c.resetCall(x, http2.ErrCodeInternal) // not retryable, because a write may have taken effect
	}
	if c.untaken = nil; longest >= 0 {
		c.untaken = time.AfterFunc(c.s.o.UntakenTime-longest, c.checkUntaken)
	}
	if len(stuck) > 0 {
		c.admitWaiting()
		c.writeSoon()
	}
	c.mu.Unlock()
	for _, x := range stuck {
		x.abort()
	}
}
