package cluster

import "time"

// Next decides what to do next. It runs the stages in priority order, and the first stage that returns a step
// wins, unless that step would lose data. A stage that only waits for one member may be skipped after its
// deadline, so that one broken member does not block the steps for the others.
func Next(w World) Decision {
	w.DropForeignAnswers()
	w.postponeGrowth()
	var blocked []Blocked
	var fallback *Decision
	for _, stage := range stages {
		d := stage(&w, &blocked)
		if d != nil {
			d = w.keepData(d)
		}
		switch {
		case d == nil:
		case d.yieldsAt(w.Now):
			if fallback == nil {
				fallback = &d.Decision
			}
		default:
			d.Blocked = blocked
			return d.Decision
		}
	}
	if fallback == nil {
		fallback = act(none, -1, step(Nothing, -1), ReasonSteady,
			"the cluster is fully reconciled")
	}
	fallback.Blocked = blocked
	return *fallback
}

// stageResult is the decision of one stage. If the decision is a wait, yields determines when later stages
// may act: never, after the deadline, or always.
type verdict struct {
	Decision
	yields yield
}

type yield int

const (
	never yield = iota
	afterDeadline
	always
)

func (v *verdict) yieldsAt(now time.Time) bool {
	return v.Waiting() && (v.yields == always || v.yields == afterDeadline && v.Overdue(now))
}

type stage func(w *World, blocked *[]Blocked) *verdict

// stages lists the stages in priority order. The stages before quorum do not need any member to respond, so
// that even while the cluster is down a full volume can be expanded, a broken revision replaced, and a pod on
// a lost node removed.
var stages = []stage{
	dataAtRisk,
	blocking(keptPods),
	blocking(deletion),
	blocking(leftovers),
	blocking(volumeFinalizers),
	blocking(clusterFinalizer),
	blocking(volumeOwners),
	blocking(pause),
	blocking(namesTaken),
	blocking(restoring),
	blocking(quorumRecovery),
	blocking(ownedObjects),
	certificateProblems,
	credentialProblems,
	outsideProblems,
	blocking(statefulSet),
	volumeSizes,
	blocking(unboundClaims),
	blocking(hibernation),
	blocking(podsOnDeletedNodes),
	blocking(brokenPods),
	blocking(refusedCredentials),
	blocking(quorum),
	blocking(invalidSpec),
	foreignMembers,
	blocking(memberRecords),
	yielding(afterDeadline, otherURLs),
	blocking(corruptMembers),
	yielding(afterDeadline, noSpace),
	blocking(ordinalsWithoutMember),
	blocking(volumesWithoutMember),
	blocking(authentication),
	yielding(afterDeadline, learners),
	yielding(always, repair),
	yielding(always, deletedClaims),
	blocking(peerURLs),
	blocking(rollingUpdate),
	blocking(scale),
	storageClassChange,
	yielding(always, health),
}

// blocking returns a stage whose waits block all later stages.
func blocking(f func(*World) *Decision) stage { return yielding(never, f) }

func yielding(y yield, f func(*World) *Decision) stage {
	return func(w *World, _ *[]Blocked) *verdict {
		if d := f(w); d != nil {
			return &verdict{Decision: *d, yields: y}
		}
		return nil
	}
}

// deletion handles a cluster that is being deleted, even if it is paused or unavailable. No later stage runs
// for such a cluster.
func deletion(w *World) *Decision {
	switch {
	case w.Deleting && w.HasFinalizer:
		return lastBackup(w)
	case w.Deleting && w.Spec.DeleteVolumes:
		return act(none, -1, step(Nothing, -1), ReasonDeleting, "deleting the cluster and its volumes")
	case w.Deleting:
		return act(none, -1, step(Nothing, -1), ReasonDeleting, "deleting the cluster; its volumes are retained")
	}
	return nil
}

// pause stops reconciliation of a paused cluster. It runs after the stages that prepare for deletion, because
// they do not affect members and a paused cluster can be deleted too.
func pause(w *World) *Decision {
	if !w.Spec.Paused {
		return nil
	}
	return act(none, -1, step(Nothing, -1), ReasonPaused, "reconciliation is paused; the operator makes no changes")
}

// invalidSpec blocks membership changes while the spec is invalid, because they would require a new member
// configuration. Earlier stages still maintain the pods and volumes, and existing members keep their current
// configuration.
func invalidSpec(w *World) *Decision {
	if w.SpecError == "" {
		return nil
	}
	return w.waitSinceReported(setup, -1, 0, ReasonConfigInvalid, "%s", w.SpecError)
}

// health reports the first unhealthy member.
func health(w *World) *Decision {
	m, ok := w.firstUnhealthy(-1)
	if !ok {
		return nil
	}
	return w.waitSinceReported(heal, m.Ordinal, w.Limits.StartTimeout, ReasonMemberUnhealthy,
		"member %d %s", m.Ordinal, w.unhealthy(m))
}
