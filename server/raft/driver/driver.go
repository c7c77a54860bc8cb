// Package driver runs the Raft groups of a member. Package replica contains the Raft logic but no goroutines
// or clocks; a Driver supplies both for one group, and moves work between the replica, the WAL, the state
// machine and the peer transport. Package node creates the drivers, package rpc sends them requests, and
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
// steps are in event_loop.go, and the simulator calls them directly (see Manual).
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
// (group_sync.go). The keyspace_*.go files create, import, move, restore, delete and purge keyspaces. A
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
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
	"metastore.io/metastore/server/sys/pace"
)

// Peers is the transport to the other members. All methods are safe for concurrent use. Only SendSnapshot,
// Call and Members block.
type Peers interface {
	SetPeers(urls map[uint64][]string)
	Send(messages []*raftpb.Message)
	// SendSnapshot returns when the peer has made the snapshot durable.
	SendSnapshot(ctx context.Context, m *raftpb.Message, write func(io.Writer) error) error
	Call(ctx context.Context, to uint64, kind string, body []byte) ([]byte, error)
	// Connected returns when the connection to a member was established, or the zero time if the member is
	// unreachable.
	Connected(id uint64) time.Time
	// Members asks all peers for the member list, and returns the peer URLs by member ID.
	Members(ctx context.Context) (map[uint64][]string, error)
}

// Log is the WAL that all groups of a member share. *wal.Log implements it.
type Log interface {
	Append(writes []wal.Write) error
	// TryAppend does nothing and returns false while another append is in progress.
	TryAppend(writes []wal.Write) (done bool, err error)
	Compact(id wal.GroupID, index uint64) error
	Group(id wal.GroupID) *wal.Group
}

// Applier applies committed entries to the state machine. *replica.Applier implements it.
type Applier interface {
	Apply(entries *replica.Apply) (replica.Applied, error)
	Installed(index uint64)
}

// Events receives the watch events of the default keyspace. *watch.Hub implements it.
type Events interface {
	Publish(revisions []state.RevisionEvents)
	// NeedsPrevKV reports whether upcoming events must include the previous key-value pair.
	WantsPrevs() bool
	// Reset is called after a snapshot has replaced the keys.
	Reset(keys watch.Source)
}

// LogLimits bounds the size of a group's Raft log, in bytes.
type LogLimits = retention.Limits

// Config configures a Driver. The caller owns everything that it passes in, and closes the WAL and the engine
// after Close.
type Config struct {
	ID, ClusterID uint64
	Group         state.GroupID
	// Groups holds all drivers of this member, and New adds the new driver to it. If it is nil, this is the
	// only group.
	Groups      *Groups
	Incarnation uint64
	// NeedsAdmission is set if the member has an empty data directory. It then participates in Raft only
	// after Admit.
	Newcomer bool
	// NoVoteTerm is the term that was passed to Admit in an earlier run, or 0 if the member needed no
	// admission.
	NoVoteTerm uint64
	Log        Log
	Engines    *replica.Engines
	Machine    *state.Machine
	Hub        *watch.Hub
	Logger     *slog.Logger
	Observer   Observer // optional
	Runtime    Runtime  // defaults to the system clock and real goroutines
	// Events, if set, receives the events instead of Hub. The simulator sets it.
	Events Events
	// CompactionBatchRows is the number of rows that a compaction removes between two applies. 0 selects the
	// default.
	CompactRows int
	// MinCheckpointKeys is the number of keys from which a running member writes index checkpoints. 0 selects
	// the default.
	MinImageKeys int
	// CheckFreeSpace returns an error if the volume lacks the free space for that many more bytes of a
	// received snapshot. If it is nil, free space is unlimited.
	CheckRoom func(bytes int64) error
	// QuotaBytes returns the member's quota, which copies of keyspaces must stay below. If it is nil or
	// returns a negative value, there is no quota.
	QuotaBytes func() int64
	// WALHeadroomBytes returns how much the WAL may still grow for members that are catching up after a
	// snapshot. A negative value means that the WAL is over its limit. If it is nil, there is no limit.
	LogRoom func() int64
	// WrapApplier, if set, wraps the applier. The simulator uses it to observe applied entries.
	WrapApplier func(Applier) Applier
	// WrapEvents, if set, wraps the receiver of all keyspaces' events. The simulator uses it to observe them.
	WrapEvents func(replica.Events) replica.Events

	// TickInterval is the heartbeat interval.
	TickInterval               time.Duration
	ElectionTicks              int
	PreVote                    bool
	InitialElectionTickAdvance bool
	// After SnapshotEntries applied entries, the engine is flushed and the Raft log is truncated. The last
	// CatchUpEntries entries are kept for slow followers.
	SnapshotEntries, CatchUpEntries uint64
	// LogLimits holds the corresponding limits in bytes.
	LogLimits           LogLimits
	StrictReconfigCheck bool
	// MaxLearners is the maximum number of learners in the cluster; see state.MemberChange.
	MaxLearners int32
	// SlowApplyThreshold is the duration above which an apply is logged as slow. 0 disables the warning.
	WarnApplyAfter time.Duration
	// MaxPendingBytes limits the total size of pending proposals. 0 selects the default.
	MaxPendingBytes int
	// RequestTimeout limits how long a request waits for Raft.
	RequestTimeout time.Duration
	// Version is this member's MetaStore version, which it reports to its peers.
	Version string
	// PrepareLevel marks the data directory so that versions that do not support the feature level refuse to
	// start on it.
	PrepareLevel func(state.Level) error
	// InitialLevel is datadir.Marker.InitialLevel, which this member reports to its peers.
	InitialLevel state.Level
	// OnGroupAdded is called after a group was added to the cluster. It must not block.
	OnGroups func()
	// OnRemoved is called once, when a peer reports that this member was removed from the cluster.
	OnRemoved func()
}

