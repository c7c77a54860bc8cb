// Package driver runs a member's replica. It owns the goroutines and the clock, and
// moves work between the replica, the log, the state machine and the other members.
// node creates a Host, rpc sends it requests, and peer hands it messages.
//
// It promises that
//   - a message or a reply leaves only after everything it depends on is durable;
//   - nothing that it starts outlives Close;
//   - the member stops for good when the log or the engine fails, and Err says why.
//
// Five goroutines share the work:
//
//	raft    takes ticks, messages and proposals; gives out messages, appends to the
//	        log and committed entries; writes a short append itself if nobody else writes
//	log     makes all waiting appends durable with one write and one sync
//	apply   applies committed entries, publishes their events, answers requests
//	upkeep  flushes the engine and shortens the log
//	read    reads what has to be read before apply removes old rows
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

// Peers is the transport to the other members. All methods may run concurrently.
// Only SendSnapshot, Call and Members block.
type Peers interface {
	SetPeers(urls map[uint64][]string)
	Send(messages []*raftpb.Message)
	// SendSnapshot returns when the peer has made the snapshot durable.
	SendSnapshot(ctx context.Context, m *raftpb.Message, write func(io.Writer) error) error
	Call(ctx context.Context, to uint64, kind string, body []byte) ([]byte, error)
	// Connected is the zero time for a member that is not reachable.
	Connected(id uint64) time.Time
	// Members asks all peers for the cluster's members, and returns the members' URLs
	// by ID.
	Members(ctx context.Context) (map[uint64][]string, error)
}

// Log is the write-ahead log that a member's groups share: a wal.Log.
type Log interface {
	Append(writes []wal.Write) error
	// TryAppend does nothing, and says so, while another append is under way.
	TryAppend(writes []wal.Write) (done bool, err error)
	Compact(id wal.GroupID, index uint64) error
	Group(id wal.GroupID) *wal.Group
}

// Applier brings committed entries into the state machine: a replica.Applier.
type Applier interface {
	Apply(entries *replica.Apply) (replica.Applied, error)
	Installed(index uint64)
}

// Events receives what happens to the keys: a watch.Hub.
type Events interface {
	Publish(revisions []state.RevisionEvents)
	// WantsPrevs tells whether the next events need previous values.
	WantsPrevs() bool
	// Reset says that a snapshot has replaced the keys.
	Reset(keys watch.Source)
}

// LogLimits bounds the size of a group's Raft log, in bytes.
type LogLimits = retention.Limits

// Config configures a host. The caller keeps what it passes in, and closes the log and
// the engine after Close.
type Config struct {
	ID, ClusterID uint64
	Group         state.GroupID
	// Groups has all hosts of this member, and New adds this one; nil: there is no other.
	Groups      *Groups
	Incarnation uint64
	// Newcomer: the member has an empty disk, and takes part in the group only after Admit.
	Newcomer bool
	// NoVoteTerm is the term that a newcomer was admitted with, see Admit; 0: it was no
	// newcomer.
	NoVoteTerm uint64
	Log        Log
	Engines    *replica.Engines
	Machine    *state.Machine
	Hub        *watch.Hub
	Logger     *slog.Logger
	Observer   Observer // nil: none
	Runtime    Runtime  // nil: time and goroutines of the system
	// Events receives the events instead of Hub; nil: Hub. The simulator sets it.
	Events Events
	// CompactRows is how many rows a compaction removes between two applies; 0: the
	// default.
	CompactRows int
	// MinImageKeys is the least number of keys for which a running member writes images of its
	// index; 0: the default.
	MinImageKeys int
	// CheckRoom fails if the volume has no room for that many more bytes of a received
	// snapshot; nil: never.
	CheckRoom func(bytes int64) error
	// QuotaBytes returns the member's quota, which copies of keyspaces stay below; nil or
	// negative: there is none.
	QuotaBytes func() int64
	// LogRoom is how many more bytes the log may take for members that catch up after a
	// snapshot; negative: it takes too many. nil: there is no limit.
	LogRoom func() int64
	// WrapApplier wraps the applier, so that the simulator sees what is applied; nil: no
	// wrapper.
	WrapApplier func(Applier) Applier
	// WrapEvents wraps what receives the events of all keyspaces, for the simulator, too.
	WrapEvents func(replica.Events) replica.Events

	// TickInterval is the time between two heartbeats.
	TickInterval               time.Duration
	ElectionTicks              int
	PreVote                    bool
	InitialElectionTickAdvance bool
	// After SnapshotEntries the engine is flushed and the log shortened. The last
	// CatchUpEntries stay in the log for slow followers.
	SnapshotEntries, CatchUpEntries uint64
	// LogLimits are the same limits in bytes.
	LogLimits           LogLimits
	StrictReconfigCheck bool
	// MaxLearners is how many learners the cluster may have, see state.MemberChange.
	MaxLearners int32
	// WarnApplyAfter is how long one apply may take before it is logged; 0: never log.
	WarnApplyAfter time.Duration
	// MaxPendingBytes bounds the proposals without a result; 0 is the default.
	MaxPendingBytes int
	// RequestTimeout bounds how long a request waits for the group.
	RequestTimeout time.Duration
	// Version is this member's version of MetaStore, for those who ask which versions a cluster
	// runs.
	Version string
	// PrepareLevel prevents versions that do not know a level from starting on this member's
	// data.
	PrepareLevel func(state.Level) error
	// InitialLevel is datadir.Marker.InitialLevel, which this member reports to its peers.
	InitialLevel state.Level
	// OnGroups is called when the cluster has more groups than before. It must not block.
	OnGroups func()
	// OnRemoved is called once, after peers said that this member was removed.
	OnRemoved func()
}

