package replica

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync/atomic"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

// Limits for the Raft library.
const (
	maxMessageBytes     = 1 << 20
	maxApplyBytes       = 16 << 20
	maxUncommittedBytes = 256 << 20
	maxInflightMessages = 256
	maxInflightBytes    = 64 << 20
	// The leader accepts as many uncommitted bytes as typicalVoters members may have pending.
	typicalVoters = 3
)

// Config configures a replica.
type Config struct {
	ID, ClusterID uint64
	// Log is the group's part of the WAL.
	Log *wal.Group
	// Machine points to the current state machine. Installing a snapshot replaces it.
	Machine *atomic.Pointer[state.Machine]
	// Incarnation identifies this run of the member, and must never have been used before.
	Incarnation                   uint64
	ElectionTicks, HeartbeatTicks int
	PreVote                       bool
	// MaxPendingBytes limits the total size of pending proposals. 0 selects the default.
	MaxPendingBytes int
	Logger          *slog.Logger
}

// Replica wraps a raft.RawNode. It is owned by the raft goroutine, except where a method says otherwise.
type Replica struct {
	Proposals *Proposals
	Reads     *Reads

	id      uint64
	group   wal.GroupID
	node    *raft.RawNode
	storage *storage
	logger  *slog.Logger

	// pendingAppends counts the append batches that were returned by Ready and are not durable yet.
	pendingAppends int
	// pendingConfChanges counts the outstanding apply batches that contain a membership change.
	pendingConfChanges int
	// mayPropose is set on a leader when an append with entries completes while another is pending. It is
	// cleared when the leader proposes commands.
	mayPropose bool
	diskStall  diskStallDetector
	applyStall applyStallDetector
	// committedTerm is the highest term of any committed entry seen so far.
	committedTerm uint64
	// appliedTerm is the term of the last applied entry, and lastChangeIndex is the index of the last
	// membership change in the log.
	appliedTerm, lastChangeIndex uint64
	// proposedChangeSeq is the sequence number of a membership change that should appear in the next append,
	// or 0.
	proposedChangeSeq uint64
	// leaderID is the current leader's ID, or 0 if none is known. previousLeader is its predecessor.
	leader        uint64
	lastLeader    formerLeader
	leaderChanges uint64
	isLeader      bool
	// isSoleVoter is set if this member is the leader and the only voter.
	isSoleVoter bool
	clusterID   uint64
	// term and votedForID are taken from the last append that had a hard state.
	term, vote uint64
	// retries holds the proposals that Raft dropped or the transport could not send.
	retries       retryQueue
	earlyElection earlyElection
	status        atomic.Pointer[Status]
}

// New creates a replica from a log and a state machine that ReconcileLogWithState has made consistent.
func New(c Config) (*Replica, error) {
	m := c.Machine.Load()
	applied, _ := m.Applied()
	hard := c.Log.HardState()
	if hard == nil {
		hard = &raftpb.HardState{}
	}
	term, vote, commit := hard.GetTerm(), hard.GetVote(), max(hard.GetCommit(), applied)
	if commit > c.Log.LastIndex() {
		return nil, fmt.Errorf("%w: index %d was committed, but the log ends at %d", ErrLogInconsistent, commit, c.Log.LastIndex())
	}
	st := &storage{
		log:         c.Log,
		machine:     c.Machine,
		initialHard: &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit},
		initialConf: confStateOf(m.ConfState()),
	}
	pending := cmp.Or(c.MaxPendingBytes, maxPendingBytes)
	node, err := raft.NewRawNode(&raft.Config{
		ID:                        c.ID,
		ElectionTick:              c.ElectionTicks,
		HeartbeatTick:             c.HeartbeatTicks,
		Storage:                   st,
		Applied:                   applied,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             maxMessageBytes,
		MaxCommittedSizePerReady:  maxApplyBytes,
		MaxUncommittedEntriesSize: uint64(min(maxUncommittedBytes, typicalVoters*pending)),
		MaxInflightMsgs:           maxInflightMessages,
		MaxInflightBytes:          uint64(max(maxMessageBytes, min(maxInflightBytes, pending))),
		CheckQuorum:               true,
		PreVote:                   c.PreVote,
		StepDownOnRemoval:         true,
		Logger:                    raftLogger{c.Logger},
	})
	if err != nil {
		return nil, fmt.Errorf("start raft: %w", err)
	}
	origin := state.Origin{Member: c.ID, Incarnation: c.Incarnation}
	proposals := NewProposals(origin)
	proposals.limitBytes = pending
	r := &Replica{
		Proposals: proposals,
		Reads:     NewReads(origin, applied),
		id:        c.ID, group: c.Log.ID(), node: node, storage: st, logger: c.Logger,
		clusterID:     c.ClusterID,
		diskStall:     diskStallDetector{electionTicks: c.ElectionTicks},
		applyStall:    applyStallDetector{electionTicks: c.ElectionTicks, peerApplied: map[uint64]uint64{}},
		retries:       retryQueue{electionTicks: c.ElectionTicks},
		earlyElection: earlyElection{preVote: c.PreVote, maxTicks: 3 * c.ElectionTicks},
	}
	r.publishStatus()
	return r, nil
}

