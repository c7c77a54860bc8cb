// Package driver runs the Raft groups of a member. Package raftgroup contains the Raft logic but no goroutines
// or timers; a Driver supplies both for one group, and moves work between the Raft group, the WAL, the state
// machine and the peer transport. Package node creates the drivers, package service sends them requests, and
// package peer delivers Raft messages to them.
//
// A Driver guarantees that
//   - a message or a response is sent only after everything it depends on is durable;
//   - no goroutine that it starts outlives Close;
//   - the member stops permanently when the WAL or the engine fails, and Err returns the cause.
//
// # Goroutines
//
// Each Driver has five goroutines. Their loops are in goroutines.go. One iteration of a loop is a step; the
// steps are in event_loop.go, and the simulator calls them directly (see ManualDriver).
//
//	raft   handles ticks, messages and proposals; dispatches messages, WAL appends and
//	       committed entries; performs a small append itself if the WAL is idle
//	WAL    makes all queued appends durable with one write and one fsync
//	apply  applies committed entries, publishes their events, and completes proposals
//	flush  flushes the engine and truncates the Raft log
//	scan   reads ahead for compactions, so that the apply goroutine need not wait for the disk
//
// # Groups and keyspaces
//
// Groups holds all drivers of a member, which share one WAL and one transport. The first group owns the
// membership and the keyspace catalog, and the leaders of the other groups reconcile their groups with it
// (group_sync.go). The Catalog (catalog*.go) creates, imports, moves, restores, deletes and purges keyspaces. A
// Keyspace is a handle that routes requests to the group that currently stores the keyspace.
//
// Decisions that need no event loop are in subpackages: admission (whether a member with an empty data
// directory may participate), membership (which membership changes are safe), and retention (when to flush,
// and which log entries to keep).
package driver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/driver/retention"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
	"metastore.io/metastore/server/sys/pace"
)

// PeerTransport is the transport to the other members. All methods are safe for concurrent use. Only SendSnapshot,
// Call and FetchMemberPeerURLs block.
type PeerTransport interface {
	SetPeers(urls map[uint64][]string)
	Send(messages []*raftpb.Message)
	// SendSnapshot returns when the peer has made the snapshot durable.
	SendSnapshot(ctx context.Context, m *raftpb.Message, write func(io.Writer) error) error
	Call(ctx context.Context, to uint64, kind string, body []byte) ([]byte, error)
	// ConnectedSince returns when the connection to a member was established, or the zero time if the member is
	// unreachable.
	ConnectedSince(id uint64) time.Time
	// FetchMemberPeerURLs asks all peers for the member list, and returns the peer URLs by member ID.
	FetchMemberPeerURLs(ctx context.Context) (map[uint64][]string, error)
}

// Log is the WAL that all groups of a member share. *wal.Log implements it.
type Log interface {
	Append(writes []wal.Write) error
	// TryAppend does nothing and returns false while another append is in progress.
	TryAppend(writes []wal.Write) (done bool, err error)
	Compact(id wal.GroupID, index uint64) error
	Group(id wal.GroupID) *wal.Group
}

// Applier applies committed entries to the state machine. *raftgroup.Applier implements it.
type Applier interface {
	Apply(entries *raftgroup.ApplyBatch) (raftgroup.ApplyResult, error)
	HandleSnapshotInstalled(index uint64)
}

// WatchEventSink receives the watch events of the default keyspace. *watch.Hub implements it.
type WatchEventSink interface {
	Publish(revisions []state.RevisionEvents)
	// PrevKVFilter selects the keys whose upcoming events must include the previous key-value pair.
	PrevKVFilter() state.PrevKVFilter
	// Reset is called after a Raft snapshot has replaced the key-value store, and passes the new store.
	Reset(keys watch.HistorySource)
}

// LogLimits bounds the size of a group's Raft log, in bytes.
type LogLimits = retention.Limits

