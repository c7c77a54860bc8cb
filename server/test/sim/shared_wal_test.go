package sim

import (
	"slices"

	"metastore.io/metastore/server/raft/wal"
)

// The groups of a process share one WAL. In production, Append blocks a group while another one appends. The
// simulator implements that wait itself, because a blocked task would block all other tasks.

// sharedAppend is a batch of writes from several groups, like a group commit in wal.Log.Append.
type sharedAppend struct {
	writes []wal.Write
	done   bool
	err    error
}

// append makes writes durable. Writes that arrive during another append are batched into the next one.
func (r *process) append(writes []wal.Write) error {
	if !r.appending {
		return r.withLog(func() error { return r.log.Append(writes) })
	}
	if a := r.nextAppend; a != nil {
		a.writes = append(a.writes, writes...)
		return r.waitUntil(func() bool { return a.done }, func() error { return a.err })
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

// withLog calls do with exclusive access to the WAL.
func (r *process) withLog(do func() error) error {
	return r.waitUntil(func() bool { return !r.appending }, func() error {
		r.appending = true
		defer func() { r.appending = false }()
		return do()
	})
}

// waitUntil suspends the running task until reached returns true, and then calls do.
func (r *process) waitUntil(reached func() bool, do func() error) error {
	for !reached() {
		if err := r.suspend(r.w.between(2, 50)); err != nil {
			return err
		}
	}
	return do()
}
