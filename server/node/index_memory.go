package node

import (
	"cmp"
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/state"
)

// indexAlarmTimeout keeps a Raft group without a leader from stalling the measurements.
const indexAlarmTimeout = 2 * time.Second

// runIndexMemoryMonitor raises NOSPACE when clients grow the key indexes beyond their memory limit. The quota does not
// prevent that, because a small revision takes more memory than disk space.
//
// A replica's growth raises no alarm. The replica pauses instead, and resumes by itself when its source is compacted.
func (n *Node) runIndexMemoryMonitor(ctx context.Context) {
	for n.waitForTick(ctx, quotaCheckInterval) {
		before := n.latestIndexMemory()
		m := n.measureIndexMemory()
		hasGrown := m.WritableBytes > before.WritableBytes
		if !m.IsFull() || !hasGrown || n.firstGroupDriver.Machine().HasAlarm(pb.AlarmType_NOSPACE) {
			continue
		}
		if before.IsFull() { // otherwise, measureIndexMemory has just logged it
			n.logIndexMemoryFull(m)
		}
		proposal, cancel := context.WithTimeout(ctx, indexAlarmTimeout)
		n.proposeNoSpaceAlarm(proposal, n.firstGroupDriver, n.firstGroupDriver.Status().ID, pb.AlarmRequest_ACTIVATE)
		cancel()
	}
}

// measureIndexMemory updates the result of latestIndexMemory, in constant time per keyspace.
func (n *Node) measureIndexMemory() state.IndexMemory {
	m := state.IndexMemory{LimitBytes: n.resourceBudgets.IndexMemoryLimitBytes()}
	m.Add(n.firstGroupDriver.Keyspace())
	for _, k := range n.raftGroups.Keyspaces() {
		if k.IsServable() {
			m.Add(k)
		}
	}
	for _, h := range n.raftGroups.Drivers() {
		for _, k := range h.Machine().SoftDeletedKeyspaces() {
			m.Add(k)
		}
	}
	if m.IsFull() && !n.latestIndexMemory().IsFull() {
		n.logIndexMemoryFull(m)
	}
	n.indexMemory.Store(&m)
	return m
}

func (n *Node) latestIndexMemory() state.IndexMemory {
	if m := n.indexMemory.Load(); m != nil {
		return *m
	}
	return state.IndexMemory{}
}

func (n *Node) logIndexMemoryFull(m state.IndexMemory) {
	remedy := "give the member more memory, or delete keys and compact (for a replica, at its source)"
	if m.HasHeadroomIfCompacted() {
		remedy = "compact the history, starting with keyspace " + cmp.Or(m.Largest.Keyspace, "default")
	}
	n.cfg.Logger.Warn("the key index has reached its memory limit, so writes raise NOSPACE regardless of the quota",
		"index-bytes", m.UsedBytes, "limit-bytes", m.LimitBytes, "compactable-bytes", m.CompactableBytes,
		"remedy", remedy+"; then disarm the alarm")
}
