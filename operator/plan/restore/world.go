// Package restore decides what a MetaStoreRestore does next. It owns the order of
// its steps, when it gives up, and how it is undone.
//
// Next is pure: the same World gives the same Decision. That is one step, a wait
// with its reason and its deadline, or the end. The world shows what was done
// before: the Jobs, the finalizer, and the mark, which is an annotation at the first
// member's claim. Through the mark the restore and the cluster's own planner tell
// each other how far they are, since only that planner starts and stops members: see
// plan.RestorePhase. The controller makes the World, takes the step, and reports.
package restore

import (
	"time"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// World is everything that a decision may depend on, observed at one time.
type World struct {
	Now    time.Time
	Limits Limits
	// Name and Mode are the name and the mode of the MetaStoreRestore.
	Name string
	Mode v1alpha1.RestoreMode
	// FinishCommand deletes the old data if a person runs it in the first member's pod.
	FinishCommand string
	// Deleting says that the MetaStoreRestore is being deleted. HasFinalizer says that its
	// finalizer keeps it until the operator is done.
	Deleting, HasFinalizer bool
	// Finished says that it is Complete or Failed for good.
	Finished bool
	// Bump is added to the revision of the backup.
	Bump int64
	// BackupFirst asks for a backup of the present data. Backup is that backup; nil if
	// there is none yet.
	BackupFirst bool
	Backup      *Backup
	// Missing is a missing object that a person has to create for the restore; nil: nothing is
	// missing.
	Missing *Failure
	// Cluster is nil if there is none.
	Cluster *Cluster
	// Keyspace is the keyspace of mode Keyspace; nil if there is none. Confirmed says that the restore
	// repeats its name.
	Keyspace  *Keyspace
	Confirmed bool
	Jobs      map[Task]Job
	// Claim says that the first member's claim exists. ClaimEnding says that it is being
	// deleted.
	Claim, ClaimEnding bool
	// Mark is this restore's mark at that claim. OtherMark is the name of another
	// restore that has its mark there; empty if there is none.
	Mark      *Mark
	OtherMark string
	// CarriedOut says that the same restore has filled the cluster or replaced its data before,
	// or has allowed it to begin anew. The same goes for a keyspace.
	CarriedOut bool
	// Step is the step that was last reported, and StepStartedAt when it was first
	// reported.
	Step          v1alpha1.RestoreStepName
	StepStartedAt time.Time
}

// Limits are the timeouts that no spec sets.
type Limits struct {
	// MissingTimeout is how long something may be missing before the wait is reported as
	// stalled.
	MissingTimeout time.Duration
	// StopTimeout is how long members may take to stop before the wait is reported as
	// stalled.
	StopTimeout time.Duration
	// ServeTimeout is how long the restored member may take to serve before the old data
	// are put back.
	ServeTimeout time.Duration
	// StartTimeout is how long a Job's pod may take to start. A restore whose filling
	// Job does not start by then is undone, since the members have stopped for it.
	StartTimeout time.Duration
	// JobTimeout is how long one Job may take.
	JobTimeout time.Duration
}

// DefaultLimits are the limits used in production.
func DefaultLimits() Limits {
	return Limits{
		MissingTimeout: time.Minute, StopTimeout: 2 * time.Minute,
		ServeTimeout: 10 * time.Minute, StartTimeout: 5 * time.Minute, JobTimeout: 6 * time.Hour,
	}
}

// Cluster holds the observed facts about the cluster.
type Cluster struct {
	// BootstrapRestore is the restore that the new cluster waits for.
	BootstrapRestore string
	// HasServed says that the cluster has served at some time.
	HasServed bool
	// Unreported says that claims record members of the cluster, but its object has not
	// reported any. The object was made anew, and the members may still come up with their
	// data. DataLost says that they cannot.
	Unreported, DataLost bool
	// ClaimsEnding says that claims of members are being deleted. They may belong to an earlier
	// cluster of this name.
	ClaimsEnding                 bool
	Paused, Hibernated, Deleting bool
	// Available says that a quorum serves. Message is the cluster's own message.
	Available bool
	Message   string
	// Invalid says in one sentence why the cluster's spec cannot be carried out; empty if it can.
	Invalid string
	// PasswordRefused says that the members refuse all root passwords that the operator knows.
	PasswordRefused bool
	// SeedStartedAt is when the first member's pod got its volume, so that the member could
	// start. It is zero while there is no such pod. SeedServed says that this pod is ready, or
	// was: clients may have written to it.
	SeedStartedAt time.Time
	SeedServed    bool
	// Revision is the newest revision that the members have reported.
	Revision int64
	// KeyspaceRevision is the highest known revision of any other keyspace; 0 if there is none.
	// KeyspacesUnknown is why the members have not reported theirs; empty if they have. Both are
	// observed only between the verification and the first mark.
	KeyspaceRevision int64
	KeyspacesUnknown string
	// RecoveryAllowed says that the cluster may start anew from a survivor. Recovering says
	// that it does so now. Recovered says that it has done so since this restore was created.
	RecoveryAllowed, Recovering, Recovered bool
	// NextPermission is the value of AnnotationRecoverQuorum that allows it.
	NextPermission string
}

// Keyspace holds the observed facts about the keyspace that is restored.
type Keyspace struct {
	// Awaits says that the keyspace begins with this restore.
	Awaits bool
	// Noted says that the MetaStoreKeyspace lists this restore as carried out. The claims of its cluster do so first.
	Noted bool
	// Usable says that a Job can reach it. Message is the keyspace's own message.
	Usable  bool
	Message string
	// Deleting says that the MetaStoreKeyspace is being deleted. IsNew says that it was made after the
	// Job, which was for an earlier one of this name.
	Deleting, IsNew bool
}

// Backup is the backup that is made before the restore.
type Backup struct {
	Complete bool
	// Failure is nil unless it has failed.
	Failure *Failure
}

// Failure has one word for programs and one sentence for people.
type Failure struct {
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

// Task is the task of a Job. It is also the end of the Job's name.
type Task string

// The tasks.
const (
	Verify Task = "verify"
	Fill   Task = "fill"
	Undo   Task = "undo"
	Finish Task = "finish"
	// Load is the only task of mode Keyspace.
	Load Task = "load"
)

// Job is one observed Job.
type Job struct {
	Done bool
	// Failure is nil unless the Job has failed for good.
	Failure *Failure
	// Message is a message for people from a successful Job.
	Message string
	// Revision is the revision in the backup, from Verify, or the revision of the filled
	// volume.
	Revision int64
	// Waiting says that none of its pods has started. Trouble says why; empty if the
	// reason is not known.
	Waiting bool
	Trouble string
	// Outdated says that the Job has another image than it would get now.
	Outdated bool
	// TooSmall says that its pod is refused, but may be accepted with a member's requests.
	TooSmall bool
	// Terminating says that it is being deleted.
	Terminating bool
}

// Mark is the annotation at the first member's claim.
type Mark struct {
	// Restore and UID are the name and the UID of the MetaStoreRestore.
	Restore string `json:"restore"`
	UID     string `json:"uid"`
	// Phase is how far the restore is, and PhaseAt since when.
	Phase   plan.RestorePhase `json:"phase"`
	PhaseAt time.Time         `json:"phaseAt"`
	// RevisionBefore is the highest revision that was seen before the restore.
	RevisionBefore int64 `json:"above,omitempty"`
	// Bump replaces the spec's revision bump if keyspaces need a larger one; 0 if they do not.
	Bump int64 `json:"bump,omitempty"`
	// PinnableImage is the image of the Verify Job if that accepts a time together with a revision.
	PinnableImage string `json:"pinnableImage,omitempty"`
	// Token is the restored cluster's token.
	Token string `json:"token"`
	// Served says that the restored member has served, perhaps in a pod that is gone.
	Served bool `json:"served,omitempty"`
	// Undo is why the old data are being put back; nil if they are not.
	Undo *Failure `json:"undo,omitempty"`
	// Unwritten says that certainly no client has written to the restored data. This was found
	// out before the undo, or during its search. Only then may they be deleted with the claim.
	Unwritten bool `json:"unwritten,omitempty"`
}

// Action is the kind of a step. Each is one call that changes something, and is
// safe to repeat.
type Action string

const (
	// Nothing: the decision is a wait, or the restore has ended.
	Nothing Action = ""
	// Hold adds the finalizer, Release removes it.
	Hold    Action = "Hold"
	Release Action = "Release"
	// StartJob makes the Job of Decision.Task, StopJob deletes it with its pod.
	StartJob Action = "StartJob"
	StopJob  Action = "StopJob"
	// StartBackup makes a MetaStoreBackup of the cluster's present data.
	StartBackup Action = "StartBackup"
	// MakeClaim makes the first member's claim, with a mark that has Decision.Phase.
	MakeClaim Action = "MakeClaim"
	// MarkClaim writes a mark with Decision.Phase, Decision.Undo and Decision.Unwritten.
	// MarkServed notes in the mark that the restored member has served.
	MarkClaim  Action = "MarkClaim"
	MarkServed Action = "MarkServed"
	// EndMark removes the mark. DropClaim deletes the claim that this restore made.
	EndMark   Action = "EndMark"
	DropClaim Action = "DropClaim"
	// Allow gives the cluster permission to start anew from a survivor, Disallow takes
	// it back.
	Allow    Action = "Allow"
	Disallow Action = "Disallow"
	// NoteDone notes at the keyspace that this restore was carried out.
	NoteDone Action = "NoteDone"
)

// Outcome is how a restore has ended; Open while it has not.
type Outcome string

const (
	Open     Outcome = ""
	Complete Outcome = "Complete"
	Failed   Outcome = "Failed"
)

// Decision is the outcome of Next.
type Decision struct {
	Action Action
	Task   Task
	Phase  plan.RestorePhase
	Undo   *Failure
	// Unwritten goes into the mark, and Bump into the first one.
	Unwritten bool
	Bump      int64
	// Step is the part of the restore that this belongs to; empty if there is none.
	Step    v1alpha1.RestoreStepName
	Outcome Outcome
	// Reason is one word for programs, Message one sentence for people.
	Reason, Message string
	// Deadline is when a wait has taken too long; zero if it may take any time.
	Deadline time.Time
}

// Overdue says that the deadline of a wait has passed.
func (d Decision) Overdue(now time.Time) bool {
	return d.Action == Nothing && !d.Deadline.IsZero() && !now.Before(d.Deadline)
}
