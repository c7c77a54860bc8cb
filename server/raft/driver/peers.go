package driver

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/replica"
)

// This file contains the methods that the peer transport calls, and the discovery of peer URLs.

// Receive queues a Raft message from a peer.
func (d *Driver) Receive(m *raftpb.Message) {
	if m.GetTo() == d.cfg.ID {
		d.inbox.addMessage(m)
	}
}

// Unreachable notifies Raft that messages of this group to a peer were dropped.
func (d *Driver) Unreachable(id uint64) {
	d.inbox.schedule(func(r *replica.Replica) error {
		r.ReportUnreachable(id)
		return nil
	})
}

// ProposalNotSent requeues a forwarded proposal that the transport could not send.
func (d *Driver) ProposalNotSent(m *raftpb.Message) {
	d.inbox.schedule(func(r *replica.Replica) error {
		r.ProposalNotSent(m.GetEntries())
		return nil
	})
}

// RejectsAsRemoved reports whether to reject a member's connections because it was removed from the cluster.
func (d *Driver) RejectsAsRemoved(id uint64) bool {
	return replica.ShouldNotifyRemoved(d.machine.Load(), d.cfg.ID, id)
}

// RemovedByPeers handles a peer's report that this member was removed. Until then, a removed member keeps
// running and voting; see replica.ShouldNotifyRemoved.
func (d *Driver) RemovedByPeers() {
	d.removedOnce.Do(func() {
		d.cfg.Logger.Warn("this member was removed from the cluster", "member", fmt.Sprintf("%x", d.cfg.ID))
		if d.cfg.OnRemoved != nil {
			d.cfg.OnRemoved()
		}
	})
}

// Disconnected handles the loss of the connection to a peer. Messages in flight may be lost.
func (d *Driver) Disconnected(id uint64) {
	d.inbox.schedule(func(r *replica.Replica) error {
		r.Disconnected(id)
		return nil
	})
}

// ProcessExited handles the exit of a peer's process.
func (d *Driver) ProcessExited(id uint64) { d.inbox.addExited(id) }

const (
	// maxLearnedPeers limits the number of members whose URLs were learned from peers.
	maxLearnedPeers = 64
	// listMembersTimeout limits how long the peers may take to list the members.
	listMembersTimeout = 10 * time.Second
)

// peerDirectory holds the peer URLs that were learned from the peers themselves. The state machine also has
// the members' URLs, but only as of the applied index, so a member that was down for a while or is joining
// may lack members or have outdated URLs.
type peerDirectory struct {
	mu sync.Mutex
	// urls holds the URLs that the state machine lacks, by member ID.
	urls map[uint64][]string
	// muted is set while this member must not connect to any peer; see admissionGate.
	muted bool
	// known is the set of members for which the transport has URLs.
	known map[uint64]bool
	// querying is set while a request for the member list is in flight.
	querying bool
	// leaderlessTicks counts the consecutive ticks without a leader whose URLs are known. It is owned by the
	// raft goroutine.
	leaderlessTicks int
}

// LearnURLs records the peer URLs that a peer has advertised.
func (d *Driver) LearnURLs(id uint64, urls []string) { d.addPeerURLs(map[uint64][]string{id: urls}) }

// addPeerURLs adds members' URLs to the peer directory, and updates the transport if anything changed.
func (d *Driver) addPeerURLs(members map[uint64][]string) {
	c := &d.peerDirectory
	c.mu.Lock()
	if c.urls == nil {
		c.urls = map[uint64][]string{}
	}
	changed := false
	for id, urls := range members {
		known := len(urls) == 0 || slices.Equal(c.urls[id], urls)
		if !known && (len(c.urls) < maxLearnedPeers || c.urls[id] != nil) {
			c.urls[id] = slices.Clone(urls)
			changed = true
		}
	}
	c.mu.Unlock()
	if changed {
		d.setPeers()
	}
}

// setPeers passes the other members' URLs to the transport. URLs from the state machine come before those
// learned from peers.
func (d *Driver) setPeers() {
	if !d.isFirst() {
		return // all groups share one transport
	}
	c := &d.peerDirectory
	c.mu.Lock()
	defer c.mu.Unlock() // held across SetPeers, so that the latest URLs win
	if c.muted {
		return
	}
	m := d.machine.Load()
	urls := map[uint64][]string{}
	for _, member := range m.Members() {
		urls[member.ID] = slices.Clone(member.PeerURLs)
	}
	for id, learned := range c.urls {
		if m.Removed(id) {
			delete(c.urls, id)
			continue
		}
		before := len(urls[id])
		for _, u := range learned {
			if !slices.Contains(urls[id], u) {
				urls[id] = append(urls[id], u)
			}
		}
		if len(urls[id]) == before {
			delete(c.urls, id) // the state machine has all of them
		}
	}
	delete(urls, d.cfg.ID)
	c.known = make(map[uint64]bool, len(urls))
	for id := range urls {
		c.known[id] = true
	}
	d.peers.SetPeers(urls)
}

// discoverLeader is called on every tick. While this member knows no leader or lacks its URLs, it asks the
// peers for the member list once per election timeout.
func (d *Driver) discoverLeader() {
	if !d.isFirst() || !d.peerDirectory.shouldQuery(d.replica.Status().Leader, d.cfg.ID, d.cfg.ElectionTicks) {
		return
	}
	d.workers.Add(1)
	d.cfg.Runtime.Go(func() {
		defer d.workers.Done()
		ctx, cancel := context.WithTimeout(d.ctx, listMembersTimeout)
		defer cancel()
		members, err := d.peers.Members(ctx)
		if err != nil {
			d.cfg.Logger.Debug("failed to get the member list from some peers", "error", err)
		}
		d.peerDirectory.endQuery()
		d.addPeerURLs(members)
	})
}

// shouldQuery counts a tick and reports whether it is time to ask the peers for the member list. If so, the
// caller must call endQuery afterwards.
func (c *peerDirectory) shouldQuery(leader, self uint64, electionTicks int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if leader == self || c.known[leader] {
		c.leaderlessTicks = 0
		return false
	}
	c.leaderlessTicks++
	if c.leaderlessTicks%electionTicks != 0 || c.querying || len(c.known) == 0 {
		return false
	}
	c.querying = true
	return true
}

func (c *peerDirectory) endQuery() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.querying = false
}
