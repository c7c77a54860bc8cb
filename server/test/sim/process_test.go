package sim

import (
	"fmt"
	"runtime/debug"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

// process is one run of a member.
type process struct {
	w           *world
	m           *member
	fs          *processFS
	incarnation uint64
	began       int64
	// newcomer: the process began on an empty disk in a new cluster. callers has the members
	// that have called it.
	newcomer bool
	callers  map[uint64]bool

	log *wal.Log
	// appending: a group appends to the log; others wait, see append.
	appending  bool
	nextAppend *sharedAppend
	// first is the host of the first group, and groups has the hosts of all groups. all has
	// the same hosts for the members' own code.
	first  *groupHost
	groups []*groupHost
	all    *driver.Groups
	// opening: new groups are being looked for. openAgain: there may be more.
	opening, openAgain bool
	// urls are the peers' addresses, as host tells them to its transport.
	urls map[uint64][]string
	// tasks are under way.
	tasks []*task

	// ops are the clients' operations that wait here.
	ops      []*op
	changing *change
	// requests are calls of driver.Groups, and hosts the keyspaces as clients know them.
	requests [lanes][]*request
	hosts    map[state.KeyspaceID]*driver.Keyspace
}

// in returns the host for a group; nil: the process does not have the group yet.
func (r *process) in(id state.GroupID) *groupHost {
	for _, g := range r.groups {
		if g.id == id {
			return g
		}
	}
	return nil
}

// after has the process do something later, unless it has ended by then. A paused
// process does it once it goes on.
func (r *process) after(delay int64, do func()) {
	r.w.after(delay, func() { r.run(do) })
}

func (r *process) run(do func()) {
	if r.m.process != r {
		return
	}
	if wait := r.m.pausedUntil - r.w.now; wait > 0 {
		r.after(wait, do)
		return
	}
	r.guard(do)
}

// guard runs a step of the process, and then checks what has to hold. If raft panics
// because the disk has failed, the process ends.
func (r *process) guard(do func()) {
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		if _, ok := p.(failure); ok {
			panic(p)
		}
		if err := r.replicaErr(); r.m.process == r && err != nil {
			r.fail(err) // host does the same
			return
		}
		if r.m.process == r && r.fs.fault != nil {
			r.fail(fmt.Errorf("panic after a fault: %v: %w", p, r.fs.fault))
			return
		}
		panic(failure{"panic", fmt.Sprintf("at %s: member %d: panic: %v\n%s", r.w.clock(), r.m.id, p, debug.Stack())})
	}()
	do()
	if r.m.process != r {
		return
	}
	if err := r.replicaErr(); err != nil {
		r.fail(err)
		return
	}
	r.w.letRequestsRun()
	r.wakeOwners()
	r.answerClients()
	for _, g := range r.groups {
		g.checkState()
	}
}

func (r *process) wakeOwners() {
	for _, g := range r.groups {
		g.wakeOwners()
	}
}

// replicaErr returns the error that host checks after each turn.
func (r *process) replicaErr() error {
	for _, g := range r.groups {
		if err := g.replica.Err(); err != nil {
			return err
		}
	}
	return nil
}