// Config configures a Driver. The caller owns everything that it passes in, and closes the WAL and the engine
// after Close.
type Config struct {
	ID, ClusterID uint64
	GroupID       state.GroupID
	// Groups holds all drivers of this member, and New adds the new driver to it. If it is nil, this is the
	// only group.
	Groups        *Groups
	IncarnationID uint64
	// NeedsAdmission is set if the member has an empty data directory. It then participates in Raft only
	// after Admit.
	NeedsAdmission bool
	// LastNonVotingTerm is the highest term in which this member must not vote, because it may have voted in
	// it before it lost its data. It is the term that was passed to Admit before a restart, or 0 if there was
	// none.
	LastNonVotingTerm uint64
	Log               Log
	Engines           *raftgroup.Engines
	StateMachine      *state.Machine
	WatchHub          *watch.Hub
	Logger            *slog.Logger
	Observer          Observer // optional
	Runtime           Runtime  // defaults to the system clock and real goroutines
	// EventSink, if set, receives the events instead of WatchHub. The simulator sets it.
	EventSink WatchEventSink
	// CompactionBatchRows is the number of rows that a compaction removes in one step. 0 selects the default.
	CompactionBatchRows int
	// MinKeysForIndexCheckpoint is the minimum number of keys at which a running member saves its key index
	// to disk to speed up a restart. 0 selects the default.
	MinKeysForIndexCheckpoint int
	// CheckFreeSpace returns an error if the volume does not have the given number of bytes free, for example
	// for a snapshot that is being received. If it is nil, free space is unlimited.
	CheckFreeSpace func(bytes int64) error
	// QuotaBytes returns the member's storage quota. A keyspace move, import or restore is aborted before it
	// exceeds the quota. If QuotaBytes is nil or returns a negative value, there is no quota.
	QuotaBytes func() int64
	// WALHeadroomBytes returns by how many bytes the WAL may still grow in order to retain entries for
	// followers that are catching up after a snapshot. A negative value means that the WAL is over its limit.
	// If it is nil, there is no limit.
	WALHeadroomBytes func() int64
	// WrapApplier, if set, wraps the applier. The simulator uses it to observe applied entries.
	WrapApplier func(Applier) Applier
	// WrapEventSink, if set, wraps the receiver of all keyspaces' events. The simulator uses it to observe them.
	WrapEventSink func(raftgroup.WatchEventSink) raftgroup.WatchEventSink

	// TickInterval is the heartbeat interval.
	TickInterval               time.Duration
	ElectionTicks              int
	PreVote                    bool
	InitialElectionTickAdvance bool
	// After FlushAfterEntries applied entries, the engine is flushed and the Raft log is truncated. The last
	// SnapshotCatchUpEntries entries are kept for slow followers.
	FlushAfterEntries, SnapshotCatchUpEntries uint64
	// LogLimits holds the size limits in bytes that complement FlushAfterEntries and SnapshotCatchUpEntries.
	LogLimits           LogLimits
	StrictReconfigCheck bool
	// MaxLearners is the maximum number of learners in the cluster; see state.MemberChange.
	MaxLearners int32
	// SlowApplyThreshold is the duration above which an apply is logged as slow. 0 disables the warning.
	SlowApplyThreshold time.Duration
	// MaxPendingProposalBytes limits the total size of pending proposals. 0 selects the default.
	MaxPendingProposalBytes int
	// RequestTimeout limits how long a request waits for Raft.
	RequestTimeout time.Duration
	// LeaseCheckpointInterval is how often this member, as the leader, replicates the remaining TTLs of leases.
	// 0 disables checkpoints.
	LeaseCheckpointInterval time.Duration
	// Version is this member's MetaStore version, which it reports to its peers.
	Version string
	// PrepareFeatureLevel marks the data directory so that versions that do not support the feature level refuse to
	// start on it.
	PrepareFeatureLevel func(state.FeatureLevel) error
	// InitialFeatureLevel is the highest feature level that the cluster may reach without an explicit
	// upgrade, as recorded in the data directory. This member reports it to its peers.
	InitialFeatureLevel state.FeatureLevel
	// OnGroupAdded is called after a group was added to the cluster. It must not block.
	OnGroupAdded func()
	// OnMemberRemoved is called once, when a peer reports that this member was removed from the cluster.
	OnMemberRemoved func()
}

