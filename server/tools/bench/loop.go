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
	// prepareNextRequest prepares the worker's next request. It returns false if there are no more requests.
	prepareNextRequest(s *worker) bool
	// checkResponse verifies the worker's response.
	checkResponse(s *worker) error
}

// worker sends one request at a time; --in-flight sets the number of workers. A worker need not have its own
// goroutine, but only one goroutine uses it at a time.
type worker struct {
	ctx    context.Context
	loop   *workloadLoop
	client rpcClient
	id     int
	rng    *rand.Rand

	// The following fields describe the current request. The workload sets them in prepareNextRequest.
	rpcMethod        string
	request, reply   proto.Message
	opKind           int // opKind is an index into latencyRecorder.opKindNames.
	keyIndex         int
	opSequenceNumber int64 // Operations are numbered across all workers, in the order in which they start.
	keyBuf           []byte
	rangeEndBuf      []byte
	workloadState    any // workloadState holds any data that the workload keeps for this worker.

	highestSeenRev   int64 // highestSeenRev is the highest revision that this worker has seen in a response header.
	requestStartTime time.Time
	latencyShard     *latencyShard
}

// workloadLoop runs a workload on a set of workers until there are no more requests.
type workloadLoop struct {
	workload workload
	// runCustomOperation, if not nil, performs an operation that is not a single unary RPC, and blocks until
	// it finishes.
	runCustomOperation func(s *worker) error
	recorder           *latencyRecorder // If recorder is nil, latencies are not recorded.
	errorCounter       *errorCounter
	maxOperations      int64         // The loop stops after this many operations; 0 means unlimited.
	deadline           time.Time     // The zero time means that the loop has no deadline.
	pacer              *requestPacer // If pacer is nil, workers send requests as fast as possible.

	issuedOpCount, finishedOpCount atomic.Int64
	stopped                        atomic.Bool
	abortErr                       atomic.Pointer[error] // abortErr is the error that aborted the loop, if any.
}

// prepareNextRequest prepares the worker's next request. It returns false if the workload was stopped, has
// reached its deadline or operation limit, or has no more requests.
func (s *worker) prepareNextRequest() bool {
	l := s.loop
	if l.stopped.Load() {
		return false
	}
	if s.requestStartTime.IsZero() {
		s.requestStartTime = time.Now()
	}
	if !l.deadline.IsZero() && s.requestStartTime.After(l.deadline) {
		return false
	}
	s.opSequenceNumber = l.issuedOpCount.Add(1) - 1
	withinLimit := l.maxOperations == 0 || s.opSequenceNumber < l.maxOperations
	return withinLimit && l.workload.prepareNextRequest(s)
}

// finishRequest verifies and records the result of the request.
func (s *worker) finishRequest(err error) {
	if err == nil {
		err = s.loop.workload.checkResponse(s)
	}
	now := time.Now()
	if err != nil {
		s.loop.errorCounter.add(err)
	} else if s.latencyShard != nil {
		s.latencyShard.recordLatency(s.opKind, now.Sub(s.requestStartTime))
	}
	s.requestStartTime = now
	s.loop.finishedOpCount.Add(1)
}

// abortAllWorkers stops all workers of this worker's loop with err. It is called when the worker's connection
// accepts no more requests.
func (s *worker) abortAllWorkers(err error) {
	s.loop.abortErr.CompareAndSwap(nil, &err)
	s.loop.stopped.Store(true)
}

// checkHeaderRevision verifies that the revisions that a worker sees never decrease, and that each write increases
// the revision.
func (s *worker) checkHeaderRevision(h *pb.ResponseHeader, wrote bool) error {
	switch before := s.highestSeenRev; {
	case h.GetRevision() <= 0:
		return newBadResponseError("the response header contains no revision")
	case wrote && h.Revision <= before:
		return newBadResponseError("a write did not increase the revision")
	case h.Revision < before:
		return newBadResponseError("the revision decreased")
	}
	s.highestSeenRev = h.Revision
	return nil
}

// runLoop runs l's workload on n concurrent workers and waits for them to finish.
func (r *benchmarkRun) runLoop(ctx context.Context, l *workloadLoop, n int) error {
	var workers sync.WaitGroup
	workers.Add(n)
	for i := range n {
		s := &worker{
			ctx: ctx, loop: l, client: r.workerClients[i%len(r.workerClients)], id: i,
			rng: rand.New(rand.NewPCG(r.config.Seed, uint64(i)+1)),
		}
		if l.recorder != nil {
			s.latencyShard = l.recorder.shardForWorker(i)
		}
		if l.runCustomOperation == nil {
			s.client.runWorker(s, workers.Done)
			continue
		}
		go func() {
			defer workers.Done()
			for s.waitAndPrepareRequest() {
				s.finishRequest(l.runCustomOperation(s))
			}
		}()
	}
	done := make(chan struct{})
	go func() { workers.Wait(); close(done) }()
	if l.pacer != nil {
		go l.runPacer(done)
	}
	r.stopLoopOnCancelOrTimeout(ctx, l, done)
	<-done
	if err := l.abortErr.Load(); err != nil {
		return *err
	}
	return ctx.Err()
}

// stopLoopOnCancelOrTimeout stops the workers of l when ctx is canceled, or when no response arrives within
// ResponseTimeout. After a timeout it also closes all connections, which fails the pending requests.
func (r *benchmarkRun) stopLoopOnCancelOrTimeout(ctx context.Context, l *workloadLoop, done chan struct{}) {
	stalled := time.NewTicker(r.config.ResponseTimeout)
	defer stalled.Stop()
	before := l.finishedOpCount.Load()
	cancelled := ctx.Done()
	for {
		select {
		case <-done:
			return
		case <-cancelled:
			l.stopped.Store(true)
			cancelled = nil
		case <-stalled.C:
			now := l.finishedOpCount.Load()
			if now != before {
				before = now
				continue
			}
			err := fmt.Errorf("no response within %v", r.config.ResponseTimeout)
			l.abortErr.CompareAndSwap(nil, &err)
			l.stopped.Store(true)
			r.close()
		}
	}
}

// errorCounter counts errors by message.
type errorCounter struct {
	mu             sync.Mutex
	countByMessage map[string]int64
}

// maxDistinctErrorMessages limits how many different error messages are counted separately. Further messages
// are counted as "others".
const maxDistinctErrorMessages = 100

func (e *errorCounter) add(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	text := err.Error()
	if e.countByMessage == nil {
		e.countByMessage = map[string]int64{}
	}
	if _, known := e.countByMessage[text]; !known && len(e.countByMessage) >= maxDistinctErrorMessages {
		text = "others"
	}
	e.countByMessage[text]++
}

// summaryError returns an error that states how many operations failed and their most frequent error message,
// or nil if none failed.
func (e *errorCounter) summaryError() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	var sum, maxCount int64
	var text string
	for t, n := range e.countByMessage {
		sum += n
		winsTie := n == maxCount && t < text
		if n > maxCount || winsTie {
			maxCount = n
			text = t
		}
	}
	if sum == 0 {
		return nil
	}
	return fmt.Errorf("%d operations failed, %d of them with: %w", sum, maxCount, errors.New(text))
}
