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
	"metastore.io/metastore/server/node/slowleader"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc"
	"metastore.io/metastore/server/rpc/audit"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
	"metastore.io/metastore/server/sys/disk"
)

const (
	// leaderTransferTimeout limits the leadership transfer during shutdown.
	leaderTransferTimeout = 2 * time.Second
	// shutdownForwardingHeartbeatTicks is the number of heartbeat intervals for which a member keeps running
	// after it has transferred leadership during shutdown. In that time it forwards in-flight requests to the
	// new leader.
	shutdownForwardingHeartbeatTicks = 3
	// requestDrainTimeout is how long Stop waits for in-flight requests.
	requestDrainTimeout = 2 * time.Second
	// maxElectionTimeoutsToAwaitLeader is how long Start waits for a leader, as a multiple of the election
	// timeout. After that, the member serves clients without a leader.
	maxElectionTimeoutsToAwaitLeader = 3
)

// Node is a running member.
type Node struct {
	cfg                 *config.Config
	resourceBudgets     *sizing.ResourceBudgets
	metrics             *metrics.Metrics
	dataDir             *datadir.Dir
	storage             *storage.Storage
	initialStateMachine *state.Machine // This is the state machine opened at startup; a Raft snapshot may replace it.
	watchHub            *watch.Hub
	firstGroupDriver    *driver.Driver
	raftGroups          *driver.Groups // raftGroups holds the drivers of all Raft groups, including the first.
	groupsChangedCh     chan struct{}
	rocksDBBudget       *rocksdb.SharedBudget
	peerTransport       *peer.Transport
	slowLeaderMonitor   *slowleader.Monitor
	servers             *listen.Servers
	api                 *rpc.Server
	auditLog            *audit.Log
	// bootstrapIdentity is this member's identity in a newly bootstrapped cluster. It is set only on a first start.
	bootstrapIdentity *discovery.MemberIdentity
	seenPeers         seenPeers
	// otherClusterCh queues rejected requests for stopIfOldCluster.
	otherClusterCh chan peer.OtherClusterRequest
	// latentCorruption is the first finding that this member keeps serving with, or nil. It is never cleared.
	latentCorruption atomic.Pointer[error]

	// backgroundWG tracks the goroutines that run until cancelBackground is called: publishMemberAttributes
	// and the periodic tasks.
	backgroundWG     sync.WaitGroup
	cancelBackground context.CancelFunc
	removedCh        chan struct{}
	readyCh          chan struct{}
	stopOnce         sync.Once
	stopErr          error

	// indexMemory is the latest result of measureIndexMemory.
	indexMemory atomic.Pointer[state.IndexMemory]
}

// newNode returns a Node that has not opened anything yet.
func newNode(c *config.Config) *Node {
	return &Node{cfg: c, resourceBudgets: sizing.New(c), metrics: metrics.New()}
}

// attachDataDir stores the locked data directory in the Node and creates its Storage, without opening it.
// Stop closes the directory.
func (n *Node) attachDataDir(dir *datadir.Dir) {
	n.dataDir = dir
	n.rocksDBBudget = rocksdb.NewSharedBudget()
	n.storage = storage.New(dir, storage.Options{
		Config: n.cfg, ResourceBudgets: n.resourceBudgets, Metrics: n.metrics,
		RocksDBBudget: n.rocksDBBudget, WrapEngineOpener: n.wrapEngineOpener,
		OnLatentCorruption: n.onLatentCorruption,
		IndexMemory:        n.latestIndexMemory,
	})
}

// Start starts a member and returns once its client servers run. They may still hold gRPC connections while the member
// catches up. The context applies only to startup.
func Start(ctx context.Context, c config.Config) (*Node, error) {
	if err := c.Validate(); err != nil {
		return nil, &exit.Error{Code: exit.InvalidUsage, Err: err}
	}
	t, err := listen.NewTLSConfigs(&c)
	if err != nil {
		return nil, &exit.Error{Code: exit.InvalidUsage, Err: err}
	}
	c.LogStartup(rpc.Version, rpc.EtcdVersion)
	t.PeerDialer.SourceIP = c.PeerSourceAddress()
	n := newNode(&c)
	n.removedCh = make(chan struct{})
	n.readyCh = make(chan struct{})
	n.groupsChangedCh = make(chan struct{}, 1)
	n.otherClusterCh = make(chan peer.OtherClusterRequest, maxQueuedOtherClusterRequests)
	if err := n.start(ctx, t); err != nil {
		n.recordIfCorrupt(err)
		return nil, errors.Join(exit.WithCode(err), n.Stop(ctx))
	}
	return n, nil
}

