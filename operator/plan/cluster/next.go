package cluster

import "time"

// Next decides what to do. The stages are in the order of their priority. The first stage with
// a step decides, unless the step would lose data. A stage that only waits for one member may
// be passed over after its deadline. So a broken member does not stop the steps for the
// others.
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
			"nothing is left to do")
	}
	fallback.Blocked = blocked
	return *fallback
}

// verdict is a stage's decision. While it only waits, yields says when later stages
// may act: never, once its deadline has passed, or always.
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

// stages are in the order of their priority. Those before quorum need no member to
// answer: while the cluster is down, a full disk can still grow, a broken revision
// can be replaced, and a lost pod can be removed.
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

// blocking makes a stage whose waits hold up all later ones.
func blocking(f func(*World) *Decision) stage { return yielding(never, f) }

func yielding(y yield, f func(*World) *Decision) stage {
	return func(w *World, _ *[]Blocked) *verdict {
		if d := f(w); d != nil {
			return &verdict{Decision: *d, yields: y}
		}
		return nil
	}
}

// deletion handles a cluster that is being deleted, even if it is paused or does not
// work. The operator changes nothing else in it.
func deletion(w *World) *Decision {
	switch {
	case w.Deleting && w.HasFinalizer:
		return lastBackup(w)
	case w.Deleting && w.Spec.DeleteVolumes:
		return act(none, -1, step(Nothing, -1), ReasonDeleting, "the cluster is being deleted, and its volumes with it")
	case w.Deleting:
		return act(none, -1, step(Nothing, -1), ReasonDeleting, "the cluster is being deleted; its volumes stay")
	}
	return nil
}

// pause comes after the stages that prepare for a deletion. They change no member, and a
// paused cluster can be deleted, too.
func pause(w *World) *Decision {
	if !w.Spec.Paused {
		return nil
	}
	return act(none, -1, step(Nothing, -1), ReasonPaused, "the cluster is paused; nothing is changed")
}

// invalidSpec stops before any change of the membership, since that would need new
// settings. The pods and volumes have been looked after by then, and the existing
// members keep the settings that they have.
func invalidSpec(w *World) *Decision {
	if w.SpecError == "" {
		return nil
	}
	return w.waitSinceReported(setup, -1, 0, ReasonConfigInvalid, "%s", w.SpecError)
}

// health reports the first member that is not healthy.
func health(w *World) *Decision {
	m, ok := w.firstUnhealthy(-1)
	if !ok {
		return nil
	}
	return w.waitSinceReported(heal, m.Ordinal, w.Limits.StartTimeout, ReasonMemberUnhealthy,
		"member %d %s", m.Ordinal, w.unhealthy(m))
}
