package sim

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
)

// peerCalls queues the RPCs between members. Request goroutines add to the queue, and the world delivers the
// RPCs once all of those goroutines are blocked.
type peerCalls struct {
	mu     sync.Mutex
	queued []*peerCall
}

type peerCall struct {
	from *groupDriver
	to   uint64
	kind string
	body []byte
	// response receives the response, or nil if the request or the response was lost.
	response chan []byte
}

// Call simulates peer.Transport.Call.
func (p simTransport) Call(ctx context.Context, to uint64, kind string, body []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err // The caller may or may not retry.
	}
	c := &peerCall{from: p.g, to: to, kind: kind, body: body, response: make(chan []byte, 1)}
	made := &p.g.r.w.net.calls
	made.mu.Lock()
	made.queued = append(made.queued, c)
	made.mu.Unlock()
	select {
	case b := <-c.response:
		if b == nil {
			return nil, errLost
		}
		return b, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// deliverCalls sends the queued RPCs in a deterministic order.
func (w *world) deliverCalls() {
	w.net.calls.mu.Lock()
	all := w.net.calls.queued
	w.net.calls.queued = nil
	w.net.calls.mu.Unlock()
	slices.SortFunc(all, func(a, b *peerCall) int {
		return cmp.Or(cmp.Compare(a.from.r.m.id, b.from.r.m.id), cmp.Compare(a.from.id, b.from.id),
			cmp.Compare(a.kind, b.kind), bytes.Compare(a.body, b.body), cmp.Compare(a.to, b.to))
	})
	for _, c := range all {
		w.deliverCall(c)
	}
}

func (w *world) deliverCall(c *peerCall) {
	from, id := c.from.r, c.from.id
	reply := func(b []byte) { w.after(w.messageLatency(), func() { c.response <- b }) }
	if w.isSilent(from.m.id, c.to) {
		return // The caller will time out.
	}
	if !from.knowsAddress(c.to) || w.dropsMessage(from.m.id, c.to) {
		reply(nil)
		return
	}
	w.after(w.messageLatency(), func() {
		target := w.member(c.to)
		if target == nil || target.process == nil || target.process.group(id) == nil || !w.connected(from.m.id, c.to) {
			reply(nil)
			return
		}
		g := target.process.group(id)
		var answer []byte
		g.r.requestInLane(callLane, fmt.Sprintf("answer %s %s of %s", c.kind, c.body, c.from), func(ctx context.Context) (err error) {
			answer, err = g.driver.ServeCall(ctx, c.kind, c.body)
			return err
		}, func(err error) {
			if err != nil || w.dropsMessage(c.to, from.m.id) {
				answer = nil
			}
			reply(answer)
		})
	})
}
