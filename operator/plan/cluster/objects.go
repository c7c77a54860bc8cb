package cluster

import (
	"strings"

	"metastore.io/metastore/api/v1alpha1"
)

// planOwnedObjectUpdates applies the owned objects other than the StatefulSet, ending with the members'
// ConfigMap. Pods read the ConfigMap at startup, so it must be written before any pod that needs it is
// created.
func planOwnedObjectUpdates(w *State) *Decision {
	for _, name := range w.ObjectNamesToApply {
		s := newStep(ApplyObject, -1)
		s.ObjectName = name
		if w.isRefused(s) && w.Bootstrapped {
			continue
		}
		// The budget changes between the steps of an operation, whose reason and start time must stay in the status.
		if op := w.CurrentOperation; op.Type != opNone && strings.HasPrefix(s.ObjectName, DisruptionBudgetPrefix) {
			return stepDecision(op.Type, op.MemberOrdinal, s, op.Reason, "updating %s", s.ObjectName)
		}
		return stepDecision(opReconcileObjects, -1, s, v1alpha1.ReasonObjectDiffers,
			"applying %s, which is missing or out of date", s.ObjectName)
	}
	if w.ConfigMapDiffers {
		op, ordinal := w.membershipOperation()
		return stepDecision(op, ordinal, newStep(ApplyMemberConfigMap, -1), v1alpha1.ReasonSettingsDiffer,
			"updating the members' startup configuration to match the membership and the spec")
	}
	return nil
}

// planStatefulSet creates the StatefulSet, keeps its pod template up to date, and ensures that it has enough
// replicas for the existing members. Scaling is left to the stages that change the membership.
func planStatefulSet(w *State) *Decision {
	switch {
	case w.StatefulSet == nil:
		return w.createStatefulSet()
	case w.StatefulSet.Terminating:
		return w.waitWithTimeout(opReconcileObjects, -1, w.Limits.ObjectCreateDeleteTimeout, v1alpha1.ReasonStatefulSetTerminating,
			"waiting for the terminating StatefulSet to disappear before recreating it")
	}
	if need := w.neededReplicas(); need > w.StatefulSet.Replicas && !w.Spec.Hibernated && !w.memberStoppedForRemoval(need-1) {
		return stepDecision(opReconcileObjects, need-1, w.applyStatefulSetStep(need), v1alpha1.ReasonStatefulSetTooSmall,
			"scaling up the StatefulSet: it has %d replicas, but member %d exists", w.StatefulSet.Replicas, need-1)
	}
	if w.StatefulSet.DiffersFromSpec && !w.isPodTemplateRefused() {
		return stepDecision(opReconcileObjects, -1, w.applyStatefulSetStep(w.StatefulSet.Replicas),
			v1alpha1.ReasonSpecChanged, "updating the pod template to match the spec")
	}
	return nil
}

// awaitStatefulSetController waits until the StatefulSet's status names the current revision of the pod template.
func awaitStatefulSetController(w *State) *Decision {
	if w.StatefulSet.GenerationObserved {
		return nil
	}
	return w.waitWithTimeout(opReconcileObjects, -1, w.Limits.ObjectCreateDeleteTimeout, v1alpha1.ReasonStatefulSetNotObserved,
		"waiting for the StatefulSet controller to observe the latest spec")
}

// membershipOperation returns the membership change (bootstrap, scaling or replacement) that the status
// currently shows, or opReconcileObjects if there is none. An update of the members' ConfigMap is reported as
// part of this operation.
func (w *State) membershipOperation() (op v1alpha1.OperationType, ordinal int) {
	switch w.CurrentOperation.Type {
	case opBootstrap, opScaleOut, opScaleIn, opReplaceMember:
		return w.CurrentOperation.Type, w.CurrentOperation.MemberOrdinal
	}
	return opReconcileObjects, -1
}

// createStatefulSet creates the StatefulSet with one replica for a new cluster, or with the previous number
// of replicas otherwise. If PVCs were retained from a deleted cluster with the same name, their members are
// started again.
func (w *State) createStatefulSet() *Decision {
	if d := haltIfSpecInvalid(w); d != nil {
		return d
	}
	if d := w.awaitCertificates(); d != nil && len(w.PodsByOrdinal) == 0 {
		return d
	}
	if d := w.awaitCredentials(); d != nil {
		return d
	}
	if d := w.haltIfVolumesNeedPeerTLS(); d != nil {
		return d
	}
	n := 1
	if w.Spec.Hibernated {
		return stepDecision(opReconcileObjects, -1, w.applyStatefulSetStep(0), v1alpha1.ReasonStatefulSetMissing,
			"creating the missing StatefulSet with no replicas because the cluster is hibernated")
	}
	if w.Bootstrapped {
		n = w.inferredReplicas()
		return stepDecision(opReconcileObjects, -1, w.applyStatefulSetStep(n), v1alpha1.ReasonStatefulSetMissing,
			"recreating the missing StatefulSet with %d replicas, one per existing member", n)
	}
	return stepDecision(opBootstrap, 0, w.applyStatefulSetStep(n), v1alpha1.ReasonBootstrapping,
		"bootstrapping the cluster with its first member")
}

// neededReplicas returns the number of StatefulSet replicas needed to give every known member a pod, and 1
// before bootstrap. It is used to undo a scale-down that the operator did not make. A learner that has never
// started is not counted, because planLearnerPromotion creates its pod.
func (w *State) neededReplicas() int {
	n := 0
	for _, m := range w.Members {
		if m.HasStarted {
			n = max(n, m.Ordinal+1)
		}
	}
	switch {
	case !w.Bootstrapped:
		return 1
	case w.MembershipKnown:
		return n
	}
	return w.inferredReplicas()
}

func (w *State) applyStatefulSetStep(replicas int) Step {
	s := newStep(ApplyStatefulSet, -1)
	s.Replicas = replicas
	s.KeepPodTemplate = w.isPodTemplateRefused()
	return s
}
