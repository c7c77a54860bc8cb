package grpcserver

import (
	"cmp"
	"slices"
	"time"

	"golang.org/x/net/http2"
)

// A proxy carries the RPCs of many clients over one connection, and passes on each client's pace as the flow
// control of its stream. When a few slow streams hold all the memory that a connection may use, they are reset
// in favor of the RPCs that wait. The timers in this file run only while something waits.

// stalledRequestTimeoutFactor multiplies Options.StallTimeout for requests. The uploads of a client on a slow
// network take turns, so each of them pauses for a while.
const stalledRequestTimeoutFactor = 5

// armStalledResponseCheck resets stalled responses if the oldest RPC that awaits admission still does so after
// Options.StallTimeout.
func (c *conn) armStalledResponseCheck() {
	if c.stalledResponseTimer != nil || len(c.streamsAwaitingAdmission) == 0 {
		return
	}
	oldestID := c.streamsAwaitingAdmission[0].id
	c.stalledResponseTimer = c.afterFuncResettingStreams(c.server.opts.StallTimeout, func() (reset []*stream) {
		if len(c.streamsAwaitingAdmission) > 0 && c.streamsAwaitingAdmission[0].id == oldestID {
			reset = c.resetStalledResponses()
		}
		c.admitWaitingRPCs() // other connections may have freed memory too
		c.stalledResponseTimer = nil
		c.armStalledResponseCheck()
		return reset
	})
}

// resetStalledResponses resets unbudgeted responses, oldest first, until the connection is within its limit. It
// spares those that still have send window: they wait for the connection as a whole, as a new RPC would too.
func (c *conn) resetStalledResponses() []*stream {
	stalled := slices.DeleteFunc(slices.Clone(c.sendBlockedStreams), func(x *stream) bool {
		return !x.hasUnbudgetedResponse || x.sendWindowBytes > 0
	})
	slices.SortFunc(stalled, func(a, b *stream) int { return cmp.Compare(a.id, b.id) })
	for i, x := range stalled {
		if !c.exceedsUnbudgetedResponseLimit() {
			return stalled[:i]
		}
		// Use an error code that clients do not retry, because a write may have taken effect.
		c.resetRPCStream(x, http2.ErrCodeInternal)
	}
	return stalled
}

// armStalledRequestCheck resets the requests that have a large receive window and do not use it, if the oldest
// request that awaits a window gets none in the meantime.
func (c *conn) armStalledRequestCheck() {
	if c.stalledRequestTimer != nil || len(c.streamsAwaitingWindowUpdate) == 0 {
		return
	}
	oldestID := c.streamsAwaitingWindowUpdate[0].id
	receivedBytesByID := map[uint32]int64{}
	for id, x := range c.streamByID {
		if x.hasLargeRecvWindow {
			receivedBytesByID[id] = x.receivedBytes
		}
	}
	timeout := stalledRequestTimeoutFactor * c.server.opts.StallTimeout
	c.stalledRequestTimer = c.afterFuncResettingStreams(timeout, func() (reset []*stream) {
		if len(c.streamsAwaitingWindowUpdate) > 0 && c.streamsAwaitingWindowUpdate[0].id == oldestID {
			for id, n := range receivedBytesByID {
				if x := c.streamByID[id]; x != nil && x.hasLargeRecvWindow && x.receivedBytes == n {
					c.resetRPCStream(x, x.requestRefusalCode())
					reset = append(reset, x)
				}
			}
		}
		c.stalledRequestTimer = nil
		c.armStalledRequestCheck()
		return reset
	})
}

// afterFuncResettingStreams calls f under conn.mu after d, and cancels the handlers of the streams that f has reset.
func (c *conn) afterFuncResettingStreams(d time.Duration, f func() (reset []*stream)) *time.Timer {
	return time.AfterFunc(d, func() {
		c.mu.Lock()
		reset := f()
		c.scheduleWrite()
		c.mu.Unlock()
		for _, x := range reset {
			x.cancelHandler()
		}
	})
}
