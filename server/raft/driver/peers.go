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

// This file has the methods that the transport to the other members calls.

// Receive takes a raft message of a peer.
func (h *Host) Receive(m *raftpb.Message) {
	if m.GetTo() == h.c.ID {
		h.inbox.message(m)
	}
}

// Unreachable notes that messages of this group to a peer were lost.
func (h *Host) Unreachable(id uint64) {
	h.inbox.do(func(r *replica.Replica) error {
		r.ReportUnreachable(id)
		return nil
	})
}

// Unsent takes back a forwarded proposal that the transport could not send.
func (h *Host) Unsent(m *raftpb.Message) {
	h.inbox.do(func(r *replica.Replica) error {
		r.Unsent(m.GetEntries())
		return nil
	})
}

// Refuses tells whether to refuse connections of a member because it was removed.
func (h *Host) Refuses(id uint64) bool { return replica.MustTellRemoved(h.machine.Load(), h.c.ID, id) }

// RemovedByPeers notes that a peer says this member was removed. Until a peer says so, a
// removed member goes on and votes, see replica.MustTellRemoved.
func (h *Host) RemovedByPeers() {
	h.removed.Do(func() {
		h.c.Logger.Warn("this member was removed from the cluster", "member", fmt.Sprintf("%x", h.c.ID))
		if h.c.OnRemoved != nil {
			h.c.OnRemoved()
		}
	})
}

// Disconnected notes that the connection to a peer has ended, so that messages may be lost.
func (h *Host) Disconnected(id uint64) {
	h.inbox.do(func(r *replica.Replica) error {
		r.Disconnected(id)
		return nil
	})
}

// ProcessEnded notes that a peer's process has ended.
func (h *Host) ProcessEnded(id uint64) { h.inbox.processEnded(id) }

const (
	// maxContacts bounds the members whose URLs came from peers.
	maxContacts = 64
	// membersTimeout is how long the peers may take to tell the members.
	membersTimeout = 10 * time.Second
)

// contacts has peer URLs that came from the peers themselves. The state has the members'
// URLs too, but as of the last applied entry: a member that was away for a while, or that
// joins, may lack members, or have old URLs.
type contacts struct {
	mu sync.Mutex
	// urls has, by member, the URLs that the state lacks.
	urls map[uint64][]string
	// silent: this member connects to nobody yet, see admission.
	silent bool
	// known has the members that the transport has URLs of.
	known map[uint64]bool
	// asking: the peers are being asked for the members.
	asking bool
	// lostTicks counts the ticks without a leader that this member can reach. It belongs
	// to the raft goroutine.
	lostTicks int
}

// LearnURLs notes the URLs that a peer said it has.
func (h *Host) LearnURLs(id uint64, urls []string) { h.addContacts(map[uint64][]string{id: urls}) }

// addContacts adds members' URLs to the contacts.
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

// setPeers gives the other members' URLs to the transport: first the URLs from the state,
// then the ones that peers told.
func (h *Host) setPeers() {
	if !h.isFirst() {
		return // all groups have the same transport
	}
	c := &h.contacts
	c.mu.Lock()
	defer c.mu.Unlock() // held to the end, so that the newest URLs are set last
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
			delete(c.urls, id) // the state has them all
		}
	}
	delete(urls, h.c.ID)
	c.known = make(map[uint64]bool, len(urls))
	for id := range urls {
		c.known[id] = true
	}
	h.peers.SetPeers(urls)
}

// findLeader is called at each tick. Once this member has reached no leader for an
// election timeout, it asks the peers for the members, and repeats that until it reaches
// one.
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
			h.c.Logger.Debug("some peers did not tell the members", "error", err)
		}
		h.contacts.endAsking()
		h.addContacts(members)
	})
}

// mayAsk counts a tick, and tells whether it is time to ask the peers for the members.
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
