package grpcserver

import "sync"

// maxIdleWorkers limits the idle goroutines in the pool, because each retains its stack.
const maxIdleWorkers = 1024

// workerPool is a pool of goroutines. Without it, each RPC would spend 10% of its time growing a new stack. A
// task goes to the most recently idle goroutine, whose stack is probably still in the CPU cache.
type workerPool struct {
	workerWaitGroup sync.WaitGroup

	mu              sync.Mutex
	idleWorkerChans []chan workerTask
	closed          bool
}

type workerTask interface{ run() }

// workerTaskFunc adapts a function to the workerTask interface.
type workerTaskFunc func()

func (f workerTaskFunc) run() { f() }

// submit starts a task immediately, on an idle goroutine or a new one.
func (w *workerPool) submit(t workerTask) {
	w.mu.Lock()
	if last := len(w.idleWorkerChans) - 1; last >= 0 {
		next := w.idleWorkerChans[last]
		w.idleWorkerChans = w.idleWorkerChans[:last]
		w.mu.Unlock()
		next <- t
		return
	}
	w.mu.Unlock()
	w.workerWaitGroup.Go(func() { w.runWorker(t) })
}

func (w *workerPool) runWorker(t workerTask) {
	next := make(chan workerTask, 1)
	for t != nil {
		t.run()
		if !w.registerIdleWorker(next) {
			return
		}
		t = <-next
	}
}

// registerIdleWorker adds a worker goroutine to the idle list, so that it receives its next task on the
// channel next. It returns false if the goroutine should exit instead.
func (w *workerPool) registerIdleWorker(next chan workerTask) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || len(w.idleWorkerChans) == maxIdleWorkers {
		return false
	}
	w.idleWorkerChans = append(w.idleWorkerChans, next)
	return true
}

// close stops the idle goroutines and waits for the busy ones. No tasks may be submitted afterwards.
func (w *workerPool) close() {
	w.mu.Lock()
	w.closed = true
	for _, next := range w.idleWorkerChans {
		close(next)
	}
	w.idleWorkerChans = nil
	w.mu.Unlock()
	w.workerWaitGroup.Wait()
}
