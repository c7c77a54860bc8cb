package sim

import (
	"slices"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
)

// pendingChange is a membership change in progress on the leader.
type pendingChange struct {
	what   state.MemberChange
	began  int64
	read   <-chan error
	waiter *raftgroup.ProposalWaiter
	// leaving is set if waiter belongs to the command that marks the member for removal.
	leaving bool
}

// changeMembers starts a random membership change on the leader.
func (w *world) changeMembers() {
	r := w.leader()
	if r == nil || r.pendingChange != nil {
		return
	}
	if what, ok := w.chooseChange(r); ok {
		w.requestChange(r, what)
	}
}

// requestChange submits a membership change to the leader.
func (w *world) requestChange(r *process, what state.MemberChange) {
	read, err := r.first.raftGroup.Reads.Add()
	if err != nil {
		w.failf("read: %v", err)
	}
	w.tracef("%d is asked to %s %d", r.m.id, what.Kind, what.Member.ID)
	r.pendingChange = &pendingChange{what: what, began: w.now, read: read}
	r.first.wake(raftLoop)
}

func (w *world) chooseChange(r *process) (state.MemberChange, bool) {
	conf := r.first.machine().ConfState()
	fresh := memberWithID(uint64(len(w.members)) + 1)
	for _, m := range w.members {
		if m.lost && (slices.Contains(conf.Voters, m.id) || slices.Contains(conf.Learners, m.id)) {
			return state.MemberChange{Kind: state.RemoveMember, Member: state.Member{ID: m.id}}, true
		}
	}
	switch n := w.rng.IntN(10); {
	case len(conf.Learners) > 0 && n < 6:
		return state.MemberChange{Kind: state.PromoteLearner, Member: state.Member{ID: conf.Learners[0]}}, true
	case len(conf.Voters)+len(conf.Learners) < 5 && len(w.members) < 12 && n < 7:
		kind := state.AddLearner
		if w.chance(0.3) {
			kind = state.AddVoter
		}
		return state.MemberChange{Kind: kind, Member: fresh}, true
	case len(conf.Voters) > 1 && !slices.ContainsFunc(w.members, func(m *member) bool { return m.awaitsAdmission }):
		all := append(conf.Voters, conf.Learners...)
		id := all[w.rng.IntN(len(all))]
		if id == r.m.id {
			// A leader cannot be removed, so it transfers its leadership first.
			to := conf.Voters[w.rng.IntN(len(conf.Voters))]
			r.first.transferTo(to)
			return state.MemberChange{}, false
		}
		return state.MemberChange{Kind: state.RemoveMember, Member: state.Member{ID: id}}, true
	}
	return state.MemberChange{}, false
}

// loseMachine permanently destroys a member's machine, if the cluster can tolerate that even after any
// membership change in progress. The next changeMembers removes the member.
func loseMachine(w *world, r *process) {
	if !w.mayLose(r) {
		return
	}
	w.tracef("%d is lost with its disk", r.m.id)
	w.stats[lostCount]++
	r.terminate()
	r.m.stayDown, r.m.lost = true, true
}

// mayLose reports whether the cluster can tolerate the loss of a member's data.
func (w *world) mayLose(r *process) bool {
	lost := slices.ContainsFunc(w.members, func(m *member) bool { return (m.lost || m.awaitsAdmission) && w.isMember(m.id) })
	return !lost && w.isMember(r.m.id) && w.toleratesLossOf(r.m.id)
}

// toleratesLossOf reports whether every group keeps a quorum and its data without a member, even after all
// removals in progress and one more.
func (w *world) toleratesLossOf(id uint64) bool {
	for _, t := range w.oracle.groups {
		voters := 0
		for _, v := range t.conf.Voters {
			if !slices.Contains(w.oracle.leaving, v) {
				voters++
			}
		}
		if voters < 4 && (voters < 2 || !slices.Contains(t.conf.Learners, id)) {
			return false
		}
		if slices.Contains(t.conf.Voters, id) && !w.everyQuorumHasLog(t, id) {
			return false
		}
	}
	return true
}

// everyQuorumHasLog reports whether every quorum of a group still has all entries if one member loses its
// disk. Entries from before the last change of voters may exist only on a quorum of the old voters.
func (w *world) everyQuorumHasLog(t *groupOracle, without uint64) bool {
	voters, have := len(t.conf.Voters), 0
	for _, v := range t.conf.Voters {
		if m := w.member(v); v != without && m != nil && m.durableOf(t.id).appliedIndex >= t.votersSince {
			have++
		}
	}
	quorum := voters/2 + 1
	return have > voters-quorum
}

