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
type calls struct {
	mu   sync.Mutex
	made []*call
}

type call struct {
	from *groupHost
	to   uint64
	kind string
	body []byte
	// response receives the response, or nil if the request or the response was lost.
	answer chan []byte
}

// Call simulates peer.Transport.Call.
func (p hostPeers) Call(ctx context.Context, to uint64, kind string, body []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err // The caller may or may not retry.
	}
	c := &call{from: p.g, to: to, kind: kind, body: body, answer: make(chan []byte, 1)}
	made := &p.g.r.w.net.calls
	made.mu.Lock()
	made.made = append(made.made, c)
	made.mu.Unlock()
	select {
	case b := <-c.answer:
		if b == nil {
			return nil, errLost
		}
		return b, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// deliverCalls sends the queued RPCs in a deterministic order.
func (w *world) carryCalls() {
	all := w.net.calls.made
	w.net.calls.made = nil
	slices.SortFunc(all, func(a, b *call) int {
		return cmp.Or(cmp.Compare(a.from.r.m.id, b.from.r.m.id), cmp.Compare(a.from.id, b.from.id), cmp.Compare(a.kind, b.kind), bytes.Compare(a.body, b.body), cmp.Compare(a.to, b.to))
	})
	for _, c := range all {
		w.carry(c)
	}
}

func (w *world) carry(c *call) {
	from, id := c.from.r, c.from.id
	reply := func(b []byte) { w.after(w.travelTime(), func() { c.answer <- b }) }
	if w.isSilent(from.m.id, c.to) {
		return // The caller will time out.
	}
	if !from.reaches(c.to) || w.lost(from.m.id, c.to) {
		reply(nil)
		return
	}
	w.after(w.travelTime(), func() {
		target := w.member(c.to)
		if target == nil || target.process == nil || target.process.in(id) == nil || !w.connected(from.m.id, c.to) {
			reply(nil)
			return
		}
		g := target.process.in(id)
		var answer []byte
		g.r.ask(callLane, fmt.Sprintf("answer %s %s of %s", c.kind, c.body, c.from), func(ctx context.Context) (err error) {
			answer, err = g.host.Call(ctx, c.kind, c.body)
			return err
		}, func(err error) {
			if err != nil || w.lost(c.to, from.m.id) {
				answer = nil
			}
			reply(answer)
		})
	})
}
