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
	admissionRetryInterval = 50 * millisecond
	// soleMemberWait is how long a member that bootstraps a cluster alone waits for peers to connect.
	soleMemberWait = 150 * millisecond
	// admissionTimeout is the timeout of one admission query.
	admissionTimeout = 3 * second
)

// admissionCheck queries the peers of a member for what they know about that member.
type admissionCheck struct {
	r       *process
	decider *admission.Decider
	// inFlight has every member known so far, and whether a query to it is in flight.
	inFlight map[uint64]bool
	decided  bool
}

// admissionResponse is a peer's response to an admission query.
type admissionResponse struct {
	admission.Response
	members []uint64
}

// startAdmission lets the process participate as soon as that is safe, or terminates it if it has lost its
// data.
func (r *process) startAdmission() {
	first := r.m.initialCluster
	if len(first) == 1 {
		wait := soleMemberWait
		if r.w.bug == bugSoleMemberNoWait {
			wait = 0
		}
		r.after(wait, func() { r.admit(0) })
		return
	}
	q := &admissionCheck{r: r, decider: admission.NewDecider(len(first)), inFlight: map[uint64]bool{}}
	for _, m := range first {
		q.addPeer(m.ID)
	}
	q.poll()
}

// admit marks the data directory as initialized, and then lets the process participate.
func (r *process) admit(term uint64) {
	r.spawn(func() {
		if err := r.writeMarker(true); err != nil {
			r.fail(err)
			return
		}
		r.w.tracef("%d takes part, and does not vote up to term %d", r.m.id, term)
		r.m.awaitsAdmission, r.m.noVoteTerm = false, term
		r.first.driver.Admit(term)
	})
}

// stopAfterDataLoss permanently stops a process that has lost its data. The member has to be replaced.
func (r *process) stopAfterDataLoss() {
	r.w.tracef("%d has lost its data, and stays away", r.m.id)
	r.terminate()
	r.m.awaitsAdmission, r.m.stayDown, r.m.lost = false, true, true
}

func (q *admissionCheck) addPeer(id uint64) {
	if _, known := q.inFlight[id]; !known {
		q.inFlight[id] = false
	}
}

// poll periodically queries every peer that has no query in flight.
func (q *admissionCheck) poll() {
	if q.decided {
		return
	}
	for id := range q.r.callers {
		q.addPeer(id)
	}
	for _, id := range slices.Sorted(maps.Keys(q.inFlight)) {
		if id != q.r.m.id && !q.inFlight[id] && !q.decided {
			q.inFlight[id] = true
			q.query(id)
		}
	}
	q.r.after(admissionRetryInterval, q.poll)
}

// query queries one peer.
func (q *admissionCheck) query(id uint64) {
	r, w := q.r, q.r.w
	ended := false
	end := func(a *admissionResponse) {
		if !ended {
			ended = true
			q.handleResponse(id, a)
		}
	}
	r.after(admissionTimeout, func() { end(nil) })
	reply := func(a *admissionResponse) {
		if w.dropsMessage(id, r.m.id) {
			a = nil
		}
		r.after(w.messageLatency(), func() { end(a) })
	}
	peer := w.member(id)
	switch {
	case w.isSilent(r.m.id, id) || peer != nil && peer.pausedUntil > w.now:
		if w.bug == bugSilentPeerIsEmpty {
			end(&admissionResponse{Response: admission.Response{HasEmptyLog: true}})
			return
		}
	case w.dropsMessage(r.m.id, id):
		reply(nil)
		return
	}
	w.after(w.messageLatency(), func() {
		switch {
		case w.isSilent(r.m.id, id):
		case peer == nil || peer.process == nil || !w.connected(r.m.id, id):
			reply(nil)
		default:
			p := peer.process
			p.run(func() { p.answerAdmission(r.m.id, reply) })
		}
	})
}

// answerAdmission responds to an admission query with what this process knows about the sender.
func (r *process) answerAdmission(about uint64, reply func(*admissionResponse)) {
	if r.first.machine().ClusterID() == 0 {
		reply(nil) // This member is still joining, and knows no peers yet.
		return
	}
	var a admissionResponse
	r.requestInLane(admissionLane, fmt.Sprintf("answer %d, whose disk is empty", about), func(ctx context.Context) error {
		a.Response = r.first.driver.AdmissionResponse(ctx)
		return ctx.Err()
	}, func(err error) {
		if err != nil || r.m.process != r {
			reply(nil)
			return
		}
		a.RequesterWasRemoved = true
		for _, m := range r.first.machine().Members() {
			a.members = append(a.members, m.ID)
			if !m.Learner {
				a.VoterCount++
			}
			if m.ID == about {
				a.RequesterWasRemoved, a.RequesterHasStarted = false, m.Name != "" || r.callers[about]
			}
		}
		reply(&a)
	})
}

// handleResponse processes a peer's response, which is nil if the query failed.
func (q *admissionCheck) handleResponse(id uint64, a *admissionResponse) {
	q.inFlight[id] = false
	if q.decided {
		return
	}
	if a == nil {
		q.decider.RecordFailure(id)
	} else {
		for _, m := range a.members {
			q.addPeer(m)
		}
		q.decider.RecordResponse(id, a.Response)
		q.r.w.tracef("%d has an empty disk, and %d answers %+v", q.r.m.id, id, a.Response)
	}
	does := q.decider.Decide()
	if does == admission.Undecided {
		return
	}
	q.decided = true
	switch does {
	case admission.Admitted:
		q.r.admit(q.decider.HighestKnownTerm())
	case admission.RejectedDataLost:
		q.r.stopAfterDataLoss()
	case admission.RejectedRemoved:
		q.r.removedByPeers()
	}
}

// connect periodically dials each member whose URL the process knows, until the connection is established.
func (r *process) connect() {
	w := r.w
	for _, m := range w.members {
		to := m.process
		if to == nil || to == r || w.net.established[connection{r, to}] || !r.knowsAddress(m.id) ||
			!w.connected(r.m.id, m.id) || !w.connected(m.id, r.m.id) {
			continue
		}
		w.after(w.messageLatency(), func() {
			if r.m.process == r && w.connected(r.m.id, to.m.id) && !to.first.driver.ShouldRejectRemovedMember(r.m.id) {
				to.run(func() { w.establish(r, to) })
			}
		})
	}
	r.after(admissionRetryInterval, r.connect)
}

// recordCaller records that another member has connected. A member that has just bootstrapped a cluster alone
// knows all other members, because none can join without it. An unknown caller therefore proves that the
// member has lost its data.
func (r *process) recordCaller(id uint64) {
	r.callers[id] = true
	m := r.first.machine()
	if _, known := m.Member(id); known || !r.needsAdmission || len(m.Members()) > 1 || !r.w.isMember(id) || r.w.bug == bugSoleMemberNoWait {
		return // In production, a process does not connect before it is a member.
	}
	r.stopAfterDataLoss()
}
