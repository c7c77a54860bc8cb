package backup

import (
	"fmt"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// Next returns the next step for a MetaStoreBackup.
func Next(w State) Decision {
	switch {
	case w.Deleting:
		return planDeletion(&w)
	case w.Outcome != "":
		return planFinishedBackupCleanup(&w)
	case w.ShouldDeleteArtifact && !w.HasFinalizer:
		return Decision{Action: AddFinalizer, Reason: v1alpha1.ReasonBackupAddingFinalizer,
			Message: "Adding a finalizer, so that the artifact is " +
				"deleted with the MetaStoreBackup"}
	case w.Original != nil:
		return planCopy(&w)
	case w.BackupJob != nil:
		return planRunningJob(&w)
	}
	return planJobStart(&w)
}

func (w *State) deadlineAt() time.Time { return w.CreatedAt.Add(w.ActiveDeadline) }

func (w *State) deadlineExceededMessage() string {
	return fmt.Sprintf("The backup did not finish within activeDeadlineSeconds (%s)", w.ActiveDeadline)
}

// planJobStart creates the prerequisites of the backup Job, and then the Job.
func planJobStart(w *State) Decision {
	if h := w.WaitReason; h != nil {
		timeout := w.ActiveDeadline
		if h.NeedsUserAction {
			timeout = min(timeout, w.Timeouts.MissingObjectTimeout)
		}
		until := w.CreatedAt.Add(timeout)
		if !w.Now.Before(until) {
			return failedDecision(h.Reason, "%s; gave up after waiting %s", h.Message, timeout)
		}
		return Decision{Reason: h.Reason, Message: h.Message, EmitWarningEvent: h.NeedsUserAction, RequeueAt: until}
	}
	switch {
	case !w.Now.Before(w.deadlineAt()):
		return failedDecision(v1alpha1.ReasonBackupDeadlineExceeded, "%s", w.deadlineExceededMessage())
	case w.DestinationPVCMissing:
		return Decision{Action: CreateDestinationPVC, Reason: v1alpha1.ReasonPVCMissing, Message: "Creating the destination PVC"}
	}
	return Decision{Action: StartBackupJob, Reason: v1alpha1.ReasonBackupStarted, Message: "Starting the backup Job"}
}

// planRunningJob returns the next step for a backup whose Job exists.
//
// Kubernetes may retry a Job that has in fact succeeded. The retry reports that the artifact already exists,
// which is treated as success. It is not a success if the artifact predates this MetaStoreBackup and its path
// is not unique: older operator versions used the same path for all backups with the same name.
func planRunningJob(w *State) Decision {
	j := w.BackupJob
	r := w.BackupJob.Result
	switch {
	case w.jobStoredArtifact(r):
		// Older servers may take the snapshot from a lagging follower, which misses recent writes.
		if r.Manifest.RaftIndex < w.AppliedIndexAtStart {
			return failedDecision(v1alpha1.ReasonBackupBehind,
				"The backup is missing writes that were acknowledged before it started: it ends at Raft index %d, "+
					"but the cluster had applied index %d; take another backup",
				r.Manifest.RaftIndex, w.AppliedIndexAtStart)
		}
		return Decision{
			Outcome: OutcomeComplete, Reason: v1alpha1.ReasonBackupComplete, Manifest: r.Manifest,
			Message: fmt.Sprintf("Backed up %d keys at revision %d, %d bytes", r.Manifest.Keys, r.Manifest.Revision,
				r.Manifest.StoredBytes),
		}
	case r != nil && r.Reason == v1alpha1.ReasonCommandAlreadyExists:
		return failedDecision(r.Reason, "%s; use another backup name, or delete the existing artifact", r.Message)
	case r.isPermanentFailure():
		return failedDecision(r.Reason, "%s", r.Message)
	case j.Terminating:
		return Decision{Reason: v1alpha1.ReasonBackupJobDeleted, Message: "The backup Job is being deleted and will be recreated"}
	case j.Complete:
		return Decision{Action: RemoveBackupJob, Reason: v1alpha1.ReasonBackupResultLost,
			Message: "The backup Job completed, but its pod and result are " +
				"gone; running it again to get the result"}
	case j.Failed:
		return w.failedJobDecision()
	case !w.Now.Before(w.deadlineAt().Add(w.Timeouts.DeadlineGracePeriod)):
		return failedDecision(v1alpha1.ReasonBackupDeadlineExceeded, "%s", w.appendLastJobError(w.deadlineExceededMessage()))
	}
	return w.runningJobDecision()
}

// jobStoredArtifact reports whether the result of the backup Job, which may be nil, shows that this attempt or an
// earlier one stored the artifact.
func (w *State) jobStoredArtifact(r *JobResult) bool {
	if r == nil || r.Manifest == nil {
		return false
	}
	if r.Succeeded {
		return true
	}
	isOwnArtifact := w.HasUniqueArtifactPath || !r.BackupCreatedAt.Before(w.CreatedAt)
	return r.Reason == v1alpha1.ReasonCommandAlreadyExists && isOwnArtifact
}

// runningJobDecision returns a decision that waits for the running backup Job and describes its progress.
func (w *State) runningJobDecision() Decision {
	d := Decision{
		Reason: v1alpha1.ReasonBackupRunning, Message: "The backup Job is running",
		RequeueAt: w.deadlineAt().Add(w.Timeouts.DeadlineGracePeriod),
	}
	switch j := w.BackupJob; {
	case j.PodProblem != "":
		d.Reason = j.PodProblemReason
		d.Message = j.PodProblem
		d.EmitWarningEvent = true
	case j.Result != nil:
		d.Reason = v1alpha1.ReasonBackupRetrying
		d.Message = fmt.Sprintf("%s: %s; retrying", j.Result.Reason, j.Result.Message)
		d.EmitWarningEvent = true
	}
	return d
}

// failedJobDecision returns the decision that fails the backup after its Job has exhausted its retries or
// exceeded its deadline.
func (w *State) failedJobDecision() Decision {
	j := w.BackupJob
	switch {
	case j.FailedReason == "DeadlineExceeded":
		return failedDecision(v1alpha1.ReasonBackupDeadlineExceeded, "%s", w.appendLastJobError(w.deadlineExceededMessage()))
	case j.Result != nil:
		return failedDecision(j.Result.Reason, "%s", j.Result.Message)
	case j.PodProblem != "":
		return failedDecision(j.PodProblemReason, "%s", j.PodProblem)
	}
	return failedDecision(v1alpha1.ReasonBackupJobFailed,
		"The backup Job failed (%s), and none of its pods reported a result", j.FailedReason)
}

// appendLastJobError appends the Job's last known problem to a message.
func (w *State) appendLastJobError(message string) string {
	switch j := w.BackupJob; {
	case j.PodProblem != "":
		return message + "; " + j.PodProblem
	case j.Result != nil && j.Result.Message != "":
		return message + "; last attempt: " + j.Result.Message
	}
	return message
}

func failedDecision(reason, format string, args ...any) Decision {
	return Decision{Outcome: OutcomeFailed, Reason: reason, Message: fmt.Sprintf(format, args...), EmitWarningEvent: true}
}

// planFinishedBackupCleanup cleans up after a backup has finished. The Job of a failed backup is kept so that its
// logs can be read, unless the Job would keep retrying.
func planFinishedBackupCleanup(w *State) Decision {
	j := w.BackupJob
	keepForLogs := w.Outcome != OutcomeComplete && j.finished()
	if j != nil && !j.Terminating && !keepForLogs {
		return Decision{Action: RemoveBackupJob, Reason: string(w.Outcome), Message: "Deleting the backup Job, which is no longer needed"}
	}
	switch {
	case w.TTLAfterFinished == nil, w.Outcome == OutcomeComplete && w.ShouldDeleteArtifact && w.isArtifactShared():
		return Decision{}
	case !w.ttlExpired(w.Now):
		return Decision{RequeueAt: w.ttlExpiresAt()}
	case w.NeededByRestore:
		return Decision{RequeueAt: w.Now.Add(time.Minute)}
	}
	return Decision{
		Action: DeleteBackup, Reason: "TTLExpired",
		Message: fmt.Sprintf("Deleting the backup, which finished more than %s ago", *w.TTLAfterFinished),
	}
}

// maxClockSkew is the tolerated difference between the operator's and the API server's clocks when checking
// whether a backup was deleted because its TTL expired. With a larger skew, the deletion is treated as
// manual, so the artifact is kept if no other backup remains.
const maxClockSkew = time.Minute

// ttlExpired reports whether the backup has finished and its TTL has expired at the given time.
func (w *State) ttlExpired(at time.Time) bool {
	return w.TTLAfterFinished != nil && w.Outcome != "" && !at.Before(w.ttlExpiresAt())
}

// ttlExpiresAt returns when the backup's TTL expires. The TTL starts at FinishedAt, but no earlier than
// CreatedAt: FinishedAt comes from the operator's clock, which may have been far behind, whereas CreatedAt
// comes from the API server.
func (w *State) ttlExpiresAt() time.Time {
	from := w.FinishedAt
	if from.Before(w.CreatedAt) {
		from = w.CreatedAt
	}
	return from.Add(*w.TTLAfterFinished)
}

// planDeletion handles a MetaStoreBackup that is being deleted: it stops the backup Job, deletes the
// artifact, and then removes the finalizer. The artifact is deleted only if it certainly belongs to this
// backup, which means that the backup completed or has a unique path. A failed backup command removes its own
// partial output, unless it was killed.
//
// Deleting all backups, or their CRD, must not destroy the last copy of the data. So the artifact is deleted
// only if another complete backup of the same cluster or keyspace remains (always the case when retention
// deletes a backup), or if this backup's TTL has expired.
func planDeletion(w *State) Decision {
	j := w.BackupJob
	jobSucceeded := j != nil && j.Result != nil && j.Result.Succeeded
	switch {
	case !w.HasFinalizer:
		return Decision{Reason: v1alpha1.ReasonBackupDeleting, Message: "The backup is being deleted"}
	case w.Outcome != OutcomeComplete && j != nil && !jobSucceeded:
		return w.stopBackupJob()
	case w.Outcome != OutcomeComplete && j == nil && !w.MayHavePartialOutput:
		return Decision{
			Action: RemoveFinalizer, Reason: v1alpha1.ReasonBackupNothingStored, Message: "This backup has no artifact to delete",
		}
	case w.isArtifactShared():
		return Decision{
			Action: RemoveFinalizer, Reason: v1alpha1.ReasonBackupArtifactLeft, EmitWarningEvent: true,
			Message: "Keeping the artifact, because this backup is a copy and its original may still exist elsewhere; " +
				"if it is not needed, delete it with metastore backup delete",
		}
	case w.DestinationPVCDeleted:
		return Decision{
			Action: RemoveFinalizer, Reason: v1alpha1.ReasonBackupPVCGone,
			Message: "The destination PVC no longer exists, so there is no artifact to delete",
		}
	case w.ArtifactDeleteJob != nil:
		return w.checkDeleteJob()
	case !w.withinDeletionTimeout():
		return w.abandonArtifact("the deletion timed out before its Job could be created")
	case w.MayBelongToOtherCluster:
		return Decision{
			Action: RemoveFinalizer, Reason: v1alpha1.ReasonBackupArtifactLeft, EmitWarningEvent: true,
			Message: "Keeping the artifact, because it is not from the current cluster and may belong to another cluster with the same " +
				"name; if it is not needed, delete it with metastore backup delete",
		}
	case w.MayHavePartialOutput, w.ttlExpired(w.DeletionRequestedAt.Add(maxClockSkew)):
	case w.Now.Before(w.DeletionRequestedAt.Add(w.Timeouts.ArtifactDeletionDelay)):
		return Decision{
			Reason:    v1alpha1.ReasonBackupDeletingArtifact,
			Message:   "Waiting to see whether another backup remains before deleting the artifact",
			RequeueAt: w.DeletionRequestedAt.Add(w.Timeouts.ArtifactDeletionDelay),
		}
	case !w.HasOtherCompleteBackup:
		return Decision{
			Action: RemoveFinalizer, Reason: v1alpha1.ReasonBackupArtifactLeft, EmitWarningEvent: true,
			Message: "Keeping the artifact, because its cluster or keyspace has no other complete backup; " +
				"if it is not needed, delete it with metastore backup delete",
		}
	}
	return Decision{Action: StartArtifactDeleteJob, Reason: v1alpha1.ReasonBackupDeletingArtifact, Message: "Deleting the artifact"}
}

// stopBackupJob deletes the backup Job. If the pod's node is unresponsive and the deletion times out, the
// finalizer is removed anyway.
func (w *State) stopBackupJob() Decision {
	switch {
	case !w.withinDeletionTimeout():
		return Decision{Action: RemoveFinalizer, Reason: v1alpha1.ReasonBackupJobStopping, EmitWarningEvent: true,
			Message: "The backup Job did not stop in time; its partial " +
				"output may remain in the destination"}
	case !w.BackupJob.Terminating:
		return Decision{
			Action: RemoveBackupJob, Reason: v1alpha1.ReasonBackupDeleting,
			Message: "Stopping the backup Job, because the backup is being deleted",
		}
	}
	return w.awaitArtifactDeletion("Waiting for the backup Job to stop")
}

func (w *State) checkDeleteJob() Decision {
	j := w.ArtifactDeleteJob
	deleted := j.Result != nil && j.Result.Succeeded
	notFound := j.Result != nil && j.Result.Reason == v1alpha1.ReasonCommandNotFound
	switch {
	case deleted || notFound || j.Complete:
		return Decision{Action: RemoveFinalizer, Reason: v1alpha1.ReasonBackupArtifactDeleted, Message: "Deleted the artifact"}
	case j.Failed || j.Result.isPermanentFailure() || !w.withinDeletionTimeout():
		why := j.PodProblem
		if j.Result != nil {
			why = j.Result.Message
		}
		if why == "" {
			why = "the Job failed: " + j.FailedReason
		}
		return w.abandonArtifact(why)
	case j.PodProblem != "":
		return w.awaitArtifactDeletion(j.PodProblem)
	case j.Result != nil:
		return w.awaitArtifactDeletion(j.Result.Message)
	}
	return w.awaitArtifactDeletion("Waiting for the Job that deletes the artifact")
}

// withinDeletionTimeout reports whether less than ArtifactDeletionTimeout has passed since the deletion of
// the backup was requested.
func (w *State) withinDeletionTimeout() bool {
	return w.Now.Before(w.DeletionRequestedAt.Add(w.Timeouts.ArtifactDeletionTimeout))
}

func (w *State) awaitArtifactDeletion(why string) Decision {
	return Decision{
		Reason: v1alpha1.ReasonBackupDeletingArtifact, Message: why,
		RequeueAt: w.DeletionRequestedAt.Add(w.Timeouts.ArtifactDeletionTimeout),
	}
}

// abandonArtifact removes the MetaStoreBackup's finalizer and leaves the backup data in the destination. This
// keeps an unreachable destination from blocking namespace deletion forever.
func (w *State) abandonArtifact(why string) Decision {
	return Decision{
		Action: RemoveFinalizer, Reason: v1alpha1.ReasonBackupArtifactLeft, EmitWarningEvent: true,
		Message: "The artifact could not be deleted and remains in the destination: " + why,
	}
}
