package sim

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"metastore.io/metastore/server/raft/driver/admission"
)

// This file simulates the admission of an initial member that starts with an empty disk, and its peers'
// responses. In production, package node does the same, and package admission decides.

const (
	// admissionRetryInterval is the delay before a peer is queried or dialed again.
	askInterval = 50 * millisecond
	// soleMemberWait is how long a member that bootstraps a cluster alone waits for peers to connect.
	callTimeout = 150 * millisecond
	// admissionTimeout is the timeout of one admission query.
	answerTimeout = 3 * second
)

// admissionCheck queries the peers of a member for what they know about that member.
type inquiry struct {
	r       *process
	decides *admission.Decider
	// inFlight has every member known so far, and whether a query to it is in flight.
	asking map[uint64]bool
	over   bool
}

// admissionResponse is a peer's response to an admission query.
type aboutNewcomer struct {
	admission.Response
	members []uint64
}

// startAdmission lets the process participate as soon as that is safe, or terminates it if it has lost its
// data.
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

// admit marks the data directory as initialized, and then lets the process participate.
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

// stopAfterDataLoss permanently stops a process that has lost its data. The member has to be replaced.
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

// poll periodically queries every peer that has no query in flight.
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

// query queries one peer.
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

// answerAdmission responds to an admission query with what this process knows about the sender.
func (r *process) answerNewcomer(about uint64, reply func(*aboutNewcomer)) {
	if r.first.machine().ClusterID() == 0 {
		reply(nil) // This member is still joining, and knows no peers yet.
		return
	}
	var a aboutNewcomer
	r.ask(newcomerLane, fmt.Sprintf("answer %d, whose disk is empty", about), func(ctx context.Context) error {
		a.Response = r.first.host.AdmissionResponse(ctx)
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

// handleResponse processes a peer's response, which is nil if the query failed.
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

// connect periodically dials each member whose URL the process knows, until the connection is established.
func (r *process) connect() {
	w := r.w
	for _, m := range w.members {
		to := m.process
		if to == nil || to == r || w.net.met[meeting{r, to}] || !r.reaches(m.id) || !w.connected(r.m.id, m.id) || !w.connected(m.id, r.m.id) {
			continue
		}
		w.after(w.travelTime(), func() {
			if r.m.process == r && w.connected(r.m.id, to.m.id) && !to.first.host.RejectsAsRemoved(r.m.id) {
				to.run(func() { w.meet(r, to) })
			}
		})
	}
	r.after(askInterval, r.connect)
}

// recordCaller records that another member has connected. A member that has just bootstrapped a cluster alone
// knows all other members, because none can join without it. An unknown caller therefore proves that the
// member has lost its data.
func (r *process) noteCaller(id uint64) {
	r.callers[id] = true
	m := r.first.machine()
	if _, known := m.Member(id); known || !r.newcomer || len(m.Members()) > 1 || !r.w.isMember(id) || r.w.planted == plantForgetfulFirst {
		return // In production, a process does not connect before it is a member.
	}
	r.staysAway()
}