// Tick advances Raft's logical clock by one tick.
func (r *Replica) Tick() {
	r.node.Tick()
	r.earlyElection.tick(r)
	if r.leader != 0 {
		r.Proposals.tick()
	}
	r.diskStall.tick(r)
	r.applyStall.tick(r)
	r.retries.tick(r.Proposals)
	if r.Reads.tick() {
		r.readIndex(true)
	}
}

// Step passes a message from a peer to Raft.
func (r *Replica) Step(m *raftpb.Message) error {
	if m.GetType() == raftpb.MsgReadIndex && r.isReadIndexUnsafe() {
		return nil // the sender will retry
	}
	if m.GetType() == raftpb.MsgTimeoutNow && r.diskStall.isStalled() {
		return nil // this member could not even persist its own vote
	}
	if m.GetType() == raftpb.MsgHeartbeatResp && r.isLeader {
		r.applyStall.peerApplied[m.GetFrom()] = m.GetIndex()
	}
	if m.GetType() == raftpb.MsgPreVote {
		if err := r.forgetLeader(m); err != nil {
			return err
		}
	}
	if !r.earlyElection.admits(r, m) {
		return nil
	}
	if r.storage.detectLostEntries(m) {
		return r.Err()
	}
	if m.GetType() == raftpb.MsgSnap && r.pendingConfChanges > 0 {
		return nil // Raft would apply the old changes to the snapshot's membership; the leader will resend
	}
	err := r.node.Step(r.favorOnlyVoter(m))
	if errors.Is(err, raft.ErrProposalDropped) && m.GetType() == raftpb.MsgProp {
		r.retries.addDropped(r.Proposals, m.GetEntries())
		return nil
	}
	if errors.Is(err, raft.ErrStepPeerNotFound) {
		return nil // a response from a member that has since been removed
	}
	if m.GetType() == raftpb.MsgAppResp && r.storage.machine.Load().IsLearner(m.GetFrom()) {
		r.publishStatus() // a learner's response commits nothing, so no Ready would publish its progress
	}
	return err
}

// Disconnected handles the loss of the connection to a member. Proposals that were forwarded to it while it
// was the leader may be lost.
func (r *Replica) Disconnected(id uint64) {
	switch s := r.node.BasicStatus(); id {
	case s.Lead, r.leader:
		r.Proposals.disconnected(s.GetTerm(), r.Proposals.nextSeq)
	case r.lastLeader.id:
		r.Proposals.disconnected(s.GetTerm(), r.lastLeader.endSeq)
	}
}

// ReportUnreachable notifies Raft that messages to a member were dropped.
func (r *Replica) ReportUnreachable(id uint64) { r.node.ReportUnreachable(id) }

// ReportSnapshot notifies Raft whether a snapshot reached a member.
func (r *Replica) ReportSnapshot(id uint64, ok bool) {
	s := raft.SnapshotFinish
	if !ok {
		s = raft.SnapshotFailure
	}
	r.node.ReportSnapshot(id, s)
}

// TransferLeader asks the leader to transfer leadership to the given member.
func (r *Replica) TransferLeader(to uint64) { r.node.TransferLeader(to) }

// Campaign starts an election without waiting for the election timeout.
func (r *Replica) Campaign() error { return r.node.Campaign() }

// Ready proposes the queued commands and returns Raft's next work, or false if there is none.
func (r *Replica) Ready() (Work, bool) {
	firstSeq := r.Proposals.nextSeq
	r.proposeQueued()
	if !r.node.HasReady() {
		return Work{}, false
	}
	rd := r.node.Ready()
	if rd.SoftState != nil {
		r.updateSoftState(*rd.SoftState, firstSeq)
	}
	var w Work
	var votes []*raftpb.Message
	for _, m := range rd.Messages {
		if m.GetType() == raftpb.MsgPreVote && r.diskStall.isStalled() {
			continue // a member that cannot write should not be elected
		}
		r.earlyElection.observeOutgoing(r, m)
		switch {
		case m.GetTo() == raft.LocalAppendThread:
			w.Append = r.appendWork(m)
		case m.GetTo() == raft.LocalApplyThread:
			w.Apply = r.applyWork(m)
		case m.GetType() == raftpb.MsgVote:
			votes = append(votes, m)
		case m.GetType() == raftpb.MsgHeartbeatResp:
			r.attachAppliedIndex(m)
			w.Messages = append(w.Messages, m)
		default:
			w.Messages = append(w.Messages, m)
		}
	}
	r.holdVotes(&w, votes)
	r.delayMemberChange(&w)
	r.publishStatus()
	for _, rs := range rd.ReadStates {
		r.Reads.confirm(rs.RequestCtx, rs.Index)
	}
	r.earlyElection.campaign(r) // Raft may have rejected another candidate
	return w, true
}

