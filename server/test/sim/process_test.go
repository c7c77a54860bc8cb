package sim

import (
	"fmt"
	"runtime/debug"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

// process is one incarnation of a member, from its start until it exits.
type process struct {
	w           *world
	m           *member
	fs          *processFS
	incarnation uint64
	began       int64
	// needsAdmission is set if the process is an initial member and started with an empty disk. callers has
	// the members that have connected to it.
	needsAdmission bool
	callers        map[uint64]bool

	log *wal.Log
	// appending is set while a group appends to the WAL. The other groups wait; see append.
	appending  bool
	nextAppend *sharedAppend
	// first is the driver of the first group, and groups has the drivers of all groups. all holds the same
	// drivers for the production code.
	first  *groupDriver
	groups []*groupDriver
	all    *driver.Groups
	// opening is set while openMissing runs. openAgain makes it check for new groups once more.
	opening, openAgain bool
	// urls has the peer URLs that the driver has given to its transport.
	urls map[uint64][]string
	// tasks has the tasks in progress.
	tasks []*task

	// ops has the client operations that are pending on this process.
	ops           []*op
	pendingChange *pendingChange
	// requests has the queued calls to driver.Groups, and handles has the keyspace handles that clients use.
	requests [numLanes][]*request
	handles  map[state.KeyspaceID]*driver.Keyspace
}

// group returns the driver of a group, or nil if the process has not opened the group yet.
func (r *process) group(id state.GroupID) *groupDriver {
	for _, g := range r.groups {
		if g.id == id {
			return g
		}
	}
	return nil
}

// after schedules do, which is dropped if the process exits first. A paused process runs it after resuming.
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
	r.runChecked(do)
}

// runChecked runs a step of the process, and then checks the invariants. If Raft panics because of a disk
// fault, the process is terminated.
func (r *process) runChecked(do func()) {
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		if _, ok := p.(failure); ok {
			panic(p)
		}
		if err := r.raftErr(); r.m.process == r && err != nil {
			r.fail(err) // The driver does the same.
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
	if err := r.raftErr(); err != nil {
		r.fail(err)
		return
	}
	r.w.letRequestsRun()
	r.wakeLoops()
	r.completeOps()
	for _, g := range r.groups {
		g.checkState()
	}
}

func (r *process) wakeLoops() {
	for _, g := range r.groups {
		g.wakeLoops()
	}
}

// raftErr returns the error that the driver checks after each step.
func (r *process) raftErr() error {
	for _, g := range r.groups {
		if err := g.raftGroup.Err(); err != nil {
			return err
		}
	}
	return nil
}
