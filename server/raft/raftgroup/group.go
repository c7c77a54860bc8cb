package raftgroup

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
)

// Size and flow control limits that are passed to the Raft library in raft.Config.
const (
	maxMessageBytes     = 1 << 20
	maxApplyBatchBytes  = 16 << 20
	maxUncommittedBytes = 256 << 20
	maxInflightBytes    = 64 << 20
	// maxInflightMessages lets a follower receive entries for several seconds before its disk has synced any.
	maxInflightMessages = 4096
	// typicalVoterCount is used to size Raft's MaxUncommittedEntriesSize, which is this many times one
	// member's limit on pending proposal bytes, up to maxUncommittedBytes.
	typicalVoterCount = 3
)

// maxPendingAppends bounds the memory of a follower whose disk hangs. Raft's flow control does not count messages
// without entries, whose responses also wait for the disk.
const maxPendingAppends = 4 * maxInflightMessages

// Config configures a group.
type Config struct {
	ID, ClusterID uint64
	// Log is the group's part of the WAL.
	Log *wal.Group
	// StateMachine points to the current state machine. Installing a snapshot replaces it.
	StateMachine *atomic.Pointer[state.Machine]
	// IncarnationID distinguishes this process from earlier processes of the same member. It must be
	// different at every startup.
	IncarnationID                 uint64
	ElectionTicks, HeartbeatTicks int
	PreVote                       bool
	// ElectionTimeoutOf returns a member's election timeout. As in etcd, a longer one than the others have keeps a
	// member from leading. If it is nil, all members have the same.
	ElectionTimeoutOf func(id uint64) time.Duration
	// MaxPendingProposalBytes limits the total size of pending proposals. 0 selects the default.
	MaxPendingProposalBytes int
	Logger                  *slog.Logger
}

// Group wraps a raft.RawNode. It is owned by the raft goroutine, except where a method says otherwise.
type Group struct {
	Proposals *ProposalTracker
	Reads     *ReadIndexTracker

	memberID uint64
	groupID  wal.GroupID
	rawNode  *raft.RawNode
	storage  *raftStorage
	logger   *slog.Logger

	electionTimeoutOf func(id uint64) time.Duration

	// pendingAppendCount counts the append batches that were returned by Ready and are not durable yet.
	pendingAppendCount int
	// pendingConfChangeCount counts the apply batches that were returned by Ready, contain a membership
	// change, and are not applied yet.
	pendingConfChangeCount int
	// mayProposeWhileAppendPending lets the leader propose queued commands although a WAL append is pending, so
	// that a steady stream of appends cannot starve them. It is set when an append with entries completes
	// while another is pending, and cleared when the leader proposes commands.
	mayProposeWhileAppendPending bool
	// lastBatchIndex is the end of the log after this member last proposed commands.
	lastBatchIndex     uint64
	applyScheduler     applyScheduler
	diskStallDetector  diskStallDetector
	applyStallDetector applyStallDetector
	peerHealth         peerHealth
	// committedTerm is the highest term of any committed entry seen so far.
	committedTerm uint64
	// appliedTerm is the term of the last applied entry, and lastConfChangeIndex is the index of the last
	// membership change in the log.
	appliedTerm, lastConfChangeIndex uint64
	// proposedConfChangeSeq is the sequence number of the membership change that was just proposed and should
	// appear in the next WAL append, or 0 if there is none.
	proposedConfChangeSeq uint64
	// leaderID is the current leader's ID, or 0 if none is known. previousLeader is its predecessor.
	leaderID          uint64
	previousLeader    formerLeader
	leaderChangeCount uint64
	isLeader          bool
	// isSoleVoter is set if this member is the leader and the only voter.
	isSoleVoter bool
	clusterID   uint64
	// term and votedForID are the term and vote in the most recent hard state that was handed to the WAL.
	term, votedForID uint64
	// proposalRetries holds the proposals that Raft dropped or the transport could not send.
	proposalRetries proposalRetryQueue
	earlyElection   earlyElection
	status          atomic.Pointer[Status]
}

