package sim

import (
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// This file simulates members that restart with an empty disk under their old identity.

// replaceDisk terminates the member's process, if it is running, and restarts the member with an empty disk.
func (m *member) replaceDisk() {
	w := m.w
	w.tracef("%d gets an empty disk", m.id)
	w.stats[emptiedCount]++
	if m.process != nil {
		m.process.terminate()
	}
	m.emptyDisk()
	if m.initialCluster == nil {
		m.stayDown, m.lost = true, true // Package node does not let a member join twice.
		return
	}
	m.awaitsAdmission, m.noVoteTerm = true, 0
	w.after(w.jitter(500*millisecond), m.start)
}

// emptyDisk gives the member a new disk with an empty data directory, and resets what was recorded about the
// old disk.
func (m *member) emptyDisk() {
	m.disk = memdisk.New(m.w.rng.Uint64())
	m.durable = map[state.GroupID]*durable{}
	m.lastWrite, m.lastSynced, m.hasBitFlip, m.freeBytes = extent{}, extent{}, false, noLimit
	if err := errors.Join(m.disk.MkdirAll(dataDir), m.disk.SyncDir(".")); err != nil {
		m.w.failf("make a data dir: %v", err)
	}
}

// wipeDisk is a fault that gives a member an empty disk, if the cluster can tolerate the loss. It spares a
// member that bootstrapped the cluster alone, which is safe only if its peers can reach it; a trial covers
// that case.
func wipeDisk(w *world, r *process) {
	if w.mayLose(r) && len(r.m.initialCluster) != 1 {
		r.m.replaceDisk()
	}
}

// publish announces to the cluster that the member has started, as package node does.
func (r *process) publish() {
	again := func(*op) { r.after(r.w.jitter(300*millisecond), r.publish) }
	self, known := r.first.machine().Member(r.m.id)
	switch {
	case known && self.Name != "":
	case !known || !r.first.driver.IsCaughtUp():
		again(nil)
	default:
		body := &pb.Member{ID: r.m.id, Name: addressOf(r.m.id)}
		r.w.submit(r, newOtherOp(r.w.oracle.defaultKeyspace, command(r.w, state.KindMemberPublish, body), again))
	}
}
