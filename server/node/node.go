package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/corruption"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/discovery"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/node/listen"
	"metastore.io/metastore/server/node/metrics"
	"metastore.io/metastore/server/node/sizing"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/rpc"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
	"metastore.io/metastore/server/sys/disk"
)

const (
	// leaderTransferTimeout limits the leadership transfer during shutdown.
	leaderTransferTimeout = 2 * time.Second
	// A stopping leader keeps running as a follower for forwardingHeartbeats heartbeat intervals, so that it
	// can forward in-flight requests to the new leader.
	forwardingHeartbeats = 3
	// drainTimeout is how long Stop waits for in-flight requests.
	drainTimeout = 2 * time.Second
	// leaderWaitElections is the number of election timeouts that Start waits for a leader before it serves
	// clients without one.
	leaderWaitElections = 3
)

// Node is a running member.
type Node struct {
	cfg           *config.Config
	budgets       *sizing.Budgets
	metrics       *metrics.Metrics
	dir           *datadir.Dir
	storage       *storage.Storage
	machine       *state.Machine // firstGroupDriver has the current state machine
	hub           *watch.Hub
	host          *driver.Driver
	groups        *driver.Groups // the drivers of all groups
	groupsChanged chan struct{}
	// tickStart is when the first group started ticking.
	tickStart time.Time
	peers     *peer.Transport
	servers   *listen.Servers
	// newIdentity is this member's identity in a newly bootstrapped cluster. It is set only on a first start.
	newIdentity *discovery.Identity
	seenPeers   seenPeers

	// backgroundWG tracks the goroutines that run until cancelBackground is called: publishMemberAttributes
	// and the periodic tasks.
	background sync.WaitGroup
	cancel     context.CancelFunc
	removed    chan struct{}
	ready      chan struct{}
	stopOnce   sync.Once
	stopErr    error
}

// newNode returns a Node that has not opened anything yet.
func newNode(c *config.Config) *Node {
	return &Node{cfg: c, budgets: sizing.New(c), metrics: metrics.New()}
}

// attachDataDir takes ownership of a data directory. The storage is not opened yet.
func (n *Node) attachDataDir(dir *datadir.Dir) {
	n.dir = dir
	n.storage = storage.New(dir, storage.Options{Config: n.cfg, Budgets: n.budgets, Metrics: n.metrics, EngineBudget: rocksdb.NewBudget(), WrapOpener: n.wrapOpener})
}

// Start starts a member and returns once it is serving clients. The context applies only to startup.
func Start(ctx context.Context, c config.Config) (*Node, error) {
	if err := c.Validate(); err != nil {
		return nil, &exit.Error{Code: exit.Usage, Err: err}
	}
	t, err := listen.NewTLS(&c)
	if err != nil {
		return nil, &exit.Error{Code: exit.Usage, Err: err}
	}
	c.LogStartup(rpc.Version, rpc.EtcdVersion)
	t.Dialer.SourceIP = c.LocalAddress()
	n := newNode(&c)
	n.removed, n.ready, n.groupsChanged = make(chan struct{}), make(chan struct{}), make(chan struct{}, 1)
	if err := n.start(ctx, t); err != nil {
		return nil, errors.Join(exit.WithCode(err), n.Stop(ctx))
	}
	return n, nil
}

func (n *Node) start(ctx context.Context, t listen.TLS) (err error) {
	// Listen first, so that an address in use is reported before anything is written.
	if n.servers, err = listen.Open(n.cfg, t); err != nil {
		return err
	}
	dir, err := datadir.Open(disk.OS(), n.cfg.DataDir)
	if err != nil {
		return err
	}
	n.attachDataDir(dir)
	n.budgets.DetectVolumeSize()
	n.budgets.FitQuota()
	if err := n.recover(ctx, t.Dialer); err != nil {
		return err
	}
	if err := n.startHost(ctx, t.Dialer); err != nil {
		return err
	}
	if err := n.defragmentAllGroups(); err != nil {
		return err
	}
	background, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	n.background.Go(func() { n.publish(background) })
	err = n.serve(t, func() {
		if n.newIdentity != nil {
			n.background.Go(func() { n.admitSelf(background, t.Dialer) })
		}
		n.waitUntilReady(ctx)
	})
	if err != nil {
		return err
	}
	var exitErr *exit.Error
	if errors.As(n.host.Err(), &exitErr) {
		return exitErr // for example, the data directory is empty but the member has run before
	}
	for _, run := range []func(context.Context){n.runAutoCompaction, n.runAutoDefrag, n.runNoSpaceAlarm, n.reconcileClusterVersion, n.runCorruptionChecks, n.runKeyspaceCleanup, n.openAddedGroups, n.reconcileGroupCount, n.checkEarlyPeers} {
		n.background.Go(func() { run(background) })
	}
	return nil
}

