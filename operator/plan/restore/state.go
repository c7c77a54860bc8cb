// Package restore plans the reconciliation of a MetaStoreRestore: the order of its steps, its timeouts, and
// its rollback.
//
// Next is a pure function of the observed State. It returns one Decision: a step, a wait with its reason and
// deadline, or the final outcome. Progress is derived from the Jobs, the finalizer and the Marker, an
// annotation on the first member's PVC. Only the cluster's planner starts and stops members, so the two
// planners coordinate through the marker; see plan.RestorePhase. The controller observes the state, executes
// the step, and writes the status.
package restore

import (
	"time"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// State is the observed state from which Next decides.
type State struct {
	Now    time.Time
	Limits Limits
	// Name and Mode come from the MetaStoreRestore.
	Name string
	Mode v1alpha1.RestoreMode
	// FinishCommand is the command that a user can run in the first member's pod to delete the previous data.
	FinishCommand string
	// Deleting is true if the MetaStoreRestore is being deleted, and HasFinalizer if it has the operator's
	// finalizer.
	Deleting, HasFinalizer bool
	// Finished is true if the restore has reached the final state Complete or Failed.
	Finished bool
	// Bump is added to the revision of the backup.
	Bump int64
	// BackupFirst is true if the spec requests a pre-restore backup. Backup is that backup, or nil if it does
	// not exist yet.
	BackupFirst bool
	Backup      *Backup
	// MissingInput, if not nil, describes a missing object that the user has to create.
	MissingInput *Failure
	// Cluster is nil if the MetaStoreCluster does not exist.
	Cluster *Cluster
	// Keyspace is the target in mode Keyspace, or nil if it does not exist. Confirmed is true if
	// spec.confirmKeyspaceName is set.
	Keyspace  *Keyspace
	Confirmed bool
	Jobs      map[Task]Job
	// PVCExists is true if the first member's PVC exists, and PVCTerminating if that PVC is being deleted.
	PVCExists, PVCTerminating bool
	// Marker is this restore's marker on the first member's PVC. OtherRestore names another restore whose
	// marker is on that PVC, or is empty.
	Marker       *Marker
	OtherRestore string
	// AlreadyApplied is true if the same restore has previously bootstrapped the cluster or keyspace,
	// replaced its data, or authorized forcing a new cluster.
	AlreadyApplied bool
	// Step is the current step in the status, and StepStartedAt is when it started.
	Step          v1alpha1.RestoreStepName
	StepStartedAt time.Time
}

// Limits holds the timeouts that are not configurable in the spec.
type Limits struct {
	// MissingTimeout is how long a required object may be missing before the restore is reported as stalled.
	MissingTimeout time.Duration
	// StopTimeout is how long the members may take to stop before the restore is reported as stalled.
	StopTimeout time.Duration
	// ServeTimeout is how long the restored member may take to start serving before the restore is rolled
	// back.
	ServeTimeout time.Duration
	// StartTimeout is how long a Job's pod may take to start. If the RestoreVolume Job misses it, the restore
	// is rolled back, because the members are stopped while they wait for that Job.
	StartTimeout time.Duration
	// JobTimeout is how long one Job may take.
	JobTimeout time.Duration
}

// DefaultLimits returns the limits used in production.
func DefaultLimits() Limits {
	return Limits{
		MissingTimeout: time.Minute, StopTimeout: 2 * time.Minute,
		ServeTimeout: 10 * time.Minute, StartTimeout: 5 * time.Minute, JobTimeout: 6 * time.Hour,
	}
}

// Cluster is the observed state of the MetaStoreCluster.
type Cluster struct {
	// BootstrapRestore is the restore that spec.bootstrap references.
	BootstrapRestore string
	// HasServed is true if the cluster has ever served requests.
	HasServed bool
	// HasUnadoptedData is true if PVCs record members, but the MetaStoreCluster's status has never reported
	// any. The object was recreated, and the members may still start with their data. DataLost is true if
	// they cannot.
	HasUnadoptedData, DataLost bool
	// PVCsTerminating is true if member PVCs are being deleted. They may belong to a previous cluster with
	// this name.
	PVCsTerminating              bool
	Paused, Hibernated, Deleting bool
	// Available is true if a quorum is serving. Message is the message of the cluster's Ready condition.
	Available bool
	Message   string
	// SpecError explains why the cluster's spec is invalid. It is empty if the spec is valid.
	SpecError string
	// PasswordRejected is true if the members reject every root password that the operator knows.
	PasswordRejected bool
	// SeedStartedAt is when the first member's pod got its volume and could start, or zero if there is no
	// such pod. SeedServed is true if that pod is or was ready, so that clients may have written to it.
	SeedStartedAt time.Time
	SeedServed    bool
	// Revision is the newest revision that the members have reported.
	Revision int64
	// KeyspaceRevision is the highest known revision of any non-default keyspace, or 0 if there is none.
	// KeyspaceRevisionError is why the members have not reported their revisions, or empty if they have. Both
	// are observed only after the verification and before the first marker is written.
	KeyspaceRevision      int64
	KeyspaceRevisionError string
	// RecoveryAllowed is true if forcing a new cluster from a surviving member is authorized. Recovering is
	// true while that is in progress, and Recovered if it has happened since this restore was created.
	RecoveryAllowed, Recovering, Recovered bool
	// NextPermission is the value of AnnotationRecoverQuorum that would authorize the next recovery.
	NextPermission string
}

// Keyspace is the observed state of the MetaStoreKeyspace to restore.
type Keyspace struct {
	// BootstrapsFromRestore is true if the keyspace's spec.bootstrap references this restore.
	BootstrapsFromRestore bool
	// RestoreRecorded is true if the MetaStoreKeyspace lists this restore as applied. The cluster's PVCs are
	// annotated first.
	RestoreRecorded bool
	// Usable is true if a Job can connect to the keyspace. Message is the message of the keyspace's Ready
	// condition.
	Usable  bool
	Message string
	// Deleting is true if the MetaStoreKeyspace is being deleted. Recreated is true if the Job was created
	// for a previous MetaStoreKeyspace with this name.
	Deleting, Recreated bool
}

// Backup is the observed state of the pre-restore backup.
type Backup struct {
	Complete bool
	// Failure is nil unless the backup has failed.
	Failure *Failure
}

// Failure is the reason and message for a condition that reports a failure.
type Failure struct {
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

// Task identifies a restore Job. Its value is the suffix of the Job's name.
type Task string

// The tasks of a restore.
const (
	Verify        Task = "verify"
	RestoreVolume Task = "fill"
	Undo          Task = "undo"
	Finish        Task = "finish"
	// Load is the only task of mode Keyspace.
	Load Task = "load"
)

// Job is the observed state of a restore Job.
type Job struct {
	Done bool
	// Failure is nil unless the Job has failed permanently.
	Failure *Failure
	// Message is a note for the user from a successful Job.
	Message string
	// Revision is the revision of the backup for Verify, and otherwise the revision of the restored data.
	Revision int64
	// Waiting is true if no pod of the Job has started. PodProblem is the cause, or empty if unknown.
	Waiting    bool
	PodProblem string
	// ImageOutdated is true if the Job would be created with a different image now.
	ImageOutdated bool
	// RequestsTooSmall is true if the Job's pod was rejected, but may be admitted with a member's resource
	// requests.
	RequestsTooSmall bool
	// Terminating is true if the Job is being deleted.
	Terminating bool
}

// Marker records the progress of a restore. It is stored as JSON in an annotation on the first member's PVC.
type Marker struct {
	// Restore and UID are the name and the UID of the MetaStoreRestore.
	Restore string `json:"restore"`
	UID     string `json:"uid"`
	// Phase is the current phase of the restore, and PhaseAt is when that phase started.
	Phase   plan.RestorePhase `json:"phase"`
	PhaseAt time.Time         `json:"phaseAt"`
	// RevisionBefore is the highest revision that was seen before the restore.
	RevisionBefore int64 `json:"above,omitempty"`
	// Bump replaces the spec's revision bump if keyspaces need a larger one; 0 if they do not.
	Bump int64 `json:"bump,omitempty"`
	// PinnableImage is the image of the Verify Job, if that image accepts a target time together with a
	// revision.
	PinnableImage string `json:"pinnableImage,omitempty"`
	// Token is the restored cluster's token.
	Token string `json:"token"`
	// Served is true if the restored member has served, perhaps in a pod that no longer exists.
	Served bool `json:"served,omitempty"`
	// Undo, if not nil, is why the restore is being rolled back.
	Undo *Failure `json:"undo,omitempty"`
	// Unwritten is true if it is certain that no client has written to the restored data, either from the
	// phase in which the rollback started or from the Undo Job's check. Only then may the PVC be deleted.
	Unwritten bool `json:"unwritten,omitempty"`
}

// Action is a step that the controller takes. Each is a single idempotent API call. The values appear in
// events and logs.
type Action string

const (
	// Nothing means that the decision is a wait, or that the restore has finished.
	Nothing Action = ""
	// AddFinalizer and RemoveFinalizer change the finalizer of the MetaStoreRestore.
	AddFinalizer    Action = "Hold"
	RemoveFinalizer Action = "Release"
	// StartJob creates the Job for Decision.Task, and StopJob deletes that Job with its pod.
	StartJob Action = "StartJob"
	StopJob  Action = "StopJob"
	// StartBackup creates a MetaStoreBackup of the cluster's current data.
	StartBackup Action = "StartBackup"
	// CreatePVC creates the first member's PVC, with a marker in Decision.Phase.
	CreatePVC Action = "MakeClaim"
	// WriteMarker writes a marker with Decision.Phase, Decision.Undo and Decision.Unwritten. MarkServed
	// records in the marker that the restored member has served.
	WriteMarker Action = "MarkClaim"
	MarkServed  Action = "MarkServed"
	// RemoveMarker removes the marker. DeletePVC deletes the PVC that this restore created.
	RemoveMarker Action = "EndMark"
	DeletePVC    Action = "DropClaim"
	// AllowRecovery authorizes forcing a new cluster from a surviving member, and RevokeRecovery withdraws
	// that authorization.
	AllowRecovery  Action = "Allow"
	RevokeRecovery Action = "Disallow"
	// RecordRestore records on the MetaStoreKeyspace that this restore was applied.
	RecordRestore Action = "NoteDone"
)

// Outcome is the result of a restore. It is InProgress until the restore has finished.
type Outcome string

const (
	InProgress Outcome = ""
	Complete   Outcome = "Complete"
	Failed     Outcome = "Failed"
)

// Decision is the result of Next.
type Decision struct {
	Action Action
	Task   Task
	Phase  plan.RestorePhase
	Undo   *Failure
	// Unwritten is written to every marker, and Bump to the first one.
	Unwritten bool
	Bump      int64
	// Step is the step to report in the status, or empty if the status does not change.
	Step    v1alpha1.RestoreStepName
	Outcome Outcome
	// Reason and Message are used in conditions and events.
	Reason, Message string
	// Deadline is when a wait becomes overdue, or zero if it has no deadline.
	Deadline time.Time
}

// Overdue reports whether the decision is a wait whose deadline has passed.
func (d Decision) Overdue(now time.Time) bool {
	return d.Action == Nothing && !d.Deadline.IsZero() && !now.Before(d.Deadline)
}
