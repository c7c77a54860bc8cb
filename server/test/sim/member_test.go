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
	engineDir = "data/engine" // for the first group; see groupDir
	marker    = "marker"
)

// member is a cluster member and its disk. It outlives the member's processes.
type member struct {
	w    *world
	id   uint64
	disk *memdisk.FS
	// initialCluster lists the initial members of the cluster. It is nil for a member that joins later.
	initialCluster []state.Member
	// contacts has the peer URLs that a joining member starts with.
	contacts map[uint64][]string
	// process is nil while the member is down.
	process *process
	// stayDown prevents the member from being restarted. lost means that its machine and disk are gone, so
	// that it has to be replaced.
	stayDown, lost bool
	// awaitsAdmission is set while an initial member with an empty disk waits for its peers to confirm that
	// it has never participated.
	awaitsAdmission bool
	// noVoteTerm simulates a field of the marker file. See driver.Config.
	noVoteTerm uint64
	clock      clock
	// pausedUntil is when a paused process resumes. downUntil is the earliest time for a restart.
	pausedUntil, downUntil int64
	// freeBytes is the free space on the disk. The disk is slow until slowUntil, and blocks all operations
	// until stalledUntil.
	freeBytes               int
	slowUntil, stalledUntil int64
	// hangsUntil is like stalledUntil, but lasts much longer, and also applies after random faults have
	// stopped.
	hangsUntil int64
	// Until slowWALUntil, each sync of the WAL takes slowWALSync longer.
	slowWALUntil, slowWALSync int64
	// reconnectedAt is when all of the member's connections were last closed while its process stayed alive.
	reconnectedAt int64
	// lastWrite is the last write to the WAL, and lastSynced is the last one that was synced. hasBitFlip is
	// set while a read from the disk may return a flipped bit.
	lastWrite, lastSynced extent
	hasBitFlip            bool

	// servedRev is the highest revision in any response from this member, by keyspace.
	servedRev map[state.KeyspaceID]int64

	durable map[state.GroupID]*durable
}

// durable is what a member is known to have persisted for a group: the Raft hard state and the applied index.
// Both must survive a restart.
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

// memberLabel identifies a member and one of its groups in messages.
func memberLabel(member uint64, group state.GroupID) string {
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

// newMember creates a member that has never been started.
func (w *world) newMember(id uint64, first []state.Member) *member {
	m := &member{
		w: w, id: id, initialCluster: first, awaitsAdmission: first != nil, clock: w.newClock(), servedRev: map[state.KeyspaceID]int64{},
	}
	m.emptyDisk()
	w.members = append(w.members, m)
	return m
}

// startCluster creates the initial members, and starts them, the workloads and the nemesis.
func (w *world) startCluster() {
	w.net.cut, w.net.broken, w.net.established = map[link]bool{}, map[link]brokenLink{}, map[connection]bool{}
	w.oracle.init()
	var first []state.Member
	for id := uint64(1); id <= uint64(w.p.voters); id++ {
		first = append(first, memberWithID(id))
	}
	for _, s := range first {
		w.newMember(s.ID, first)
	}
	for _, m := range w.members {
		w.after(w.between(0, 300*millisecond), m.start)
	}
	w.startClients()
	w.startLeases()
	w.startAdministrators()
	w.startWatchers()
	w.startNemesis()
	w.startArchiver()
}

func memberWithID(id uint64) state.Member {
	return state.Member{ID: id, PeerURLs: []string{addressOf(id)}}
}

// start starts the member's process, as package node does.
func (m *member) start() {
	if m.process != nil || m.stayDown {
		return
	}
	w := m.w
	if wait := max(m.stalledUntil, m.hangsUntil) - w.now; wait > 0 && !w.healing {
		w.after(wait, m.start)
		return
	}
	r := &process{w: w, m: m, began: w.now, callers: map[uint64]bool{}, handles: map[state.KeyspaceID]*driver.Keyspace{}}
	r.fs = &processFS{FS: m.disk, r: r, w: w, m: m, opsUntilKill: -1}
	if !w.healing && w.nemesis.killAtStart {
		w.nemesis.killAtStart = false
		r.fs.opsUntilKill = w.rng.IntN(20)
	}
	m.process = r
	r.runChecked(func() {
		if err := r.open(); err != nil {
			r.fail(fmt.Errorf("start: %w", err))
			return
		}
		g := r.first
		w.tracef("%d starts, run %d, applied %d, log %d–%d", m.id, r.incarnation, g.appliedIndex, g.log().FirstIndex(), g.log().LastIndex())
		g.startTicking()
		r.openMissing()
		r.after(w.jitter(100*millisecond), func() { w.serializableRead(r) }) // A client reads right after startup.
		r.publish()
		r.connect()
		if r.needsAdmission {
			r.startAdmission()
		}
	})
}

// fail terminates the process because of an error. If the simulator did not inject the error, the run has
// found a bug.
func (r *process) fail(err error) {
	if r.m.process != r {
		return
	}
	w := r.w
	if !isInjectedError(err) && r.fs.fault == nil && !r.explainedByBitFlip(err) {
		w.failf("member %d stops: %v", r.m.id, err)
	}
	w.tracef("%d stops: %v", r.m.id, err)
	powerCut := errors.Is(err, memdisk.ErrCrashed) || errors.Is(r.fs.fault, memdisk.ErrCrashed) || w.chance(0.3)
	r.crash(powerCut)
}

// crash terminates the process immediately, and schedules a restart.
func (r *process) crash(powerCut bool) {
	w, m := r.w, r.m
	w.tracef("%d crashes, power cut %v", m.id, powerCut)
	w.stats[crashesCount]++
	r.terminate()
	if powerCut {
		m.disk.Crash()
	} else {
		m.disk.CrashAfterOperations(-1)
	}
	m.disk.FailSyncAfter(-1)
	m.restartLater()
}

// terminate removes the process and discards all of its pending work.
func (r *process) terminate() {
	r.m.process, r.m.pausedUntil = nil, 0
	r.fs.deadErr = errKilled
	r.stopTasks()
	r.abandonRequests()
	for _, g := range r.groups {
		g.hub.Close()
		g.abandonTransfers()
	}
	r.w.after(0, r.stopMoves)
	r.w.abortOps(r)
	r.w.connectionsClosed(r.m.id)
}

// stop shuts the process down gracefully, as package node does. It first waits until no task is using the
// disk.
func (r *process) stop() {
	if len(r.tasks) > 0 {
		r.after(millisecond, r.stop)
		return
	}
	r.w.tracef("%d is stopped", r.m.id)
	var errs []error
	for _, g := range r.groups {
		errs = append(errs, g.driver.PrepareRestart())
	}
	for _, g := range r.groups {
		errs = append(errs, g.machine().Close())
	}
	if err := errors.Join(append(errs, r.log.Close())...); err != nil {
		r.fail(fmt.Errorf("stop: %w", err))
		return
	}
	r.terminate()
	r.m.restartLater()
}

func (r *process) removedByPeers() {
	r.w.tracef("%d hears that it was removed", r.m.id)
	r.m.stayDown = true
	r.terminate()
}

func (m *member) restartLater() {
	delay := max(m.w.jitter(700*millisecond), m.downUntil-m.w.now)
	if m.w.healing {
		delay = 0
	}
	m.w.after(delay+millisecond, m.start)
}
