package grpcserver

import "sync"

// maxIdleWorkers limits the goroutines that wait for tasks, because each keeps its stack.
const maxIdleWorkers = 1024

// workers is a pool of goroutines. Without it, each call would spend a tenth of its time on growing
// a new stack. The next task goes to the goroutine that became idle last, because its stack is
// probably still in the processor's cache.
type workers struct {
	running sync.WaitGroup

	mu     sync.Mutex
	idle   []chan task
	closed bool
}

type task interface{ run() }

// function lets a function be a task.
type function func()

func (f function) run() { f() }

// do starts a task at once, on an idle goroutine or a new one.
func (w *workers) do(t task) {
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

func (w *workers) work(t task) {
	next := make(chan task, 1)
	for t != nil {
		t.run()
		if !w.becomeIdle(next) {
			return
		}
		t = <-next
	}
}

// becomeIdle registers a goroutine for its next task, which comes through next. It returns false if
// the goroutine should end.
func (w *workers) becomeIdle(next chan task) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || len(w.idle) == maxIdleWorkers {
		return false
	}
	w.idle = append(w.idle, next)
	return true
}

// close ends the idle goroutines and waits for the others. There must be no new tasks.
func (w *workers) close() {
	w.mu.Lock()
	w.closed = true
	for _, next := range w.idle {
		close(next)
	}
	w.idle = nil
	w.mu.Unlock()
	w.running.Wait()
}
