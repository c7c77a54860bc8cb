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
// cluster, the member starts as usual but does not participate in Raft until Admit is called. In the meantime
// it asks all other members what they know about it, and admission.Decider decides based on their responses.
//
// A member that bootstrapped a single-member cluster has nobody to ask. However, members that joined it later
// keep trying to contact it, so it briefly waits for their requests before it becomes the leader.

const (
	// admissionPollInterval is the delay before a member is queried again.
	askInterval = 50 * time.Millisecond
	// While this member is not listening, its peers try to connect at least every 50 ms (see package peer),
	// and once connected they wait for a response. So a connection arrives within peerConnectWait after this
	// member starts listening, and its request is read within peerRequestWait after this member starts
	// serving peers.
	callTimeout   = 150 * time.Millisecond
	answerTimeout = 50 * time.Millisecond
	// admissionLogInterval is the interval between log messages that list the members that have not
	// responded.
	reportAfter = 5 * time.Second
)

// seenPeers records the members that have sent a request to this process, with their peer URLs. A new member
// sends no such request until it is admitted to Raft.
type callers struct {
	mu   sync.Mutex
	urls map[uint64][]string
}

// add records a request from a member and reports whether it was that member's first.
func (c *callers) add(id uint64, urls []string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, again := c.urls[id]
	if c.urls == nil {
		c.urls = map[uint64][]string{}
	}
	c.urls[id] = urls
	return !again
}

func (c *callers) has(id uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, ok := c.urls[id]
	return ok
}

// all returns a copy of the recorded peers.
func (c *callers) all() map[uint64][]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.urls)
}

// recordPeerRequest is called on every request from a peer.
func (n *Node) noteCaller(id uint64, urls []string) {
	if n.callers.add(id, urls) && (n.newcomer != nil || n.host.Current()) {
		n.checkCaller(id)
	}
}

// checkEarlyPeers checks the peers that sent requests before this member knew the current membership.
func (n *Node) runCallers(ctx context.Context) {
	select {
	case <-n.host.BecomesCurrent():
	case <-ctx.Done():
		return
	}
	for id := range n.callers.all() {
		n.checkCaller(id)
	}
}

// checkPeerKnown stops this member if a request from an unknown peer proves that it has lost its data. While
// a member that bootstrapped a single-member cluster is the only member, it knows every member that ever
// existed, because none can join without it. An unknown peer therefore means that this member has
// bootstrapped the cluster a second time.
func (n *Node) checkCaller(id uint64) {
	var lost error
	err := n.dir.Change(func(marker *datadir.Marker) error {
		m := n.host.Machine()
		if _, known := m.Member(id); !marker.Alone || known || m.Removed(id) || len(m.Members()) > 1 {
			return nil // the peer may have been removed after its request was accepted
		}
		if !marker.Ready {
			n.host.Fail(discovery.LostData(n.c, marker.MemberID)) // must precede markReady's check of host.Err
			return nil
		}
		marker.StrangerID = strconv.FormatUint(id, 16)
		lost = lostAlone(n.c, *marker)
		return nil
	})
	if err != nil {
		n.c.Logger.Error("failed to record the data loss in the data directory's marker", "error", err)
	}
	if lost != nil {
		n.host.Fail(lost)
	}
}

func lostAlone(c *config.Config, m datadir.Marker) error {
	return exit.Errorf(exit.Empty, "the data directory %s was bootstrapped again, but member %s has started before and its data "+
		"is gone: member %s belongs to the same cluster but is unknown in this data; remove this member from the cluster "+
		"and add it again, or stop the other members and keep this data with --force-new-cluster",
		c.DataDir, m.MemberID, m.StrangerID)
}

