package driver

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/raftgroup"
)

// This file contains the methods that the peer transport calls, and the discovery of peer URLs.

// ReceiveMessage queues a Raft message from a peer.
func (d *Driver) ReceiveMessage(m *raftpb.Message) {
	if m.GetTo() == d.cfg.ID {
		d.inbox.addMessage(m)
	}
}

// ReportUnreachable notifies Raft that messages of this group to a peer were dropped.
func (d *Driver) ReportUnreachable(id uint64) {
	d.inbox.scheduleCallback(func(r *raftgroup.Group) error {
		r.ReportUnreachable(id)
		return nil
	})
}

// HandleUnsentProposal requeues a forwarded proposal that the transport could not send.
func (d *Driver) HandleUnsentProposal(m *raftpb.Message) {
	d.inbox.scheduleCallback(func(r *raftgroup.Group) error {
		r.HandleUnsentProposal(m.GetEntries())
		return nil
	})
}

// ShouldRejectRemovedMember reports whether to reject a member's connections because it was removed from the cluster.
func (d *Driver) ShouldRejectRemovedMember(id uint64) bool {
	return raftgroup.ShouldNotifyRemovedMember(d.stateMachine.Load(), d.cfg.ID, id)
}

// HandleOwnRemoval is called when a peer reports that this member was removed from the cluster, and calls
// Config.OnMemberRemoved. A removed member keeps running and voting until a peer tells it so; see
// raftgroup.ShouldNotifyRemovedMember.
func (d *Driver) HandleOwnRemoval() {
	d.memberRemovedOnce.Do(func() {
		d.cfg.Logger.Warn("this member was removed from the cluster", "member", fmt.Sprintf("%x", d.cfg.ID))
		if d.cfg.OnMemberRemoved != nil {
			d.cfg.OnMemberRemoved()
		}
	})
}

// Disconnected handles the loss of the connection to a peer. Messages in flight may be lost.
func (d *Driver) Disconnected(id uint64) {
	d.inbox.scheduleCallback(func(r *raftgroup.Group) error {
		r.HandleDisconnect(id)
		return nil
	})
}

// ProcessExited handles the exit of a peer's process.
func (d *Driver) ProcessExited(id uint64) { d.inbox.addExitedPeer(id) }

// RecordElectionTimeout records the election timeout that a peer has reported.
func (g *Groups) RecordElectionTimeout(id uint64, timeout time.Duration) {
	g.electionTimeoutByPeer.Store(id, timeout)
}

// electionTimeoutOf returns a member's election timeout, or this member's if it has reported none.
func (d *Driver) electionTimeoutOf(id uint64) time.Duration {
	if timeout, ok := d.cfg.Groups.electionTimeoutByPeer.Load(id); ok {
		return timeout.(time.Duration)
	}
	return d.ElectionTimeout()
}

// ElectionTimeout returns this member's election timeout.
func (d *Driver) ElectionTimeout() time.Duration {
	return d.cfg.TickInterval * time.Duration(d.cfg.ElectionTicks)
}

const (
	// maxDiscoveredPeers limits the number of members for which peerURLDirectory stores URLs that are not in
	// the state machine.
	maxDiscoveredPeers = 64
	// listMembersTimeout limits how long the peers may take to list the members.
	listMembersTimeout = 10 * time.Second
)

// peerURLDirectory holds the peer URLs that were learned from the peers themselves. The state machine also has
// the members' URLs, but only as of the applied index, so a member that was down for a while or is joining
// may lack members or have outdated URLs.
type peerURLDirectory struct {
	mu sync.Mutex
	// discoveredURLsByMember holds the peer URLs that were learned from peers and are not in the state
	// machine yet, by member ID.
	discoveredURLsByMember map[uint64][]string
	// connectionsDisabled is true while this member must not connect to any peer, because it started with an
	// empty data directory and Admit has not been called yet.
	connectionsDisabled bool
	// membersWithURLs is the set of members for which the transport has URLs.
	membersWithURLs map[uint64]bool
	// memberQueryInFlight is set while a request for the member list is in flight.
	memberQueryInFlight bool
	// ticksWithoutLeaderURL counts the consecutive ticks during which this member knew no leader, or did not
	// know the leader's URLs. It is owned by the raft goroutine.
	ticksWithoutLeaderURL int
}

