// Package backup plans the reconciliation of MetaStoreBackups and MetaStoreBackupSchedules. It implements
// deadlines, TTLs, cron schedules and retention, and decides when a schedule's archiver runs.
//
// Next, NextForSchedule and NextForArchiver are pure functions of the observed state. Each returns one
// decision: a step with its reason, a final outcome, or a wait. The package keeps no state, so the operator
// can restart between any two steps. The controller observes the state, executes the step, and writes the
// status.
package backup

import (
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// State is the observed state that Next uses to plan the next step for a MetaStoreBackup.
type State struct {
	// Now is the time of the observation. Decisions read no other clock.
	Now      time.Time
	Timeouts Timeouts

	CreatedAt time.Time
	// ActiveDeadline is how long the backup may take, measured from its creation.
	ActiveDeadline time.Duration
	// Outcome is the final result (Complete or Failed) in the backup's status, or empty if the backup is
	// unfinished.
	Outcome Outcome
	// FinishedAt is when the backup completed or failed.
	FinishedAt time.Time
	// TTLAfterFinished is how long a finished backup is kept, or nil to keep it forever.
	TTLAfterFinished *time.Duration
	// NeededByRestore is true if an unfinished restore still needs the backup.
	NeededByRestore bool

	// Original is nil unless the backup is a copy of another MetaStoreBackup.
	Original *Original

	Deleting            bool
	DeletionRequestedAt time.Time
	// ShouldDeleteArtifact is true if the artifact should be deleted with the MetaStoreBackup. HasFinalizer
	// is true if the MetaStoreBackup has the finalizer that ensures this.
	ShouldDeleteArtifact, HasFinalizer bool

	// WaitReason explains why the backup Job cannot start yet. It is nil if the Job can start.
	WaitReason *WaitReason
	// DestinationPVCMissing is true if the destination PVC does not exist yet and the operator has to create
	// it.
	DestinationPVCMissing bool
	// DestinationPVCDeleted is true if the destination PVC, and with it the artifact, no longer exists.
	DestinationPVCDeleted bool

	// HasOtherCompleteBackup is true if the same cluster has another complete backup that is not being deleted.
	// The controller sets it only before ArtifactDeleteJob is created.
	HasOtherCompleteBackup bool
	// MayBelongToOtherCluster is true if the artifact may have been written from another Kubernetes cluster.
	// Older operator versions derived the artifact's path only from object names, so two Kubernetes clusters
	// that share a destination could use the same path. The field is set only before ArtifactDeleteJob is
	// created.
	MayBelongToOtherCluster bool
	// MayHavePartialOutput is true if the backup Job disappeared without reporting a result, so that it may
	// have left partial files in the destination. Deleting the MetaStoreBackup removes these files, unless
	// they form a complete backup.
	MayHavePartialOutput bool

	// BackupJob writes the artifact, and ArtifactDeleteJob deletes it. Each is nil if the Job does not exist.
	BackupJob, ArtifactDeleteJob *JobState
	// HasUniqueArtifactPath is true if no other backup can use the artifact path that BackupJob writes to.
	HasUniqueArtifactPath bool
	// AppliedIndexAtStart is the highest applied index of any member when BackupJob was created, or 0 if
	// unknown.
	AppliedIndexAtStart int64
}

// Timeouts holds the timeouts that are not configurable in the spec.
type Timeouts struct {
	// MissingObjectTimeout is how long a backup waits for a missing object that its spec references, such as a
	// Secret, before it fails.
	MissingObjectTimeout time.Duration
	// ArtifactDeletionTimeout is how long the deletion of an artifact may take.
	ArtifactDeletionTimeout time.Duration
	// ArtifactDeletionDelay is how long the operator waits before it deletes the stored data of a deleted
	// MetaStoreBackup. The last remaining backup's data is kept, and with "kubectl delete --all" it takes a
	// moment to see that all the other backups are being deleted too.
	ArtifactDeletionDelay time.Duration
	// DeadlineGracePeriod is how long after its deadline a Job may take to report its failure.
	DeadlineGracePeriod time.Duration
}

// DefaultTimeouts returns the limits used in production.
func DefaultTimeouts() Timeouts {
	return Timeouts{
		MissingObjectTimeout: 5 * time.Minute, ArtifactDeletionTimeout: 15 * time.Minute,
		ArtifactDeletionDelay: 10 * time.Second, DeadlineGracePeriod: time.Minute,
	}
}

// Outcome is the result of a finished backup. It is empty while the backup is unfinished.
type Outcome string

const (
	OutcomeComplete Outcome = "Complete"
	OutcomeFailed   Outcome = "Failed"
)

// WaitReason explains why a backup Job or an archiver cannot start yet, for example because a Secret is
// missing.
type WaitReason struct {
	Reason, Message string
	// NeedsUserAction is true if an object that the spec references is missing, and only the user can create
	// it. Other problems may resolve themselves before the backup's deadline.
	NeedsUserAction bool
}

// JobState is the observed state of a Job and its pods.
type JobState struct {
	// Complete is true if the Job's command has succeeded, and Failed if it has not and will not be retried.
	Complete, Failed bool
	// FailedReason and FailedMessage are from the Job's Failed condition.
	FailedReason, FailedMessage string
	Terminating                 bool
	// Started is true if a pod of the Job has started.
	Started bool
	// Stopped is true if the Job is complete or has failed, and no pod of it runs or will run.
	Stopped bool
	// Result is the result of the successful attempt, or else of the newest attempt that reported one, or nil.
	Result *JobResult
	// PodProblem explains why the newest pod is not running, and PodProblemReason is the matching condition
	// reason. Both are empty if there is no problem.
	PodProblem, PodProblemReason string
}

func (j *JobState) finished() bool {
	if j == nil {
		return false
	}
	return j.Complete || j.Failed
}

// Action is a step that the controller takes for a backup. Each is a single idempotent API call. The values
// appear in events and logs.
type Action string

const (
	// NoAction means that the controller changes nothing: the backup is waiting, has just reached its final
	// outcome, or needs no more work.
	NoAction Action = ""
	// AddFinalizer adds the finalizer that delays the deletion of the MetaStoreBackup until its artifact is
	// deleted.
	AddFinalizer Action = "AddFinalizer"
	// RemoveFinalizer removes the finalizer, which allows the deletion of the MetaStoreBackup to complete.
	RemoveFinalizer Action = "DropFinalizer"
	// CreateDestinationPVC creates the destination PVC.
	CreateDestinationPVC Action = "CreateClaim"
	// StartBackupJob creates the Job that writes the artifact.
	StartBackupJob Action = "CreateTake"
	// StartVerifyJob creates the Job that verifies the artifact of a copy's original. It is observed as BackupJob.
	StartVerifyJob Action = "CreateVerify"
	// RemoveBackupJob deletes the Job that writes the artifact.
	RemoveBackupJob Action = "DropTake"
	// StartArtifactDeleteJob creates the Job that deletes the artifact.
	StartArtifactDeleteJob Action = "CreateDelete"
	// DeleteBackup deletes the MetaStoreBackup.
	DeleteBackup Action = "DeleteBackup"
)

// Decision is what Next returns for a backup: an action to take, a wait, or the final outcome.
type Decision struct {
	Action Action
	// Reason and Message are used in conditions and events.
	Reason, Message string
	// Outcome is the final outcome to report. It is empty while the backup is unfinished.
	Outcome Outcome
	// Manifest describes the artifact once it is complete.
	Manifest *v1alpha1.BackupManifest
	// EmitWarningEvent is true if the Kubernetes event for this decision has the type Warning instead of
	// Normal.
	EmitWarningEvent bool
	// RequeueAt is the latest time for the next reconcile. If it is zero, the next reconcile happens only
	// when a watched object changes.
	RequeueAt time.Time
}
