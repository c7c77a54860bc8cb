package driver

import (
	"context"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/driver/admission"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
)

// admissionGate keeps a member that started with an empty data directory out of Raft until Admit is called.
// Until then the driver behaves as if no peer were reachable: it reports that there is no leader, and it
// sends nothing. This lets the other members distinguish a new member from one that has participated before.
type admissionGate struct {
	// awaitingAdmission is true until Admit lets the member participate in Raft.
	awaitingAdmission bool
	// lastNonVotingTerm is the highest term in which the member ignores vote requests, because it may have
	// voted in that term before it lost its data. Both fields are owned by the raft goroutine.
	lastNonVotingTerm uint64
}

// Admit lets a member that started with an empty data directory participate in Raft. The member never votes
// in terms up to and including term, which the caller must persist for later starts. See package admission.
func (d *Driver) Admit(term uint64) {
	d.peerDirectory.mu.Lock()
	d.peerDirectory.connectionsDisabled = false
	d.peerDirectory.mu.Unlock()
	d.updateTransportPeers()
	d.inbox.scheduleCallback(func(*raftgroup.Group) error {
		if !d.admissionGate.awaitingAdmission {
			return nil
		}
		d.admissionGate = admissionGate{lastNonVotingTerm: term}
		return d.expediteFirstElection()
	})
}

// shouldDropMessage reports whether a message from a peer must be dropped.
func (a *admissionGate) shouldDropMessage(m *raftpb.Message) bool {
	if a.awaitingAdmission {
		return true
	}
	return m.GetType() == raftpb.MsgVote && m.GetTerm() <= a.lastNonVotingTerm
}

const (
	// followerAdmissionReadTimeout limits how long a follower waits for a linearizable read of the membership
	// before it responds to a member that is starting with an empty data directory.
	followerAdmissionReadTimeout = 200 * time.Millisecond
	// leaderAdmissionReadTimeout limits how long the leader waits for a linearizable read of the membership
	// before it responds to a member that is starting with an empty data directory. It is longer than on a
	// follower, because the new member depends on the leader's response and the quorum may be far away. It is
	// shorter than the new member's own timeout (see peer.FetchCluster).
	leaderAdmissionReadTimeout = 2 * time.Second
)

// AdmissionResponse returns what a peer with an empty data directory needs to decide whether it may
// participate in Raft: this member's term, whether it is the leader, and whether its Raft log is empty. If
// there may be a leader, it first performs a linearizable read, so that the caller can fill in the remaining
// fields from the latest membership.
func (d *Driver) AdmissionResponse(ctx context.Context) admission.Response {
	before := d.Status()
	resp := admission.Response{Term: before.Term, HasEmptyLog: d.groupLog.LastIndex() == state.BootstrapEntry.Index}
	if resp.HasEmptyLog && before.LeaderID == 0 {
		// Skip the linearizable read, which needs a leader. The cluster is bootstrapping, and cannot elect
		// one until the other members have received this response.
		return resp
	}
	timeout := followerAdmissionReadTimeout
	if before.IsLeader() {
		timeout = leaderAdmissionReadTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := d.ReadBarrier(ctx); err != nil {
		// The linearizable read failed, so respond from local state, which still shows which members have
		// started before. If the joining member is missing from that state, it will ask again.
		d.cfg.Logger.Debug("listing the members without a linearizable read", "error", err)
		return resp
	}
	after := d.Status()
	resp.IsLeader = before.IsLeader() && after.IsLeader() && after.Term == before.Term
	return resp
}
