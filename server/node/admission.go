package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/discovery"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/raft/driver/admission"
	"metastore.io/metastore/server/raft/peer"
)

// A member with an empty data directory may have run before. If it started as a new member, it could vote
// twice in one term, and writes that it had acknowledged could be lost. So on its first start in a new
// cluster, the member opens its storage and listeners but does not participate in Raft until it is admitted.
// In the meantime it asks all other members what they know about it, and admission.Decider decides based on
// their responses.
//
// A member that bootstrapped a single-member cluster has nobody to ask. See second_cluster.go.

const (
	// admissionPollInterval is how long a new member waits before it asks a peer again whether it may join
	// Raft.
	admissionPollInterval = 50 * time.Millisecond
	// admissionLogInterval is how often a new member that is waiting to join Raft logs which peers have not
	// responded.
	admissionLogInterval = 5 * time.Second
)

// seenPeers records the members that have sent a request to this process, with their peer URLs. A new member
// sends such requests only after it has joined Raft, so a recorded member is known to have started.
type seenPeers struct {
	mu           sync.Mutex
	peerURLsByID map[uint64][]string
}

// add records a request from a member and reports whether it was that member's first.
func (c *seenPeers) add(id uint64, urls []string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, seen := c.peerURLsByID[id]
	if c.peerURLsByID == nil {
		c.peerURLsByID = map[uint64][]string{}
	}
	c.peerURLsByID[id] = urls
	return !seen
}

func (c *seenPeers) has(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.peerURLsByID[id]
	return ok
}

// copyPeerURLsByID returns a copy of the recorded peers.
func (c *seenPeers) copyPeerURLsByID() map[uint64][]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.peerURLsByID)
}

// recordPeerRequest records that a peer has sent a request. For the first request from each peer, it also
// calls stopIfPeerUnknown to detect data loss, unless this member is still catching up and may not know all
// members yet.
func (n *Node) recordPeerRequest(id uint64, urls []string) {
	if isFirstRequest := n.seenPeers.add(id, urls); !isFirstRequest {
		return
	}
	if n.bootstrapIdentity != nil || n.firstGroupDriver.IsCaughtUp() {
		n.stopIfPeerUnknown(id)
	}
}

// joinRaftAfterDataLossCheck runs on a member's first start in a new cluster. It lets the member participate in Raft
// once it is clear that the member has not run before, and stops the member if it has run before and lost its
// data.
func (n *Node) joinRaftAfterDataLossCheck(ctx context.Context, dialer peer.Dialer) {
	term := uint64(0)
	var err error
	if len(n.bootstrapIdentity.InitialMembers) == 1 {
		n.waitForOldPeers(ctx, dialer)
	} else {
		term, err = n.waitUntilPeersConfirmFirstStart(ctx, dialer)
	}
	if ctx.Err() != nil {
		return
	}
	if err == nil {
		err = n.markDataDirInitialized(term)
	}
	if err != nil {
		n.firstGroupDriver.Fail(err)
		return
	}
	n.firstGroupDriver.Admit(term)
}

// markDataDirInitialized records in the data directory's MARKER file that the first start has completed.
func (n *Node) markDataDirInitialized(noVoteTerm uint64) error {
	return n.dataDir.UpdateMetadata(func(m *datadir.MemberMetadata) error {
		if err := n.firstGroupDriver.Err(); err != nil {
			return err
		}
		if m.UnknownPeerID != "" {
			return bootstrappedTwiceError(n.cfg, *m)
		}
		m.LastNonVotingTerm = noVoteTerm
		return n.storage.MarkInitialized(m)
	})
}

// priorStartChecker asks the other members whether this member has started before.
type priorStartChecker struct {
	node             *Node
	dialer           peer.Dialer
	admissionDecider *admission.Decider
	// peerURLsByID holds the peer URLs of all members known so far, by member ID.
	peerURLsByID              map[uint64][]string
	requestInFlightByMemberID map[uint64]bool
	replyCh                   chan peerClusterInfoReply
	// lastErrByMemberID holds the error of the latest request to each member, or nil if it responded.
	lastErrByMemberID map[uint64]error
	requestsWG        sync.WaitGroup
}

type peerClusterInfoReply struct {
	memberID    uint64
	clusterInfo peer.ClusterInfo
	err         error
}

// waitUntilPeersConfirmFirstStart polls the other members until enough of them confirm that this member has not started
// before, which makes it safe to participate in Raft. It returns the highest Raft term that they reported.
func (n *Node) waitUntilPeersConfirmFirstStart(ctx context.Context, dialer peer.Dialer) (term uint64, err error) {
	q := priorStartChecker{
		node: n, dialer: dialer, admissionDecider: admission.NewDecider(len(n.bootstrapIdentity.InitialMembers)),
		peerURLsByID: map[uint64][]string{}, requestInFlightByMemberID: map[uint64]bool{},
		replyCh: make(chan peerClusterInfoReply), lastErrByMemberID: map[uint64]error{},
	}
	for _, m := range n.bootstrapIdentity.InitialMembers {
		q.addPeerURLs(m.ID, m.PeerURLs)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer func() { cancel(); q.requestsWG.Wait() }()
	poll := time.NewTicker(admissionPollInterval)
	report := time.NewTicker(admissionLogInterval)
	defer poll.Stop()
	defer report.Stop()
	q.pollPeers(ctx)
	for {
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-n.firstGroupDriver.Done():
			return 0, n.firstGroupDriver.Err()
		case r := <-q.replyCh:
			if done, err := q.handleReply(r); done || err != nil {
				return q.admissionDecider.HighestKnownTerm(), err
			}
		case <-poll.C:
			q.pollPeers(ctx)
		case <-report.C:
			q.logUnresponsivePeers()
		}
	}
}

