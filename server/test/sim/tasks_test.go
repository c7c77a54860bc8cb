package sim

import (
	"iter"
	"slices"
)

// task is a turn of one of host's goroutines, run as a coroutine. At each operation on
// the disk it gives up control until the operation's time is over. So anything else can
// happen between any two operations, in an order that the seed decides.
//
// A task that has ended is used for the next turn, since growing the stack of a new coroutine
// takes longer than most turns.
type task struct {
	next  func() (wait int64, more bool)
	stop  func()
	yield func(wait int64) bool
	do    func()
}

const (
	// parked is the wait of a task that goes on only when somebody wakes it.
	parked = int64(-1)
	// ended is what a task yields at its end.
	ended = int64(-2)
)

func newTask() *task {
	t := &task{}
	t.next, t.stop = iter.Pull(func(yield func(int64) bool) {
		t.yield = yield
		for more := true; more; more = yield(ended) {
			t.do()
			t.do = nil
		}
	})
	return t
}

// spawn starts a task. do returns soon after the process has ended, since all its
// operations on the disk fail from then on.
func (r *process) spawn(do func()) {
	w := r.w
	var t *task
	if n := len(w.idle); n > 0 {
		t, w.idle = w.idle[n-1], w.idle[:n-1]
	} else {
		t = newTask()
	}
	t.do = do
	r.tasks = append(r.tasks, t)
	r.goOn(t)
}

// goOn runs a task up to its next wait.
func (r *process) goOn(t *task) {
	before := r.fs.task
	r.fs.task = t
	wait, more := t.next()
	r.fs.task = before
	switch {
	case !more || wait == ended:
		if i := slices.Index(r.tasks, t); i >= 0 {
			r.tasks = slices.Delete(r.tasks, i, i+1)
		}
		if more {
			r.w.idle = append(r.w.idle, t)
		}
	case wait != parked:
		r.after(wait, func() { r.goOn(t) })
	}
}

// suspend gives up control for some time. It returns an error if the process has ended
// meanwhile. Outside of a task it does nothing.
func (r *process) suspend(wait int64) error {
	t := r.fs.task
	if t == nil {
		return nil
	}
	if r.m.process != r || !t.yield(wait) {
		return errKilled
	}
	return nil
}

// endTasks ends all tasks except the running one.
func (r *process) endTasks() {
	tasks := r.tasks
	r.tasks = nil
	for _, t := range tasks {
		if t != r.fs.task {
			t.stop()
		}
	}
}
