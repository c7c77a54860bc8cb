package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// load is the work of the slots. Its methods may run concurrently for different slots, but not
// for the same slot.
type load interface {
	// next prepares the slot's request; false: there are no more requests.
	next(s *slot) bool
	// check judges the slot's reply.
	check(s *slot) error
}

// slot holds the state of one of several concurrent requests. Only one goroutine uses it at a
// time.
type slot struct {
	ctx    context.Context
	loop   *loop
	client client
	id     int
	rng    *rand.Rand

	// These are set by next.
	method         string
	request, reply proto.Message
	kind           int // an index of the recorder's kinds
	key            int
	number         int64 // the number of the operation, in the order in which they start
	keyBytes       []byte
	endBytes       []byte
	state          any // the load's own data for the slot

	revision int64 // the newest that a reply told
	began    time.Time
	shard    *shard
}

// loop runs slots until there are no more requests.
type loop struct {
	load load
	// do makes the request if that is more than a single call, and waits for its end; nil
	// for single calls.
	do       func(s *slot) error
	recorder *recorder // nil is not recording
	errors   *errorCount
	limit    int64     // operations; 0 is none
	deadline time.Time // zero is none
	turns    *turns    // nil: each slot sends its next request at once

	issued, finished atomic.Int64
	stopped          atomic.Bool
	lost             atomic.Pointer[error] // why it cannot go on
}

// next prepares the next request.
func (s *slot) next() bool {
	l := s.loop
	if l.stopped.Load() {
		return false
	}
	if s.began.IsZero() {
		s.began = time.Now()
	}
	if !l.deadline.IsZero() && s.began.After(l.deadline) {
		return false
	}
	s.number = l.issued.Add(1) - 1
	return (l.limit == 0 || s.number < l.limit) && l.load.next(s)
}

// done takes the outcome of the request.
func (s *slot) done(err error) {
	if err == nil {
		err = s.loop.load.check(s)
	}
	now := time.Now()
	if err != nil {
		s.loop.errors.add(err)
	} else if s.shard != nil {
		s.shard.record(s.kind, now.Sub(s.began))
	}
	s.began = now
	s.loop.finished.Add(1)
}

// lost stops the loop: its connection takes no more.
func (s *slot) lost(err error) {
	s.loop.lost.CompareAndSwap(nil, &err)
	s.loop.stopped.Store(true)
}

// header checks a reply's header: a write's revision is new to the slot, and a
// read never goes back.
func (s *slot) header(h *pb.ResponseHeader, wrote bool) error {
	switch before := s.revision; {
	case h.GetRevision() <= 0:
		return wrongReply("no revision in the header")
	case wrote && h.Revision <= before:
		return wrongReply("the revision of a write did not grow")
	case h.Revision < before:
		return wrongReply("the revision went back")
	}
	s.revision = h.Revision
	return nil
}

// drive runs the loop on n slots and waits for its end.
func (r *run) drive(ctx context.Context, l *loop, n int) error {
	var slots sync.WaitGroup
	slots.Add(n)
	for i := range n {
		s := &slot{ctx: ctx, loop: l, client: r.clients[i%len(r.clients)], id: i, rng: rand.New(rand.NewPCG(r.c.Seed, uint64(i)+1))}
		if l.recorder != nil {
			s.shard = l.recorder.shard(i)
		}
		if l.do == nil {
			s.client.loop(s, slots.Done)
			continue
		}
		go func() {
			defer slots.Done()
			for s.nextInTurn() {
				s.done(l.do(s))
			}
		}()
	}
	all := make(chan struct{})
	go func() { slots.Wait(); close(all) }()
	if l.turns != nil {
		go l.giveTurns(all)
	}
	r.attend(ctx, l, all)
	<-all
	if err := l.lost.Load(); err != nil {
		return *err
	}
	return ctx.Err()
}

// attend stops a loop whose context ends, and closes all connections when
// nothing comes back any more.
func (r *run) attend(ctx context.Context, l *loop, all chan struct{}) {
	stalled := time.NewTicker(r.c.Timeout)
	defer stalled.Stop()
	before, cancelled := l.finished.Load(), ctx.Done()
	for {
		select {
		case <-all:
			return
		case <-cancelled:
			l.stopped.Store(true)
			cancelled = nil
		case <-stalled.C:
			now := l.finished.Load()
			if now != before {
				before = now
				continue
			}
			err := fmt.Errorf("no reply within %v", r.c.Timeout)
			l.lost.CompareAndSwap(nil, &err)
			l.stopped.Store(true)
			r.close()
		}
	}
}

// errorCount counts errors by their text.
type errorCount struct {
	mu     sync.Mutex
	byText map[string]int64
}

// maxErrorTexts bounds the different texts that are kept.
const maxErrorTexts = 100

func (e *errorCount) add(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	text := err.Error()
	if e.byText == nil {
		e.byText = map[string]int64{}
	}
	if _, known := e.byText[text]; !known && len(e.byText) >= maxErrorTexts {
		text = "others"
	}
	e.byText[text]++
}

// err is nil when there was none.
func (e *errorCount) err() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	var sum, most int64
	var text string
	for t, n := range e.byText {
		if sum += n; n > most || n == most && t < text {
			most, text = n, t
		}
	}
	if sum == 0 {
		return nil
	}
	return fmt.Errorf("%d operations failed, %d of them: %w", sum, most, errors.New(text))
}