// addPeerURLs records a member's peer URLs. New URLs go first, so that a member whose address has changed is
// tried at its newest address first.
func (q *priorStartChecker) addPeerURLs(id uint64, urls []string) {
	for _, u := range urls {
		if !slices.Contains(q.peerURLsByID[id], u) {
			q.peerURLsByID[id] = append([]string{u}, q.peerURLsByID[id]...)
		}
	}
}

// pollPeers requests the cluster information from every other member, unless an earlier request to that
// member is still in flight.
func (q *priorStartChecker) pollPeers(ctx context.Context) {
	for id, urls := range q.node.seenPeers.copyPeerURLsByID() {
		q.addPeerURLs(id, urls)
	}
	for id, urls := range q.peerURLsByID {
		if id == q.node.bootstrapIdentity.MemberID || q.requestInFlightByMemberID[id] {
			continue
		}
		q.requestInFlightByMemberID[id] = true
		q.requestsWG.Go(func() {
			r := peerClusterInfoReply{memberID: id}
			r.clusterInfo, r.err = peer.FetchCluster(ctx, q.dialer, urls)
			select {
			case q.replyCh <- r:
			case <-ctx.Done():
			}
		})
	}
}

// handleReply processes one peer's reply and reports whether this member may now participate in Raft.
func (q *priorStartChecker) handleReply(r peerClusterInfoReply) (done bool, err error) {
	q.requestInFlightByMemberID[r.memberID] = false
	if errors.Is(r.err, peer.ErrVersionTooOld) {
		return false, &exit.Error{Code: exit.VersionTooOld, Err: r.err}
	}
	if r.err == nil {
		r.err = q.recordResponse(r.memberID, r.clusterInfo)
	}
	if q.lastErrByMemberID[r.memberID] = r.err; r.err != nil {
		q.admissionDecider.RecordFailure(r.memberID)
	}
	self := strconv.FormatUint(q.node.bootstrapIdentity.MemberID, 16)
	switch q.admissionDecider.Decide() {
	case admission.Admitted:
		return true, nil
	case admission.RejectedDataLost:
		return false, discovery.DataLostError(q.node.cfg, self)
	case admission.RejectedRemoved:
		return false, exit.Errorf(exit.MemberRemoved, "member %s was removed from the cluster", self)
	}
	return false, nil
}

// recordResponse validates a peer's response and passes it to admissionDecider, which decides whether this
// member may participate in Raft. from is the ID of the member that the request was sent to.
func (q *priorStartChecker) recordResponse(from uint64, info peer.ClusterInfo) error {
	clusterID := q.node.bootstrapIdentity.ClusterID
	self := strconv.FormatUint(q.node.bootstrapIdentity.MemberID, 16)
	// Restoring a cluster from a snapshot changes its ID, but the ID still has a part that depends only on
	// --initial-cluster and --initial-cluster-token. Compare only that part, so that a restored peer is
	// recognized as a member of the same cluster.
	if cluster, err := strconv.ParseUint(info.ClusterID, 16, 64); err != nil || !peer.HaveSameBootstrapConfig(cluster, clusterID) {
		return fmt.Errorf("the peer belongs to cluster %s, not to %x; all members of a cluster must start with the same "+
			"--initial-cluster and --initial-cluster-token", info.ClusterID, clusterID)
	}
	a := admission.Response{IsLegacyVersion: true}
	if responder := info.Responder; responder != nil {
		id, err := strconv.ParseUint(responder.MemberID, 16, 64)
		if err != nil || responder.MemberID == self {
			return fmt.Errorf("unexpected member %q responded at this URL", responder.MemberID)
		}
		from = id
		a = admission.Response{
			HasEmptyLog: responder.HasEmptyLog, IsLeader: responder.IsLeader, Term: responder.Term, RequesterWasRemoved: true,
		}
	}
	for _, m := range info.Members {
		if !m.IsLearner {
			a.VoterCount++
		}
		if m.ID == self {
			a.RequesterWasRemoved = false
			a.RequesterHasStarted = m.HasStarted || m.Name != ""
		} else if id, err := strconv.ParseUint(m.ID, 16, 64); err == nil {
			q.addPeerURLs(id, m.PeerURLs)
		}
	}
	q.admissionDecider.RecordResponse(from, a)
	return nil
}

// logUnresponsivePeers logs which members have not responded, and why.
func (q *priorStartChecker) logUnresponsivePeers() {
	var missing []string
	for id, urls := range q.peerURLsByID {
		err, polled := q.lastErrByMemberID[id]
		responded := polled && err == nil
		if id == q.node.bootstrapIdentity.MemberID || responded {
			continue
		}
		if err == nil {
			err = errors.New("no response")
		}
		missing = append(missing, strings.Join(urls, ",")+": "+err.Error())
	}
	if len(missing) == 0 {
		q.node.cfg.Logger.Warn("this member's data directory is empty, and the other members have data but no leader; waiting for them " +
			"to elect one; if the missing members are permanently lost, start exactly one member that has data with " +
			"--force-new-cluster")
		return
	}
	slices.Sort(missing)
	q.node.cfg.Logger.Warn("this member's data directory is empty; waiting for enough peers to confirm that it has not started before",
		"missing", missing)
}