func (n *Node) start(ctx context.Context, t listen.TLSConfigs) (err error) {
	// Listen first, so that an address in use is reported before anything is written.
	if n.servers, err = listen.Open(n.cfg, t); err != nil {
		return err
	}
	if n.auditLog, err = audit.Open(n.cfg.Audit, n.cfg.Logger); err != nil {
		return &exit.Error{Code: exit.InvalidUsage, Err: err}
	}
	if err := storage.ConvertEtcdDataDir(ctx, disk.OS(), *n.cfg); err != nil {
		return err
	}
	dir, err := datadir.Open(disk.OS(), n.cfg.DataDir)
	if err != nil {
		return err
	}
	n.attachDataDir(dir)
	n.resourceBudgets.DetectVolumeSize()
	n.resourceBudgets.LowerQuotaToFitVolume()
	if err := n.recoverOrBootstrap(ctx, t.PeerDialer); err != nil {
		return err
	}
	if err := n.startFirstGroupDriver(ctx, t.PeerDialer); err != nil {
		return err
	}
	if err := n.defragmentAllGroupsAtStartup(); err != nil {
		return err
	}
	n.measureIndexMemory() // before anyone can ask whether NOSPACE may be disarmed
	background, cancel := context.WithCancel(context.Background())
	n.cancelBackground = cancel
	n.backgroundWG.Go(func() { n.publishMemberAttributes(background) })
	err = n.startServers(t, func() {
		if n.bootstrapIdentity != nil {
			n.backgroundWG.Go(func() { n.joinRaftAfterDataLossCheck(background, t.PeerDialer) })
		}
		n.waitUntilReady(ctx)
		if n.dataDir.Metadata().RestoredAsSingleMember && n.mayBeSecondCluster() {
			n.warnIfRestoredAlone()
			n.waitForOldPeers(ctx, t.PeerDialer)
		}
		n.holdClientsUntilServing(background)
	})
	if err != nil {
		return err
	}
	var exitErr *exit.Error
	if errors.As(n.firstGroupDriver.Err(), &exitErr) {
		return exitErr // Startup failed permanently, for example because this member has lost its data.
	}
	n.backgroundWG.Go(func() { n.watchForOldPeers(background, t.PeerDialer) })
	for _, run := range []func(context.Context){
		n.runAutoCompaction, n.runAutoDefrag, n.runQuotaMonitor, n.reconcileClusterVersion, n.runCorruptionChecks,
		n.runScrub, n.runLatentCorruptionExit, n.runKeyspaceCleanup, n.openNewRaftGroupsLoop, n.reconcileGroupCount,
		n.api.RunReplicas, n.api.RunQuotaProtection, n.api.RunPrefixMetrics, n.runIndexMemoryMonitor, n.runSlowLeaderMonitor,
		n.runFootprintControl, n.runTableMerges,
	} {
		n.backgroundWG.Go(func() { run(background) })
	}
	return nil
}

// waitUntilReady blocks until the member should start its client servers: either it is ready, or it has not been for so
// long that probes and clients should get an error instead of waiting.
func (n *Node) waitUntilReady(ctx context.Context) {
	timeout := time.NewTimer(maxElectionTimeoutsToAwaitLeader * time.Duration(n.cfg.ElectionTimeoutMillis) * time.Millisecond)
	defer timeout.Stop()
	select {
	case <-n.readyCh:
	case <-timeout.C:
		if n.firstGroupDriver.Status().LeaderID == 0 {
			n.cfg.Logger.Warn("no leader yet; requests will fail until a leader is elected")
		}
	case <-n.firstGroupDriver.Done():
	case <-n.removedCh:
	case <-ctx.Done():
	}
}

