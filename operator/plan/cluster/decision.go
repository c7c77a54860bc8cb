package cluster

import (
	"fmt"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// Action is the kind of a step. Each is one call that changes something.
type Action string

// The actions. Each is safe to repeat. After a crash, the operator observes the cluster
// again and goes on from there.
const (
	// Nothing: the decision is a wait, or there is nothing to do.
	Nothing Action = ""
	// ApplyObject applies the owned object named Step.Object.
	ApplyObject Action = "ApplyObject"
	// WriteSettings applies the start-up settings that MemberConfigs gives.
	WriteSettings Action = "WriteSettings"
	// ApplySet applies the StatefulSet with Step.Replicas.
	ApplySet Action = "ApplySet"
	// DropSet deletes the StatefulSet but not its pods, so that it can be recreated with
	// another claim template.
	DropSet Action = "DropSet"
	// GrowVolume raises the request of a claim to the spec's size.
	GrowVolume Action = "GrowVolume"
	// OwnVolume makes the cluster the owner of a claim, so that both are deleted
	// together. DisownVolume makes the claim stay.
	OwnVolume    Action = "OwnVolume"
	DisownVolume Action = "DisownVolume"
	// KeepVolume gives a claim the operator's labels, and keeps Argo CD from deleting it.
	KeepVolume Action = "KeepVolume"
	// HoldVolume puts a finalizer on a claim, which keeps it until ReleaseVolume.
	HoldVolume    Action = "HoldVolume"
	ReleaseVolume Action = "ReleaseVolume"
	// RecordMember writes a member's ID to its claim.
	RecordMember Action = "RecordMember"
	// AddLearner adds a member to the cluster, without a vote, for an ordinal.
	AddLearner Action = "AddLearner"
	// Promote makes a learner a voter.
	Promote Action = "Promote"
	// UpdatePeerURL changes the scheme of a member's peer URL to Step.PeerTLS.
	UpdatePeerURL Action = "UpdatePeerURL"
	// EnableAuth makes members check users, DisableAuth ends that, and ChangePassword
	// gives the user root the wanted password.
	EnableAuth     Action = "EnableAuth"
	DisableAuth    Action = "DisableAuth"
	ChangePassword Action = "ChangePassword"
	// Remove takes a member out of the cluster.
	Remove Action = "Remove"
	// MoveLeader hands the leadership to Step.Member.
	MoveLeader Action = "MoveLeader"
	// DeletePod deletes a pod; the StatefulSet controller makes it again from the newest
	// template.
	DeletePod Action = "DeletePod"
	// KeepPod puts a finalizer on a pod, so that no new one is made in its place until
	// ReleasePod.
	KeepPod    Action = "KeepPod"
	ReleasePod Action = "ReleasePod"
	// GiveUpGrowth records at a claim that its volume does not grow, even without a pod.
	GiveUpGrowth Action = "GiveUpGrowth"
	// ForceDeletePod deletes a pod whose node cannot confirm its end any more.
	ForceDeletePod Action = "ForceDeletePod"
	// DeleteVolume deletes a claim, and with it the data of a member that is gone or is
	// being replaced.
	DeleteVolume Action = "DeleteVolume"
	// Compact deletes the history of all keys.
	Compact Action = "Compact"
	// Defragment makes a member free the space that its engine does not use any more.
	Defragment Action = "Defragment"
	// Disarm takes Step.Alarm back.
	Disarm Action = "Disarm"
	// MarkSurvivor records at a claim that the cluster starts anew from it, and why.
	MarkSurvivor Action = "MarkSurvivor"
	// EndRecovery removes that record.
	EndRecovery Action = "EndRecovery"
	// MarkStopped and MarkServing tell a restore how far the cluster is, in the
	// annotation at the first member's claim.
	MarkStopped Action = "MarkStopped"
	MarkServing Action = "MarkServing"
	// HoldDeletion puts a finalizer on the cluster object, so that its deletion waits until
	// the operator has dealt with the volumes. ReleaseDeletion removes it.
	HoldDeletion    Action = "HoldDeletion"
	ReleaseDeletion Action = "ReleaseDeletion"
	// MakeBackup makes the MetaStoreBackup named Step.Object.
	MakeBackup Action = "MakeBackup"
	// DropConfirmation removes the user's permission to start the cluster anew.
	DropConfirmation Action = "DropConfirmation"
)

// Operations group the steps that serve one purpose. Three are defined only here: setup
// brings objects into shape, heal waits for a member to recover, and findQuorum for a
// quorum.
const (
	none        v1alpha1.OperationType = ""
	setup       v1alpha1.OperationType = "Setup"
	heal        v1alpha1.OperationType = "Heal"
	findQuorum  v1alpha1.OperationType = "AwaitQuorum"
	bootstrap                          = v1alpha1.OperationBootstrap
	replace                            = v1alpha1.OperationReplace
	rolling                            = v1alpha1.OperationRoll
	scaleOut                           = v1alpha1.OperationScaleOut
	scaleIn                            = v1alpha1.OperationScaleIn
	growing                            = v1alpha1.OperationGrowStorage
	hibernating                        = v1alpha1.OperationHibernate
	recovering                         = v1alpha1.OperationRecover
	freeing                            = v1alpha1.OperationFreeSpace
	deleting                           = v1alpha1.OperationDelete
)

// Step is one change. Fields that its action does not need are zero; Ordinal is
// -1 where no pod is meant.
type Step struct {
	Action   Action
	Object   string
	Ordinal  int
	Member   MemberID
	Replicas int
	// Bytes is the size that GrowVolume requests.
	Bytes int64
	// Alarm is the alarm that Disarm ends.
	Alarm Alarm
	// PeerTLS says whether the new peer URL has TLS.
	PeerTLS bool
}

func (s Step) String() string {
	out := string(s.Action)
	if s.Object != "" {
		out += " " + s.Object
	}
	if s.Ordinal >= 0 {
		out += fmt.Sprintf(" ordinal=%d", s.Ordinal)
	}
	if s.Member != 0 {
		out += fmt.Sprintf(" member=%x", uint64(s.Member))
	}
	if s.Replicas != 0 {
		out += fmt.Sprintf(" replicas=%d", s.Replicas)
	}
	if s.PeerTLS {
		out += " https"
	}
	if s.Bytes != 0 {
		out += fmt.Sprintf(" bytes=%d", s.Bytes)
	}
	if s.Alarm.Type != "" {
		out += fmt.Sprintf(" alarm=%s of=%x", s.Alarm.Type, uint64(s.Alarm.Member))
	}
	return out
}

// EndsPodOrData says that the step cannot be undone, and could lose data if it was decided
// from a stale cache. Before such a step, the controller observes the world again without
// caches and calls Next again.
func (s Step) EndsPodOrData() bool {
	switch s.Action {
	case DeletePod, ForceDeletePod, ReleasePod, DeleteVolume, ReleaseVolume, ReleaseDeletion, Remove, ApplySet, Promote, MarkSurvivor, EndRecovery:
		return true
	}
	return false
}

// Decision is the outcome of Next.
type Decision struct {
	// Step is what to do now; its action is Nothing for a wait.
	Step      Step
	Operation v1alpha1.OperationType
	// Ordinal is the member that the operation is about, or -1.
	Ordinal int
	// Reason is one word for programs, Message one sentence for people.
	Reason, Message string
	// ReasonIfFailed is reported instead of Reason when the step has failed. It is set for
	// steps whose success shows only in the reported reason.
	ReasonIfFailed string
	// Deadline is when a wait has taken too long; zero if the decision is no wait.
	Deadline time.Time
	// Blocked lists the parts of the spec that cannot be carried out. They do not stop other
	// steps.
	Blocked []Blocked
}

// Blocked is a part of the spec that cannot be carried out. Its message explains what the user
// can do.
type Blocked struct {
	Reason, Message string
	// Hinders says that it may be the reason why other steps wait.
	Hinders bool
	// ExpectedUntil is the time until which the problem is part of a normal wait, and so does
	// not stall the cluster; zero if a person is needed at once.
	ExpectedUntil time.Time
}

// Waiting says that the decision is to wait for something.
func (d Decision) Waiting() bool { return d.Step.Action == Nothing && !d.Deadline.IsZero() }

// Overdue says that the deadline of a wait has passed.
func (d Decision) Overdue(now time.Time) bool { return d.Waiting() && !now.Before(d.Deadline) }

// Reasons that others branch on or users see often.
const (
	ReasonSteady          = "Steady"
	ReasonAwaitingRestore = "AwaitingRestore"
	ReasonDeleting        = "Deleting"
	ReasonPaused          = "Paused"
	ReasonHibernated      = "Hibernated"
	ReasonConfigInvalid   = "ConfigInvalid"
	ReasonQuorumLost      = "QuorumLost"
	ReasonDataLost        = "DataLost"
	ReasonUnreachable     = "MembersUnreachable"
	ReasonVolumeCannot    = "VolumeCannotGrow"
	ReasonForeignMember   = "ForeignMember"
	ReasonForeignCluster  = "ForeignCluster"
	ReasonDataGone        = "DataGone"
	ReasonDataForeign     = "DataForeign"
	ReasonDataCorrupt     = "DataCorrupt"
	ReasonVolumeLost      = "VolumeLost"
	ReasonVolumeDeleted   = "VolumeDeleted"
	ReasonDataAtRisk      = "DataAtRisk"
	ReasonFormatTooNew    = "DataFormatTooNew"
	ReasonDataLocked      = "DataLocked"
	ReasonNodeLost        = "NodeLost"
	ReasonVolumeFull      = "VolumeFull"
	ReasonNoSpace         = "NoSpace"
	ReasonOtherClass      = "StorageClassDiffers"
	ReasonClassMissing    = "StorageClassMissing"
	ReasonPodRefused      = "PodRefused"
	ReasonPodForbidden    = "PodForbidden"
	ReasonNameTaken       = "NameTaken"
	ReasonContested       = "ObjectContested"
	ReasonMemberStarting  = "MemberStarting"
	ReasonMemberUnhealthy = "MemberUnhealthy"
	ReasonCertificates    = "CertificatesMissing"
	ReasonExpiring        = "CertificateExpiring"
	ReasonPeerTLSNeeded   = "PeerTLSNeeded"
	ReasonCredentials     = "CredentialsMissing"
	ReasonRefused         = "CredentialsRefused"

	ReasonLastBackupFailed   = "LastBackupFailed"
	ReasonNamespaceDeleted   = "NamespaceDeleted"
	ReasonUpdateBackupFailed = "PreUpdateBackupFailed"
)

// The server's exit codes that say what is wrong with its data.
const (
	exitDataGone    = 3
	exitDataForeign = 4
	exitFormatNewer = 5
	exitDataLocked  = 6
	exitDataCorrupt = 7
	// exitDataRemoved: the data are of a member that was removed from the cluster.
	exitDataRemoved = 8
	// ExitVolumeFull: there was no room left.
	ExitVolumeFull = 9
)

func act(op v1alpha1.OperationType, ordinal int, s Step, reason, format string, args ...any) *Decision {
	return &Decision{Step: s, Operation: op, Ordinal: ordinal, Reason: reason, Message: fmt.Sprintf(format, args...)}
}

// step makes the usual step: an action on an ordinal.
func step(a Action, ordinal int) Step { return Step{Action: a, Ordinal: ordinal} }

// removal is the step that removes a member from the cluster.
func removal(m Member) Step {
	s := step(Remove, m.Ordinal)
	s.Member = m.ID
	return s
}

// wait is a decision to do nothing until deadline.
func wait(op v1alpha1.OperationType, ordinal int, deadline time.Time, reason, format string, args ...any) *Decision {
	d := act(op, ordinal, step(Nothing, -1), reason, format, args...)
	d.Deadline = deadline
	return d
}

// waitBegan is when the same wait was first reported, or now if it is new. It is for waits
// whose start nothing else in the World shows.
func (w *World) waitBegan(op v1alpha1.OperationType, ordinal int, reason string) time.Time {
	o := w.Operation
	if o.Type == op && o.Ordinal == ordinal && o.Reason == reason && !o.StartedAt.IsZero() {
		return o.StartedAt
	}
	return w.Now
}

// waitSinceReported waits until limit after the same wait was first reported.
func (w *World) waitSinceReported(op v1alpha1.OperationType, ordinal int, limit time.Duration, reason, format string, args ...any) *Decision {
	return wait(op, ordinal, w.waitBegan(op, ordinal, reason).Add(limit), reason, format, args...)
}
