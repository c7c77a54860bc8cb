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

	"metastore.io/metastore/server/node/config"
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
// A member that bootstrapped a single-member cluster has nobody to ask. However, members that joined it later
// keep trying to contact it, so it briefly waits for their requests before it becomes the leader.

const (
	// admissionPollInterval is the delay before a member is queried again.
	admissionPollInterval = 50 * time.Millisecond
	// While this member is not listening, its peers try to connect at least every 50 ms (see package peer),
	// and once connected they wait for a response. So a connection arrives within peerConnectWait after this
	// member starts listening, and its request is read within peerRequestWait after this member starts
	// serving peers.
	peerConnectWait = 150 * time.Millisecond
	peerRequestWait = 50 * time.Millisecond
	// admissionLogInterval is the interval between log messages that list the members that have not
	// responded.
	admissionLogInterval = 5 * time.Second
)

// seenPeers records the members that have sent a request to this process, with their peer URLs. A new member
// sends no such request until it is admitted to Raft.
type seenPeers struct {
	mu   sync.Mutex
	urls map[uint64][]string
}

// add records a request from a member and reports whether it was that member's first.
func (c *seenPeers) add(id uint64, urls []string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, seen := c.urls[id]
	if c.urls == nil {
		c.urls = map[uint64][]string{}
	}
	c.urls[id] = urls
	return !seen
}

func (c *seenPeers) has(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.urls[id]
	return ok
}

// all returns a copy of the recorded peers.
func (c *seenPeers) all() map[uint64][]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.urls)
}

// recordPeerRequest is called on every request from a peer.
func (n *Node) recordPeerRequest(id uint64, urls []string) {
	if n.seenPeers.add(id, urls) && (n.newIdentity != nil || n.host.IsCaughtUp()) {
		n.checkPeerKnown(id)
	}
}

// checkEarlyPeers checks the peers that sent requests before this member knew the current membership.
func (n *Node) checkEarlyPeers(ctx context.Context) {
	select {
	case <-n.host.CaughtUp():
	case <-ctx.Done():
		return
	}
	for id := range n.seenPeers.all() {
		n.checkPeerKnown(id)
	}
}

// stopIfPeerUnknown stops this member if a request from an unknown peer shows that it has lost its data.
// While a member that bootstrapped a single-member cluster is the only member, it knows every member that
// ever existed, because none can join without it. An unknown peer therefore means that this member has
// bootstrapped the cluster a second time.
func (n *Node) checkPeerKnown(id uint64) {
	var dataLossErr error
	err := n.dir.UpdateMarker(func(marker *datadir.Marker) error {
		m := n.host.Machine()
		if _, known := m.Member(id); !marker.BootstrappedAlone || known || m.Removed(id) || len(m.Members()) > 1 {
			return nil // the peer may have been removed after its request was accepted
		}
		if !marker.Ready {
			n.host.Fail(discovery.DataLostError(n.cfg, marker.MemberID)) // must precede the check for a driver error in markDataDirInitialized
			return nil
		}
		marker.UnknownPeerID = strconv.FormatUint(id, 16)
		dataLossErr = rebootstrappedError(n.cfg, *marker)
		return nil
	})
	if err != nil {
		n.cfg.Logger.Error("failed to record the data loss in the data directory's marker", "error", err)
	}
	if dataLossErr != nil {
		n.host.Fail(dataLossErr)
	}
}

func rebootstrappedError(c *config.Config, m datadir.Marker) error {
	return exit.Errorf(exit.DataLost, "the data directory %s was bootstrapped again, but member %s has started before and its data "+
		"is gone: member %s belongs to the same cluster but is unknown in this data; remove this member from the cluster "+
		"and add it again, or stop the other members and keep this data with --force-new-cluster",
		c.DataDir, m.MemberID, m.UnknownPeerID)
}

// admitSelf lets this member participate in Raft as soon as that is safe, or stops the member if it has lost
// its data.
func (n *Node) admitSelf(ctx context.Context, dialer peer.Dialer) {
	term, err := uint64(0), error(nil)
	if len(n.newIdentity.Members) == 1 {
		n.waitForPeerRequests(ctx)
	} else {
		term, err = n.runAdmissionCheck(ctx, dialer)
	}
	if ctx.Err() != nil {
		return
	}
	if err == nil {
		err = n.markReady(term)
	}
	if err != nil {
		n.host.Fail(err)
		return
	}
	n.host.Admit(term)
}

func (n *Node) waitForPeerRequests(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-n.host.Done(): // a peer's request revealed data loss
	case <-time.After(max(peerRequestWait, peerConnectWait-time.Since(n.servers.OpenedAt()))):
	}
}

// markDataDirInitialized records in the data directory's MARKER file that the first start has completed.
func (n *Node) markReady(noVoteTerm uint64) error {
	return n.dir.UpdateMarker(func(m *datadir.Marker) error {
		if err := n.host.Err(); err != nil {
			return err
		}
		m.NoVoteTerm = noVoteTerm
		return n.storage.MarkReady(m)
	})
}

// admissionCheck asks the other members whether this member has started before.
type admissionCheck struct {
	n       *Node
	dialer  peer.Dialer
	decider *admission.Decider
	// peerURLs holds the peer URLs of all members known so far, by member ID.
	peerURLs map[uint64][]string
	inFlight map[uint64]bool
	replies  chan admissionReply
	// lastErr holds the error of the latest request to each member, or nil if it responded.
	lastErr map[uint64]error
	running sync.WaitGroup
}

type admissionReply struct {
	id   uint64
	info peer.ClusterInfo
	err  error
}

