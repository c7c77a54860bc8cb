package node

import (
	"context"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/store/state"
)

// peerHandler dispatches each request from a peer to the Raft group that the request is for.
type peerHandler struct {
	*driver.Groups
	*driver.Driver // This is the driver of the first Raft group, which stores the cluster membership.
	node           *Node
}

func (p peerHandler) GroupHandler(id state.GroupID) peer.GroupHandler {
	if h := p.DriverByID(id); h != nil {
		return h
	}
	return nil
}

func (p peerHandler) ReportUnreachable(id uint64) { p.Groups.Unreachable(id) }

func (p peerHandler) HandleDisconnect(id uint64) { p.Groups.Disconnected(id) }

func (p peerHandler) HandlePeerExit(id uint64) { p.Groups.ProcessExited(id) }

// RecordPeerURLs records that a peer has sent a request, and which URLs it advertises. The transport calls it
// on every request from a peer.
func (p peerHandler) RecordPeerURLs(id uint64, urls []string) {
	p.node.recordPeerRequest(id, urls)
	p.Driver.LearnURLs(id, urls)
}

// openGroup opens this member's part of an existing Raft group and starts its driver.
func (n *Node) openGroup(i state.GroupInfo) (*driver.Driver, error) {
	g, err := n.storage.OpenGroup(i)
	if err != nil {
		return nil, err
	}
	h, err := driver.New(n.newDriverConfig(i.ID, g.Engines, g.Machine(), n.watchHub.NewHubWithSharedLimits(g.Machine().KV())))
	if err != nil {
		return nil, err
	}
	g.SetStateMachineOwner(h)
	h.Start(n.peerTransport.ForGroup(i.ID), nil)
	n.cfg.Logger.Info("opened a Raft group", "group", i.ID)
	return h, nil
}

// openNewRaftGroupsLoop opens the Raft groups that are added to the cluster while this member is running.
func (n *Node) openNewRaftGroupsLoop(ctx context.Context) {
	for {
		if err := n.raftGroups.OpenMissingGroups(); err != nil {
			n.firstGroupDriver.Fail(err)
			return
		}
		select {
		case <-n.groupsChangedCh:
		case <-ctx.Done():
			return
		}
	}
}