// ensureAppend adds an append of the current hard state to w, unless w already has an append.
func (r *Replica) ensureAppend(w *Work) {
	if w.Append == nil {
		w.Append = &Append{voteChanged: true, Write: wal.Write{Group: r.group, HardState: proto.CloneOf(r.node.BasicStatus().HardState)}}
		r.pendingAppends++
	}
}

// proposeQueued proposes the queued commands and membership changes, and starts a ReadIndex round.
func (r *Replica) proposeQueued() {
	if r.leader == 0 {
		return // they stay queued until there is a leader or they time out
	}
	r.retries.propose(r)
	if !r.retries.paused() {
		r.proposeCommands()
		r.proposeChanges()
	}
	r.readIndex(false)
}

func (r *Replica) proposeCommands() {
	// On the leader, commands stay queued while an append is pending, and then share the next entry. This is
	// group commit without a timer. Entries from other members may keep appends pending indefinitely, so the
	// commands wait only until one append completes (mayPropose).
	for (r.pendingAppends == 0 || r.mayPropose || !r.isLeader) && !r.retries.probed {
		data, seq := r.Proposals.takeEntry()
		if data == nil {
			break
		}
		if r.node.Propose(data) != nil {
			r.Proposals.requeue(seq)
			break
		}
		if r.isLeader {
			r.mayPropose = false
			break // commands for the next entry accumulate while this one is synced
		}
		r.retries.probed = r.retries.blocked
	}
}

// readIndex starts a ReadIndex round if reads are queued. With retry, it also resends the round in flight.
func (r *Replica) readIndex(retry bool) {
	if r.leader == 0 || r.isReadIndexUnsafe() {
		return
	}
	if context := r.Reads.start(retry); context != nil {
		r.node.ReadIndex(context)
	}
}

// awaitsFirstCommit reports whether this member is the leader but has not yet committed an entry in its term.
// Until it has, its commit index may not cover all acknowledged writes.
func (r *Replica) awaitsFirstCommit() bool {
	s := r.node.BasicStatus()
	return s.RaftState == raft.StateLeader && r.committedTerm != s.GetTerm()
}

// isReadIndexUnsafe reports whether Raft would serve a ReadIndex from a commit index that may be older than
// acknowledged writes. A leader that is the only voter does so after a restart, before the first commit of
// its term. With more voters, Raft itself delays reads until that commit.
func (r *Replica) isReadIndexUnsafe() bool {
	if !r.awaitsFirstCommit() {
		return false
	}
	voters := 0
	r.node.WithProgress(func(_ uint64, kind raft.ProgressType, _ tracker.Progress) {
		if kind == raft.ProgressTypePeer {
			voters++
		}
	})
	return voters <= 1
}

// logLeaderChange logs a leader change with the same wording as etcd, which operators search for.
func (r *Replica) logLeaderChange(to uint64) {
	change, who := "changed leader from "+idString(r.leader)+" to", to
	switch {
	case r.leader == 0:
		change = "elected leader"
	case to == 0:
		change, who = "lost leader", r.leader
	}
	term := r.node.BasicStatus().HardState.GetTerm()
	r.logger.Info(fmt.Sprintf("raft.node: %s %s %s at term %d", idString(r.id), change, idString(who), term), "group", r.group)
}

// updateSoftState records Raft's role and leader. The entries from firstSeq on were proposed in this step,
// and so went to the new leader.
func (r *Replica) updateSoftState(s raft.SoftState, firstSeq uint64) {
	isLeader := s.RaftState == raft.StateLeader
	if isLeader && !r.isLeader {
		r.lastChangeIndex = 0 // it was either overwritten, or is applied with the first entry of this term
	}
	r.isLeader = isLeader
	if s.Lead == r.leader {
		return
	}
	r.logLeaderChange(s.Lead)
	if r.leader != 0 {
		r.lastLeader = formerLeader{id: r.leader, endSeq: firstSeq}
	}
	r.leader = s.Lead
	r.leaderChanges++
	r.retries.blocked, r.retries.probed = false, false
	r.earlyElection.pendingPreVote = nil // that request was to replace the previous leader
	r.readIndex(true)
}

