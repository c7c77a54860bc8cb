package sim

import (
	"iter"
	"slices"
)

// task is one step of a driver loop, run as a coroutine. At each disk operation it yields for the duration of
// the operation. Anything else can therefore happen between any two operations, in an order that the seed
// decides.
//
// Finished tasks are reused, because growing the stack of a new coroutine takes longer than most steps.
type task struct {
	next  func() (wait int64, more bool)
	stop  func()
	yield func(wait int64) bool
	do    func()
}

const (
	// parked is yielded by a task that sleeps until it is resumed explicitly.
	parked = int64(-1)
	// taskDone is yielded by a task when it finishes.
	taskDone = int64(-2)
)

func newTask() *task {
	t := &task{}
	t.next, t.stop = iter.Pull(func(yield func(int64) bool) {
		t.yield = yield
		for more := true; more; more = yield(taskDone) {
			t.do()
			t.do = nil
		}
	})
	return t
}

// spawn starts a task. do returns soon after the process exits, because all of its disk operations then fail.
func (r *process) spawn(do func()) {
	w := r.w
	var t *task
	if n := len(w.idleTasks); n > 0 {
		t, w.idleTasks = w.idleTasks[n-1], w.idleTasks[:n-1]
	} else {
		t = newTask()
	}
	t.do = do
	r.tasks = append(r.tasks, t)
	r.resume(t)
}

// resume runs a task until it yields.
func (r *process) resume(t *task) {
	before := r.fs.task
	r.fs.task = t
	wait, more := t.next()
	r.fs.task = before
	switch {
	case !more || wait == taskDone:
		if i := slices.Index(r.tasks, t); i >= 0 {
			r.tasks = slices.Delete(r.tasks, i, i+1)
		}
		if more {
			r.w.idleTasks = append(r.w.idleTasks, t)
		}
	case wait != parked:
		r.after(wait, func() { r.resume(t) })
	}
}

// suspend yields for the given time, and returns an error if the process has exited in the meantime. Outside
// a task, it does nothing.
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

// stopTasks stops all tasks except the running one.
func (r *process) stopTasks() {
	tasks := r.tasks
	r.tasks = nil
	for _, t := range tasks {
		if t != r.fs.task {
			t.stop()
		}
	}
}