// LearnURLs records the peer URLs that a peer has advertised.
func (d *Driver) LearnURLs(id uint64, urls []string) { d.addPeerURLs(map[uint64][]string{id: urls}) }

// addPeerURLs adds members' URLs to the peer directory, and updates the transport if anything changed.
func (d *Driver) addPeerURLs(members map[uint64][]string) {
	c := &d.peerDirectory
	c.mu.Lock()
	if c.discoveredURLsByMember == nil {
		c.discoveredURLsByMember = map[uint64][]string{}
	}
	changed := false
	for id, urls := range members {
		known := len(urls) == 0 || slices.Equal(c.discoveredURLsByMember[id], urls)
		withinLimit := len(c.discoveredURLsByMember) < maxDiscoveredPeers || c.discoveredURLsByMember[id] != nil
		if !known && withinLimit {
			c.discoveredURLsByMember[id] = slices.Clone(urls)
			changed = true
		}
	}
	c.mu.Unlock()
	if changed {
		d.updateTransportPeers()
	}
}

// updateTransportPeers passes the other members' URLs to the transport. URLs from the state machine come before those
// learned from peers.
func (d *Driver) updateTransportPeers() {
	if !d.isFirstGroup() {
		return // all groups share one transport, and only the first group sets its peers
	}
	c := &d.peerDirectory
	c.mu.Lock()
	// Hold the lock across SetPeers, so that a concurrent call cannot overwrite newer URLs with older ones.
	defer c.mu.Unlock()
	if c.connectionsDisabled {
		return
	}
	m := d.stateMachine.Load()
	urls := map[uint64][]string{}
	for _, member := range m.Members() {
		urls[member.ID] = slices.Clone(member.PeerURLs)
	}
	for id, learned := range c.discoveredURLsByMember {
		if m.IsMemberRemoved(id) {
			delete(c.discoveredURLsByMember, id)
			continue
		}
		before := len(urls[id])
		for _, u := range learned {
			if !slices.Contains(urls[id], u) {
				urls[id] = append(urls[id], u)
			}
		}
		if len(urls[id]) == before {
			delete(c.discoveredURLsByMember, id) // the state machine already has every URL that was discovered for this member
		}
	}
	delete(urls, d.cfg.ID)
	c.membersWithURLs = make(map[uint64]bool, len(urls))
	for id := range urls {
		c.membersWithURLs[id] = true
	}
	d.transport.SetPeers(urls)
}

// discoverLeader is called on every tick. While this member knows no leader or lacks its URLs, it asks the
// peers for the member list once per election timeout.
func (d *Driver) discoverLeader() {
	if !d.isFirstGroup() || !d.peerDirectory.tryBeginMemberQuery(d.raftGroup.Status().LeaderID, d.cfg.ID, d.cfg.ElectionTicks) {
		return
	}
	d.workerWG.Add(1)
	d.cfg.Runtime.Go(func() {
		defer d.workerWG.Done()
		ctx, cancel := context.WithTimeout(d.ctx, listMembersTimeout)
		defer cancel()
		members, err := d.transport.FetchMemberPeerURLs(ctx)
		if err != nil {
			d.cfg.Logger.Debug("failed to get the member list from some peers", "error", err)
		}
		d.peerDirectory.endMemberQuery()
		d.addPeerURLs(members)
	})
}

// tryBeginMemberQuery is called on every tick, and reports whether this member should now ask its peers for
// the member list in order to find the leader. If it returns true, the caller must call endMemberQuery when
// that request has finished.
func (c *peerURLDirectory) tryBeginMemberQuery(leader, self uint64, electionTicks int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if leader == self || c.membersWithURLs[leader] {
		c.ticksWithoutLeaderURL = 0
		return false
	}
	c.ticksWithoutLeaderURL++
	if c.ticksWithoutLeaderURL%electionTicks != 0 || c.memberQueryInFlight || len(c.membersWithURLs) == 0 {
		return false
	}
	c.memberQueryInFlight = true
	return true
}

func (c *peerURLDirectory) endMemberQuery() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.memberQueryInFlight = false
}
