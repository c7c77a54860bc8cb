package cluster

import (
	"fmt"
	"slices"
	"strings"

	"metastore.io/metastore/api/v1alpha1"
)

// MaxRefusals limits how many refused steps one reconcile tries before it gives up.
const MaxRefusals = 32

// Refusal is a step that the API server has refused in this reconcile, for example because of a ResourceQuota or an
// admission policy. The controller then plans again, and Next returns a step that does not depend on the refused one.
// Refusals are not remembered, so every reconcile tries the step again.
type Refusal struct {
	Decision
	// Cause is the API server's message.
	Cause string
}

// stepKinds is a set of the kinds of steps that can depend on another step.
type stepKinds uint8

const (
	// disruptions stop or remove a healthy voter, or add a member that replaces none. Repair needs none of them.
	disruptions stepKinds = 1 << iota
	// reconfigurations need the members' ConfigMap to be current, or lead to a step that does.
	reconfigurations
	// authChanges need the operator's copy of the root password.
	authChanges
	// statefulSetRecreation needs a StatefulSet that the API server accepts.
	statefulSetRecreation

	noSteps stepKinds = 0
)

// dependentsByAction has a row for each action that writes to the API server. It says which steps must wait while
// that action is refused. The other actions are requests to the members.
var dependentsByAction = map[Action]stepKinds{
	ApplyObject:          noSteps, // see dependentsByObjectKind
	ApplyMemberConfigMap: reconfigurations | disruptions,
	ApplyStatefulSet:     statefulSetRecreation,

	DeletePod:       disruptions,
	ForceDeletePod:  disruptions,
	AddPodFinalizer: disruptions,
	DeletePVC:       disruptions,
	CreateBackup:    disruptions,

	// Later stages check the observed result of these actions, or do not need it.
	DeleteStatefulSetKeepPods: noSteps,
	ExpandPVC:                 noSteps,
	CancelPVCExpansion:        noSteps,
	MarkVolumeExpansionFailed: noSteps,
	RecordMemberIDOnPVC:       noSteps,
	ProtectPVCFromPruning:     noSteps,
	UpdatePVCMetadata:         noSteps,
	AddPVCOwnerRef:            noSteps,
	RemovePVCOwnerRef:         noSteps,
	AddPVCFinalizer:           noSteps,
	RemovePVCFinalizer:        noSteps,
	RemovePodFinalizer:        noSteps,
	AddClusterFinalizer:       noSteps,
	RemoveClusterFinalizer:    noSteps,
	RemoveRecoveryApproval:    noSteps,

	// These actions belong to operations that exclude all others; see excludesOtherWork.
	StartQuorumRecovery: noSteps,
	EndQuorumRecovery:   noSteps,
	MarkRestoreStopped:  noSteps,
	MarkRestoreServing:  noSteps,
}

// dependentsByObjectKind refines dependentsByAction for ApplyObject. No step depends on the other kinds.
var dependentsByObjectKind = map[string]stepKinds{
	"Secret":              authChanges | disruptions,
	"PodDisruptionBudget": disruptions,
}

func (r Refusal) dependents() stepKinds {
	if r.Step.Action == ApplyObject {
		kind, _, _ := strings.Cut(r.Step.ObjectName, "/")
		return dependentsByObjectKind[kind]
	}
	return dependentsByAction[r.Step.Action]
}

// isRefused reports whether the API server has refused s. A stage with several candidates uses it to get to the next.
func (w *State) isRefused(s Step) bool {
	return slices.ContainsFunc(w.Refusals, func(r Refusal) bool { return r.Step == s })
}

// isBlockedByRefusal reports whether the step of d was refused, or depends on a step that was.
func (w *State) isBlockedByRefusal(d Decision) bool {
	return slices.ContainsFunc(w.Refusals, func(r Refusal) bool {
		return r.Step == d.Step || r.dependents()&w.kindsOf(d) != 0
	})
}

// isPodTemplateRefused reports whether the API server has refused a StatefulSet with a changed pod template.
func (w *State) isPodTemplateRefused() bool {
	refused := slices.ContainsFunc(w.Refusals, func(r Refusal) bool { return r.Step.Action == ApplyStatefulSet })
	return refused && w.StatefulSet != nil && w.StatefulSet.DiffersFromSpec
}

func (w *State) kindsOf(d Decision) stepKinds {
	kinds := noSteps
	if w.isDisruption(d) {
		kinds = disruptions
	}
	switch d.Step.Action {
	case DeleteStatefulSetKeepPods:
		kinds |= reconfigurations | statefulSetRecreation
	case ApplyStatefulSet, AddLearner, DeletePVC, UpdatePeerURL, StartQuorumRecovery:
		kinds |= reconfigurations
	case EnableAuth, DisableAuth, ChangeRootPassword:
		kinds |= authChanges
	}
	return kinds
}

func (w *State) isDisruption(d Decision) bool {
	switch d.Step.Action {
	case AddLearner:
		return d.Operation == opScaleOut
	case DeletePod, AddPodFinalizer, DeletePVC, RemoveMember:
		return w.hasHealthyVoterAt(d.Step.PodOrdinal)
	case ApplyStatefulSet:
		return d.Operation == opScaleIn && w.hasHealthyVoterAt(d.Step.Replicas)
	}
	return false
}

func (w *State) hasHealthyVoterAt(ordinal int) bool {
	m, ok := w.memberAt(ordinal)
	return ok && !m.IsLearner && w.unhealthyReason(m) == ""
}

// withRefusals adds the refusals to the problems of d. If nothing else is left to do, the result is an overdue wait
// for the last refused step. The wait keeps the step's operation and reason, which the next reconcile reads.
func (w *State) withRefusals(d Decision) Decision {
	if len(w.Refusals) == 0 {
		return d
	}
	if d.Reason == ReasonFullyReconciled {
		r := w.Refusals[len(w.Refusals)-1]
		wait := w.waitWithTimeout(r.Operation, r.MemberOrdinal, 0, r.Reason, "%s", r.Message)
		wait.SpecProblems = d.SpecProblems
		wait.AwaitsRefusedStep = true
		d = *wait
	}
	problem := SpecProblem{Reason: v1alpha1.ReasonActionRefused, IsLikelyRootCause: d.AwaitsRefusedStep}
	var messages []string
	reported := map[Action]bool{}
	for _, r := range w.Refusals {
		problem.IsLikelyRootCause = problem.IsLikelyRootCause || r.dependents() != noSteps
		if !reported[r.Step.Action] {
			messages = append(messages, fmt.Sprintf("%s; the API server rejected this step: %s", r.Message, r.Cause))
		}
		reported[r.Step.Action] = true
	}
	problem.Message = strings.Join(messages, ". ")
	// Only data at risk is more urgent.
	at := slices.IndexFunc(d.SpecProblems, func(p SpecProblem) bool { return p.Reason != v1alpha1.ReasonDataAtRisk })
	if at < 0 {
		at = len(d.SpecProblems)
	}
	d.SpecProblems = slices.Insert(d.SpecProblems, at, problem)
	return d
}

// reachableSteps returns the steps that a reconcile tries, in order, if the API server refuses each of them.
func reachableSteps(w State) []Step {
	var steps []Step
	for range MaxRefusals {
		d := Next(w)
		steps = append(steps, d.Step)
		if _, refusable := dependentsByAction[d.Step.Action]; !refusable {
			break
		}
		w.Refusals = append(slices.Clip(w.Refusals), Refusal{Decision: d})
	}
	return steps
}
