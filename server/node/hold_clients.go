package node

import (
	"context"
	"time"

	"metastore.io/metastore/server/raft/raftgroup"
)

// holdClientsUntilServing keeps new gRPC clients away while a member that has started catches up with a leader. Without
// a leader it lets them in, because quorum recovery needs the member's status. A member that has served once stays
// open, as etcd does.
func (n *Node) holdClientsUntilServing(ctx context.Context) {
	// CutOff itself takes one election timeout.
	patience := (maxElectionTimeoutsToAwaitLeader - 1) * n.firstGroupDriver.ElectionTimeout()
	var lastContact time.Time
	update := func() (isDone bool) {
		state := n.raftGroups.ServingState()
		if state != raftgroup.CutOff {
			lastContact = time.Now()
		}
		// The leader is the first member that can serve.
		mayServe := state == raftgroup.Serving || n.firstGroupDriver.Status().IsLeader()
		n.servers.HoldConnections(!mayServe && time.Since(lastContact) < patience)
		return state == raftgroup.Serving
	}
	if update() {
		return
	}
	n.backgroundWG.Go(func() {
		for changed := n.firstGroupDriver.LeaderChanged(); !update(); changed = n.firstGroupDriver.LeaderChanged() {
			select {
			case <-changed:
			case <-time.After(time.Duration(n.cfg.HeartbeatIntervalMillis) * time.Millisecond): // for the other groups
			case <-ctx.Done():
				return
			}
		}
	})
}