// Host runs a group on this member.
type Host struct {
	c     Config
	peers Peers
	// log is the part of Config.Log that belongs to the group.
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
	// workers are the goroutines that Close waits for.
	workers sync.WaitGroup
	removed sync.Once

	retention retention.Tracker
	images    images
	bigWrites bigWrites
	// adopting is held from before the engine in use changes until machine is its state.
	adopting sync.Mutex
	// committed is the commit index that the log had at the start.
	committed uint64
	counters  counters
	leader    leaderWatch
	contacts  contacts
	// admission belongs to the raft goroutine.
	admission admissionGate
	current   freshness
	load      load
	overdue   overdue
	// following, ticks and ticksWithoutLeader belong to the raft goroutine. groups belongs to the
	// apply goroutine: it is how many groups there were when OnGroups was last called.
	following following
	ticks     uint64
	// heard has, in a group beside the first one, the tick at which each member was last heard
	// from.
	heard              map[uint64]uint64
	ticksWithoutLeader int
	groups             int
	leaderless         atomic.Bool
	// lastTurn is when the last turn of the raft goroutine began, and spreadFrom the commit
	// index at its last look at who leads. Both belong to that goroutine.
	lastTurn   time.Time
	spreadFrom uint64
	// heartbeats belongs to the raft goroutine, sweeps to the apply goroutine.
	heartbeats heartbeatClock
	sweeps     sweepClock
	leaseClock leaseClock
	// readPacer belongs to the read goroutine.
	readPacer *pace.Pacer
	// receiving is held while a snapshot is received: one at a time.
	receiving sync.Mutex
	// offered is the received snapshot that raft is deciding about; nil: none. It
	// belongs to the raft goroutine.
	offered *imported
	// accepted are the received snapshots that wait to be installed, by index.
	accepted sync.Map
	// hashing is full while the keys are hashed: one hash at a time.
	hashing chan struct{}
	// changing is held while a membership change is checked and proposed: one at a time.
	changing sync.Mutex
}

// New starts the replica from the log and the state machine. Nothing runs before Start.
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

// Start begins to work with the given transport. A member that joins, and so has no
// state yet, finds the others by contacts: their peer URLs by ID.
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

// Done is closed when the host has stopped or failed; Err says why.
func (h *Host) Done() <-chan struct{} { return h.ctx.Done() }

// Err is the failure that stopped the host; nil while it runs and after Close.
func (h *Host) Err() error {
	if err := context.Cause(h.ctx); !errors.Is(err, replica.ErrStopped) {
		return err
	}
	return nil
}

// Close stops every goroutine and fails the waiting requests. The caller closes
// Machine.
func (h *Host) Close() {
	h.c.Groups.hubs.close()
	h.cancel(replica.ErrStopped)
	h.workers.Wait()
	// Wait for a snapshot that is being received. It ends by itself, since raft no
	// longer answers. An accepted snapshot that was not installed stays on disk until
	// the next start removes it.
	h.receiving.Lock()
	defer h.receiving.Unlock()
	h.accepted.Range(func(_, v any) bool {
		if err := v.(*imported).Engine.Close(); err != nil {
			h.c.Logger.Warn("could not close a received snapshot; the next start removes it", "error", err)
		}
		return true
	})
	h.replica.Proposals.Stop()
	h.replica.Reads.Stop()
	h.overdue.stop()
}

// Fail stops the member for an error that was found outside of this package.
func (h *Host) Fail(err error) { h.fail(err) }

// fail stops the member because the log or the engine failed, or an invariant broke.
func (h *Host) fail(err error) {
	if h.ctx.Err() != nil {
		return // it is stopping already
	}
	h.c.Logger.Error("member stops", "member", fmt.Sprintf("%x", h.c.ID), "error", err)
	h.cancel(err)
	h.replica.Proposals.Stop()
	h.replica.Reads.Stop()
	if !h.isFirst() {
		h.c.Groups.First().fail(err)
	}
}
