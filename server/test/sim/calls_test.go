package sim

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
)

// calls are the requests that members send each other. The goroutines of requests make them,
// and the world carries them once all of those wait.
type calls struct {
	mu   sync.Mutex
	made []*call
}

type call struct {
	from *groupHost
	to   uint64
	kind string
	body []byte
	// answer gets the answer; nil: the call or the answer was lost.
	answer chan []byte
}

// Call takes the place of peer.Transport's.
func (p hostPeers) Call(ctx context.Context, to uint64, kind string, body []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err // whoever asks may try once more, or not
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

// carryCalls sends the calls that were just made, in an order that the seed decides.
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
		return // until the caller gives up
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