// waitUntilReady returns when client requests may be served: either the member is ready, or it has had no
// leader for so long that clients should get an error.
func (n *Node) waitUntilReady(ctx context.Context) {
	timeout := time.NewTimer(leaderWaitElections * time.Duration(n.cfg.ElectionMillis) * time.Millisecond)
	defer timeout.Stop()
	select {
	case <-n.ready:
	case <-timeout.C:
		n.cfg.Logger.Warn("no leader yet; requests will fail until a leader is elected")
	case <-n.host.Done():
	case <-n.removed:
	case <-ctx.Done():
	}
}

func (n *Node) startHost(ctx context.Context, dialer peer.Dialer) error {
	cluster, member, err := n.dir.Marker().IDs()
	if err != nil {
		return err
	}
	var contacts map[uint64][]string
	if index, _ := n.machine.Applied(); index == 0 {
		if contacts, err = discovery.FetchPeerURLs(ctx, n.cfg, dialer, n.dir.Marker()); err != nil {
			return err
		}
	}
	n.hub = watch.NewHub(n.machine.KV(), n.budgets.WatchOptions())
	n.groups = driver.NewGroups(n.openGroup)
	if n.host, err = driver.New(n.hostConfig(state.FirstGroup, n.storage.First.Engines, n.machine, n.hub)); err != nil {
		return err
	}
	n.storage.First.SetHost(n.host)
	n.metrics.AddMember(member, n.groups, n.cfg.Features)
	n.peers = peer.New(peer.Config{
		ID: member, ClusterID: cluster, URLs: config.URLStrings(n.cfg.AdvertisePeerURLs), Dialer: dialer, Handler: peerHandler{n.groups, n.host, n}, Logger: n.cfg.Logger, Observer: n.metrics.Peers,
		OnRestoreMismatch: n.recordPeerRequest, // this member may have lost its restored data
	})
	unresponsive := corruption.UnresponsivePeers{}
	if n.newIdentity == nil { // a new member has no data to compare
		if err := n.runInitialCorruptCheck(ctx, unresponsive); err != nil {
			return err
		}
	}
	n.tickStart = time.Now()
	n.host.Start(n.peers, contacts)
	if err := n.groups.OpenMissing(); err != nil {
		return err
	}
	return n.runInitialCorruptCheckForGroups(ctx, unresponsive)
}