func (r *Replica) appendWork(m *raftpb.Message) *Append {
	a := &Append{responses: m.GetResponses(), Snapshot: m.GetSnapshot()}
	a.Write = wal.Write{Group: r.group, Entries: m.GetEntries()}
	if m.Term != nil {
		a.Write.HardState = &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
		a.voteChanged = m.GetTerm() != r.term || m.GetVote() != r.vote
		r.term, r.vote = m.GetTerm(), m.GetVote()
	}
	if raft.IsEmptySnap(a.Snapshot) {
		a.Snapshot = nil
	} else {
		md := a.Snapshot.GetMetadata()
		a.Write.Reset = &wal.Position{Index: md.GetIndex(), Term: md.GetTerm()}
	}
	for _, m := range a.responses {
		r.earlyElection.observeOutgoing(r, m)
	}
	r.Proposals.observeAppend(a.Write.Entries...)
	r.trackConfChanges(a.Write.Entries)
	r.pendingAppends++
	return a
}

func (r *Replica) applyWork(m *raftpb.Message) *Apply {
	entries := m.GetEntries()
	r.committedTerm = max(r.committedTerm, entries[len(entries)-1].GetTerm())
	return &Apply{Entries: entries, response: m.GetResponses()[0]}
}

// AppendDone notifies Raft that an AppendBatch is durable, and returns the messages to peers that were
// waiting for it.
func (r *Replica) AppendDone(a *Append) ([]*raftpb.Message, error) {
	r.pendingAppends--
	r.mayPropose = r.pendingAppends > 0 && (r.mayPropose || len(a.Write.Entries) > 0)
	r.diskStall.ticks = 0
	var out []*raftpb.Message
	for _, m := range a.responses {
		if m.GetTo() != r.id {
			out = append(out, m)
			continue
		}
		// Raft no longer tracks a leader that has applied its own removal in the meantime.
		if err := r.node.Step(m); err != nil && !errors.Is(err, raft.ErrStepPeerNotFound) {
			return nil, fmt.Errorf("report a durable append to raft: %w", err)
		}
	}
	return out, nil
}

// ApplyDone notifies Raft that an ApplyBatch was applied and published, and applies its membership changes to
// Raft's configuration.
func (r *Replica) ApplyDone(a *Apply, done Applied) error {
	if a.after != nil {
		r.pendingConfChanges--
	}
	for _, c := range done.Changes {
		cs := r.node.ApplyConfChange(confChange(c, nil))
		r.logger.Info("membership changed", "change", c.Kind.String(), "member", idString(c.Member.ID), "voters", len(cs.GetVoters()))
	}
	if err := r.node.Step(a.response); err != nil {
		return fmt.Errorf("report applied entries to raft: %w", err)
	}
	r.appliedTerm = a.Entries[len(a.Entries)-1].GetTerm()
	r.publishStatus()
	return nil
}

// Err returns an error once the WAL could not be read or has lost entries, after which the member must stop.
// The raft goroutine calls Err after every step, and after a panic, because Raft panics when it cannot read
// an entry that it needs.
func (r *Replica) Err() error { return r.storage.err }

// Status returns the most recently published status. It may be called from any goroutine.
func (r *Replica) Status() Status { return *r.status.Load() }

// publishStatus updates the status that Status returns.
func (r *Replica) publishStatus() {
	bs := r.node.BasicStatus()
	m := r.storage.machine.Load()
	applied, _ := m.Applied()
	s := Status{
		ClusterID: r.clusterID, ID: r.id, Leader: r.leader, Term: bs.GetTerm(),
		Committed: max(bs.GetCommit(), applied), Applied: applied, LeaderChanges: r.leaderChanges,
	}
	conf := m.ConfState()
	for _, l := range conf.Learners {
		s.Learner = s.Learner || l == r.id
	}
	voters := 0
	if r.isLeader {
		progress := make(map[uint64]uint64, len(conf.Voters)+len(conf.Learners))
		r.node.WithProgress(func(id uint64, kind raft.ProgressType, pr tracker.Progress) {
			progress[id] = pr.Match
			if kind == raft.ProgressTypePeer {
				voters++
			}
		})
		if old := r.status.Load(); old != nil && maps.Equal(old.Progress, progress) {
			progress = old.Progress
		}
		s.Progress = progress
	}
	r.status.Store(&s)
	// Entries that are applied here and replicated to all members need not stay cached.
	for _, match := range s.Progress {
		applied = min(applied, match)
	}
	r.storage.log.EvictCache(applied)
	// Use the voters in Raft's configuration, because they determine what is committed.
	r.isSoleVoter = voters == 1
	r.Reads.setSoleVoter(r.isSoleVoter && s.IsLeader() && !r.awaitsFirstCommit() && bs.RaftState == raft.StateLeader, bs.GetCommit())
}

func idString(id uint64) string { return fmt.Sprintf("%x", id) }