func (n *Node) startFirstGroupDriver(ctx context.Context, dialer peer.Dialer) error {
	cluster, member, err := n.dataDir.Metadata().ParseClusterAndMemberID()
	if err != nil {
		return err
	}
	var contacts map[uint64][]string
	if index, _ := n.initialStateMachine.AppliedIndexAndTerm(); index == 0 {
		if contacts, err = discovery.FetchPeerURLs(ctx, n.cfg, dialer, n.dataDir.Metadata()); err != nil {
			return err
		}
	}
	n.watchHub = watch.NewHub(n.initialStateMachine.KV(), n.resourceBudgets.WatchOptions())
	n.raftGroups = driver.NewGroups(n.openGroup)
	if n.firstGroupDriver, err = driver.New(n.newDriverConfig(state.FirstGroup, n.storage.FirstGroup.Engines,
		n.initialStateMachine, n.watchHub)); err != nil {
		return err
	}
	n.storage.FirstGroup.SetStateMachineOwner(n.firstGroupDriver)
	n.metrics.RegisterMemberMetrics(member, n.raftGroups, n.cfg.FeatureGates)
	n.peerTransport = peer.New(peer.Config{
		ID: member, ClusterID: cluster, AdvertisedPeerURLs: config.URLStrings(n.cfg.AdvertisePeerURLs), Dialer: dialer,
		Handler: peerHandler{n.raftGroups, n.firstGroupDriver, n}, Logger: n.cfg.Logger, Observer: n.metrics.PeerObserver,
		ElectionTimeout: n.firstGroupDriver.ElectionTimeout(), OnElectionTimeout: n.raftGroups.RecordElectionTimeout,
		OnOtherCluster: n.handleOtherCluster,
	})
	if err := n.checkLatentCorruptionAtStartup(ctx); err != nil {
		return err
	}
	unresponsive := corruption.UnresponsivePeers{}
	if n.bootstrapIdentity == nil { // Skip the corruption check on the first start, when the member has no data yet.
		if err := n.runInitialCorruptCheck(ctx, unresponsive); err != nil {
			return err
		}
	}
	n.firstGroupDriver.Start(n.peerTransport, contacts)
	if err := n.raftGroups.OpenMissingGroups(); err != nil {
		return err
	}
	return n.runInitialCorruptCheckOnOtherGroups(ctx, unresponsive)
}

// newDriverConfig returns the configuration for a Raft group's driver.
func (n *Node) newDriverConfig(id state.GroupID, engines *raftgroup.Engines, m *state.Machine, hub *watch.Hub) driver.Config {
	marker := n.dataDir.Metadata()
	cluster, member, _ := marker.ParseClusterAndMemberID() // Startup has already validated these IDs.
	heartbeat := time.Duration(n.cfg.HeartbeatIntervalMillis) * time.Millisecond
	election := time.Duration(n.cfg.ElectionTimeoutMillis) * time.Millisecond
	groups := 1 + len(n.storage.FirstGroupStateMachine().AdditionalGroups())
	noVoteTerm := marker.LastNonVotingTerm
	if id != state.FirstGroup {
		// LastNonVotingTerm is a term of the first Raft group. It does not apply to other groups, whose terms are
		// independent.
		noVoteTerm = 0
	}
	return driver.Config{
		ID: member, ClusterID: cluster, GroupID: id, Groups: n.raftGroups, IncarnationID: marker.IncarnationID(),
		NeedsAdmission: id == state.FirstGroup && n.bootstrapIdentity != nil, LastNonVotingTerm: noVoteTerm,
		Log: n.storage.WAL, Engines: engines, StateMachine: m, WatchHub: hub, Logger: n.cfg.Logger, Observer: n.metrics.DriverObserver,
		TickInterval: heartbeat, ElectionTicks: int(election / heartbeat),
		PreVote: n.cfg.PreVote, InitialElectionTickAdvance: n.cfg.InitialElectionTickAdvance,
		LeaseCheckpointInterval: n.cfg.LeaseCheckpointInterval(),
		FlushAfterEntries:       n.cfg.SnapshotCount, SnapshotCatchUpEntries: n.cfg.SnapshotCatchUpEntries,
		LogLimits:           n.resourceBudgets.RaftLogLimits(groups),
		StrictReconfigCheck: n.cfg.StrictReconfigCheck, MaxLearners: n.cfg.MaxLearnersForMemberChange(),
		SlowApplyThreshold: n.cfg.SlowApplyThreshold, MaxPendingProposalBytes: n.resourceBudgets.PendingProposalBudgetBytes(groups),
		RequestTimeout:   n.cfg.RequestTimeout(),
		CheckFreeSpace:   n.resourceBudgets.CheckFreeSpace,
		QuotaBytes:       n.resourceBudgets.QuotaBytes,
		WALHeadroomBytes: func() int64 { return n.resourceBudgets.WALHeadroomBytes(n.storage.WAL.SizeBytes()) },
		OnGroupAdded: func() {
			select {
			case n.groupsChangedCh <- struct{}{}:
			default: // A notification for openNewRaftGroupsLoop is already pending.
			}
		},
		OnMemberRemoved: func() { close(n.removedCh) },
		Version:         rpc.Version, PrepareFeatureLevel: n.storage.RecordFeatureLevel, InitialFeatureLevel: marker.InitialFeatureLevel,
	}
}

