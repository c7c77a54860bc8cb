package mvcc

import "sync/atomic"

// Reading is a task that only reads, and that has to end before rows are removed. It takes
// long on a slow volume. So the goroutine that applies hands it to another goroutine, if there
// is one.
type Reading struct {
	step   func(maxRows int) (done bool, err error)
	beside bool
	done   atomic.Bool
}

// NewReading returns a reading. step reads up to about maxRows rows, and tells whether none is
// left. beside hands the reading to another goroutine, which calls Step. If beside is nil, Done
// does the steps.
func NewReading(step func(maxRows int) (done bool, err error), beside func(*Reading)) *Reading {
	r := &Reading{step: step, beside: beside != nil}
	if r.beside {
		beside(r)
	}
	return r
}

// Step does a step of the task, and tells whether it was the last one. Its errors come from
// the engine.
func (r *Reading) Step(maxRows int) (done bool, err error) {
	done, err = r.step(max(maxRows, 1))
	if err != nil {
		return false, err
	}
	r.done.Store(done)
	return done, nil
}

// Done tells whether the last step was done. Only the goroutine that applies may call it.
func (r *Reading) Done(maxRows int) (bool, error) {
	if r.beside {
		return r.done.Load(), nil
	}
	return r.Step(maxRows)
}