// runAdmissionCheck polls the other members until enough of them confirm that this member may participate in
// Raft. It returns the highest term that they reported.
func (n *Node) runAdmissionCheck(ctx context.Context, dialer peer.Dialer) (term uint64, err error) {
	q := admissionCheck{
		n: n, dialer: dialer, decider: admission.NewDecider(len(n.newIdentity.Members)),
		peerURLs: map[uint64][]string{}, inFlight: map[uint64]bool{}, replies: make(chan admissionReply), lastErr: map[uint64]error{},
	}
	for _, m := range n.newIdentity.Members {
		q.addPeerURLs(m.ID, m.PeerURLs)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer func() { cancel(); q.running.Wait() }()
	poll, report := time.NewTicker(admissionPollInterval), time.NewTicker(admissionLogInterval)
	defer poll.Stop()
	defer report.Stop()
	q.pollPeers(ctx)
	for {
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-n.host.Done():
			return 0, n.host.Err()
		case r := <-q.replies:
			if done, err := q.handleReply(r); done || err != nil {
				return q.decider.Term(), err
			}
		case <-poll.C:
			q.pollPeers(ctx)
		case <-report.C:
			q.logMissingPeers()
		}
	}
}

// addPeerURLs records a member's URLs. If the member has moved, its newest URL is tried first.
func (q *admissionCheck) addPeerURLs(id uint64, urls []string) {
	for _, u := range urls {
		if !slices.Contains(q.peerURLs[id], u) {
			q.peerURLs[id] = append([]string{u}, q.peerURLs[id]...)
		}
	}
}

// pollPeers queries all members that have no request in flight.
func (q *admissionCheck) pollPeers(ctx context.Context) {
	for id, urls := range q.n.seenPeers.all() {
		q.addPeerURLs(id, urls)
	}
	for id, urls := range q.peerURLs {
		if id == q.n.newIdentity.MemberID || q.inFlight[id] {
			continue
		}
		q.inFlight[id] = true
		q.running.Go(func() {
			r := admissionReply{id: id}
			r.info, r.err = peer.FetchCluster(ctx, q.dialer, urls)
			select {
			case q.replies <- r:
			case <-ctx.Done():
			}
		})
	}
}

// handleReply processes one reply and reports whether this member is admitted.
func (q *admissionCheck) handleReply(r admissionReply) (done bool, err error) {
	q.inFlight[r.id] = false
	if errors.Is(r.err, peer.ErrTooOld) {
		return false, &exit.Error{Code: exit.VersionTooOld, Err: r.err}
	}
	if r.err == nil {
		r.err = q.recordResponse(r.id, r.info)
	}
	if q.lastErr[r.id] = r.err; r.err != nil {
		return false, nil
	}
	self := strconv.FormatUint(q.n.newIdentity.MemberID, 16)
	switch q.decider.Decide() {
	case admission.Admitted:
		return true, nil
	case admission.DataLost:
		return false, discovery.DataLostError(q.n.cfg, self)
	case admission.Removed:
		return false, exit.Errorf(exit.Removed, "member %s was removed from the cluster", self)
	}
	return false, nil
}

// recordResponse passes a response to the decider. from is the member that was expected to respond.
func (q *admissionCheck) recordResponse(from uint64, info peer.ClusterInfo) error {
	clusterID, self := q.n.newIdentity.ClusterID, strconv.FormatUint(q.n.newIdentity.MemberID, 16)
	// A cluster that was restored with this member's flags has a different ID, but knows this member.
	if cluster, err := strconv.ParseUint(info.ClusterID, 16, 64); err != nil || !peer.SameBootstrap(cluster, clusterID) {
		return fmt.Errorf("the peer belongs to cluster %s, not to %x; all members of a cluster must start with the same "+
			"--initial-cluster and --initial-cluster-token", info.ClusterID, clusterID)
	}
	a := admission.Response{Legacy: true}
	if responder := info.Responder; responder != nil {
		id, err := strconv.ParseUint(responder.ID, 16, 64)
		if err != nil || responder.ID == self {
			return fmt.Errorf("unexpected member %q responded at this URL", responder.ID)
		}
		from, a = id, admission.Response{Empty: responder.Empty, IsLeader: responder.IsLeader, Term: responder.Term, Removed: true}
	}
	for _, m := range info.Members {
		if !m.Learner {
			a.Voters++
		}
		if m.ID == self {
			a.Removed, a.Started = false, m.Started || m.Name != ""
		} else if id, err := strconv.ParseUint(m.ID, 16, 64); err == nil {
			q.addPeerURLs(id, m.PeerURLs)
		}
	}
	q.decider.Record(from, a)
	return nil
}

// logMissingPeers logs which members have not responded, and why.
func (q *admissionCheck) logMissingPeers() {
	var missing []string
	for id, urls := range q.peerURLs {
		err, polled := q.lastErr[id]
		if id == q.n.newIdentity.MemberID || polled && err == nil {
			continue
		}
		if err == nil {
			err = errors.New("no response")
		}
		missing = append(missing, strings.Join(urls, ",")+": "+err.Error())
	}
	if len(missing) == 0 {
		q.n.cfg.Logger.Warn("this member's data directory is empty, and the other members have data but no leader; waiting for them " +
			"to elect one; if the missing members are permanently lost, recover the quorum with --force-new-cluster")
		return
	}
	slices.Sort(missing)
	q.n.cfg.Logger.Warn("this member's data directory is empty; waiting for enough peers to confirm that it has not started before", "missing", missing)
}
