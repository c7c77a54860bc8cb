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

// Limits for raft.
const (
	maxMessageBytes     = 1 << 20
	maxApplyBytes       = 16 << 20
	maxUncommittedBytes = 256 << 20
	maxInflightMessages = 256
	maxInflightBytes    = 64 << 20
	// The leader has room for the pending proposals of usualVoters members.
	usualVoters = 3
)

// Config configures a replica.
type Config struct {
	ID, ClusterID uint64
	// Log is the log of the group.
	Log *wal.Group
	// Machine points to the current state machine. Installing a snapshot replaces it.
	Machine *atomic.Pointer[state.Machine]
	// Incarnation is a number that this member has never used before.
	Incarnation                   uint64
	ElectionTicks, HeartbeatTicks int
	PreVote                       bool
	// MaxPendingBytes bounds the proposals without a result; 0 is the default.
	MaxPendingBytes int
	Logger          *slog.Logger
}

// Replica is the half of a group that belongs to the raft goroutine.
type Replica struct {
	Proposals *Proposals
	Reads     *Reads

	id      uint64
	group   wal.GroupID
	node    *raft.RawNode
	storage *storage
	logger  *slog.Logger

	// appends counts the Appends that are under way. hang notices when they make no progress.
	appends int
	// changing counts the Applies under way that change the members.
	changing int
	// mayPropose is set on a leader when an append with entries ends while another one is under
	// way. It is cleared when the leader proposes commands.
	mayPropose bool
	hang       hang
	applyHang  applyHang
	// committedTerm is the highest term of a committed entry seen.
	committedTerm uint64
	// appliedTerm is the term of the last applied entry, and lastChange the index of the last
	// membership change in the log.
	appliedTerm, lastChange uint64
	// newChange is the sequence number of the membership change that was proposed for the next
	// append; 0: there is none.
	newChange uint64
	// leader is 0 while none is known, and lastLeader is the one before.
	leader        uint64
	lastLeader    pastLeader
	leaderChanges uint64
	isLeader      bool
	// leadsAlone says that this member is the leader and the only voter.
	leadsAlone bool
	clusterID  uint64
	// term and vote are from the last append that had them.
	term, vote uint64
	// returned holds proposals that raft has refused, and proposals that could not be sent.
	returned      returned
	earlyElection earlyElection
	status        atomic.Pointer[Status]
}

// New starts raft with a log and a state machine that Recover has made consistent.
func New(c Config) (*Replica, error) {
	m := c.Machine.Load()
	applied, _ := m.Applied()
	hard := c.Log.HardState()
	if hard == nil {
		hard = &raftpb.HardState{}
	}
	term, vote, commit := hard.GetTerm(), hard.GetVote(), max(hard.GetCommit(), applied)
	if commit > c.Log.LastIndex() {
		return nil, fmt.Errorf("%w: index %d was committed, but the log ends at %d", ErrLogBroken, commit, c.Log.LastIndex())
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
		MaxUncommittedEntriesSize: uint64(min(maxUncommittedBytes, usualVoters*pending)),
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
		hang:          hang{electionTicks: c.ElectionTicks},
		applyHang:     applyHang{electionTicks: c.ElectionTicks, others: map[uint64]uint64{}},
		returned:      returned{electionTicks: c.ElectionTicks},
		earlyElection: earlyElection{preVote: c.PreVote, maxTicks: 3 * c.ElectionTicks},
	}
	r.publishStatus()
	return r, nil
}

// Tick advances raft's clock by one tick.
func (r *Replica) Tick() {
	r.node.Tick()
	r.earlyElection.tick(r)
	if r.leader != 0 {
		r.Proposals.tick()
	}
	r.hang.tick(r)
	r.applyHang.tick(r)
	r.returned.tick(r.Proposals)
	if r.Reads.tick() {
		r.readIndex(true)
	}
}

// Step takes a message of a peer.
func (r *Replica) Step(m *raftpb.Message) error {
	if m.GetType() == raftpb.MsgReadIndex && r.readsTooEarly() {
		return nil // the other member asks again
	}
	if m.GetType() == raftpb.MsgTimeoutNow && r.hang.is() {
		return nil // this member could not even store its own vote
	}
	if m.GetType() == raftpb.MsgHeartbeatResp && r.isLeader {
		r.applyHang.others[m.GetFrom()] = m.GetIndex()
	}
	if m.GetType() == raftpb.MsgPreVote {
		if err := r.forgetLeader(m); err != nil {
			return err
		}
	}
	if !r.earlyElection.admits(r, m) {
		return nil
	}
	if r.storage.lacks(m) {
		return r.Err()
	}
	if m.GetType() == raftpb.MsgSnap && r.changing > 0 {
		return nil // raft would make the old changes to the new members; the leader sends it again
	}
	err := r.node.Step(r.favorOnlyVoter(m))
	if errors.Is(err, raft.ErrProposalDropped) && m.GetType() == raftpb.MsgProp {
		r.returned.refused(r.Proposals, m.GetEntries())
		return nil
	}
	if errors.Is(err, raft.ErrStepPeerNotFound) {
		return nil // a response of a member that was removed meanwhile
	}
	if m.GetType() == raftpb.MsgAppResp && r.storage.machine.Load().IsLearner(m.GetFrom()) {
		r.publishStatus() // a learner's response commits nothing, so no Ready would publish its progress
	}
	return err
}