// Driver runs one Raft group on this member.
type Host struct {
	c     Config
	peers Peers
	// log is this group's part of Config.Log.
	log     *wal.Group
	replica *replica.Replica
	applier Applier
	machine atomic.Pointer[state.Machine]
	inbox   inbox
	appends queue[*replica.Append]
	applies queue[applyJob]
	reads   queue[*state.Reading]

	ctx    context.Context
	cancel context.CancelCauseFunc
	// workers tracks the goroutines that Close waits for.
	workers sync.WaitGroup
	removed sync.Once

	retention retention.Tracker
	images    images
	bigWrites bigWrites
	// engineSwapMu is held from before the current engine is replaced until machine refers to the new engine.
	adopting sync.Mutex
	// startupCommitIndex is the commit index that the WAL had when the driver was created.
	committed uint64
	counters  counters
	leader    leaderWatch
	contacts  contacts
	// admission is owned by the raft goroutine.
	admission admissionGate
	current   freshness
	load      load
	overdue   overdue
	// groupSync, ticks and ticksWithoutLeader are owned by the raft goroutine. groupCount is owned by the
	// apply goroutine, and is the number of groups at the last call of OnGroupAdded.
	following following
	ticks     uint64
	// lastHeardTick is the tick of the last message from each member. It is not maintained in the first
	// group.
	heard              map[uint64]uint64
	ticksWithoutLeader int
	groups             int
	leaderless         atomic.Bool
	// lastStep is when the last raft step began. balanceCommitIndex is the commit index at the last leader
	// balancing check. Both are owned by the raft goroutine.
	lastTurn   time.Time
	spreadFrom uint64
	// heartbeats is owned by the raft goroutine, and compactions by the apply goroutine.
	heartbeats heartbeatClock
	sweeps     sweepClock
	leaseClock leaseClock
	// scanPacer is owned by the scan goroutine.
	readPacer *pace.Pacer
	// receiveMu is held while a snapshot is being received, so that only one is received at a time.
	receiving sync.Mutex
	// offeredSnapshot is the received snapshot that Raft has yet to accept or ignore, or nil. It is owned by
	// the raft goroutine.
	offered *imported
	// acceptedSnapshots holds the received snapshots that are waiting to be installed, by index.
	accepted sync.Map
	// hashSem is a semaphore that allows one hash computation at a time.
	hashing chan struct{}
	// memberChangeMu serializes checking and proposing membership changes.
	changing sync.Mutex
}