// admitSelf lets this member participate in Raft as soon as that is safe, or stops the member if it has lost
// its data.
func (n *Node) admitSelf(ctx context.Context, dialer peer.Dialer) {
	term, err := uint64(0), error(nil)
	if len(n.newcomer.Members) == 1 {
		n.awaitCalls(ctx)
	} else {
		term, err = n.askOthers(ctx, dialer)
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

func (n *Node) awaitCalls(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-n.host.Done(): // a peer's request revealed data loss
	case <-time.After(max(answerTimeout, callTimeout-time.Since(n.servers.Since()))):
	}
}

// markReady records in the marker that the first start has completed.
func (n *Node) markReady(noVoteTerm uint64) error {
	return n.dir.Change(func(m *datadir.Marker) error {
		if err := n.host.Err(); err != nil {
			return err
		}
		m.NoVoteTerm = noVoteTerm
		return n.storage.Begin(m)
	})
}

// admissionCheck asks the other members whether this member has started before.
type inquiry struct {
	n       *Node
	dialer  peer.Dialer
	decides *admission.Decider
	// peerURLs holds the peer URLs of all members known so far, by member ID.
	others  map[uint64][]string
	asking  map[uint64]bool
	replies chan reply
	// lastErr holds the error of the latest request to each member, or nil if it responded.
	missing map[uint64]error
	running sync.WaitGroup
}

type reply struct {
	id   uint64
	info peer.ClusterInfo
	err  error
}

// runAdmissionCheck polls the other members until enough of them confirm that this member may participate in
// Raft. It returns the highest term that they reported.
func (n *Node) askOthers(ctx context.Context, dialer peer.Dialer) (term uint64, err error) {
	q := inquiry{
		n: n, dialer: dialer, decides: admission.NewDecider(len(n.newcomer.Members)),
		others: map[uint64][]string{}, asking: map[uint64]bool{}, replies: make(chan reply), missing: map[uint64]error{},
	}
	for _, m := range n.newcomer.Members {
		q.hearOf(m.ID, m.PeerURLs)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer func() { cancel(); q.running.Wait() }()
	again, report := time.NewTicker(askInterval), time.NewTicker(reportAfter)
	defer again.Stop()
	defer report.Stop()
	q.ask(ctx)
	for {
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-n.host.Done():
			return 0, n.host.Err()
		case r := <-q.replies:
			if done, err := q.take(r); done || err != nil {
				return q.decides.Term(), err
			}
		case <-again.C:
			q.ask(ctx)
		case <-report.C:
			q.report()
		}
	}
}

// addPeerURLs records a member's URLs. If the member has moved, its newest URL is tried first.
func (q *inquiry) hearOf(id uint64, urls []string) {
	for _, u := range urls {
		if !slices.Contains(q.others[id], u) {
			q.others[id] = append([]string{u}, q.others[id]...)
		}
	}
}

// pollPeers queries all members that have no request in flight.
func (q *inquiry) ask(ctx context.Context) {
	for id, urls := range q.n.callers.all() {
		q.hearOf(id, urls)
	}
	for id, urls := range q.others {
		if id == q.n.newcomer.MemberID || q.asking[id] {
			continue
		}
		q.asking[id] = true
		q.running.Go(func() {
			r := reply{id: id}
			r.info, r.err = peer.FetchCluster(ctx, q.dialer, urls)
			select {
			case q.replies <- r:
			case <-ctx.Done():
			}
		})
	}
}

// handleReply processes one reply and reports whether this member is admitted.
func (q *inquiry) take(r reply) (done bool, err error) {
	q.asking[r.id] = false
	if errors.Is(r.err, peer.ErrTooOld) {
		return false, &exit.Error{Code: exit.Newer, Err: r.err}
	}
	if r.err == nil {
		r.err = q.hear(r.id, r.info)
	}
	if q.missing[r.id] = r.err; r.err != nil {
		return false, nil
	}
	self := strconv.FormatUint(q.n.newcomer.MemberID, 16)
	switch q.decides.Decide() {
	case admission.Admitted:
		return true, nil
	case admission.DataLost:
		return false, discovery.LostData(q.n.c, self)
	case admission.Removed:
		return false, exit.Errorf(exit.Removed, "member %s was removed from the cluster", self)
	}
	return false, nil
}

// recordResponse passes a response to the decider. from is the member that was expected to respond.
func (q *inquiry) hear(from uint64, info peer.ClusterInfo) error {
	own, self := q.n.newcomer.ClusterID, strconv.FormatUint(q.n.newcomer.MemberID, 16)
	// A cluster that was restored with this member's flags has a different ID, but knows this member.
	if cluster, err := strconv.ParseUint(info.ClusterID, 16, 64); err != nil || !peer.SameBootstrap(cluster, own) {
		return fmt.Errorf("the peer belongs to cluster %s, not to %x; all members of a cluster must start with the same "+
			"--initial-cluster and --initial-cluster-token", info.ClusterID, own)
	}
	a := admission.Response{Older: true}
	if by := info.Answerer; by != nil {
		id, err := strconv.ParseUint(by.ID, 16, 64)
		if err != nil || by.ID == self {
			return fmt.Errorf("unexpected member %q responded at this URL", by.ID)
		}
		from, a = id, admission.Response{Empty: by.Empty, Leads: by.Leads, Term: by.Term, Removed: true}
	}
	for _, m := range info.Members {
		if !m.Learner {
			a.Voters++
		}
		if m.ID == self {
			a.Removed, a.Started = false, m.Started || m.Name != ""
		} else if id, err := strconv.ParseUint(m.ID, 16, 64); err == nil {
			q.hearOf(id, m.PeerURLs)
		}
	}
	q.decides.Record(from, a)
	return nil
}

// logMissingPeers logs which members have not responded, and why.
func (q *inquiry) report() {
	var missing []string
	for id, urls := range q.others {
		err, asked := q.missing[id]
		if id == q.n.newcomer.MemberID || asked && err == nil {
			continue
		}
		if err == nil {
			err = errors.New("no response")
		}
		missing = append(missing, strings.Join(urls, ",")+": "+err.Error())
	}
	if len(missing) == 0 {
		q.n.c.Logger.Warn("this member's data directory is empty, and the other members have data but no leader; waiting for them " +
			"to elect one; if the missing members are permanently lost, recover the quorum with --force-new-cluster")
		return
	}
	slices.Sort(missing)
	q.n.c.Logger.Warn("this member's data directory is empty; waiting for enough peers to confirm that it has not started before", "missing", missing)
}