// electNewMember ends the fault phase with a fixed scenario: while one member is down, a new member joins and
// becomes the leader. The member that was down does not know the new leader.
func (w *world) electNewMember() {
	r := w.leader()
	if r == nil || len(r.first.machine().ConfState().Voters) < 3 {
		return
	}
	away := w.randomProcess()
	if away == r || !w.isMember(away.m.id) {
		return
	}
	w.tracef("%d is away while another member comes, and leads", away.m.id)
	away.m.downUntil = w.now + 60*second
	away.crash(false)
	w.healPartitions()
	newest := uint64(len(w.members)) + 1
	w.runUntil(w.now+15*second, func() bool {
		l := w.leader()
		switch {
		case l == nil || l.m.id == newest:
		case w.member(newest) == nil && l.pendingChange == nil:
			w.requestChange(l, state.MemberChange{Kind: state.AddVoter, Member: memberWithID(newest)})
		case slices.Contains(l.first.machine().ConfState().Voters, newest) && w.chance(0.01):
			l.first.transferTo(newest)
		}
		return l != nil && l.m.id == newest
	})
}

// replaceLost removes lost members after the load has stopped.
func (w *world) replaceLost() {
	for _, m := range w.members {
		if m.lost && w.isMember(m.id) {
			w.changeMembers()
			return
		}
	}
}

// advanceChange advances the pending membership change. It stands in for the driver's handling of membership
// requests.
func (r *process) advanceChange() {
	c := r.pendingChange
	switch {
	case c == nil:
	case r.w.now-c.began > requestTimeout:
		r.pendingChange = nil
		if c.waiter != nil {
			r.first.raftGroup.Proposals.Abandon(c.waiter)
		}
	case c.leaving && r.first.machine().IsMemberRemoved(c.what.Member.ID):
		r.pendingChange = nil
		r.w.stats[changesCount]++
	case c.waiter == nil:
		select {
		case <-c.read:
			r.proposeChange(c)
		default: // not yet
		}
	default:
		select {
		case reply := <-c.waiter.Done():
			if c.leaving && reply.Err == nil && reply.CommandResult.Err == nil {
				return
			}
			r.pendingChange = nil
			r.w.tracef("%d: %s %d: %v, %v", r.m.id, c.what.Kind, c.what.Member.ID, reply.MemberChangeResult, reply.Err)
			if reply.MemberChangeResult.Applied {
				r.w.stats[changesCount]++
			}
		default: // not yet
		}
	}
}

// caughtUpInOtherGroups reports whether a learner has caught up in all groups except the first.
func (w *world) caughtUpInOtherGroups(id uint64) bool {
	for _, t := range w.oracle.groups[1:] {
		g := w.leaderOf(t.id)
		if g == nil {
			return false
		}
		if s := g.raftGroup.Status(); s.MatchIndexByMember[id]*100 < s.MatchIndexByMember[s.ID]*90 {
			return false
		}
	}
	return true
}

func (r *process) proposeChange(c *pendingChange) {
	w, id := r.w, c.what.Member.ID
	s := r.first.raftGroup.Status()
	match := s.MatchIndexByMember[id]
	late := c.what.Kind == state.PromoteLearner && match*100 < s.MatchIndexByMember[s.ID]*90
	late = late || c.what.Kind == state.PromoteLearner && !w.caughtUpInOtherGroups(id)
	if r.first.machine().CheckMemberChange(c.what) != nil || late || !s.IsLeader() {
		r.pendingChange = nil
		return
	}
	var err error
	if c.what.Kind == state.RemoveMember && len(r.groups) > 1 && w.bug != bugRemovalOrder {
		c.leaving = true // The groups then remove the member; see package driver.
		c.waiter, err = r.first.raftGroup.Proposals.Add(state.NewMemberLeaveCommand(id))
	} else {
		c.waiter, err = r.first.raftGroup.Proposals.AddMemberChange(c.what)
	}
	if err != nil {
		w.failf("propose: %v", err)
	}
	if (c.what.Kind == state.AddLearner || c.what.Kind == state.AddVoter) && w.member(id) == nil {
		m := w.newMember(id, nil)
		m.contacts = map[uint64][]string{}
		for _, other := range r.first.machine().Members() {
			m.contacts[other.ID] = other.PeerURLs
		}
		w.after(w.jitter(500*millisecond), m.start)
	}
	r.first.wake(raftLoop)
}