// New creates a driver and restores its replica from the WAL and the state machine. Nothing runs until Start
// is called.
func New(c Config) (*Host, error) {
	if c.Observer == nil {
		c.Observer = Unobserved{}
	}
	if c.Runtime == nil {
		c.Runtime = systemRuntime{}
	}
	if c.Events == nil {
		c.Events = c.Hub
	}
	if c.Groups == nil {
		c.Groups = NewGroups(nil)
	}
	if c.CompactRows == 0 {
		c.CompactRows = compactRows
	}
	if c.MinImageKeys == 0 {
		c.MinImageKeys = minImageKeys
	}
	h := &Host{c: c, log: replica.LogOf(c.Log, c.Group), heard: map[uint64]uint64{}, hashing: make(chan struct{}, 1), heartbeats: heartbeatClock{interval: c.TickInterval}, sweeps: sweepClock{o: c.Observer, logger: c.Logger}}
	h.admission = admissionGate{waiting: c.Newcomer, lastTerm: c.NoVoteTerm}
	h.contacts.silent = c.Newcomer
	h.machine.Store(c.Machine)
	h.ctx, h.cancel = context.WithCancelCause(context.Background())
	r, err := replica.New(replica.Config{
		ID: c.ID, ClusterID: c.ClusterID, Log: h.log, Machine: &h.machine,
		Incarnation: c.Incarnation, ElectionTicks: c.ElectionTicks, HeartbeatTicks: 1,
		PreVote: c.PreVote, MaxPendingBytes: c.MaxPendingBytes, Logger: c.Logger,
	})
	if err != nil {
		return nil, err
	}
	h.replica, h.committed = r, r.Status().Committed
	events := replica.Events(groupEvents{c.Events, &c.Groups.hubs})
	if c.WrapEvents != nil {
		events = c.WrapEvents(events)
	}
	h.applier = r.Applier(events)
	if c.WrapApplier != nil {
		h.applier = c.WrapApplier(h.applier)
	}
	h.inbox.wake = make(chan struct{}, 1)
	h.appends.init()
	h.applies.init()
	h.reads.init()
	h.leader.init()
	h.current.reached = make(chan struct{})
	applied, _ := c.Machine.Applied()
	h.retention.Init(applied, c.LogLimits)
	h.images.init(c.Machine)
	h.bigWrites.check = c.CheckRoom
	h.readPacer = pace.New(readShare, func() uint64 { return h.Status().Applied })
	h.groups = len(c.Machine.Groups())
	c.Groups.add(h)
	return h, nil
}

// Start starts the driver's goroutines with the given transport. A joining member has no state yet, so it
// reaches the other members through peerURLs, which is keyed by member ID.
func (h *Host) Start(p Peers, contacts map[uint64][]string) {
	h.begin(p, contacts)
	for _, run := range []func(){h.runRaft, h.runLog, h.runApply, h.runUpkeep, h.runRead} {
		h.workers.Add(1)
		go func() {
			defer h.workers.Done()
			run()
		}()
	}
}

func (h *Host) begin(p Peers, contacts map[uint64][]string) {
	h.peers = p
	h.leaseClock.patience, h.leaseClock.since = h.leasePatience(), h.c.Runtime.Now()
	h.addContacts(contacts)
	h.setPeers()
}

// Done returns a channel that is closed when the driver has stopped or failed. Err returns the cause.
func (h *Host) Done() <-chan struct{} { return h.ctx.Done() }

// Err returns the failure that stopped the driver. It is nil while the driver runs and after Close.
func (h *Host) Err() error {
	if err := context.Cause(h.ctx); !errors.Is(err, replica.ErrStopped) {
		return err
	}
	return nil
}

// Close stops all goroutines and fails all pending requests. The caller is responsible for closing Machine.
func (h *Host) Close() {
	h.c.Groups.hubs.close()
	h.cancel(replica.ErrStopped)
	h.workers.Wait()
	// Wait for a snapshot that is being received. The receive returns on its own now that the raft goroutine
	// has stopped. An accepted snapshot that was not installed stays on disk until the next startup removes
	// it.
	h.receiving.Lock()
	defer h.receiving.Unlock()
	h.accepted.Range(func(_, v any) bool {
		if err := v.(*imported).Engine.Close(); err != nil {
			h.c.Logger.Warn("failed to close a received snapshot; it will be removed at the next startup", "error", err)
		}
		return true
	})
	h.replica.Proposals.Stop()
	h.replica.Reads.Stop()
	h.overdue.stop()
}

// Fail stops the member because of a fatal error that was detected outside this package.
func (h *Host) Fail(err error) { h.fail(err) }

// fail stops the member because the WAL or the engine failed, or an invariant was violated.
func (h *Host) fail(err error) {
	if h.ctx.Err() != nil {
		return // already stopping
	}
	h.c.Logger.Error("stopping the member after a fatal error", "member", fmt.Sprintf("%x", h.c.ID), "error", err)
	h.cancel(err)
	h.replica.Proposals.Stop()
	h.replica.Reads.Stop()
	if !h.isFirst() {
		h.c.Groups.First().fail(err)
	}
}
