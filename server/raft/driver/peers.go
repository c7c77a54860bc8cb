package driver

import (
	"fmt"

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
