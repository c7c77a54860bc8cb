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

// State is the observed state from which Next decides about a MetaStoreBackup.
type State struct {
	// Now is the time of the observation. Decisions read no other clock.
	Now      time.Time
	Timeouts Timeouts

	CreatedAt time.Time
	// ActiveDeadline is how long the backup may take, measured from its creation.
	ActiveDeadline time.Duration
	// Outcome is the outcome recorded in the status, and FinishedAt is when the backup finished.
	Outcome    Outcome
	FinishedAt time.Time
	// TTLAfterFinished is how long a finished backup is kept, or nil to keep it forever.
	TTLAfterFinished *time.Duration
	// NeededByRestore is true if an unfinished restore still needs the backup.
	NeededByRestore bool

	Deleting            bool
	DeletionRequestedAt time.Time
	// ShouldDeleteArtifact is true if the artifact should be deleted with the object, and HasFinalizer if the
	// object has the finalizer for that.
	ShouldDeleteArtifact, HasFinalizer bool

	// StartBlocker, if not nil, is why the backup cannot start.
	StartBlocker *Blocker
	// DestinationPVCMissing is true if the destination PVC has to be created first.
	DestinationPVCMissing bool
	// DestinationPVCDeleted is true if the destination PVC, and with it the artifact, no longer exists.
	DestinationPVCDeleted bool

	// OtherBackupRemains is true if the same cluster has another complete backup that is not being deleted.
	// It is observed before ArtifactDeleteJob is created.
	OtherBackupRemains bool
	// MayBelongToOtherCluster is true if the artifact may belong to a cluster with the same namespace and
	// name in another Kubernetes cluster. Older operators stored both under the same path, and treated an
	// existing artifact as their own. It is observed together with OtherBackupRemains.
	MayBelongToOtherCluster bool
	// MayHavePartialOutput is true if the backup Job is gone without a known result, and may have left files
	// under the backup's unique path. The deletion keeps them if they form a complete backup.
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
	// MissingInputTimeout is how long an object that the spec references, such as a Secret, may be missing.
	MissingInputTimeout time.Duration
	// ArtifactDeletionTimeout is how long the deletion of an artifact may take.
	ArtifactDeletionTimeout time.Duration
	// BulkDeleteWindow is how long a command may take to delete many backups. Until it has passed, the
	// operator cannot know which other backups remain.
	BulkDeleteWindow time.Duration
	// DeadlineGracePeriod is how long after its deadline a Job may take to report its failure.
	DeadlineGracePeriod time.Duration
}

// DefaultTimeouts returns the limits used in production.
func DefaultTimeouts() Timeouts {
	return Timeouts{MissingInputTimeout: 5 * time.Minute, ArtifactDeletionTimeout: 15 * time.Minute, BulkDeleteWindow: 10 * time.Second, DeadlineGracePeriod: time.Minute}
}

// Outcome is the result of a finished backup. It is empty while the backup is unfinished.
type Outcome string

const (
	OutcomeComplete Outcome = "Complete"
	OutcomeFailed   Outcome = "Failed"
)

// Blocker is a reason why a backup or an archiver cannot start.
type Blocker struct {
	Reason, Message string
	// NeedsUserAction is true if an object that the spec references is missing, and only the user can create
	// it. Other blockers may clear by themselves before the deadline.
	NeedsUserAction bool
}

// JobState is the observed state of a Job and its pods.
type JobState struct {
	// Complete and Failed mirror the Job's conditions. FailedReason is the reason of the Failed condition.
	Complete, Failed bool
	FailedReason     string
	Terminating      bool
	// Running is true if the newest pod is running.
	Running bool
	// Result is the result of the newest finished pod, or nil.
	Result *JobResult
	// PodProblem explains why the newest pod is not running, and PodProblemReason is the matching condition
	// reason. Both are empty if there is no problem.
	PodProblem, PodProblemReason string
}

func (j *JobState) finished() bool { return j != nil && (j.Complete || j.Failed) }

// Action is a step that the controller takes for a backup. Each is a single idempotent API call. The values
// appear in events and logs.
type Action string

const (
	// NoAction means that the decision is a wait or a final outcome, or that no work is left.
	NoAction Action = ""
	// AddFinalizer delays the deletion of the object until its artifact is deleted.
	AddFinalizer Action = "AddFinalizer"
	// RemoveFinalizer allows the deletion of the object to complete.
	RemoveFinalizer Action = "DropFinalizer"
	// CreateDestinationPVC creates the destination PVC.
	CreateDestinationPVC Action = "CreateClaim"
	// StartBackupJob creates the Job that writes the artifact, and RemoveBackupJob deletes that Job.
	StartBackupJob  Action = "CreateTake"
	RemoveBackupJob Action = "DropTake"
	// StartArtifactDeleteJob creates the Job that deletes the artifact.
	StartArtifactDeleteJob Action = "CreateDelete"
	// DeleteBackup deletes the MetaStoreBackup.
	DeleteBackup Action = "DeleteBackup"
)

// Decision is the result of Next.
type Decision struct {
	Action Action
	// Reason and Message are used in conditions and events.
	Reason, Message string
	// Outcome is the final outcome to report. It is empty while the backup is unfinished.
	Outcome Outcome
	// Manifest describes the artifact once it is complete.
	Manifest *v1alpha1.BackupManifest
	// EmitWarningEvent is true if the event should have the type Warning.
	EmitWarningEvent bool
	// RequeueAt is the latest time for the next reconcile. If it is zero, only a change triggers one.
	RequeueAt time.Time
}
