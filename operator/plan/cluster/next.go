package cluster

import "time"

// Next decides what to do next. It runs the stages in priority order, and the first stage that returns a step
// wins, unless that step would lose data. A stage that only waits for one member may be skipped after its
// deadline, so that one broken member does not block the steps for the others.
func Next(w State) Decision {
	w.DropForeignResponses()
	w.postponeExpansion()
	var blocked []Blocked
	var fallback *Decision
	for _, stage := range stages {
		d := stage(&w, &blocked)
		if d != nil {
			d = w.preventDataLoss(d)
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
		fallback = act(opNone, -1, step(Nothing, -1), ReasonSteady,
			"the cluster is fully reconciled")
	}
	fallback.Blocked = blocked
	return *fallback
}

// stageResult is the decision of one stage. If the decision is a wait, yieldPolicy determines when later
// stages may act: never, after the deadline, or always.
type stageResult struct {
	Decision
	yields yieldPolicy
}

type yieldPolicy int

const (
	yieldNever yieldPolicy = iota
	yieldAfterDeadline
	yieldAlways
)

func (v *stageResult) yieldsAt(now time.Time) bool {
	return v.Waiting() && (v.yields == yieldAlways || v.yields == yieldAfterDeadline && v.Overdue(now))
}

type stage func(w *State, blocked *[]Blocked) *stageResult

// planningStages lists the stages in priority order. The stages before awaitQuorum do not need any member to
// respond, so that even while the cluster is down a full volume can be expanded, a broken revision replaced,
// and a pod on a lost node removed.
var stages = []stage{
	dataAtRisk,
	blocking(heldPods),
	blocking(deletion),
	blocking(leftovers),
	blocking(volumeFinalizers),
	blocking(clusterFinalizer),
	blocking(volumeOwners),
	blocking(pause),
	blocking(nameConflicts),
	blocking(restoring),
	blocking(quorumRecovery),
	blocking(ownedObjects),
	certificateProblems,
	credentialProblems,
	externalProblems,
	blocking(statefulSet),
	volumeSizes,
	blocking(unboundPVCs),
	blocking(hibernation),
	blocking(podsOnDeletedNodes),
	blocking(brokenPods),
	blocking(rejectedCredentials),
	blocking(quorum),
	blocking(invalidSpec),
	foreignMembers,
	blocking(recordMemberIDs),
	yielding(yieldAfterDeadline, mismatchedPeerURLs),
	blocking(corruptMembers),
	yielding(yieldAfterDeadline, noSpace),
	blocking(ordinalsWithoutMember),
	blocking(volumesWithoutMember),
	blocking(authentication),
	yielding(yieldAfterDeadline, learners),
	yielding(yieldAlways, repair),
	yielding(yieldAlways, deletedPVCs),
	blocking(peerURLs),
	blocking(rollingUpdate),
	blocking(scale),
	storageClassChange,
	yielding(yieldAlways, health),
}

// blockingStage returns a stage whose waits block all later stages.
func blocking(f func(*State) *Decision) stage { return yielding(yieldNever, f) }

func yielding(y yieldPolicy, f func(*State) *Decision) stage {
	return func(w *State, _ *[]Blocked) *stageResult {
		if d := f(w); d != nil {
			return &stageResult{Decision: *d, yields: y}
		}
		return nil
	}
}

// planClusterDeletion handles a cluster that is being deleted, even if it is paused or unavailable. No later
// stage runs for such a cluster.
func deletion(w *State) *Decision {
	switch {
	case w.Deleting && w.HasFinalizer:
		return finalBackup(w)
	case w.Deleting && w.Spec.DeleteVolumes:
		return act(opNone, -1, step(Nothing, -1), ReasonDeleting, "deleting the cluster and its volumes")
	case w.Deleting:
		return act(opNone, -1, step(Nothing, -1), ReasonDeleting, "deleting the cluster; its volumes are retained")
	}
	return nil
}

// haltIfPaused stops reconciliation of a paused cluster. It runs after the stages that prepare for deletion,
// because they do not affect members and a paused cluster can be deleted too.
func pause(w *State) *Decision {
	if !w.Spec.Paused {
		return nil
	}
	return act(opNone, -1, step(Nothing, -1), ReasonPaused, "reconciliation is paused; the operator makes no changes")
}

// haltIfSpecInvalid blocks membership changes while the spec is invalid, because they would require a new
// member configuration. Earlier stages still maintain the pods and volumes, and existing members keep their
// current configuration.
func invalidSpec(w *State) *Decision {
	if w.SpecError == "" {
		return nil
	}
	return w.waitWithTimeout(opSetup, -1, 0, ReasonConfigInvalid, "%s", w.SpecError)
}

// reportUnhealthyMember reports the first unhealthy member.
func health(w *State) *Decision {
	m, ok := w.firstUnhealthy(-1)
	if !ok {
		return nil
	}
	return w.waitWithTimeout(opHeal, m.Ordinal, w.Limits.StartTimeout, ReasonMemberUnhealthy,
		"member %d %s", m.Ordinal, w.unhealthyReason(m))
}