// Driver runs one Raft group on this member.
type Driver struct {
	cfg       Config
	transport PeerTransport
	// groupLog is this group's part of Config.Log.
	groupLog            *wal.Group
	raftGroup           *raftgroup.Group
	applier             Applier
	stateMachine        atomic.Pointer[state.Machine]
	inbox               raftInbox
	appendQueue         goroutineWorkQueue[*raftgroup.AppendBatch]
	applyQueue          goroutineWorkQueue[applyJob]
	compactionScanQueue goroutineWorkQueue[*state.BackgroundScan]

	ctx    context.Context
	cancel context.CancelCauseFunc
	// workerWG tracks the goroutines that Close waits for.
	workerWG          sync.WaitGroup
	memberRemovedOnce sync.Once

	logRetention       retention.Tracker
	checkpointSchedule indexCheckpointSchedule
	spaceReservations  diskSpaceReservations
	// engineSwapMu is held while a received snapshot is installed: from before its engine replaces the
	// current one on disk, until stateMachine refers to the new engine.
	engineSwapMu sync.Mutex
	// startupCommitIndex is the commit index that the WAL had when the driver was created.
	startupCommitIndex uint64
	counters           statsCounters
	leaderState        leaderState
	peerDirectory      peerURLDirectory
	// admissionGate is owned by the raft goroutine.
	admissionGate    admissionGate
	catchUp          catchUpState
	servingMonitor   servingMonitor
	followerLag      followerLag
	renewalForwarder renewalForwarder
	writeLoad        groupWriteLoad
	proposalTimer    proposalTimeoutTimer
	// groupSync, tickCount and ticksWithoutLeader are owned by the raft goroutine.
	groupSync groupSyncState
	tickCount uint64
	// lastMessageTickByMember holds the tick at which the last Raft message from each member arrived. The
	// first Raft group does not maintain it.
	lastMessageTickByMember map[uint64]uint64
	ticksWithoutLeader      int
	// lastNotifiedGroupCount is the number of Raft groups, not counting the first, when Config.OnGroupAdded
	// was last called. It is owned by the apply goroutine.
	lastNotifiedGroupCount int
	isLeaderless           atomic.Bool
	// lastRaftStepAt is when the raft goroutine began its last loop iteration. Only that goroutine accesses
	// it.
	lastRaftStepAt time.Time
	// commitIndexAtLastLeaderBalanceCheck is the commit index when balanceLeaders last checked how the leaders are
	// distributed. It is owned by the raft goroutine.
	commitIndexAtLastLeaderBalanceCheck uint64
	// heartbeatMonitor is owned by the raft goroutine, and compactionTimer by the apply goroutine.
	heartbeatMonitor heartbeatMonitor
	compactionTimer  compactionTimer
	leaseClock       leaseClock
	// compactionScanPacer is owned by the scan goroutine.
	compactionScanPacer *pace.Pacer
	// snapshotReceiveMu is held while a snapshot is being received, so that only one is received at a time.
	snapshotReceiveMu sync.Mutex
	// hasCorruptRows is set once sending a snapshot has found corruption in the engine.
	hasCorruptRows atomic.Bool
	// snapshotAwaitingRaftDecision is the received snapshot that Raft has yet to accept or ignore, or nil. It is owned by
	// the raft goroutine.
	snapshotAwaitingRaftDecision *receivedSnapshot
	// acceptedSnapshotsByIndex holds the received snapshots that are waiting to be installed, by index.
	acceptedSnapshotsByIndex sync.Map
	// hashKVSemaphore limits the driver to one HashKV computation at a time.
	hashKVSemaphore chan struct{}
	// memberChangeMu serializes checking and proposing membership changes.
	memberChangeMu sync.Mutex
}

// New creates a driver and restores its Raft group from the WAL and the state machine. Nothing runs until Start
// is called.
func New(cfg Config) (*Driver, error) {
	if cfg.Observer == nil {
		cfg.Observer = NopObserver{}
	}
	if cfg.Runtime == nil {
		cfg.Runtime = systemRuntime{}
	}
	if cfg.EventSink == nil {
		cfg.EventSink = cfg.WatchHub
	}
	if cfg.Groups == nil {
		cfg.Groups = NewGroups(nil)
	}
	if cfg.CompactionBatchRows == 0 {
		cfg.CompactionBatchRows = defaultCompactionBatchRows
	}
	if cfg.MinKeysForIndexCheckpoint == 0 {
		cfg.MinKeysForIndexCheckpoint = defaultMinCheckpointKeys
	}
	d := &Driver{
		cfg: cfg, groupLog: raftgroup.GroupLog(cfg.Log, cfg.GroupID), lastMessageTickByMember: map[uint64]uint64{},
		hashKVSemaphore: make(chan struct{}, 1), heartbeatMonitor: heartbeatMonitor{interval: cfg.TickInterval},
		compactionTimer: compactionTimer{observer: cfg.Observer, logger: cfg.Logger},
	}
	d.admissionGate = admissionGate{awaitingAdmission: cfg.NeedsAdmission, lastNonVotingTerm: cfg.LastNonVotingTerm}
	d.peerDirectory.connectionsDisabled = cfg.NeedsAdmission
	d.stateMachine.Store(cfg.StateMachine)
	d.ctx, d.cancel = context.WithCancelCause(context.Background())
	r, err := raftgroup.New(raftgroup.Config{
		ID: cfg.ID, ClusterID: cfg.ClusterID, Log: d.groupLog, StateMachine: &d.stateMachine,
		IncarnationID: cfg.IncarnationID, ElectionTicks: cfg.ElectionTicks, HeartbeatTicks: 1,
		PreVote: cfg.PreVote, MaxPendingProposalBytes: cfg.MaxPendingProposalBytes, Logger: cfg.Logger,
		ElectionTimeoutOf: d.electionTimeoutOf,
	})
	if err != nil {
		return nil, err
	}
	d.raftGroup = r
	d.startupCommitIndex = r.Status().CommitIndex
	events := raftgroup.WatchEventSink(groupEventRouter{cfg.EventSink, &cfg.Groups.watchHubs})
	if cfg.WrapEventSink != nil {
		events = cfg.WrapEventSink(events)
	}
	d.applier = r.NewApplier(events)
	if cfg.WrapApplier != nil {
		d.applier = cfg.WrapApplier(d.applier)
	}
	d.inbox.wakeCh = make(chan struct{}, 1)
	d.appendQueue.init()
	d.applyQueue.init()
	d.compactionScanQueue.init()
	d.leaderState.init()
	d.renewalForwarder.singleCallSemaphore = make(chan struct{}, maxSingleRenewalCalls)
	d.catchUp.isBehind = true
	d.catchUp.caughtUpCh = make(chan struct{})
	d.servingMonitor.state.Store(uint32(raftgroup.ServingSoon))
	applied, _ := cfg.StateMachine.AppliedIndexAndTerm()
	d.logRetention.Init(applied, cfg.LogLimits)
	d.checkpointSchedule.init(cfg.StateMachine)
	d.spaceReservations.checkFreeSpace = cfg.CheckFreeSpace
	d.compactionScanPacer = pace.New()
	d.lastNotifiedGroupCount = len(cfg.StateMachine.AdditionalGroups())
	cfg.Groups.addDriver(d)
	return d, nil
}