// Ready returns a channel that is closed once the cluster has a leader and this member has published its
// name. From then on, all client requests are served.
func (n *Node) Ready() <-chan struct{} { return n.readyCh }

// Wait blocks until the member fails or is removed, and returns the cause, which is never nil. If the context
// is canceled first, Wait returns the context's error.
func (n *Node) Wait(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-n.servers.ServeErrors():
		return fmt.Errorf("serve: %w", err)
	case <-n.firstGroupDriver.Done():
		n.recordIfCorrupt(n.firstGroupDriver.Err()) // Do not leave this to Stop, which a failing disk may block.
		return exit.WithCode(n.firstGroupDriver.Err())
	case <-n.removedCh:
		return exit.Errorf(exit.MemberRemoved, "this member was removed from the cluster; its data directory can no longer be used")
	}
}

// Stop transfers leadership, drains in-flight requests and closes everything. It returns all errors that
// occurred; later calls return the same result.
func (n *Node) Stop(ctx context.Context) error {
	n.stopOnce.Do(func() { n.stopErr = n.shutDown(ctx) })
	return n.stopErr
}

func (n *Node) shutDown(ctx context.Context) error {
	if n.cancelBackground != nil {
		n.cancelBackground()
	}
	transferred := n.transferLeadership(ctx)
	at := time.Now()
	if n.servers != nil {
		n.servers.Drain(requestDrainTimeout)
	}
	// While requests were draining, automatic leader balancing may have made this member the leader of a Raft
	// group again, so repeat the transfer until the member leads no group.
	for deadline := time.Now().Add(leaderTransferTimeout); at.Before(deadline); {
		if transferred {
			time.Sleep(
				time.Until(at.Add(shutdownForwardingHeartbeatTicks * time.Duration(n.cfg.HeartbeatIntervalMillis) * time.Millisecond)))
		}
		transferred = n.transferLeadership(ctx)
		at = time.Now()
		if !transferred {
			break
		}
	}
	n.backgroundWG.Wait()
	if n.servers != nil {
		n.servers.Close()
	}
	if n.api != nil {
		n.api.Close()
	}
	defer n.auditLog.Close() // last, so that a blocked output does not delay closing the storage
	if n.peerTransport != nil {
		n.peerTransport.Close()
	}
	if n.watchHub != nil {
		n.watchHub.Close()
	}
	if n.raftGroups != nil {
		for _, h := range n.raftGroups.Drivers() {
			h.Close()
			n.recordIfCorrupt(h.Err()) // The group may have failed after Wait returned for another reason.
		}
		for _, h := range n.raftGroups.Drivers() {
			h.PrepareRestart()
		}
	}
	if n.storage != nil {
		return n.storage.Close()
	}
	return nil
}

// transferLeadership transfers the leadership of every Raft group that this member leads, and reports whether
// any transfer succeeded.
func (n *Node) transferLeadership(ctx context.Context) bool {
	if n.raftGroups == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTransferTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var transferred atomic.Bool
	for _, h := range n.raftGroups.Drivers() {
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
