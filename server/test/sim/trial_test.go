package sim

import (
	"math/rand/v2"
	"slices"

	"metastore.io/metastore/server/store/state"
)

// trial is a single long fault in an otherwise healthy cluster, while clients write, which allows stronger
// guarantees to be checked. A run may end with a trial, after all other faults.
type trial struct {
	name string
	// guaranteed is set if the server provides the guarantee that the trial checks. Otherwise the trial runs
	// only with its injected bug, or with -sim.trial.
	guaranteed bool
	bug        injectedBug
	prepare    func(p *profile)
	run        func(w *world)
}

var trials = []trial{
	{"hung leader", true, bugHungLeader, nil, hungLeader},
	{"idle leader", true, bugStalledLeader, nil, stalledLeader},
	{"slow WAL", true, bugWaitForOwnWAL, fastCluster, oneSlowWAL},
	{"closed connections", true, bugElectionOnDisconnect, nil, closedConnections},
	{"late writes", true, bugLateWrites, nil, lateWrites},
	{"returning follower", true, bugEndlessSnapshots, smallLog, returningFollower},
	{"empty member", true, bugSilentPeerIsEmpty, nil, restartEmpty},
	{"empty first member", true, bugSoleMemberNoWait, bootstrapAlone, restartFirstEmpty},
}

// chooseTrial adds a trial to a fraction of the seeds, and shortens their fault phase. It has its own random
// number generator, so that it does not affect the rest of the profile.
func (p *profile) chooseTrial(w *world) {
	rng := rand.New(rand.NewPCG(w.seed, 998))
	wanted := slices.DeleteFunc(slices.Clone(trials), func(t trial) bool { return !t.guaranteed && t.bug != w.bug })
	chosen := func(t trial) bool { return t.bug == w.bug || t.name == *flagTrial }
	if i := slices.IndexFunc(trials, chosen); i >= 0 {
		p.trial = &trials[i]
	} else if len(wanted) > 0 && rng.IntN(3) == 0 {
		p.trial = &wanted[rng.IntN(len(wanted))]
	}
	if p.trial == nil {
		return
	}
	p.duration /= 2
	p.electNewMember, p.checkWALReclaim = false, false
	if p.trial.prepare != nil {
		p.trial.prepare(p)
	}
}

// runTrial runs the trial of this seed, in a cluster that has settled.
func (w *world) runTrial() {
	if w.p.trial == nil || !w.growTo(3) {
		return
	}
	w.tracef("trial: %s", w.p.trial.name)
	w.faults = append(w.faults, w.clock()+": "+w.p.trial.name)
	w.stats[trialsCount]++
	w.p.trial.run(w)
	w.settle()
}

// growTo adds voters until the cluster has the given number, and reports whether it succeeded.
func (w *world) growTo(voters int) bool {
	enough := func() bool { return len(w.oracle.defaultKeyspace.group.conf.Voters) >= voters }
	for deadline := w.now + recoveryTimeout; !enough() && w.now < deadline; w.runUntil(w.now+w.p.tick, nil) {
		l := w.leader()
		if l == nil || l.pendingChange != nil {
			continue
		}
		if learners := l.first.machine().ConfState().Learners; len(learners) > 0 {
			w.requestChange(l, state.MemberChange{Kind: state.PromoteLearner, Member: state.Member{ID: learners[0]}})
			continue
		}
		w.requestChange(l, state.MemberChange{Kind: state.AddVoter, Member: memberWithID(w.members[len(w.members)-1].id + 1)})
	}
	if enough() {
		w.settle()
	}
	return enough()
}

// voters returns the voters of the first group.
func (w *world) voters() (all []*member) {
	for _, id := range w.oracle.defaultKeyspace.group.conf.Voters {
		all = append(all, w.member(id))
	}
	return all
}

// electionTimeout returns the election timeout of the member with the slowest clock.
func (w *world) electionTimeout() (longest int64) {
	for _, m := range w.members {
		longest = max(longest, electionTicks*m.tickInterval())
	}
	return longest
}

// writer is a client that sends sequential puts to one member.
type writer struct {
	w       *world
	to      *member
	padding string
	// timeout is how long the writer waits for a response. pause is the mean delay between two puts.
	timeout, pause int64
	ended          bool
	ops            []*op
}

func (c *writer) write() {
	w := c.w
	if c.ended {
		return
	}
	again := func(*op) { w.after(w.between(c.pause/2, c.pause*3/2), c.write) }
	if c.to.process == nil {
		again(nil)
		return
	}
	o := &op{
		keyspace: w.oracle.defaultKeyspace, kind: opPut,
		writes: []pair{{w.rng.IntN(w.p.keys), w.freshValue() + c.padding}}, timeout: c.timeout, onDone: again,
	}
	c.ops = append(c.ops, o)
	w.submit(c.to.process, o)
}

// acknowledged counts the puts that were acknowledged.
func (c *writer) acknowledged() (n int) {
	for _, o := range c.ops {
		if o.outcomeKnown {
			n++
		}
	}
	return n
}

// startWriters starts a writer for each voter. They run until the caller calls end.
func (w *world) startWriters(limit, pause int64, padding string) (writers []*writer, end func()) {
	for _, m := range w.voters() {
		c := &writer{w: w, to: m, timeout: limit, pause: pause, padding: padding}
		writers = append(writers, c)
		c.write()
	}
	return writers, func() {
		for _, c := range writers {
			c.ended = true
		}
	}
}
