package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"metastore.io/metastore/server/raft/driver/admission"
)

// This file has what a member of a new cluster does on an empty disk before it takes part, and
// how others answer it. Node does the same in production, and package host decides.

const (
	// askInterval is the pause before a member is asked or called again.
	askInterval = 50 * millisecond
	// callTimeout is how long a member that begins a cluster alone waits for calls.
	callTimeout = 150 * millisecond
	// answerTimeout is after how long a member gives up a question.
	answerTimeout = 3 * second
)

// inquiry asks the other members about the one that asks.
type inquiry struct {
	r       *process
	decides *admission.Decider
	// asking has all members that this one has heard of, and whether they are being asked.
	asking map[uint64]bool
	over   bool
}

// aboutNewcomer is the answer of another member.
type aboutNewcomer struct {
	admission.Response
	members []uint64
}

// admitSelf has the process take part as soon as that is safe, or ends it if its data is lost.
func (r *process) admitSelf() {
	first := r.m.first
	if len(first) == 1 {
		wait := callTimeout
		if r.w.planted == plantForgetfulFirst {
			wait = 0
		}
		r.after(wait, func() { r.admit(0) })
		return
	}
	q := &inquiry{r: r, decides: admission.NewDecider(len(first)), asking: map[uint64]bool{}}
	for _, m := range first {
		q.hearOf(m.ID)
	}
	q.ask()
}

// admit notes that the next start is not the first one, and then takes part.
func (r *process) admit(term uint64) {
	r.spawn(func() {
		if err := r.writeMarker(true); err != nil {
			r.fail(err)
			return
		}
		r.w.tracef("%d takes part, and does not vote up to term %d", r.m.id, term)
		r.m.awaitsPeers, r.m.noVoteTerm = false, term
		r.first.host.Admit(term)
	})
}

// staysAway ends a process for good, since its data are lost. The member has to be replaced.
func (r *process) staysAway() {
	r.w.tracef("%d has lost its data, and stays away", r.m.id)
	r.end()
	r.m.awaitsPeers, r.m.gone, r.m.lost = false, true, true
}

func (q *inquiry) hearOf(id uint64) {
	if _, known := q.asking[id]; !known {
		q.asking[id] = false
	}
}

// ask asks everybody who is not being asked, again and again.
func (q *inquiry) ask() {
	if q.over {
		return
	}
	for id := range q.r.callers {
		q.hearOf(id)
	}
	for _, id := range slices.Sorted(maps.Keys(q.asking)) {
		if id != q.r.m.id && !q.asking[id] && !q.over {
			q.asking[id] = true
			q.question(id)
		}
	}
	q.r.after(askInterval, q.ask)
}

// question asks one member.
func (q *inquiry) question(id uint64) {
	r, w := q.r, q.r.w
	ended := false
	end := func(a *aboutNewcomer) {
		if !ended {
			ended = true
			q.take(id, a)
		}
	}
	r.after(answerTimeout, func() { end(nil) })
	reply := func(a *aboutNewcomer) {
		if w.lost(id, r.m.id) {
			a = nil
		}
		r.after(w.travelTime(), func() { end(a) })
	}
	peer := w.member(id)
	switch {
	case w.isSilent(r.m.id, id) || peer != nil && peer.pausedUntil > w.now:
		if w.planted == plantForgetful {
			end(&aboutNewcomer{Response: admission.Response{Empty: true}})
			return
		}
	case w.lost(r.m.id, id):
		reply(nil)
		return
	}
	w.after(w.travelTime(), func() {
		switch {
		case w.isSilent(r.m.id, id):
		case peer == nil || peer.process == nil || !w.connected(r.m.id, id):
			reply(nil)
		default:
			p := peer.process
			p.run(func() { p.answerNewcomer(r.m.id, reply) })
		}
	})
}

// answerNewcomer tells another process what this one knows of it.
func (r *process) answerNewcomer(about uint64, reply func(*aboutNewcomer)) {
	if r.first.machine().ClusterID() == 0 {
		reply(nil) // it is joining itself, and knows nobody yet
		return
	}
	var a aboutNewcomer
	r.ask(newcomerLane, fmt.Sprintf("answer %d, whose disk is empty", about), func(ctx context.Context) error {
		a.Response = r.first.host.AnswerNewcomer(ctx)
		return ctx.Err()
	}, func(err error) {
		if err != nil || r.m.process != r {
			reply(nil)
			return
		}
		a.Removed = true
		for _, m := range r.first.machine().Members() {
			a.members = append(a.members, m.ID)
			if !m.Learner {
				a.Voters++
			}
			if m.ID == about {
				a.Removed, a.Started = false, m.Name != "" || r.callers[about]
			}
		}
		reply(&a)
	})
}

// take uses an answer; nil: there is none.
func (q *inquiry) take(id uint64, a *aboutNewcomer) {
	q.asking[id] = false
	if q.over || a == nil {
		return
	}
	for _, m := range a.members {
		q.hearOf(m)
	}
	q.decides.Record(id, a.Response)
	does := q.decides.Decide()
	q.r.w.tracef("%d has an empty disk, and %d answers %+v: %d", q.r.m.id, id, a.Response, does)
	if does == admission.Undecided {
		return
	}
	q.over = true
	switch does {
	case admission.Admitted:
		q.r.admit(q.decides.Term())
	case admission.DataLost:
		q.r.staysAway()
	case admission.Removed:
		q.r.removedByPeers()
	}
}

// connect has the process call all members whose URL it knows, until they have heard it.
func (r *process) connect() {
	w := r.w
	for _, m := range w.members {
		to := m.process
		if to == nil || to == r || w.net.met[meeting{r, to}] || !r.reaches(m.id) || !w.connected(r.m.id, m.id) || !w.connected(m.id, r.m.id) {
			continue
		}
		w.after(w.travelTime(), func() {
			if r.m.process == r && w.connected(r.m.id, to.m.id) && !to.first.host.Refuses(r.m.id) {
				to.run(func() { w.meet(r, to) })
			}
		})
	}
	r.after(askInterval, r.connect)
}

// noteCaller notes that another member has called. A member that has just begun a cluster alone
// knows all others, because none can join without it. So if it does not know the caller, it has
// lost its data.
func (r *process) noteCaller(id uint64) {
	r.callers[id] = true
	m := r.first.machine()
	if _, known := m.Member(id); known || !r.newcomer || len(m.Members()) > 1 || !r.w.isMember(id) || r.w.planted == plantForgetfulFirst {
		return // a process that is not a member yet would not call in production
	}
	r.staysAway()
}
