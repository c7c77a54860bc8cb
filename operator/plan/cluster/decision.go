package cluster

import (
	"fmt"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// Action is the kind of a step. Each action is a single mutating call to Kubernetes or to the members.
type Action string

// The actions that the planner can request. All are idempotent, so after a crash the operator can observe the
// cluster again and continue.
const (
	// NoAction means that the decision is to wait, or that there is nothing to do.
	NoAction Action = ""
	// ApplyObject applies the owned object named Step.ObjectName.
	ApplyObject Action = "ApplyObject"
	// ApplyMemberConfigMap applies the ConfigMap that holds the members' startup configuration, as computed
	// by MemberConfigs.
	ApplyMemberConfigMap Action = "WriteSettings"
	// ApplyStatefulSet applies the StatefulSet, with its replica count set to Step.Replicas.
	ApplyStatefulSet Action = "ApplySet"
	// DeleteStatefulSetKeepPods deletes the StatefulSet and orphans its pods, so that it can be recreated
	// with a different volume claim template.
	DeleteStatefulSetKeepPods Action = "DropSet"
	// ExpandPVC raises the storage request of a PVC to Step.VolumeSizeBytes.
	ExpandPVC Action = "GrowVolume"
	// CancelPVCExpansion lowers the storage request of a PVC whose expansion has failed to Step.VolumeSizeBytes.
	CancelPVCExpansion Action = "CancelGrowth"
	// AddPVCOwnerRef adds the cluster as an owner of a PVC, so that the PVC is garbage collected with the
	// cluster.
	AddPVCOwnerRef Action = "OwnVolume"
	// RemovePVCOwnerRef removes the cluster from the owners of a PVC, so that the PVC outlives the cluster.
	RemovePVCOwnerRef Action = "DisownVolume"
	// ProtectPVCFromPruning adds the operator's labels to a PVC, and the annotations that stop Argo CD from
	// pruning it.
	ProtectPVCFromPruning Action = "KeepVolume"
	// UpdatePVCMetadata makes the labels and annotations of a PVC match spec.inheritedMetadata.
	UpdatePVCMetadata Action = "LabelVolume"
	// AddPVCFinalizer adds the finalizer that keeps a PVC until its data is backed up.
	AddPVCFinalizer Action = "HoldVolume"
	// RemovePVCFinalizer removes the operator's finalizer from a PVC.
	RemovePVCFinalizer Action = "ReleaseVolume"
	// RecordMemberIDOnPVC records a member's ID in an annotation on its PVC.
	RecordMemberIDOnPVC Action = "RecordMember"
	// AddLearner adds a learner (a non-voting member) for an ordinal.
	AddLearner Action = "AddLearner"
	// PromoteLearner promotes a learner to a voter.
	PromoteLearner Action = "Promote"
	// UpdatePeerURL sets a member's peer URL, with the scheme selected by Step.UsePeerTLS.
	UpdatePeerURL Action = "UpdatePeerURL"
	// EnableAuth and DisableAuth enable and disable authentication.
	EnableAuth  Action = "EnableAuth"
	DisableAuth Action = "DisableAuth"
	// ChangeRootPassword sets the root user's password to the desired one.
	ChangeRootPassword Action = "ChangePassword"
	// RemoveMember removes a member from the cluster.
	RemoveMember Action = "Remove"
	// MoveLeader transfers leadership to Step.MemberID.
	MoveLeader Action = "MoveLeader"
	// DeletePod deletes a pod, which the StatefulSet controller then recreates from the current template.
	DeletePod Action = "DeletePod"
	// AddPodFinalizer adds a finalizer to a pod, so that the pod is not recreated until RemovePodFinalizer
	// removes the finalizer.
	AddPodFinalizer    Action = "KeepPod"
	RemovePodFinalizer Action = "ReleasePod"
	// MarkVolumeExpansionFailed records on a PVC that its volume was not expanded in time while its pod was
	// stopped.
	MarkVolumeExpansionFailed Action = "GiveUpGrowth"
	// ForceDeletePod deletes a pod without waiting for its node to confirm termination.
	ForceDeletePod Action = "ForceDeletePod"
	// DeletePVC deletes the PVC, and thus the data, of a member that was removed or is being replaced.
	DeletePVC Action = "DeleteVolume"
	// CompactHistory compacts the revision history of all keys.
	CompactHistory Action = "Compact"
	// DefragmentMember makes a member reclaim the space that its storage engine no longer uses.
	DefragmentMember Action = "Defragment"
	// DisarmAlarm clears Step.Alarm.
	DisarmAlarm Action = "Disarm"
	// StartQuorumRecovery starts a quorum recovery. It annotates the PVC of the surviving member from whose
	// data a new cluster will be forced, and records why that member was chosen.
	StartQuorumRecovery Action = "MarkSurvivor"
	// EndQuorumRecovery removes the annotation written by StartQuorumRecovery.
	EndQuorumRecovery Action = "EndRecovery"
	// MarkRestoreStopped and MarkRestoreServing report the cluster's progress to the restore controller,
	// through the restore annotation on the first member's PVC.
	MarkRestoreStopped Action = "MarkStopped"
	MarkRestoreServing Action = "MarkServing"
	// AddClusterFinalizer adds a finalizer to the cluster, so that deletion waits until the operator has
	// handled the volumes.
	AddClusterFinalizer Action = "HoldDeletion"
	// RemoveClusterFinalizer removes the operator's finalizer from the MetaStoreCluster.
	RemoveClusterFinalizer Action = "ReleaseDeletion"
	// CreateBackup creates the MetaStoreBackup named Step.ObjectName.
	CreateBackup Action = "MakeBackup"
	// RemoveRecoveryApproval removes the annotation with which the user approved a quorum recovery.
	RemoveRecoveryApproval Action = "DropConfirmation"
)

// Values of Decision.Operation. An operation is a sequence of steps with one purpose, such as a rolling
// update, and is shown in the cluster's status. Three values are not defined in the API package:
// opReconcileObjects (updating Kubernetes objects), opAwaitMemberRecovery and opAwaitQuorum.
const (
	opNone                v1alpha1.OperationType = ""
	opReconcileObjects    v1alpha1.OperationType = "Setup"
	opAwaitMemberRecovery v1alpha1.OperationType = "Heal"
	opAwaitQuorum         v1alpha1.OperationType = "AwaitQuorum"
	opBootstrap                                  = v1alpha1.OperationBootstrap
	opReplaceMember                              = v1alpha1.OperationReplace
	opRollingUpdate                              = v1alpha1.OperationRoll
	opScaleOut                                   = v1alpha1.OperationScaleOut
	opScaleIn                                    = v1alpha1.OperationScaleIn
	opGrowStorage                                = v1alpha1.OperationGrowStorage
	opHibernate                                  = v1alpha1.OperationHibernate
	opRecoverQuorum                              = v1alpha1.OperationRecover
	opReclaimSpace                               = v1alpha1.OperationFreeSpace
	opDeleteCluster                              = v1alpha1.OperationDelete
)

// Step is a single change to make. Fields that the action does not use are zero, except PodOrdinal, which is
// -1 if the step does not concern a pod.
type Step struct {
	Action     Action
	ObjectName string
	PodOrdinal int
	MemberID   MemberID
	Replicas   int
	// KeepPodTemplate makes ApplyStatefulSet change only the replica count, because the new template was refused.
	KeepPodTemplate bool
	// VolumeSizeBytes is the size that ExpandPVC or CancelPVCExpansion requests.
	VolumeSizeBytes int64
	// Alarm is the alarm that DisarmAlarm clears.
	Alarm Alarm
	// UsePeerTLS is true if the new peer URL uses https.
	UsePeerTLS bool
	// KeyspaceID is the keyspace for CompactHistory, or 0 for the default keyspace.
	KeyspaceID uint32
}

func (s Step) String() string {
	out := string(s.Action)
	if s.ObjectName != "" {
		out += " " + s.ObjectName
	}
	if s.PodOrdinal >= 0 {
		out += fmt.Sprintf(" ordinal=%d", s.PodOrdinal)
	}
	if s.MemberID != 0 {
		out += fmt.Sprintf(" member=%x", uint64(s.MemberID))
	}
	if s.Replicas != 0 {
		out += fmt.Sprintf(" replicas=%d", s.Replicas)
	}
	if s.KeepPodTemplate {
		out += " keep-template"
	}
	if s.UsePeerTLS {
		out += " https"
	}
	if s.KeyspaceID != 0 {
		out += fmt.Sprintf(" keyspace=%d", s.KeyspaceID)
	}
	if s.VolumeSizeBytes != 0 {
		out += fmt.Sprintf(" bytes=%d", s.VolumeSizeBytes)
	}
	if s.Alarm.Type != "" {
		out += fmt.Sprintf(" alarm=%s of=%x", s.Alarm.Type, uint64(s.Alarm.MemberID))
	}
	return out
}

// IsDestructive reports whether the step is irreversible and could lose data if it was planned from a stale
// cache. Before such a step, the controller observes the cluster again with uncached reads and calls Next
// again.
func (s Step) IsDestructive() bool {
	switch s.Action {
	case DeletePod, ForceDeletePod, RemovePodFinalizer, DeletePVC, RemovePVCFinalizer, RemoveClusterFinalizer,
		RemoveMember, ApplyStatefulSet, PromoteLearner, StartQuorumRecovery, EndQuorumRecovery:
		return true
	}
	return false
}

// Decision is what Next returns for a cluster: either one step to execute or a wait, with the reason for it.
type Decision struct {
	// Step is the change to make now. Its action is NoAction if the decision is to wait.
	Step      Step
	Operation v1alpha1.OperationType
	// MemberOrdinal is the pod ordinal of the member that the operation concerns, or -1 if there is none.
	MemberOrdinal int
	// Reason is a machine-readable CamelCase word, and Message is its human-readable explanation.
	Reason, Message string
	// ReasonIfStepFails, if set, is written to the status instead of Reason when the step fails. Some steps,
	// such as compaction, need it because the next reconcile reads Reason from the status and assumes that
	// the step succeeded.
	ReasonIfStepFails string
	// WaitDeadline is the time after which a wait is overdue and the cluster is reported as stalled. It is
	// zero if the decision is not a wait.
	WaitDeadline time.Time
	// AwaitsRefusedStep is true if the decision is to wait because the API server refuses all remaining steps.
	AwaitsRefusedStep bool
	// SpecProblems lists the parts of the spec that cannot be applied. They are reported in the status, and
	// Step is executed regardless.
	SpecProblems []SpecProblem
}

// SpecProblem describes why a part of the spec cannot be applied, such as a missing storage class. Message
// tells the user how to fix it.
type SpecProblem struct {
	Reason, Message string
	// IsLikelyRootCause is true if this problem can explain why the operator is stuck, for example on a pod
	// that does not start. The Stalled condition then reports this problem instead of the overdue wait.
	IsLikelyRootCause bool
	// GracePeriodEnd is the time after which the problem makes the cluster Stalled. If it is zero, the
	// cluster is reported as Stalled immediately.
	GracePeriodEnd time.Time
}

// IsWaiting reports whether the decision is to wait.
func (d Decision) IsWaiting() bool { return d.Step.Action == NoAction && !d.WaitDeadline.IsZero() }

// IsWaitOverdue reports whether the decision is a wait whose deadline has passed.
func (d Decision) IsWaitOverdue(now time.Time) bool {
	return d.IsWaiting() && !now.Before(d.WaitDeadline)
}

// ReasonFullyReconciled is the Decision.Reason when there is nothing to do. It never appears in a condition;
// the reasons that do are in package v1alpha1.
const ReasonFullyReconciled = "Steady"

// Server exit codes that indicate a problem with the data directory.
const (
	exitCodeDataDirEmpty     = 3
	exitCodeDataDirMismatch  = 4
	exitCodeDataFormatTooNew = 5
	exitCodeDataDirLocked    = 6
	exitCodeDataCorrupt      = 7
	// exitCodeMemberRemoved means that the data belongs to a member that was removed from the cluster.
	exitCodeMemberRemoved = 8
	// ExitCodeVolumeFull means that the volume ran out of space.
	ExitCodeVolumeFull = 9
)

func stepDecision(op v1alpha1.OperationType, ordinal int, s Step, reason, format string, args ...any) *Decision {
	return &Decision{Step: s, Operation: op, MemberOrdinal: ordinal, Reason: reason, Message: fmt.Sprintf(format, args...)}
}

// newStep returns a step that consists of only an action and an ordinal.
func newStep(a Action, ordinal int) Step { return Step{Action: a, PodOrdinal: ordinal} }

// removeMemberStep returns the step that removes m from the cluster.
func removeMemberStep(m Member) Step {
	s := newStep(RemoveMember, m.Ordinal)
	s.MemberID = m.ID
	return s
}

// waitDecision returns a decision to wait, which becomes overdue at deadline.
func waitDecision(op v1alpha1.OperationType, ordinal int, deadline time.Time, reason, format string, args ...any) *Decision {
	d := stepDecision(op, ordinal, newStep(NoAction, -1), reason, format, args...)
	d.WaitDeadline = deadline
	return d
}

// waitStartTime returns when the operator began waiting, according to the operation in the cluster's status.
// If the status shows a different operation, ordinal or reason, the wait is new and the current time is
// returned.
func (w *State) waitStartTime(op v1alpha1.OperationType, ordinal int, reason string) time.Time {
	o := w.CurrentOperation
	if o.Type == op && o.MemberOrdinal == ordinal && o.Reason == reason && !o.StartedAt.IsZero() {
		return o.StartedAt
	}
	return w.Now
}

// waitWithTimeout returns a decision to wait. The wait becomes overdue once timeout has passed since it was
// first reported in the status.
func (w *State) waitWithTimeout(
	op v1alpha1.OperationType, ordinal int, timeout time.Duration, reason, format string, args ...any,
) *Decision {
	return waitDecision(op, ordinal, w.waitStartTime(op, ordinal, reason).Add(timeout), reason, format, args...)
}