// Start starts the driver's goroutines with the given transport. A joining member has no state yet, so it
// reaches the other members through peerURLs, which is keyed by member ID.
func (d *Driver) Start(p PeerTransport, peerURLs map[uint64][]string) {
	d.attachTransport(p, peerURLs)
	for _, run := range []func(){d.runRaftLoop, d.runWALLoop, d.runApplyLoop, d.runFlushLoop, d.runCompactionScanLoop} {
		d.workerWG.Add(1)
		go func() {
			defer d.workerWG.Done()
			run()
		}()
	}
}

func (d *Driver) attachTransport(p PeerTransport, peerURLs map[uint64][]string) {
	d.transport = p
	d.leaseClock.stallTolerance = d.leaseStallTolerance()
	d.leaseClock.renewalsBlockedSince = d.cfg.Runtime.Now()
	d.addPeerURLs(peerURLs)
	d.updateTransportPeers()
}

// Done returns a channel that is closed when the driver has stopped or failed. Err returns the cause.
func (d *Driver) Done() <-chan struct{} { return d.ctx.Done() }

// Err returns the failure that stopped the driver. It is nil while the driver runs and after Close.
func (d *Driver) Err() error {
	if err := context.Cause(d.ctx); !errors.Is(err, raftgroup.ErrStopped) {
		return err
	}
	return nil
}

// Close stops all goroutines and fails all pending requests. The caller is responsible for closing
// Config.StateMachine.
func (d *Driver) Close() {
	d.cfg.Groups.watchHubs.close()
	d.cancel(raftgroup.ErrStopped)
	d.workerWG.Wait()
	// Taking the lock waits for a ReceiveSnapshot call in progress, which returns soon because the raft
	// goroutine has stopped. A snapshot that Raft accepted but that was not installed stays on disk until the
	// next startup removes it.
	d.snapshotReceiveMu.Lock()
	defer d.snapshotReceiveMu.Unlock()
	d.acceptedSnapshotsByIndex.Range(func(_, v any) bool {
		if err := v.(*receivedSnapshot).Engine.Close(); err != nil {
			d.cfg.Logger.Warn("failed to close a received snapshot; it will be removed at the next startup", "error", err)
		}
		return true
	})
	d.raftGroup.Proposals.Stop()
	d.raftGroup.Reads.Stop()
	d.proposalTimer.stop()
}

// Fail stops the member because of a fatal error that was detected outside this package.
func (d *Driver) Fail(err error) { d.fail(err) }

// fail stops the member because the WAL or the engine failed, or an invariant was violated.
func (d *Driver) fail(err error) {
	if d.ctx.Err() != nil {
		return // the driver is already stopping
	}
	d.cfg.Logger.Error("stopping the member after a fatal error", "member", fmt.Sprintf("%x", d.cfg.ID), "error", err)
	d.cancel(err)
	d.raftGroup.Proposals.Stop()
	d.raftGroup.Reads.Stop()
	if !d.isFirstGroup() {
		d.cfg.Groups.FirstDriver().fail(err)
	}
}