// Disconnected notes that the connection to a member has ended. Proposals that were sent to it
// while it led may be lost.
func (r *Replica) Disconnected(id uint64) {
	switch s := r.node.BasicStatus(); id {
	case s.Lead, r.leader:
		r.Proposals.disconnected(s.GetTerm(), r.Proposals.nextSeq)
	case r.lastLeader.id:
		r.Proposals.disconnected(s.GetTerm(), r.lastLeader.endSeq)
	}
}

// ReportUnreachable tells raft that messages to a member were lost.
func (r *Replica) ReportUnreachable(id uint64) { r.node.ReportUnreachable(id) }

// ReportSnapshot tells raft whether a snapshot reached its member.
func (r *Replica) ReportSnapshot(id uint64, ok bool) {
	s := raft.SnapshotFinish
	if !ok {
		s = raft.SnapshotFailure
	}
	r.node.ReportSnapshot(id, s)
}

// TransferLeader asks the leader, through raft, to hand over to a member.
func (r *Replica) TransferLeader(to uint64) { r.node.TransferLeader(to) }

// Campaign begins an election at once, without waiting for the election timeout.
func (r *Replica) Campaign() error { return r.node.Campaign() }

// Ready proposes waiting commands and returns raft's next work, or false if there is
// none.
func (r *Replica) Ready() (Work, bool) {
	firstSeq := r.Proposals.nextSeq
	r.proposeWaiting()
	if !r.node.HasReady() {
		return Work{}, false
	}
	rd := r.node.Ready()
	if rd.SoftState != nil {
		r.softState(*rd.SoftState, firstSeq)
	}
	var w Work
	var votes []*raftpb.Message
	for _, m := range rd.Messages {
		if m.GetType() == raftpb.MsgPreVote && r.hang.is() {
			continue // nobody should elect a member that can't write
		}
		r.earlyElection.sends(r, m)
		switch {
		case m.GetTo() == raft.LocalAppendThread:
			w.Append = r.appendWork(m)
		case m.GetTo() == raft.LocalApplyThread:
			w.Apply = r.applyWork(m)
		case m.GetType() == raftpb.MsgVote:
			votes = append(votes, m)
		case m.GetType() == raftpb.MsgHeartbeatResp:
			r.tellApplied(m)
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
	r.earlyElection.campaign(r) // raft may have refused another candidate
	return w, true
}

// ensureAppend adds an append of the current hard state to work without an append.
func (r *Replica) ensureAppend(w *Work) {
	if w.Append == nil {
		w.Append = &Append{newVote: true, Write: wal.Write{Group: r.group, HardState: proto.CloneOf(r.node.BasicStatus().HardState)}}
		r.appends++
	}
}

// proposeWaiting proposes waiting commands and membership changes, and starts a round of
// reads.
func (r *Replica) proposeWaiting() {
	if r.leader == 0 {
		return // they wait for a leader, or until they time out
	}
	r.returned.propose(r)
	if !r.returned.paused() {
		r.proposeCommands()
		r.proposeChanges()
	}
	r.readIndex(false)
}

func (r *Replica) proposeCommands() {
	// On the leader, commands wait while an append is under way, and then share the next
	// entry. This is a group commit without timers. Entries of other members may keep appends
	// under way all the time, so the commands wait only until one append ends (mayPropose).
	for (r.appends == 0 || r.mayPropose || !r.isLeader) && !r.returned.probed {
		data, seq := r.Proposals.takeEntry()
		if data == nil {
			break
		}
		if r.node.Propose(data) != nil {
			r.Proposals.takeBack(seq)
			break
		}
		if r.isLeader {
			r.mayPropose = false
			break // commands for the next entry gather while this one is synced
		}
		r.returned.probed = r.returned.blocked
	}
}

// readIndex starts a round of reads if reads wait. again: repeat one that is under way.
func (r *Replica) readIndex(again bool) {
	if r.leader == 0 || r.readsTooEarly() {
		return
	}
	if context := r.Reads.start(again); context != nil {
		r.node.ReadIndex(context)
	}
}

// leadsUnproven tells whether this member leads but has not committed an entry of its
// own term yet. Until then its commit index may not cover all acknowledged writes.
func (r *Replica) leadsUnproven() bool {
	s := r.node.BasicStatus()
	return s.RaftState == raft.StateLeader && r.committedTerm != s.GetTerm()
}

// readsTooEarly tells whether raft would answer a read from a commit index that may be older
// than acknowledged writes. A leader that is the only voter does so after a restart, before the
// first commit of its term. With more voters, raft makes reads wait for that commit.
func (r *Replica) readsTooEarly() bool {
	if !r.leadsUnproven() {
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

// logLeader tells of a change of the leader in the words of etcd's log, which people search for.
func (r *Replica) logLeader(to uint64) {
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

// softState notes raft's role and leader. The entries from firstSeq on were proposed in this turn,
// and so they went to that leader.
func (r *Replica) softState(s raft.SoftState, firstSeq uint64) {
	leads := s.RaftState == raft.StateLeader
	if leads && !r.isLeader {
		r.lastChange = 0 // gone from the log, or applied with the first entry of this term
	}
	r.isLeader = leads
	if s.Lead == r.leader {
		return
	}
	r.logLeader(s.Lead)
	if r.leader != 0 {
		r.lastLeader = pastLeader{id: r.leader, endSeq: firstSeq}
	}
	r.leader = s.Lead
	r.leaderChanges++
	r.returned.blocked, r.returned.probed = false, false
	r.earlyElection.early = nil // it asked for the place of the last leader
	r.readIndex(true)
}

func (r *Replica) appendWork(m *raftpb.Message) *Append {
	a := &Append{responses: m.GetResponses(), Snapshot: m.GetSnapshot()}
	a.Write = wal.Write{Group: r.group, Entries: m.GetEntries()}
	if m.Term != nil {
		a.Write.HardState = &raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
		a.newVote = m.GetTerm() != r.term || m.GetVote() != r.vote
		r.term, r.vote = m.GetTerm(), m.GetVote()
	}
	if raft.IsEmptySnap(a.Snapshot) {
		a.Snapshot = nil
	} else {
		md := a.Snapshot.GetMetadata()
		a.Write.Reset = &wal.Position{Index: md.GetIndex(), Term: md.GetTerm()}
	}
	for _, m := range a.responses {
		r.earlyElection.sends(r, m)
	}
	r.Proposals.appended(a.Write.Entries...)
	r.noteChanges(a.Write.Entries)
	r.appends++
	return a
}

func (r *Replica) applyWork(m *raftpb.Message) *Apply {
	entries := m.GetEntries()
	r.committedTerm = max(r.committedTerm, entries[len(entries)-1].GetTerm())
	return &Apply{Entries: entries, response: m.GetResponses()[0]}
}

// AppendDone notes that an Append is durable, and returns the messages to peers that
// waited for it.
func (r *Replica) AppendDone(a *Append) ([]*raftpb.Message, error) {
	r.appends--
	r.mayPropose = r.appends > 0 && (r.mayPropose || len(a.Write.Entries) > 0)
	r.hang.ticks = 0
	var out []*raftpb.Message
	for _, m := range a.responses {
		if m.GetTo() != r.id {
			out = append(out, m)
			continue
		}
		// A leader that applied its own removal meanwhile is no peer any more.
		if err := r.node.Step(m); err != nil && !errors.Is(err, raft.ErrStepPeerNotFound) {
			return nil, fmt.Errorf("tell raft that an append is durable: %w", err)
		}
	}
	return out, nil
}

// ApplyDone notes that an Apply is applied and published, and which members it changed.
func (r *Replica) ApplyDone(a *Apply, done Applied) error {
	if a.after != nil {
		r.changing--
	}
	for _, c := range done.Changes {
		cs := r.node.ApplyConfChange(confChange(c, nil))
		r.logger.Info("membership changed", "change", c.Kind.String(), "member", idString(c.Member.ID), "voters", len(cs.GetVoters()))
	}
	if err := r.node.Step(a.response); err != nil {
		return fmt.Errorf("tell raft that entries are applied: %w", err)
	}
	r.appliedTerm = a.Entries[len(a.Entries)-1].GetTerm()
	r.publishStatus()
	return nil
}

// Err returns an error once the log could not be read, or lacks entries. The member then has
// to stop. The raft goroutine calls Err after each turn, and after a panic: raft panics if it
// cannot go on without an entry.
func (r *Replica) Err() error { return r.storage.failed }

// Status is the newest published status. Any goroutine may call it.
func (r *Replica) Status() Status { return *r.status.Load() }

// publishStatus refreshes what Status returns.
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
	// Entries that this member has applied, and all others have, need no memory.
	for _, match := range s.Progress {
		applied = min(applied, match)
	}
	r.storage.log.Uncache(applied)
	// Count the voters that raft knows, since they decide what is committed.
	r.leadsAlone = voters == 1
	r.Reads.setLeadsAlone(r.leadsAlone && s.IsLeader() && !r.leadsUnproven() && bs.RaftState == raft.StateLeader, bs.GetCommit())
}

func idString(id uint64) string { return fmt.Sprintf("%x", id) }
