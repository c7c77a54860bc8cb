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
func (h *Host) Receive(m *raftpb.Message) {
	if m.GetTo() == h.c.ID {
		h.inbox.message(m)
	}
}

// Unreachable notifies Raft that messages of this group to a peer were dropped.
func (h *Host) Unreachable(id uint64) {
	h.inbox.do(func(r *replica.Replica) error {
		r.ReportUnreachable(id)
		return nil
	})
}

// ProposalNotSent requeues a forwarded proposal that the transport could not send.
func (h *Host) Unsent(m *raftpb.Message) {
	h.inbox.do(func(r *replica.Replica) error {
		r.Unsent(m.GetEntries())
		return nil
	})
}

// RejectsAsRemoved reports whether to reject a member's connections because it was removed from the cluster.
func (h *Host) Refuses(id uint64) bool { return replica.MustTellRemoved(h.machine.Load(), h.c.ID, id) }

// RemovedByPeers handles a peer's report that this member was removed. Until then, a removed member keeps
// running and voting; see replica.ShouldNotifyRemoved.
func (h *Host) RemovedByPeers() {
	h.removed.Do(func() {
		h.c.Logger.Warn("this member was removed from the cluster", "member", fmt.Sprintf("%x", h.c.ID))
		if h.c.OnRemoved != nil {
			h.c.OnRemoved()
		}
	})
}

// Disconnected handles the loss of the connection to a peer. Messages in flight may be lost.
func (h *Host) Disconnected(id uint64) {
	h.inbox.do(func(r *replica.Replica) error {
		r.Disconnected(id)
		return nil
	})
}

// ProcessExited handles the exit of a peer's process.
func (h *Host) ProcessEnded(id uint64) { h.inbox.processEnded(id) }

const (
	// maxLearnedPeers limits the number of members whose URLs were learned from peers.
	maxContacts = 64
	// listMembersTimeout limits how long the peers may take to list the members.
	membersTimeout = 10 * time.Second
)

// peerDirectory holds the peer URLs that were learned from the peers themselves. The state machine also has
// the members' URLs, but only as of the applied index, so a member that was down for a while or is joining
// may lack members or have outdated URLs.
type contacts struct {
	mu sync.Mutex
	// urls holds the URLs that the state machine lacks, by member ID.
	urls map[uint64][]string
	// muted is set while this member must not connect to any peer; see admissionGate.
	silent bool
	// known is the set of members for which the transport has URLs.
	known map[uint64]bool
	// querying is set while a request for the member list is in flight.
	asking bool
	// leaderlessTicks counts the consecutive ticks without a leader whose URLs are known. It is owned by the
	// raft goroutine.
	lostTicks int
}

// LearnURLs records the peer URLs that a peer has advertised.
func (h *Host) LearnURLs(id uint64, urls []string) { h.addContacts(map[uint64][]string{id: urls}) }

// addPeerURLs adds members' URLs to the peer directory, and updates the transport if anything changed.
func (h *Host) addContacts(members map[uint64][]string) {
	c := &h.contacts
	c.mu.Lock()
	if c.urls == nil {
		c.urls = map[uint64][]string{}
	}
	changed := false
	for id, urls := range members {
		known := len(urls) == 0 || slices.Equal(c.urls[id], urls)
		if !known && (len(c.urls) < maxContacts || c.urls[id] != nil) {
			c.urls[id] = slices.Clone(urls)
			changed = true
		}
	}
	c.mu.Unlock()
	if changed {
		h.setPeers()
	}
}

// setPeers passes the other members' URLs to the transport. URLs from the state machine come before those
// learned from peers.
func (h *Host) setPeers() {
	if !h.isFirst() {
		return // all groups share one transport
	}
	c := &h.contacts
	c.mu.Lock()
	defer c.mu.Unlock() // held across SetPeers, so that the latest URLs win
	if c.silent {
		return
	}
	m := h.machine.Load()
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
	delete(urls, h.c.ID)
	c.known = make(map[uint64]bool, len(urls))
	for id := range urls {
		c.known[id] = true
	}
	h.peers.SetPeers(urls)
}

// discoverLeader is called on every tick. While this member knows no leader or lacks its URLs, it asks the
// peers for the member list once per election timeout.
func (h *Host) findLeader() {
	if !h.isFirst() || !h.contacts.mayAsk(h.replica.Status().Leader, h.c.ID, h.c.ElectionTicks) {
		return
	}
	h.workers.Add(1)
	h.c.Runtime.Go(func() {
		defer h.workers.Done()
		ctx, cancel := context.WithTimeout(h.ctx, membersTimeout)
		defer cancel()
		members, err := h.peers.Members(ctx)
		if err != nil {
			h.c.Logger.Debug("failed to get the member list from some peers", "error", err)
		}
		h.contacts.endAsking()
		h.addContacts(members)
	})
}

// shouldQuery counts a tick and reports whether it is time to ask the peers for the member list. If so, the
// caller must call endQuery afterwards.
func (c *contacts) mayAsk(leader, self uint64, electionTicks int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if leader == self || c.known[leader] {
		c.lostTicks = 0
		return false
	}
	c.lostTicks++
	if c.lostTicks%electionTicks != 0 || c.asking || len(c.known) == 0 {
		return false
	}
	c.asking = true
	return true
}

func (c *contacts) endAsking() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asking = false
}
