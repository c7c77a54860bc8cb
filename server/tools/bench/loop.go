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

// workload generates the workers' requests and verifies the responses. Its methods may run concurrently for
// different workers, but not for the same worker.
type workload interface {
	// next prepares the worker's next request. It returns false if there are no more requests.
	next(s *worker) bool
	// check verifies the worker's response.
	check(s *worker) error
}

// worker sends one request at a time; --in-flight sets the number of workers. A worker need not have its own
// goroutine, but only one goroutine uses it at a time.
type worker struct {
	ctx    context.Context
	loop   *loop
	client client
	id     int
	rng    *rand.Rand

	// workload.prepareNextRequest sets the following fields.
	method         string
	request, reply proto.Message
	kind           int // index into latencyRecorder.opKindNames
	key            int
	seq            int64 // sequence number of the operation, in start order
	keyBytes       []byte
	endBytes       []byte
	state          any // per-worker data owned by the workload

	revision  int64 // highest revision seen in a response
	startTime time.Time
	shard     *shard
}

// loop runs a workload on a set of workers until there are no more requests.
type loop struct {
	workload workload
	// runCustomOperation, if not nil, performs an operation that is not a single unary RPC, and blocks until
	// it finishes.
	do       func(s *worker) error
	recorder *recorder // nil disables recording
	errors   *errorCounter
	limit    int64     // maximum number of operations; 0 means unlimited
	deadline time.Time // zero means no deadline
	pacer    *pacer    // nil means that workers send requests as fast as possible

	issued, finished atomic.Int64
	stopped          atomic.Bool
	abortErr         atomic.Pointer[error] // the error that aborted the loop
}

// next prepares the next request. It returns false if the loop is over.
func (s *worker) next() bool {
	l := s.loop
	if l.stopped.Load() {
		return false
	}
	if s.startTime.IsZero() {
		s.startTime = time.Now()
	}
	if !l.deadline.IsZero() && s.startTime.After(l.deadline) {
		return false
	}
	s.seq = l.issued.Add(1) - 1
	return (l.limit == 0 || s.seq < l.limit) && l.workload.next(s)
}

// done verifies and records the result of the request.
func (s *worker) done(err error) {
	if err == nil {
		err = s.loop.workload.check(s)
	}
	now := time.Now()
	if err != nil {
		s.loop.errors.add(err)
	} else if s.shard != nil {
		s.shard.record(s.kind, now.Sub(s.startTime))
	}
	s.startTime = now
	s.loop.finished.Add(1)
}

// abort stops the loop because the worker's connection accepts no more requests.
func (s *worker) abort(err error) {
	s.loop.abortErr.CompareAndSwap(nil, &err)
	s.loop.stopped.Store(true)
}

// checkHeader verifies that the revisions that a worker sees never decrease, and that each write increases
// the revision.
func (s *worker) checkHeader(h *pb.ResponseHeader, wrote bool) error {
	switch before := s.revision; {
	case h.GetRevision() <= 0:
		return badResponse("no revision in the header")
	case wrote && h.Revision <= before:
		return badResponse("a write did not increase the revision")
	case h.Revision < before:
		return badResponse("the revision decreased")
	}
	s.revision = h.Revision
	return nil
}

// runLoop runs the loop on n workers and waits for it to finish.
func (r *run) runLoop(ctx context.Context, l *loop, n int) error {
	var workers sync.WaitGroup
	workers.Add(n)
	for i := range n {
		s := &worker{ctx: ctx, loop: l, client: r.clients[i%len(r.clients)], id: i, rng: rand.New(rand.NewPCG(r.config.Seed, uint64(i)+1))}
		if l.recorder != nil {
			s.shard = l.recorder.shard(i)
		}
		if l.do == nil {
			s.client.runWorker(s, workers.Done)
			continue
		}
		go func() {
			defer workers.Done()
			for s.nextScheduled() {
				s.done(l.do(s))
			}
		}()
	}
	done := make(chan struct{})
	go func() { workers.Wait(); close(done) }()
	if l.pacer != nil {
		go l.runPacer(done)
	}
	r.superviseLoop(ctx, l, done)
	<-done
	if err := l.abortErr.Load(); err != nil {
		return *err
	}
	return ctx.Err()
}

// superviseLoop stops the loop when ctx is canceled. If no response arrives within the timeout, it also
// closes all connections.
func (r *run) superviseLoop(ctx context.Context, l *loop, done chan struct{}) {
	stalled := time.NewTicker(r.config.Timeout)
	defer stalled.Stop()
	before, cancelled := l.finished.Load(), ctx.Done()
	for {
		select {
		case <-done:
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
			err := fmt.Errorf("no response within %v", r.config.Timeout)
			l.abortErr.CompareAndSwap(nil, &err)
			l.stopped.Store(true)
			r.close()
		}
	}
}

// errorCounter counts errors by message.
type errorCounter struct {
	mu     sync.Mutex
	byText map[string]int64
}

// maxErrorTexts limits the number of distinct messages that are kept.
const maxErrorTexts = 100

func (e *errorCounter) add(err error) {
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

// err summarizes the errors with the most frequent message. It returns nil if there were none.
func (e *errorCounter) err() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	var sum, maxCount int64
	var text string
	for t, n := range e.byText {
		if sum += n; n > maxCount || n == maxCount && t < text {
			maxCount, text = n, t
		}
	}
	if sum == 0 {
		return nil
	}
	return fmt.Errorf("%d operations failed, %d of them with: %w", sum, maxCount, errors.New(text))
}
