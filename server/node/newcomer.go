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

// A member whose disk is empty may have run before. If it then began as a new one, it
// could vote twice in a term, and writes that it has acknowledged could be lost. So on a
// first start in a new cluster everything runs as usual, except that the host does not
// take part in raft before Admit. Meanwhile the member asks all others what they know of
// it; admission.Decider decides by their answers.
//
// A member that began its cluster alone has nobody to ask. But those that joined it later
// call it again and again, so it waits for their calls before it leads.

const (
	// askInterval is the pause before a member is asked again.
	askInterval = 50 * time.Millisecond
	// While nobody listens here, others try to connect at least every 50 ms (see peer). Once
	// connected, they wait for an answer. So a call takes at most callTimeout to arrive after this
	// member has begun to listen, and its request at most answerTimeout to be read after this
	// member has begun to serve peers.
	callTimeout   = 150 * time.Millisecond
	answerTimeout = 50 * time.Millisecond
	// reportAfter is the time between two log messages that name the members without an answer.
	reportAfter = 5 * time.Second
)

// callers has the members that have sent a request to this process, with their peer URLs.
// A newcomer sends none before it takes part.
type callers struct {
	mu   sync.Mutex
	urls map[uint64][]string
}

// add notes a call, and tells whether it is the member's first one.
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

// all returns the callers so far.
func (c *callers) all() map[uint64][]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.urls)
}

// noteCaller is called for each request of a peer.
func (n *Node) noteCaller(id uint64, urls []string) {
	if n.callers.add(id, urls) && (n.newcomer != nil || n.host.Current()) {
		n.checkCaller(id)
	}
}

// runCallers checks the members that called before this one knew who belongs to its cluster.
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

// checkCaller stops this member if a call proves that it has lost its data. While a member that
// began a cluster alone is the only one, it knows every other member that there can be, because
// none can join without it. So if it does not know the caller, it has begun a second time.
func (n *Node) checkCaller(id uint64) {
	var lost error
	err := n.dir.Change(func(marker *datadir.Marker) error {
		m := n.host.Machine()
		if _, known := m.Member(id); !marker.Alone || known || m.Removed(id) || len(m.Members()) > 1 {
			return nil // the caller may have been removed since its request was accepted
		}
		if !marker.Ready {
			n.host.Fail(discovery.LostData(n.c, marker.MemberID)) // before markReady can look
			return nil
		}
		marker.StrangerID = strconv.FormatUint(id, 16)
		lost = lostAlone(n.c, *marker)
		return nil
	})
	if err != nil {
		n.c.Logger.Error("the data dir is not marked as begun anew", "error", err)
	}
	if lost != nil {
		n.host.Fail(lost)
	}
}

func lostAlone(c *config.Config, m datadir.Marker) error {
	return exit.Errorf(exit.Empty, "the data dir %s was begun anew, but member %s has started before and its data is gone: member %s belongs to the same cluster and is not in this data; remove the member from the cluster and add it anew, or stop the others and keep this data with --force-new-cluster",
		c.DataDir, m.MemberID, m.StrangerID)
}

// admitSelf lets this member take part in raft as soon as that is safe, or stops it if its data are
// lost.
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
	case <-n.host.Done(): // a member has called
	case <-time.After(max(answerTimeout, callTimeout-time.Since(n.servers.Since()))):
	}
}

// markReady notes that the next start is not the first one.
func (n *Node) markReady(noVoteTerm uint64) error {
	return n.dir.Change(func(m *datadir.Marker) error {
		if err := n.host.Err(); err != nil {
			return err
		}
		m.NoVoteTerm = noVoteTerm
		return n.storage.Begin(m)
	})
}

// inquiry asks the other members about this one.
type inquiry struct {
	n       *Node
	dialer  peer.Dialer
	decides *admission.Decider
	// others has the peer URLs of all members that this one has heard of, by ID.
	others  map[uint64][]string
	asking  map[uint64]bool
	replies chan reply
	// missing says why a member has not answered.
	missing map[uint64]error
	running sync.WaitGroup
}

type reply struct {
	id   uint64
	info peer.ClusterInfo
	err  error
}

// askOthers asks until enough others have confirmed that this member may take part. It returns the
// newest term that they know.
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

// hearOf notes where a member may be reached. If it has moved, the newest place is asked first.
func (q *inquiry) hearOf(id uint64, urls []string) {
	for _, u := range urls {
		if !slices.Contains(q.others[id], u) {
			q.others[id] = append([]string{u}, q.others[id]...)
		}
	}
}

// ask asks all members except those that still have to answer.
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

// take handles an answer. done: this member may take part.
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

// hear passes an answer on to admission.Decider. from is the member that should have answered.
func (q *inquiry) hear(from uint64, info peer.ClusterInfo) error {
	own, self := q.n.newcomer.ClusterID, strconv.FormatUint(q.n.newcomer.MemberID, 16)
	// A cluster that was restored with this member's flags has another ID, but knows this member.
	if cluster, err := strconv.ParseUint(info.ClusterID, 16, 64); err != nil || !peer.SameBootstrap(cluster, own) {
		return fmt.Errorf("it belongs to cluster %s, not to %x; members of one cluster start with the same --initial-cluster and --initial-cluster-token", info.ClusterID, own)
	}
	a := admission.Response{Older: true}
	if by := info.Answerer; by != nil {
		id, err := strconv.ParseUint(by.ID, 16, 64)
		if err != nil || by.ID == self {
			return fmt.Errorf("member %q answers there", by.ID)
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

// report names those that have not answered, and why.
func (q *inquiry) report() {
	var missing []string
	for id, urls := range q.others {
		err, asked := q.missing[id]
		if id == q.n.newcomer.MemberID || asked && err == nil {
			continue
		}
		if err == nil {
			err = errors.New("no answer")
		}
		missing = append(missing, strings.Join(urls, ",")+": "+err.Error())
	}
	if len(missing) == 0 {
		q.n.c.Logger.Warn("the disk of this member is empty, and the other members have data but no leader; it takes part once they have one; if the missing members are lost for good, recover the quorum with --force-new-cluster")
		return
	}
	slices.Sort(missing)
	q.n.c.Logger.Warn("the disk of this member is empty; it takes part once enough others have said that it never did before", "missing", missing)
}
