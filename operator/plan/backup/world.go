// Package backup decides what happens to MetaStoreBackups and to their schedules. It
// owns their deadlines, their time to live, cron and retention, and when a schedule stores changes.
//
// Next, NextOfSchedule and NextOfChanges are pure: the same world gives the same decision. That is one step
// with its reason, an end, or a wait. The package remembers nothing: everything is in the
// world. So an operator that stops between any two steps can later continue. The controller
// makes the world, takes the step, and reports.
package backup

import (
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// World holds all facts for a decision about a MetaStoreBackup, observed at the same time.
type World struct {
	// Now is when the world was observed. Decisions read no other clock.
	Now    time.Time
	Limits Limits

	CreatedAt time.Time
	// Deadline is how long the backup may take, counted from its creation.
	Deadline time.Duration
	// Outcome is the end that was reported, and FinishedAt when it came.
	Outcome    Outcome
	FinishedAt time.Time
	// TTL is how long a finished backup is kept; nil for ever.
	TTL *time.Duration
	// InUse says that a restore still has to read the finished backup.
	InUse bool

	Deleting   bool
	DeletingAt time.Time
	// DeleteArtifact says that the artifact is to be deleted with the object. Finalizer says
	// that the object has the finalizer for this.
	DeleteArtifact, Finalizer bool

	// Hindrance is why the backup cannot start; nil if it can.
	Hindrance *Hindrance
	// ClaimMissing says that the destination's claim has to be made first.
	ClaimMissing bool
	// ClaimGone says that the destination's claim does not exist any more, and so
	// neither does the artifact.
	ClaimGone bool

	// OtherStays says that the same cluster has another complete backup that nobody is
	// deleting. It is observed before Delete is made.
	OtherStays bool
	// Foreign says that the artifact may belong to a cluster with the same names in another
	// Kubernetes cluster. Older operators stored both in the same place, and took what they
	// found there for their own. It is observed with OtherStays.
	Foreign bool
	// Leftovers says that the Job of a backup is gone without a known result, and may have left
	// something in the backup's own place. The deletion keeps it if it is a complete backup.
	Leftovers bool

	// Take is the Job that makes the artifact, and Delete is the Job that deletes it; nil:
	// there is no such Job.
	Take, Delete *Job
	// OwnPlace says that no other backup can have the name of the artifact that Take makes.
	OwnPlace bool
	// AppliedBefore is the last Raft entry that a member had applied when Take was made; 0
	// if it is not known.
	AppliedBefore int64
}

// Limits are the timeouts that no spec sets.
type Limits struct {
	// Inputs is how long something that the spec names may be missing, such as a Secret.
	Inputs time.Duration
	// Deletion is how long an artifact's deletion may take.
	Deletion time.Duration
	// Together is how long a command may take to delete many backups. Until then, nobody
	// knows which others stay.
	Together time.Duration
	// Overtime is how long after its deadline a Job may take to report that it has
	// failed.
	Overtime time.Duration
}

// DefaultLimits are the limits used in production.
func DefaultLimits() Limits {
	return Limits{Inputs: 5 * time.Minute, Deletion: 15 * time.Minute, Together: 10 * time.Second, Overtime: time.Minute}
}

// Outcome is how a backup ended; empty while it has not.
type Outcome string

const (
	Complete Outcome = "Complete"
	Failed   Outcome = "Failed"
)

// Hindrance is why a backup cannot start.
type Hindrance struct {
	Reason, Message string
	// Input says that an object named in the spec is missing, and that only a person can
	// create it. Other hindrances may pass until the deadline.
	Input bool
}

// Job holds the observed facts about a Job and its pods.
type Job struct {
	// Complete and Failed are the Job's own conditions. FailedReason is the reason of Failed.
	Complete, Failed bool
	FailedReason     string
	Terminating      bool
	// Running says that its newest pod runs.
	Running bool
	// Result is the result of the newest finished pod; nil if there is none.
	Result *Result
	// Trouble is why the newest pod does not run; empty if it does. TroubleReason is one
	// word for it.
	Trouble, TroubleReason string
}

func (j *Job) ended() bool { return j != nil && (j.Complete || j.Failed) }

// Action is the kind of a step. Each is one call that changes something, and
// safe to repeat.
type Action string

const (
	// Nothing: the decision is a wait, an end, or there is nothing left to do.
	Nothing Action = ""
	// AddFinalizer makes the deletion of the object wait until its artifact is deleted.
	AddFinalizer Action = "AddFinalizer"
	// DropFinalizer lets the object go.
	DropFinalizer Action = "DropFinalizer"
	// CreateClaim makes the destination's claim.
	CreateClaim Action = "CreateClaim"
	// CreateTake makes the Job that makes the artifact, DropTake deletes it.
	CreateTake Action = "CreateTake"
	DropTake   Action = "DropTake"
	// CreateDelete makes the Job that deletes the artifact.
	CreateDelete Action = "CreateDelete"
	// DeleteBackup deletes the MetaStoreBackup.
	DeleteBackup Action = "DeleteBackup"
)

// Decision is the outcome of Next.
type Decision struct {
	Action Action
	// Reason is one word for programs, Message one sentence for people.
	Reason, Message string
	// Outcome is the end to report; empty if there is none yet.
	Outcome Outcome
	// Manifest describes the artifact once it is complete.
	Manifest *v1alpha1.BackupManifest
	// Warning says that the message is worth an event of type Warning.
	Warning bool
	// Wake is when to look again at the latest; zero for when something changes.
	Wake time.Time
}