// newDriverConfig returns the configuration for a Raft group's driver.
func (n *Node) hostConfig(id state.GroupID, engines *replica.Engines, m *state.Machine, hub *watch.Hub) driver.Config {
	marker := n.dir.Marker()
	cluster, member, _ := marker.IDs() // already validated during startup
	heartbeat := time.Duration(n.cfg.HeartbeatMillis) * time.Millisecond
	election := time.Duration(n.cfg.ElectionMillis) * time.Millisecond
	groups := 1 + len(n.storage.FirstMachine().Groups())
	noVoteTerm := marker.NoVoteTerm
	if id != state.FirstGroup {
		noVoteTerm = 0 // the other groups have their own terms and no admission check
	}
	return driver.Config{
		ID: member, ClusterID: cluster, Group: id, Groups: n.groups, Incarnation: marker.Incarnation(),
		NeedsAdmission: id == state.FirstGroup && n.newIdentity != nil, NoVoteTerm: noVoteTerm,
		Log: n.storage.Log, Engines: engines, Machine: m, Hub: hub, Logger: n.cfg.Logger, Observer: n.metrics.Host,
		TickInterval: heartbeat, ElectionTicks: int(election / heartbeat),
		PreVote: n.cfg.PreVote, InitialElectionTickAdvance: n.cfg.ElectionTickAdvance,
		SnapshotEntries: n.cfg.SnapshotCount, CatchUpEntries: n.cfg.SnapshotCatchUp, LogLimits: n.budgets.LogLimits(groups),
		StrictReconfigCheck: n.cfg.StrictReconfigCheck, MaxLearners: n.cfg.LearnerLimit(),
		SlowApplyThreshold: n.cfg.WarnApplyAfter, MaxPendingBytes: n.budgets.PendingBytes(groups),
		RequestTimeout:   n.cfg.RequestTimeout(),
		CheckFreeSpace:   n.budgets.CheckFreeSpace,
		QuotaBytes:       n.budgets.QuotaBytes,
		WALHeadroomBytes: func() int64 { return n.budgets.LogHeadroom(n.storage.Log.SizeBytes()) },
		OnGroupAdded: func() {
			select {
			case n.groupsChanged <- struct{}{}:
			default: // openAddedGroups already has a notification pending
			}
		},
		OnRemoved: func() { close(n.removed) },
		Version:   rpc.Version, PrepareLevel: n.storage.PrepareLevel, InitialLevel: marker.InitialLevel,
	}
}

// Ready returns a channel that is closed once the cluster has a leader and this member has published its
// name. From then on, all client requests are served.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Wait blocks until the member fails or is removed, and returns the cause, which is never nil. If the context
// is canceled first, Wait returns the context's error.
func (n *Node) Wait(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-n.servers.Failed():
		return fmt.Errorf("serve: %w", err)
	case <-n.host.Done():
		return exit.WithCode(n.host.Err())
	case <-n.removed:
		return exit.Errorf(exit.Removed, "this member was removed from the cluster; its data directory can no longer be used")
	}
}

// Stop transfers leadership, drains in-flight requests and closes everything. It returns all errors that
// occurred; later calls return the same result.
func (n *Node) Stop(ctx context.Context) error {
	n.stopOnce.Do(func() { n.stopErr = n.shutDown(ctx) })
	return n.stopErr
}

func (n *Node) shutDown(ctx context.Context) error {
	if n.cancel != nil {
		n.cancel()
	}
	transferred, at := n.transferLeadership(ctx), time.Now()
	if n.servers != nil {
		n.servers.Drain(drainTimeout)
	}
	// In the meantime, leader balancing may have made this member the leader of a group again.
	for deadline := time.Now().Add(leaderTransferTimeout); at.Before(deadline); {
		if transferred {
			time.Sleep(time.Until(at.Add(forwardingHeartbeats * time.Duration(n.cfg.HeartbeatMillis) * time.Millisecond)))
		}
		if transferred, at = n.transferLeadership(ctx), time.Now(); !transferred {
			break
		}
	}
	n.background.Wait()
	if n.servers != nil {
		n.servers.Close()
	}
	if n.peers != nil {
		n.peers.Close()
	}
	if n.hub != nil {
		n.hub.Close()
	}
	if n.groups != nil {
		for _, h := range n.groups.All() {
			h.Close()
		}
		for _, h := range n.groups.All() {
			h.PrepareRestart()
		}
	}
	if n.storage != nil {
		return n.storage.Close()
	}
	return nil
}

// transferLeadership transfers the leadership of every group that this member leads, and reports whether any
// transfer succeeded.
func (n *Node) transferLeadership(ctx context.Context) bool {
	if n.groups == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTransferTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var transferred atomic.Bool
	for _, h := range n.groups.All() {
		if h.Err() != nil || !h.Status().IsLeader() {
			continue
		}
		wg.Go(func() {
			if err := h.TransferLeadership(ctx); err != nil {
				n.cfg.Logger.Warn("failed to transfer leadership", "error", err)
			}
			if !h.Status().IsLeader() {
				transferred.Store(true)
			}
		})
	}
	wg.Wait()
	return transferred.Load()
}
