package sim

import (
	"slices"

	"metastore.io/metastore/server/raft/wal"
)

// The groups of a process share a log. In production, Append has a group wait while another one
// appends. The simulator does so itself, since a task that waits would hold up all others.

// sharedAppend is what groups append together, as raftlog's Append does it.
type sharedAppend struct {
	writes []wal.Write
	done   bool
	err    error
}

// append makes writes durable. Writes that come during another append are appended together
// after it.
func (r *process) append(writes []wal.Write) error {
	if !r.appending {
		return r.withLog(func() error { return r.log.Append(writes) })
	}
	if a := r.nextAppend; a != nil {
		a.writes = append(a.writes, writes...)
		return r.until(func() bool { return a.done }, func() error { return a.err })
	}
	a := &sharedAppend{writes: slices.Clone(writes)}
	r.nextAppend = a
	return r.withLog(func() error {
		r.nextAppend = nil
		a.err = r.log.Append(a.writes)
		a.done = true
		return a.err
	})
}

// withLog calls do while nobody else appends.
func (r *process) withLog(do func() error) error {
	return r.until(func() bool { return !r.appending }, func() error {
		r.appending = true
		defer func() { r.appending = false }()
		return do()
	})
}

// until has the running task wait for something, and then calls do.
func (r *process) until(reached func() bool, do func() error) error {
	for !reached() {
		if err := r.suspend(r.w.between(2, 50)); err != nil {
			return err
		}
	}
	return do()
}
