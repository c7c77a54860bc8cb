package sim

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

const (
	clusterID = 0xc1
	dataDir   = "data"
	logDir    = "data/log"
	engineDir = "data/engine" // of the first group, see groupDir
	marker    = "marker"
)

// member is one member with its disk, whether its process runs or not.
type member struct {
	w    *world
	id   uint64
	disk *memdisk.FS
	// first are the first members of the cluster; nil for one that joins later.
	first []state.Member
	// contacts has the URLs at which a joining member finds the others.
	contacts map[uint64][]string
	// process is nil while the member is down.
	process *process
	// gone: the member is not started again. lost: its machine and disk are gone, and it
	// has to be replaced.
	gone, lost bool
	// awaitsPeers: the member was among the first ones, has an empty disk, and does not take
	// part before its peers have said that it never did.
	awaitsPeers bool
	// noVoteTerm stands for a field of the marker, see driver.Config.
	noVoteTerm uint64
	clock      clock
	// pausedUntil is when a paused process goes on. awayUntil is when the process may be
	// started again.
	pausedUntil, awayUntil int64
	// room is how many bytes can be written before the disk is full. The disk is slow
	// until slowUntil, and does nothing until stalledUntil.
	room                    int
	slowUntil, stalledUntil int64
	// hangsUntil is like stalledUntil, but much longer, and also while there are no other faults.
	hangsUntil int64
	// connectedAgain is when all connections of the member last ended while its process lived.
	connectedAgain int64
	// lastWrite is the last write to the log, and lastSynced the last one that was
	// synced. rotten: a bit of the disk may be read inverted.
	lastWrite, lastSynced extent
	rotten                bool

	// answeredRev is the highest revision in any answer of this member so far, by keyspace.
	answeredRev map[state.KeyspaceID]int64

	durable map[state.GroupID]*durable
}

// durable is what a member is known to have made durable of a group: the log's hard state and
// the applied index. The next start has to find them.
type durable struct {
	hard         raftpb.HardState
	flushedIndex uint64
	// appliedIndex is the newest entry that the member has applied with this disk.
	appliedIndex uint64
}

func (m *member) durableOf(id state.GroupID) *durable {
	d := m.durable[id]
	if d == nil {
		d = &durable{}
		m.durable[id] = d
	}
	return d
}

// nameIn names a member in messages about one of its groups.
func nameIn(member uint64, group state.GroupID) string {
	if group == firstGroup {
		return fmt.Sprint(member)
	}
	return fmt.Sprintf("%d in group %d", member, group)
}

func (w *world) member(id uint64) *member {
	for _, m := range w.members {
		if m.id == id {
			return m
		}
	}
	return nil
}

// newMember makes a member that was never started.
func (w *world) newMember(id uint64, first []state.Member) *member {
	m := &member{w: w, id: id, first: first, awaitsPeers: first != nil, clock: w.newClock(), answeredRev: map[state.KeyspaceID]int64{}}
	m.emptyDisk()
	w.members = append(w.members, m)
	return m
}

// begin makes the cluster and starts it.
func (w *world) begin() {
	w.net.cut, w.net.broken, w.net.met = map[link]bool{}, map[link]brokenLink{}, map[meeting]bool{}
	w.truth.init()
	var first []state.Member
	for id := uint64(1); id <= uint64(w.p.voters); id++ {
		first = append(first, newcomer(id))
	}
	for _, s := range first {
		w.newMember(s.ID, first)
	}
	for _, m := range w.members {
		w.after(w.between(0, 300*millisecond), m.start)
	}
	w.beginClients()
	w.beginLeases()
	w.beginAdministrators()
	w.beginWatchers()
	w.beginNemesis()
	w.beginArchiver()
}

func newcomer(id uint64) state.Member {
	return state.Member{ID: id, PeerURLs: []string{addressOf(id)}}
}

// start runs the member's process, as node does.
func (m *member) start() {
	if m.process != nil || m.gone {
		return
	}
	w := m.w
	if wait := max(m.stalledUntil, m.hangsUntil) - w.now; wait > 0 && !w.calm {
		w.after(wait, m.start)
		return
	}
	r := &process{w: w, m: m, began: w.now, callers: map[uint64]bool{}, hosts: map[state.KeyspaceID]*driver.Keyspace{}}
	r.fs = &processFS{FS: m.disk, r: r, w: w, m: m, killIn: -1}
	if !w.calm && w.nemesis.killAtStart {
		w.nemesis.killAtStart = false
		r.fs.killIn = w.rng.IntN(20)
	}
	m.process = r
	r.guard(func() {
		if err := r.open(); err != nil {
			r.fail(fmt.Errorf("start: %w", err))
			return
		}
		g := r.first
		w.tracef("%d starts, run %d, applied %d, log %d–%d", m.id, r.incarnation, g.appliedIndex, g.log().FirstIndex(), g.log().LastIndex())
		g.begin()
		r.openMissing()
		r.after(w.about(100*millisecond), func() { w.peek(r) }) // somebody asks at once
		r.publish()
		r.connect()
		if r.newcomer {
			r.admitSelf()
		}
	})
}

// fail ends the process because of an error. If the simulator did not cause the error,
// the run has found a defect.
func (r *process) fail(err error) {
	if r.m.process != r {
		return
	}
	w := r.w
	if !injected(err) && r.fs.fault == nil && !r.foundRot(err) {
		w.failf("member %d stops: %v", r.m.id, err)
	}
	w.tracef("%d stops: %v", r.m.id, err)
	powerCut := errors.Is(err, memdisk.ErrCrashed) || errors.Is(r.fs.fault, memdisk.ErrCrashed) || w.chance(0.3)
	r.crash(powerCut)
}

// crash ends the process at once.
func (r *process) crash(powerCut bool) {
	w, m := r.w, r.m
	w.tracef("%d crashes, power cut %v", m.id, powerCut)
	w.stats[crashesCount]++
	r.end()
	if powerCut {
		m.disk.Crash()
	} else {
		m.disk.CrashAfter(-1)
	}
	m.disk.FailSync(-1)
	m.restartLater()
}

// end removes the process. Nothing that it still had to do happens.
func (r *process) end() {
	r.m.process, r.m.pausedUntil = nil, 0
	r.fs.dead = errKilled
	r.endTasks()
	r.abandonRequests()
	for _, g := range r.groups {
		g.hub.Close()
		g.abandonTransfers()
	}
	r.w.after(0, r.stopMoves)
	r.w.lostProcess(r)
	r.w.connectionsClosed(r.m.id)
}

// stop ends the process in order, as node's Stop does. It first waits until no task
// uses the disk.
func (r *process) stop() {
	if len(r.tasks) > 0 {
		r.after(millisecond, r.stop)
		return
	}
	r.w.tracef("%d is stopped", r.m.id)
	var errs []error
	for _, g := range r.groups {
		errs = append(errs, g.host.PrepareRestart())
	}
	for _, g := range r.groups {
		errs = append(errs, g.machine().Close())
	}
	if err := errors.Join(append(errs, r.log.Close())...); err != nil {
		r.fail(fmt.Errorf("stop: %w", err))
		return
	}
	r.end()
	r.m.restartLater()
}

func (r *process) removedByPeers() {
	r.w.tracef("%d hears that it was removed", r.m.id)
	r.m.gone = true
	r.end()
}

func (m *member) restartLater() {
	delay := max(m.w.about(700*millisecond), m.awayUntil-m.w.now)
	if m.w.calm {
		delay = 0
	}
	m.w.after(delay+millisecond, m.start)
}
