package grpcserver

import "sync"

// maxIdleWorkers limits the idle goroutines in the pool, because each retains its stack.
const maxIdleWorkers = 1024

// workerPool is a pool of goroutines. Without it, each RPC would spend 10% of its time growing a new stack. A
// task goes to the most recently idle goroutine, whose stack is probably still in the CPU cache.
type workerPool struct {
	running sync.WaitGroup

	mu     sync.Mutex
	idle   []chan task
	closed bool
}

type task interface{ run() }

// taskFunc adapts a function to the workerTask interface.
type taskFunc func()

func (f taskFunc) run() { f() }

// submit starts a task immediately, on an idle goroutine or a new one.
func (w *workerPool) submit(t task) {
	w.mu.Lock()
	if last := len(w.idle) - 1; last >= 0 {
		next := w.idle[last]
		w.idle = w.idle[:last]
		w.mu.Unlock()
		next <- t
		return
	}
	w.mu.Unlock()
	w.running.Go(func() { w.work(t) })
}

func (w *workerPool) work(t task) {
	next := make(chan task, 1)
	for t != nil {
		t.run()
		if !w.becomeIdle(next) {
			return
		}
		t = <-next
	}
}

// becomeIdle registers a goroutine to receive its next task through next. It returns false if the goroutine
// should exit.
func (w *workerPool) becomeIdle(next chan task) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || len(w.idle) == maxIdleWorkers {
		return false
	}
	w.idle = append(w.idle, next)
	return true
}

// close stops the idle goroutines and waits for the busy ones. No tasks may be submitted afterwards.
func (w *workerPool) close() {
	w.mu.Lock()
	w.closed = true
	for _, next := range w.idle {
		close(next)
	}
	w.idle = nil
	w.mu.Unlock()
	w.running.Wait()
}