// New creates a group from a log and a state machine that ReconcileLogWithState has made consistent.
func New(c Config) (*Group, error) {
	m := c.StateMachine.Load()
	applied, _ := m.AppliedIndexAndTerm()
	hard := c.Log.HardState()
	if hard == nil {
		hard = &raftpb.HardState{}
	}
	term := hard.GetTerm()
	vote := hard.GetVote()
	commit := max(hard.GetCommit(), applied)
	if commit > c.Log.LastIndex() {
		return nil, fmt.Errorf("%w: index %d was committed, but the log ends at %d", ErrLogInconsistent, commit, c.Log.LastIndex())
	}
	st := &raftStorage{
		log:              c.Log,
		stateMachine:     c.StateMachine,
		initialHardState: &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit},
		initialConfState: newRaftConfState(m.ConfState()),
	}
	if c.ElectionTimeoutOf == nil {
		c.ElectionTimeoutOf = func(uint64) time.Duration { return 0 }
	}
	pending := cmp.Or(c.MaxPendingProposalBytes, maxPendingProposalBytes)
	node, err := raft.NewRawNode(&raft.Config{
		ID:                        c.ID,
		ElectionTick:              c.ElectionTicks,
		HeartbeatTick:             c.HeartbeatTicks,
		Storage:                   st,
		Applied:                   applied,
		AsyncStorageWrites:        true,
		MaxSizePerMsg:             maxMessageBytes,
		MaxCommittedSizePerReady:  maxApplyBatchBytes,
		MaxUncommittedEntriesSize: uint64(min(maxUncommittedBytes, typicalVoterCount*pending)),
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
	origin := state.ProposerID{MemberID: c.ID, ProcessIncarnation: c.IncarnationID}
	proposals := NewProposalTracker(origin)
	proposals.pendingBytesLimit = pending
	proposals.checkCommand = func(cmd *state.Command) error { return c.StateMachine.Load().CheckProposal(cmd) }
	r := &Group{
		Proposals: proposals,
		Reads:     NewReadIndexTracker(origin, applied),
		memberID:  c.ID, groupID: c.Log.ID(), rawNode: node, storage: st, logger: c.Logger,
		clusterID:          c.ClusterID,
		electionTimeoutOf:  c.ElectionTimeoutOf,
		diskStallDetector:  diskStallDetector{electionTicks: c.ElectionTicks},
		applyStallDetector: applyStallDetector{electionTicks: c.ElectionTicks, appliedIndexByPeer: map[uint64]uint64{}},
		proposalRetries:    proposalRetryQueue{electionTicks: c.ElectionTicks},
		earlyElection:      earlyElection{preVoteEnabled: c.PreVote, timeoutTicks: 3 * c.ElectionTicks},
		peerHealth:         newPeerHealth(c.ElectionTicks),
		applyScheduler:     applyScheduler{durableTerm: term, scheduledIndex: applied},
	}
	r.applyScheduler.releasedIndex.Store(applied)
	r.publishStatus()
	return r, nil
}

// Tick advances Raft's logical clock by one tick.
func (r *Group) Tick() {
	r.rawNode.Tick()
	r.earlyElection.tick(r)
	if r.leaderID != 0 {
		r.Proposals.tick()
	}
	r.peerHealth.tickCount++
	r.diskStallDetector.tick(r)
	r.applyStallDetector.tick(r)
	r.proposalRetries.tick(r.Proposals)
	if r.Reads.tick() {
		r.requestReadIndex(true)
	}
}

// Step passes a message from a peer to Raft.
func (r *Group) Step(m *raftpb.Message) error {
	r.peerHealth.observe(m)
	if m.GetType() == raftpb.MsgReadIndex && r.isReadIndexUnsafe() {
		return nil // drop the ReadIndex request until this leader has committed an entry in its term; the sender retries
	}
	if m.GetType() == raftpb.MsgTimeoutNow && r.diskStallDetector.isStalled() {
		return nil // reject the leadership transfer, because this member's disk is stalled and could not persist its vote
	}
	if m.GetType() == raftpb.MsgApp && r.pendingAppendCount >= maxPendingAppends {
		return nil // the leader resends the entries
	}
	if m.GetType() == raftpb.MsgHeartbeatResp && r.isLeader {
		r.applyStallDetector.appliedIndexByPeer[m.GetFrom()] = m.GetIndex()
	}
	if m.GetType() == raftpb.MsgPreVote {
		if err := r.forgetLeader(m); err != nil {
			return err
		}
	}
	if !r.earlyElection.shouldPassMessageToRaft(r, m) {
		return nil
	}
	if r.storage.detectLostEntries(m) {
		return r.Err()
	}
	if m.GetType() == raftpb.MsgSnap && r.pendingConfChangeCount > 0 {
		// Drop the snapshot while a membership change is being applied, because Raft would apply that older
		// change on top of the snapshot's membership. The leader will resend the snapshot.
		return nil
	}
	err := r.rawNode.Step(r.forceVoteForLastVoter(m))
	if errors.Is(err, raft.ErrProposalDropped) && m.GetType() == raftpb.MsgProp {
		r.proposalRetries.addDroppedEntries(r.Proposals, m.GetEntries())
		return nil
	}
	if errors.Is(err, raft.ErrStepPeerNotFound) {
		return nil // ignore a response from a member that has since been removed
	}
	if m.GetType() == raftpb.MsgAppResp && r.storage.stateMachine.Load().IsLearner(m.GetFrom()) {
		// Update the published status with the learner's match index now. A learner's response commits
		// nothing, so Raft produces no Ready that would trigger the update.
		r.publishStatus()
	}
	return err
}

// HandleDisconnect handles the loss of the connection to a member. Proposals that were forwarded to it while it
// was the leader may be lost.
func (r *Group) HandleDisconnect(id uint64) {
	switch s := r.rawNode.BasicStatus(); id {
	case s.Lead, r.leaderID:
		r.Proposals.markInFlightAsPossiblyLost(s.GetTerm(), r.Proposals.nextSeq)
	case r.previousLeader.id:
		r.Proposals.markInFlightAsPossiblyLost(s.GetTerm(), r.previousLeader.endProposalSeq)
	}
}

// ReportUnreachable notifies Raft that messages to a member were dropped.
func (r *Group) ReportUnreachable(id uint64) { r.rawNode.ReportUnreachable(id) }

// ReportSnapshot notifies Raft whether a snapshot reached a member.
func (r *Group) ReportSnapshot(id uint64, ok bool) {
	s := raft.SnapshotFinish
	if !ok {
		s = raft.SnapshotFailure
	}
	r.rawNode.ReportSnapshot(id, s)
}

// TransferLeader asks the leader to transfer leadership to the given member.
func (r *Group) TransferLeader(to uint64) { r.rawNode.TransferLeader(to) }

// Campaign starts an election without waiting for the election timeout.
func (r *Group) Campaign() error { return r.rawNode.Campaign() }

// Ready proposes the queued commands, and returns the next batch of WAL appends, committed entries and
// messages from Raft. It returns false if there is nothing to do.
func (r *Group) Ready() (ReadyBatch, bool) {
	firstSeq := r.Proposals.nextSeq
	r.submitQueuedRequests()
	if !r.rawNode.HasReady() {
		ahead := r.nextApplyBatch(nil)
		return ReadyBatch{Apply: ahead}, ahead != nil
	}
	rd := r.rawNode.Ready()
	if rd.SoftState != nil {
		r.updateSoftState(*rd.SoftState, firstSeq)
	}
	var w ReadyBatch
	var votes []*raftpb.Message
	var released *raftpb.Message
	for _, m := range rd.Messages {
		if m.GetType() == raftpb.MsgPreVote && r.diskStallDetector.isStalled() {
			continue // do not campaign while the disk is stalled
		}
		r.earlyElection.observeOutgoingMessage(r, m)
		switch {
		case m.GetTo() == raft.LocalAppendThread:
			w.Append = r.newAppendBatch(m)
			if entries := m.GetEntries(); len(entries) > 0 && r.Proposals.nextSeq != firstSeq {
				r.lastBatchIndex = entries[len(entries)-1].GetIndex()
			}
		case m.GetTo() == raft.LocalApplyThread:
			released = m
		case m.GetType() == raftpb.MsgVote:
			votes = append(votes, m)
		case m.GetType() == raftpb.MsgHeartbeat && r.peerHealth.isSilent(m.GetTo()):
			m.Reject = new(true)
			w.Messages = append(w.Messages, m)
		case m.GetType() == raftpb.MsgHeartbeatResp:
			r.addAppliedIndexToHeartbeatResp(m)
			if r.peerHealth.avoidsLeadership {
				m.Reject = new(true)
			}
			w.Messages = append(w.Messages, m)
		default:
			w.Messages = append(w.Messages, m)
		}
	}
	w.Apply = r.nextApplyBatch(released)
	r.delayVoteRequestsUntilDurable(&w, votes)
	r.delayConfChangeUntilDurable(&w)
	r.publishStatus()
	for _, rs := range rd.ReadStates {
		r.Reads.confirmRound(rs.RequestCtx, rs.Index)
	}
	r.earlyElection.campaign(r) // campaign immediately if this member has just rejected a candidate whose log is shorter than its own
	return w, true
}

// ensureWALAppend makes sure that w includes a WAL append, by adding one with the current hard state if it has
// none.
func (r *Group) ensureWALAppend(w *ReadyBatch) {
	if w.Append == nil {
		w.Append = &AppendBatch{
			termOrVoteChanged: true, WALWrite: wal.Write{GroupID: r.groupID, HardState: proto.CloneOf(r.rawNode.BasicStatus().HardState)},
		}
		r.pendingAppendCount++
	}
}

// submitQueuedRequests proposes the queued commands and membership changes, and starts a ReadIndex round.
func (r *Group) submitQueuedRequests() {
	if r.leaderID == 0 {
		return // the requests stay queued until there is a leader or they time out
	}
	r.proposalRetries.reproposeForwardedEntries(r)
	if !r.proposalRetries.isPaused() {
		r.proposeCommands()
		r.proposeNextMemberChange()
	}
	r.requestReadIndex(false)
}

func (r *Group) proposeCommands() {
	// On the leader, commands stay queued while a WAL append is pending, and are then batched into one entry.
	// This gives group commit without a timer. Proposals forwarded by other members may keep appends pending
	// indefinitely, so mayProposeWhileAppendPending ends the wait as soon as one append has completed.
	for !r.awaitsGroupCommit() && !r.proposalRetries.sentProbeThisTick {
		data, seq := r.Proposals.buildNextEntry()
		if data == nil {
			break
		}
		if r.rawNode.Propose(data) != nil {
			r.Proposals.requeueEntry(seq)
			break
		}
		if r.isLeader {
			r.mayProposeWhileAppendPending = false
			break // propose one entry at a time, so that further commands are batched while it is written to the WAL
		}
		r.proposalRetries.sentProbeThisTick = r.proposalRetries.isLeaderUnreachable
	}
}

// awaitsGroupCommit reports whether the leader keeps commands queued until a pending WAL append completes. It does
// not once its previous batch is committed, which the followers can do without its disk.
func (r *Group) awaitsGroupCommit() bool {
	if r.lastBatchIndex <= r.applyScheduler.commitIndex && !r.diskStallDetector.isHung() {
		return false
	}
	return r.pendingAppendCount != 0 && !r.mayProposeWhileAppendPending && r.isLeader
}

// requestReadIndex starts a ReadIndex round if reads are queued. If retry is true, it resends the request of
// the round in flight, if there is one.
func (r *Group) requestReadIndex(retry bool) {
	if r.leaderID == 0 || r.isReadIndexUnsafe() {
		return
	}
	if context := r.Reads.startRound(retry); context != nil {
		r.rawNode.ReadIndex(context)
	}
}

// isAwaitingFirstCommitInTerm reports whether this member is the leader but has not yet committed an entry in its term.
// Until it has, its commit index may not cover all acknowledged writes.
func (r *Group) isAwaitingFirstCommitInTerm() bool {
	s := r.rawNode.BasicStatus()
	return s.RaftState == raft.StateLeader && r.committedTerm != s.GetTerm()
}

// isReadIndexUnsafe reports whether Raft would serve a ReadIndex from a commit index that may be older than
// acknowledged writes. A leader that is the only voter does so after a restart, before the first commit of
// its term. With more voters, Raft itself delays reads until that commit.
func (r *Group) isReadIndexUnsafe() bool {
	if !r.isAwaitingFirstCommitInTerm() {
		return false
	}
	voters := 0
	r.rawNode.WithProgress(func(_ uint64, kind raft.ProgressType, _ tracker.Progress) {
		if kind == raft.ProgressTypePeer {
			voters++
		}
	})
	return voters <= 1
}

// logLeaderChange logs a leader change with the same wording as etcd, which operators search for.
func (r *Group) logLeaderChange(to uint64) {
	change := "changed leader from " + formatMemberID(r.leaderID) + " to"
	who := to
	switch {
	case r.leaderID == 0:
		change = "elected leader"
	case to == 0:
		change = "lost leader"
		who = r.leaderID
	}
	term := r.rawNode.BasicStatus().HardState.GetTerm()
	r.logger.Info(fmt.Sprintf("raft.node: %s %s %s at term %d", formatMemberID(r.memberID), change, formatMemberID(who), term),
		"group", r.groupID)
}

// updateSoftState records this member's Raft role and the current leader. firstSeq is the sequence number of
// the first proposal made in the current call of Ready; if the leader has changed, all proposals from
// firstSeq on were sent to the new leader.
func (r *Group) updateSoftState(s raft.SoftState, firstSeq uint64) {
	isLeader := s.RaftState == raft.StateLeader
	if isLeader && !r.isLeader {
		// A membership change from an earlier term no longer needs tracking: it was either overwritten, or will
		// be applied before the first entry of this term.
		r.lastConfChangeIndex = 0
	}
	r.isLeader = isLeader
	if s.Lead == r.leaderID {
		return
	}
	r.logLeaderChange(s.Lead)
	if r.leaderID != 0 {
		r.previousLeader = formerLeader{id: r.leaderID, endProposalSeq: firstSeq}
	}
	r.leaderID = s.Lead
	r.leaderChangeCount++
	r.proposalRetries.isLeaderUnreachable = false
	r.proposalRetries.sentProbeThisTick = false
	r.earlyElection.pendingPreVote = nil // discard the saved pre-vote request, which was meant to replace the previous leader
	r.requestReadIndex(true)
}

func (r *Group) newAppendBatch(m *raftpb.Message) *AppendBatch {
	a := &AppendBatch{messagesAfterSync: m.GetResponses(), Snapshot: m.GetSnapshot()}
	a.WALWrite = wal.Write{GroupID: r.groupID, Entries: m.GetEntries()}
	if m.Term != nil {
		a.WALWrite.HardState = &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
		a.termOrVoteChanged = m.GetTerm() != r.term || m.GetVote() != r.votedForID
		r.term = m.GetTerm()
		r.votedForID = m.GetVote()
	}
	if raft.IsEmptySnap(a.Snapshot) {
		a.Snapshot = nil
	} else {
		md := a.Snapshot.GetMetadata()
		a.WALWrite.ResetTo = &wal.Position{Index: md.GetIndex(), Term: md.GetTerm()}
	}
	for _, m := range a.messagesAfterSync {
		r.earlyElection.observeOutgoingMessage(r, m)
	}
	r.Proposals.observeAppend(a.WALWrite.Entries...)
	r.applyScheduler.observeAppend(a)
	r.diskStallDetector.observeAppend(a)
	r.trackConfChanges(a.WALWrite.Entries)
	r.pendingAppendCount++
	return a
}

// AppendDone notifies Raft that an AppendBatch is durable, and returns the messages to peers that were
// waiting for it.
func (r *Group) AppendDone(a *AppendBatch) ([]*raftpb.Message, error) {
	r.pendingAppendCount--
	entriesAppended := r.mayProposeWhileAppendPending || len(a.WALWrite.Entries) > 0
	r.mayProposeWhileAppendPending = r.pendingAppendCount > 0 && entriesAppended
	r.diskStallDetector.stalledTicks = 0
	r.applyScheduler.observeDurable(a)
	var out []*raftpb.Message
	for _, m := range a.messagesAfterSync {
		if m.GetTo() != r.memberID {
			out = append(out, m)
			continue
		}
		// Ignore ErrStepPeerNotFound, which Raft returns if this member was the leader and has applied its
		// own removal since the append started.
		if err := r.rawNode.Step(m); err != nil && !errors.Is(err, raft.ErrStepPeerNotFound) {
			return nil, fmt.Errorf("notify Raft of a completed WAL append: %w", err)
		}
	}
	return out, nil
}

// ApplyDone notifies Raft that an ApplyBatch was applied to the state machine, and applies the batch's
// membership changes to Raft's configuration.
func (r *Group) ApplyDone(a *ApplyBatch, done ApplyResult) error {
	if a.prerequisiteAppend != nil {
		r.pendingConfChangeCount--
	}
	for _, c := range done.MemberChanges {
		cs := r.rawNode.ApplyConfChange(newRaftConfChange(c, nil))
		r.logger.Info("membership changed", "change", c.Kind.String(), "member", formatMemberID(c.Member.ID), "voters", len(cs.GetVoters()))
	}
	r.applyScheduler.observeApplied(a)
	if err := r.acknowledgeApplied(a.raftResponses); err != nil {
		return err
	}
	r.publishStatus()
	return nil
}

// Err returns an error once the WAL could not be read or has lost entries, after which the member must stop.
// The raft goroutine calls Err after every step, and after a panic, because Raft panics when it cannot read
// an entry that it needs.
func (r *Group) Err() error { return r.storage.fatalErr }

func formatMemberID(id uint64) string { return fmt.Sprintf("%x", id) }
