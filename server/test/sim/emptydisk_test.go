package sim

import (
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// This file has members whose disk is replaced, and which start again under their old identity.

// replaceDisk ends the member's process, if it runs, and has the member start with an empty disk.
func (m *member) replaceDisk() {
	w := m.w
	w.tracef("%d gets an empty disk", m.id)
	w.stats[emptiedCount]++
	if m.process != nil {
		m.process.end()
	}
	m.emptyDisk()
	if m.first == nil {
		m.gone, m.lost = true, true // node does not let it join a second time
		return
	}
	m.awaitsPeers, m.noVoteTerm = true, 0
	w.after(w.about(500*millisecond), m.start)
}

// emptyDisk gives the member a new disk with a data dir, and forgets what the old one had.
func (m *member) emptyDisk() {
	m.disk = memdisk.New(m.w.rng.Uint64())
	m.durable = map[state.GroupID]*durable{}
	m.lastWrite, m.lastSynced, m.rotten, m.room = extent{}, extent{}, false, noLimit
	if err := errors.Join(m.disk.MkdirAll(dataDir), m.disk.SyncDir(".")); err != nil {
		m.w.failf("make a data dir: %v", err)
	}
}

// emptyMember is a fault: a member gets an empty disk, if the others can do without it. The member
// that began the cluster alone needs peers that can call it at that time, so that only a trial
// does this to it.
func emptyMember(w *world, r *process) {
	if w.mayLose(r) && len(r.m.first) != 1 {
		r.m.replaceDisk()
	}
}

// publish tells the cluster that the member has started, as node does.
func (r *process) publish() {
	again := func(*op) { r.after(r.w.about(300*millisecond), r.publish) }
	self, known := r.first.machine().Member(r.m.id)
	switch {
	case known && self.Name != "":
	case !known || !r.first.host.Current():
		again(nil)
	default:
		body := &pb.Member{ID: r.m.id, Name: addressOf(r.m.id)}
		r.w.call(r, other(r.w.truth.first, command(r.w, state.KindMemberPublish, body), again))
	}
}
