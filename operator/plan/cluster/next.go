package cluster

import (
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// Next returns the next step for a MetaStoreCluster. It runs the functions in planningStages in priority
// order and returns the first decision, unless its step would lose data. Some stages are skipped once their
// wait is overdue, so that one broken member does not block work on the others. So is a stage whose step the API
// server has refused; see Refusal.
func Next(w State) Decision {
	w.DiscardResponsesFromOtherClusters()
	w.postponeOfflineExpansion()
	return w.withRefusals(w.runStages())
}

func (w *State) runStages() Decision {
	var blocked []SpecProblem
	var fallback *Decision
stages:
	for _, stage := range planningStages {
		d := stage(w, &blocked)
		if d != nil {
			d = w.preventDataLoss(d)
		}
		switch {
		case d == nil:
		case w.isBlockedByRefusal(d.Decision):
			if w.excludesOtherWork(d.Decision) {
				break stages
			}
		case d.allowsLaterStagesAt(w.Now):
			if fallback == nil {
				fallback = &d.Decision
			}
		default:
			d.SpecProblems = blocked
			return d.Decision
		}
	}
	if fallback == nil {
		fallback = stepDecision(opNone, -1, newStep(NoAction, -1), ReasonFullyReconciled,
			"the cluster is fully reconciled")
	}
	fallback.SpecProblems = blocked
	return *fallback
}

// excludesOtherWork reports whether no later stage may run while the step of d cannot be taken. The later stages need
// a StatefulSet, and a cluster that is not being created, deleted, restored or recovered.
func (w *State) excludesOtherWork(d Decision) bool {
	recovering := d.Operation == opRecoverQuorum && d.Step.Action != RemoveRecoveryApproval
	createsStatefulSet := w.StatefulSet == nil && d.Step.Action == ApplyStatefulSet
	return !w.Bootstrapped || w.Deleting || d.Operation == opRestore || recovering || createsStatefulSet
}

// stageResult is the decision of one planning stage (see planningStages). If the decision is to wait,
// laterStagePolicy determines when lower-priority stages may run in the meantime: never, after the wait's
// deadline, or always.
type stageResult struct {
	Decision
	laterStagePolicy laterStagePolicy
}

type laterStagePolicy int

const (
	blockLaterStages laterStagePolicy = iota
	runLaterStagesAfterDeadline
	runLaterStages
)

func (v *stageResult) allowsLaterStagesAt(now time.Time) bool {
	if !v.IsWaiting() {
		return false
	}
	if v.laterStagePolicy == runLaterStagesAfterDeadline {
		return v.IsWaitOverdue(now)
	}
	return v.laterStagePolicy == runLaterStages
}

type planningStage func(w *State, blocked *[]SpecProblem) *stageResult

// planningStages lists the stages of Next in priority order. The stages before awaitQuorum do not need any
// member to respond. So even while the cluster is down, the operator can expand a full volume, replace pods
// that were created from a broken template, and remove a pod from a lost node.
var planningStages = []planningStage{
	reportDataAtRisk,
	blockingStage(planPodFinalizerRemoval),
	blockingStage(planClusterDeletion),
	blockingStage(awaitPreviousClusterCleanup),
	blockingStage(planPVCFinalizers),
	blockingStage(planClusterFinalizer),
	blockingStage(planPVCOwnership),
	blockingStage(haltIfPaused),
	blockingStage(haltOnNameConflicts),
	blockingStage(planRestore),
	blockingStage(planQuorumRecovery),
	blockingStage(planPVCMetadata),
	blockingStage(planOwnedObjectUpdates),
	reportCertificateProblems,
	reportCredentialProblems,
	reportPodAndPVCProblems,
	reportRejectedServerConfig,
	blockingStage(planStatefulSet),
	blockingStage(awaitStatefulSetController),
	planVolumeExpansion,
	blockingStage(planExpansionCancellation),
	blockingStage(planUnboundPVCDeletion),
	blockingStage(planHibernation),
	blockingStage(planPodsOnDeletedNodes),
	blockingStage(planBrokenPodReplacement),
	blockingStage(reportRejectedCredentials),
	blockingStage(awaitQuorum),
	blockingStage(haltIfSpecInvalid),
	reportUnmanagedMembers,
	blockingStage(planMemberIDRecording),
	stageWithPolicy(runLaterStagesAfterDeadline, planPeerURLCorrection),
	blockingStage(planCorruptMemberRemoval),
	stageWithPolicy(runLaterStagesAfterDeadline, planNoSpaceRecovery),
	blockingStage(planVacantOrdinals),
	blockingStage(planRemovedMemberPVCCleanup),
	blockingStage(planAuthChanges),
	stageWithPolicy(runLaterStagesAfterDeadline, planLearnerPromotion),
	stageWithPolicy(runLaterStages, planVoterReplacement),
	stageWithPolicy(runLaterStages, planDeletedPVCReplacement),
	blockingStage(planPeerURLSchemeChange),
	blockingStage(planRollingUpdate),
	blockingStage(planScaling),
	planVolumeMigration,
	stageWithPolicy(runLaterStages, reportUnhealthyMember),
}

// blockingStage wraps f as a planning stage. While f returns a decision to wait, no lower-priority stage
// runs.
func blockingStage(f func(*State) *Decision) planningStage {
	return stageWithPolicy(blockLaterStages, f)
}

func stageWithPolicy(y laterStagePolicy, f func(*State) *Decision) planningStage {
	return func(w *State, _ *[]SpecProblem) *stageResult {
		if d := f(w); d != nil {
			return &stageResult{Decision: *d, laterStagePolicy: y}
		}
		return nil
	}
}

// planClusterDeletion handles a cluster that is being deleted, even if it is paused or unavailable. No later
// stage runs for such a cluster.
func planClusterDeletion(w *State) *Decision {
	switch {
	case w.Deleting && w.HasFinalizer:
		return planFinalBackup(w)
	case w.Deleting && w.Spec.DeleteVolumesWithCluster:
		return stepDecision(opNone, -1, newStep(NoAction, -1), v1alpha1.ReasonDeleting, "deleting the cluster and its volumes")
	case w.Deleting:
		return stepDecision(opNone, -1, newStep(NoAction, -1), v1alpha1.ReasonDeleting, "deleting the cluster; its volumes are retained")
	}
	return nil
}

// haltIfPaused stops reconciliation of a paused cluster. It runs after the stages that manage finalizers and
// owner references, because those do not affect members, and a paused cluster can still be deleted.
func haltIfPaused(w *State) *Decision {
	if !w.Spec.Paused {
		return nil
	}
	return stepDecision(opNone, -1, newStep(NoAction, -1), v1alpha1.ReasonPaused, "reconciliation is paused; the operator makes no changes")
}

// haltIfSpecInvalid blocks membership changes while the spec is invalid, because the members' configuration
// cannot be generated from it. Pods and volumes are still maintained by the higher-priority planning stages.
func haltIfSpecInvalid(w *State) *Decision {
	if w.SpecError == "" {
		return nil
	}
	return w.waitWithTimeout(opReconcileObjects, -1, 0, v1alpha1.ReasonConfigInvalid, "%s", w.SpecError)
}

// reportUnhealthyMember returns a wait that names the unhealthy member with the lowest ordinal, or nil if all
// members are healthy.
func reportUnhealthyMember(w *State) *Decision {
	m, ok := w.firstUnhealthyMember(-1)
	if !ok {
		return nil
	}
	return w.waitWithTimeout(opAwaitMemberRecovery, m.Ordinal, w.Limits.MemberStartTimeout, v1alpha1.ReasonMemberUnhealthy,
		"member %d %s", m.Ordinal, w.unhealthyReason(m))
}
