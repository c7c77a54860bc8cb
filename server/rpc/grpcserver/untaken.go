package grpcserver

import (
	"slices"
	"time"

	"golang.org/x/net/http2"
)

const (
	// smallAnswerBytes is the size of the largest answer for which handlers reserve no memory.
	smallAnswerBytes = 16<<10 + prefixBytes
	// fewAnswerBytes is how much a client may always leave unread of answers without reserved memory.
	fewAnswerBytes = 64 << 10
)

// waits notes that an answer waits for the client. It may be sent partly.
func (x *stream) waits() {
	x.c.answerBytes += x.unsentLen
	if x.unreserved = x.head.web || x.head.compressor != nil || x.unsentLen <= smallAnswerBytes; x.unreserved {
		x.c.countUnreserved(x.unsentLen)
	}
}

// taken notes that the client takes n bytes of the answer, or has given it up.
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

// holdsMemory tells whether a call that waits for its client holds memory that others need. Clients
// take the answers to such calls at once, while a watcher may take its time.
func (x *stream) holdsMemory() bool {
	return x.head.web || x.final != nil && x.isUnary() || slices.Contains(x.c.s.o.TimedStreams, x.head.method.name)
}

// watchUntaken ends calls if their client takes nothing of the answer for too long.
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
		c.resetCall(x, http2.ErrCodeInternal) // a write may have taken effect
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
