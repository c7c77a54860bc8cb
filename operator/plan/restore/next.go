package restore

import (
	"cmp"
	"fmt"
	"time"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// Next returns the next step for a MetaStoreRestore.
func Next(w State) Decision {
	switch {
	case w.Finished:
		return w.cleanUpFinishedRestore()
	case w.Deleting && !w.HasFinalizer:
		return Decision{}
	case w.Deleting:
		return w.planRestoreDeletion()
	case !w.HasFinalizer:
		return newDecision(AddFinalizer, v1alpha1.RestoreStepPrepare, v1alpha1.ReasonRestoreStarted, "Starting the restore")
	case w.Original != nil && w.Mode == v1alpha1.RestoreInPlace && w.ProgressMarker == nil,
		w.Original != nil && w.Mode == v1alpha1.RestoreForceNewCluster && w.CurrentStep != v1alpha1.RestoreStepRecover:
		return w.refuseCopy()
	case w.Mode == v1alpha1.RestoreForceNewCluster:
		return w.forceNewCluster()
	case w.Mode == v1alpha1.RestoreKeyspace:
		return w.restoreKeyspace()
	}
	return w.planClusterRestore()
}

// planClusterRestore returns the next step of a cluster restore, based on the phase in the ProgressMarker.
func (w *State) planClusterRestore() Decision {
	_, filling := w.JobsByKind[RestoreVolumeJob]
	switch {
	case w.ProgressMarker == nil && filling:
		return failedDecision(v1alpha1.RestoreStepFill, Failure{
			v1alpha1.ReasonRestoreMarkerLost, "The first member's PVC, or its restore annotation, was deleted during the restore",
		})
	case w.ProgressMarker == nil:
		return w.prepareClusterRestore()
	case w.Cluster == nil:
		return w.waitDecision(v1alpha1.RestoreStepPrepare, w.Timeouts.MissingObjectTimeout,
			v1alpha1.ReasonRestoreClusterMissing, "The MetaStoreCluster was deleted; the restore "+
				"continues when it is recreated")
	case w.Cluster.Paused:
		return w.waitDecision(w.CurrentStep, 0, v1alpha1.ReasonRestoreClusterPaused, "Waiting for the cluster to be unpaused")
	case w.ProgressMarker.RollbackCause != nil:
		return w.planRollback()
	}
	switch w.ProgressMarker.Phase {
	case plan.RestoreStopped:
		return w.restoreVolume()
	case plan.RestoreStarting:
		return w.awaitRestoredMemberServing()
	case plan.RestoreServing:
		return w.deletePreviousData()
	}
	return w.waitDecision(v1alpha1.RestoreStepStop, w.Timeouts.MemberStopTimeout,
		v1alpha1.ReasonRestoreMembersStopping, "Stopping all members: %s", w.Cluster.ReadyMessage)
}

// prepareClusterRestore handles the start of a cluster restore: it checks the preconditions and verifies the
// backup before anything in the cluster is changed.
func (w *State) prepareClusterRestore() Decision {
	if d := w.checkClusterPreconditions(); d != nil {
		return *d
	}
	verified, d := w.runJob(VerifyBackupJob, v1alpha1.RestoreStepVerify, "Verifying the backup")
	switch {
	case d != nil:
		return *d
	case verified.Failure != nil:
		return failedDecision(v1alpha1.RestoreStepVerify, *verified.Failure)
	case w.Mode == v1alpha1.RestoreNewCluster:
		out := newDecision(CreatePVC, v1alpha1.RestoreStepFill, v1alpha1.ReasonRestoreVerified,
			"The backup passed verification; creating the first member's PVC")
		out.MarkerPhase = plan.RestoreStopped
		return out
	}
	return w.prepareInPlaceRestore(verified)
}

// prepareInPlaceRestore prepares to replace the data of an existing cluster. It checks that clients will not
// see the revision go backwards, takes the pre-restore backup if requested, and stops the members.
func (w *State) prepareInPlaceRestore(verified JobState) Decision {
	const step = v1alpha1.RestoreStepStop
	c := w.Cluster
	lead := c.Revision - verified.DataRevision
	bump := w.inPlaceRevisionBump(lead)
	if bump <= lead {
		return failedDecision(v1alpha1.RestoreStepVerify, Failure{v1alpha1.ReasonRestoreRevisionBehind, fmt.Sprintf(
			"The backup is at revision %d and revisionBump is %d, but the cluster is at revision %d; use a revisionBump above %d",
			verified.DataRevision, w.RevisionBump, c.Revision, lead)})
	}
	if w.PreRestoreBackupRequested {
		if d := w.planPreRestoreBackup(); d != nil {
			return *d
		}
	}
	// Wait for the keyspace revisions, but time out so that a broken cluster can still be restored.
	if c.KeyspaceRevisionError != "" && c.Available {
		d := w.waitDecision(step, w.Timeouts.MissingObjectTimeout, v1alpha1.ReasonRestoreKeyspacesUnknown,
			"Waiting for the members to report the revisions of their keyspaces: %s", c.KeyspaceRevisionError)
		if !d.IsWaitOverdue(w.Now) {
			return d
		}
	}
	out := newDecision(CreatePVC, step, v1alpha1.ReasonRestoreVerified, "The backup passed verification; stopping the members")
	out.MarkerPhase = plan.RestoreStopping
	if w.FirstMemberPVCExists {
		out.Action = WriteProgressMarker
	}
	if bump > w.RevisionBump {
		out.RevisionBump = bump
		out.Message += fmt.Sprintf("; the revision bump is raised to %d, because a keyspace is at revision %d", bump,
			c.HighestKeyspaceRevision)
	}
	if bump < c.HighestKeyspaceRevision {
		out.Message += "; the highest keyspace revision exceeds the limit of the bump, and may go backwards"
	}
	if c.KeyspaceRevisionError != "" {
		out.Message += "; keyspace revisions were read only from the MetaStoreKeyspaces: " + c.KeyspaceRevisionError
	}
	return out
}

// checkClusterPreconditions returns nil if the cluster restore can start. Otherwise it returns a decision to
// wait or to fail the restore.
func (w *State) checkClusterPreconditions() *Decision {
	const step = v1alpha1.RestoreStepPrepare
	c := w.Cluster
	wait := func(limit time.Duration, reason, message string) *Decision {
		d := w.waitDecision(step, limit, reason, "%s", message)
		return &d
	}
	fail := func(reason, message string) *Decision {
		d := failedDecision(step, Failure{reason, message})
		return &d
	}
	switch {
	case c == nil:
		return wait(w.Timeouts.MissingObjectTimeout, v1alpha1.ReasonRestoreClusterMissing, "Waiting for the MetaStoreCluster to be created")
	case c.Deleting:
		return wait(w.Timeouts.MissingObjectTimeout, v1alpha1.ReasonRestoreClusterDeleting, "The cluster is being deleted")
	case w.Mode == v1alpha1.RestoreNewCluster && c.BootstrapRestoreName != w.Name:
		return fail(v1alpha1.ReasonRestoreClusterNotWaiting,
			"The cluster does not reference this restore in spec.bootstrap.restore; create a new "+
				"cluster that does, or use mode InPlace")
	case w.Mode == v1alpha1.RestoreNewCluster && c.PVCsTerminating && !c.HasServedClients:
		return wait(w.Timeouts.MissingObjectTimeout, v1alpha1.ReasonRestoreAwaitingPreviousCluster,
			"Waiting for the PVCs of a previous cluster with this name to be deleted")
	case w.Mode == v1alpha1.RestoreNewCluster && w.AlreadyExecuted:
		return fail(v1alpha1.ReasonRestoreAlreadyExecuted,
			"A restore with this name and source has already bootstrapped the cluster, and is not repeated: "+
				"the cluster continues with its volumes; to discard all writes since then, use mode InPlace")
	case w.Mode == v1alpha1.RestoreNewCluster && c.HasServedClients:
		return fail(v1alpha1.ReasonRestoreClusterHasData, "The cluster is already bootstrapped; use mode InPlace")
	case w.Mode == v1alpha1.RestoreNewCluster && c.RecreatedOnExistingPVCs:
		return fail(v1alpha1.ReasonRestoreClusterHasData,
			"PVCs of a previous cluster with this name exist; the cluster's Ready condition explains how "+
				"to reuse them; delete them only if their data is not needed")
	case w.AlreadyExecuted:
		return fail(v1alpha1.ReasonRestoreAlreadyExecuted,
			"A restore with this name and source has already replaced the cluster's data, and is not "+
				"repeated; to discard all writes since then, create a restore with another name")
	case w.ConflictingRestoreName != "":
		return wait(0, v1alpha1.ReasonRestoreAwaitingOtherRestore,
			"Waiting for restore "+w.ConflictingRestoreName+" of the same cluster to finish")
	case w.Mode == v1alpha1.RestoreInPlace && c.BootstrapRestoreName != "" && !c.HasServedClients && !w.FirstMemberPVCExists:
		// Wait for the bootstrap restore: a GitOps tool may have applied this older restore at the same time.
		return wait(w.Timeouts.MissingObjectTimeout, v1alpha1.ReasonRestoreAwaitingOtherRestore,
			"Waiting for the cluster to be bootstrapped by restore "+c.BootstrapRestoreName+", which spec.bootstrap references; if that "+
				"restore is gone or has failed, recreate it with mode NewCluster and the backup that you want")
	case w.Mode == v1alpha1.RestoreNewCluster && w.FirstMemberPVCExists:
		return fail(v1alpha1.ReasonRestoreClusterHasData,
			"The first member's PVC already exists; delete it if its data is not needed, or use mode InPlace")
	case c.Paused:
		return wait(0, v1alpha1.ReasonRestoreClusterPaused, "Waiting for the cluster to be unpaused")
	case c.Hibernated && w.Mode == v1alpha1.RestoreInPlace:
		return wait(0, v1alpha1.ReasonRestoreClusterHibernated, "The cluster is hibernated; set its spec.hibernated to false")
	case c.IsReplicating && w.Mode == v1alpha1.RestoreInPlace:
		return fail(v1alpha1.ReasonRestoreClusterReplicating,
			"The cluster has spec.replicaOf, is a replica or is fenced, and a restore would make it "+
				"writable next to its primary; promote or unfence it, remove spec.replicaOf, and create the restore again")
	case c.SpecError != "": // with an invalid spec, the restored member's configuration is not updated
		return wait(0, v1alpha1.ReasonRestoreClusterConfigInvalid, "The cluster's spec is invalid: "+c.SpecError)
	case w.Mode == v1alpha1.RestoreInPlace && c.RecreatedOnExistingPVCs && !c.DataLost:
		return wait(w.Timeouts.MemberStartTimeout, v1alpha1.ReasonRestoreClusterUnknown,
			w.recreatedClusterMessage()+"; to restore anyway, remove the annotation "+plan.AnnotationClusterID+" from the PVCs")
	case w.FirstMemberPVCTerminating:
		return wait(w.Timeouts.MissingObjectTimeout, v1alpha1.ReasonRestoreMemberPVCDeleted,
			"The first member's PVC was deleted, and its data will be lost when "+
				"its pod terminates; if the data is not needed, delete that pod, and the restore starts on a new volume")
	case w.MissingObject != nil:
		return wait(w.Timeouts.MissingObjectTimeout, w.MissingObject.Reason, w.MissingObject.Message)
	}
	return nil
}

// recreatedClusterMessage explains why the data of a recreated MetaStoreCluster must not be replaced yet.
func (w *State) recreatedClusterMessage() string {
	return "The MetaStoreCluster was recreated, and its volumes contain data; waiting until it serves, " +
		"or until the data is known to be lost: " + w.Cluster.ReadyMessage
}

// planPreRestoreBackup backs up the current data. It returns nil once that backup is complete.
func (w *State) planPreRestoreBackup() *Decision {
	const step = v1alpha1.RestoreStepBackup
	var d Decision
	switch {
	case w.PreRestoreBackup == nil:
		d = newDecision(StartPreRestoreBackup, step, v1alpha1.ReasonRestoreVerified,
			"The backup passed verification; backing up the cluster before replacing its data")
	case w.PreRestoreBackup.Failure != nil:
		d = failedDecision(step, Failure{
			v1alpha1.ReasonPreRestoreBackupFailed,
			"The pre-restore backup failed, so nothing was changed: " + w.PreRestoreBackup.Failure.Message,
		})
	case !w.PreRestoreBackup.Complete:
		d = w.waitDecision(step, w.Timeouts.JobTimeout, v1alpha1.ReasonRestoreBackupRunning,
			"Backing up the cluster before replacing its data")
	default:
		return nil
	}
	return &d
}

// restoreVolume writes the backup to the first member's volume. All members have stopped at this point.
func (w *State) restoreVolume() Decision {
	const step = v1alpha1.RestoreStepFill
	filled, d := w.runJob(RestoreVolumeJob, step, "Restoring the backup to the first member's volume")
	switch {
	case d != nil && d.Action == StartJob && w.MissingObject != nil:
		// An object that the Job needs, such as a Secret, was deleted after the backup was verified.
		if d := w.waitDecision(step, w.Timeouts.JobPodStartTimeout, w.MissingObject.Reason, "%s",
			w.MissingObject.Message); !d.IsWaitOverdue(w.Now) {
			return d
		}
		return w.startRollback(step, *w.MissingObject)
	case d != nil && d.Reason == v1alpha1.ReasonRestoreJobBlocked && d.IsWaitOverdue(w.Now):
		return w.startRollback(step,
			Failure{v1alpha1.ReasonRestoreJobBlocked, fmt.Sprintf("%s; gave up after %s; the volume with the backups must be "+
				"reachable from the first member's node", d.Message, w.Timeouts.JobPodStartTimeout)})
	case d != nil:
		return *d
	case filled.Failure != nil:
		return w.startRollback(step, *filled.Failure)
	case filled.DataRevision <= w.ProgressMarker.PreRestoreRevision:
		return w.startRollback(step,
			Failure{v1alpha1.ReasonRestoreRevisionBehind, fmt.Sprintf("The restored revision is %d, but the cluster was at "+
				"revision %d; use a larger revisionBump", filled.DataRevision, w.ProgressMarker.PreRestoreRevision)})
	}
	out := newDecision(WriteProgressMarker, v1alpha1.RestoreStepStart, v1alpha1.ReasonRestoreVolumeWritten,
		"The first member's volume is restored; starting the member")
	out.MarkerPhase = plan.RestoreStarting
	return out
}

// awaitRestoredMemberServing waits for the restored member to serve clients, and rolls the restore back on
// timeout. There is no automatic rollback if clients may have written to the restored data, because only the
// user may discard those writes. That includes the case where the member has no pod, because the operator
// then cannot rule out writes.
func (w *State) awaitRestoredMemberServing() Decision {
	const step = v1alpha1.RestoreStepStart
	if w.Cluster.FirstMemberHasServedClients && !w.ProgressMarker.MemberHasServedClients {
		return newDecision(MarkMemberServedClients, step, v1alpha1.ReasonRestoreMemberServed, "The restored member has started serving")
	}
	since := w.ProgressMarker.PhaseStartedAt
	if w.Cluster.FirstMemberStartedAt.After(since) {
		since = w.Cluster.FirstMemberStartedAt
	}
	d := newDecision(NoAction, step, v1alpha1.ReasonRestoreMemberStarting, "Starting the first member: %s", w.Cluster.ReadyMessage)
	d.WaitDeadline = since.Add(w.Timeouts.MemberStartTimeout)
	switch late := d.IsWaitOverdue(w.Now); {
	case !late:
	case w.ProgressMarker.MemberHasServedClients && w.Cluster.PasswordRejected:
		d.Reason = v1alpha1.ReasonRestorePasswordUnknown
		d.Message = "The restored member is serving, but rejects the operator's credentials: its users " +
			"and passwords come from the backup; put the root password from the time of the backup into the " +
			"Secret of spec.auth.rootCredentialsSecretRef, and change the password afterwards; " +
			w.restoreDeletionHint()
	case w.ProgressMarker.MemberHasServedClients:
		d.Reason = v1alpha1.ReasonRestoreNotConfirmed
		d.Message = fmt.Sprintf("The restored member has served, but the cluster has not confirmed it: %s; %s",
			w.Cluster.ReadyMessage, w.restoreDeletionHint())
	case w.Cluster.FirstMemberStartedAt.IsZero():
		d.Reason = v1alpha1.ReasonRestorePodMissing
		d.Message = fmt.Sprintf("The restored member has no pod that can start: %s; %s",
			w.Cluster.ReadyMessage, w.restoreDeletionHint())
	default:
		return w.startRollback(step, Failure{
			v1alpha1.ReasonRestoreNotServing,
			fmt.Sprintf("The restored member did not start serving within %s: %s", w.Timeouts.MemberStartTimeout, w.Cluster.ReadyMessage),
		})
	}
	return d
}

// restoreDeletionHint explains what happens to the data if the user deletes the MetaStoreRestore after
// clients may have written to the restored data.
func (w *State) restoreDeletionHint() string {
	if w.Mode == v1alpha1.RestoreNewCluster {
		return "if you delete this MetaStoreRestore, a cluster that has served keeps its data"
	}
	return "to roll back to the previous data and discard all writes since the restore, delete this MetaStoreRestore"
}

// deletePreviousData runs the Job that deletes the pre-restore data from the first member's volume. The
// restore completes even if that Job fails or cannot be scheduled, because the other members cannot join
// until the restore has completed.
func (w *State) deletePreviousData() Decision {
	const step = v1alpha1.RestoreStepFinish
	message := "The cluster is serving the restored data"
	if w.Mode == v1alpha1.RestoreInPlace {
		finished, d := w.runJob(DeleteOldDataJob, step, "Deleting the previous data from the first member's volume")
		switch {
		case d != nil && d.Reason == v1alpha1.ReasonRestoreJobBlocked && d.IsWaitOverdue(w.Now):
			finished.Failure = &Failure{v1alpha1.ReasonRestoreJobBlocked, cmp.Or(finished.PodProblem, "the Job's pod did not start")}
		case d != nil:
			return *d
		}
		if finished.Failure != nil {
			message += fmt.Sprintf("; the previous data could not be deleted from the first member's volume: %s; "+
				"to delete it, run %s in the member's pod", finished.Failure.Message, w.DeleteOldDataCommand)
		}
	}
	return Decision{StatusStep: step, Outcome: OutcomeComplete, Reason: v1alpha1.ReasonRestoreComplete, Message: message}
}

// startRollback returns the decision that records the cause of the rollback in the progress marker and asks
// the cluster controller to stop all members.
func (w *State) startRollback(step v1alpha1.RestoreStepName, why Failure) Decision {
	next := "rolling back to the previous data"
	if w.Mode == v1alpha1.RestoreNewCluster {
		next = "deleting the volume unless clients have written to it"
	}
	d := newDecision(WriteProgressMarker, step, why.Reason, "%s; %s", why.Message, next)
	d.MarkerPhase = plan.RestoreStopping
	d.RollbackCause = &why
	// In these phases no member has run on the restored data, so no client can have written to it.
	d.NoClientWrites = w.ProgressMarker.Phase == plan.RestoreStopping || w.ProgressMarker.Phase == plan.RestoreStopped
	return d
}

// planRollback waits until no member or Job uses the first member's volume, and then runs the Job that moves
// the pre-restore data back into place. That Job does nothing if the data was never replaced.
func (w *State) planRollback() Decision {
	const step = v1alpha1.RestoreStepUndo
	fill, started := w.JobsByKind[RestoreVolumeJob]
	switch {
	case w.ProgressMarker.Phase != plan.RestoreStopped:
		return w.waitDecision(step, w.Timeouts.MemberStopTimeout, v1alpha1.ReasonRestoreMembersStopping,
			"Stopping all members to roll back the restore")
	case started && !fill.Done && !fill.Terminating:
		d := newDecision(StopJob, step, w.ProgressMarker.RollbackCause.Reason, "Canceling the Job that restores the volume")
		d.JobKind = RestoreVolumeJob
		return d
	case fill.Terminating:
		return w.waitDecision(step, w.Timeouts.MemberStopTimeout, v1alpha1.ReasonRestoreJobStopping,
			"Waiting for the Job that restores the volume to stop")
	case w.Mode == v1alpha1.RestoreNewCluster:
		return w.planNewClusterRollback()
	}
	undone, d := w.runJob(RollbackJob, step, "Rolling back to the previous data")
	switch {
	case d != nil:
		return *d
	case undone.Failure != nil:
		return failedDecision(step,
			Failure{w.ProgressMarker.RollbackCause.Reason, fmt.Sprintf("%s; the rollback Job failed; if the first member's volume has "+
				"a directory data.before-…, it contains the previous data, and data.written-… contains the restored data: %s",
				w.ProgressMarker.RollbackCause.Message, undone.Failure.Message)})
	}
	message := w.ProgressMarker.RollbackCause.Message + "; the cluster is restarting with its previous data"
	if undone.SuccessMessage != "" {
		message += "; " + undone.SuccessMessage + " in the first member's pod"
	}
	return failedDecision(step, Failure{w.ProgressMarker.RollbackCause.Reason, message})
}

// planNewClusterRollback rolls back the restore of a new cluster. The volume may be deleted only if no client
// has written to it, so a Job checks this first: the member may have served while the operator was down, and
// there is no other copy of such writes.
func (w *State) planNewClusterRollback() Decision {
	const step = v1alpha1.RestoreStepUndo
	if w.ProgressMarker.NoClientWrites {
		return failedDecision(step, *w.ProgressMarker.RollbackCause)
	}
	checked, d := w.runJob(RollbackJob, step, "Checking the volume for new writes")
	switch {
	case d != nil && !(d.Reason == v1alpha1.ReasonRestoreJobBlocked && d.IsWaitOverdue(w.Now)):
		return *d
	case d == nil && checked.Failure == nil && checked.SuccessMessage == "":
		out := newDecision(WriteProgressMarker, step, w.ProgressMarker.RollbackCause.Reason, "No client has written to the volume")
		out.MarkerPhase = w.ProgressMarker.Phase
		out.RollbackCause = w.ProgressMarker.RollbackCause
		out.NoClientWrites = true
		return out
	}
	message := w.ProgressMarker.RollbackCause.Message +
		"; the first member's volume is kept, because clients may have written to it: inspect it, " +
		"and delete its PVC if the data is not needed"
	if checked.SuccessMessage != "" {
		message += "; " + checked.SuccessMessage
	}
	return failedDecision(step, Failure{w.ProgressMarker.RollbackCause.Reason, message})
}

// cleanUpFinishedRestore removes everything that the restore has created, once the outcome is in the status.
// Normal reconciliation of the cluster resumes when the progress marker is removed from the PVC. The Jobs
// must be deleted because their pods, even finished ones, block the deletion of the PVCs that they mount.
func (w *State) cleanUpFinishedRestore() Decision {
	discardPVC := w.ProgressMarker != nil && w.ProgressMarker.RollbackCause != nil &&
		w.ProgressMarker.NoClientWrites && w.Mode == v1alpha1.RestoreNewCluster
	if w.ProgressMarker != nil && !discardPVC {
		return newDecision(RemoveProgressMarker, "", "Finished", "Resuming normal reconciliation of the cluster")
	}
	terminating := false
	for _, t := range []JobKind{VerifyBackupJob, RestoreVolumeJob, RollbackJob, DeleteOldDataJob, LoadKeyspaceJob} {
		switch j, ok := w.JobsByKind[t]; {
		case ok && !j.Terminating:
			d := newDecision(StopJob, "", "Finished", "Deleting a Job that is no longer needed")
			d.JobKind = t
			return d
		case ok:
			terminating = true
		}
	}
	switch {
	case terminating, discardPVC && w.FirstMemberPVCTerminating:
		return newDecision(NoAction, "", "Ending", "Waiting for the Jobs and the PVC to be deleted")
	case discardPVC:
		return newDecision(DeletePVC, "", "Failed", "Deleting the PVC that the restore created")
	case w.HasFinalizer:
		return newDecision(RemoveFinalizer, "", "Finished", "The restore has finished")
	}
	return Decision{}
}

// planRestoreDeletion handles a MetaStoreRestore that is deleted before it has finished. The restore is
// rolled back, unless the cluster is already serving the restored data.
func (w *State) planRestoreDeletion() Decision {
	switch {
	case w.Mode == v1alpha1.RestoreForceNewCluster && w.Cluster != nil && w.Cluster.QuorumRecoveryApproved &&
		!w.Cluster.QuorumRecoveryInProgress:
		return newDecision(RevokeRecoveryApproval, "", v1alpha1.ReasonRestoreDeleted,
			"The restore was deleted; revoking the permission to force a new cluster")
	case w.keepsRestoredDataOnDeletion():
		return newDecision(RemoveProgressMarker, "", v1alpha1.ReasonRestoreDeleted,
			"The restore was deleted; keeping the restored data, because clients may have written to it")
	case w.ProgressMarker == nil, w.Cluster == nil:
		return newDecision(RemoveFinalizer, "", v1alpha1.ReasonRestoreDeleted, "The restore was deleted")
	case w.ProgressMarker.Phase != plan.RestoreServing && w.ProgressMarker.RollbackCause == nil:
		return w.startRollback(w.CurrentStep, Failure{v1alpha1.ReasonRestoreDeleted, "The restore was deleted before it finished"})
	}
	return w.planClusterRestore()
}

// keepsRestoredDataOnDeletion reports whether the restored data is kept, instead of rolled back, when an
// unfinished MetaStoreRestore is deleted. The data is kept in these cases:
//   - The restored member has served clients, and either the cluster is new or the MetaStoreCluster is gone.
//   - The cluster is new and its first member should be starting but has no pod. An earlier pod may have
//     served clients while the operator was down.
func (w *State) keepsRestoredDataOnDeletion() bool {
	c := w.Cluster
	isNew := w.Mode == v1alpha1.RestoreNewCluster
	switch {
	case w.ProgressMarker == nil, w.ProgressMarker.RollbackCause != nil:
		return false
	case w.ProgressMarker.MemberHasServedClients, w.ProgressMarker.Phase == plan.RestoreServing, c != nil && c.FirstMemberHasServedClients:
		return isNew || c == nil
	}
	hasNoPod := c == nil || c.FirstMemberStartedAt.IsZero()
	return isNew && w.ProgressMarker.Phase == plan.RestoreStarting && hasNoPod
}

// runJob returns the state of the Job of kind t, and the decision to create it or to wait for it. The
// decision is nil once the Job has finished. activity describes the Job's task in messages, as in "Verifying
// the backup".
func (w *State) runJob(t JobKind, step v1alpha1.RestoreStepName, activity string) (JobState, *Decision) {
	j, ok := w.JobsByKind[t]
	switch {
	case !ok:
		d := newDecision(StartJob, step, v1alpha1.ReasonRestoreJobStarting, "%s", activity)
		d.JobKind = t
		return j, &d
	case !j.Done && j.PodProblem != "" && j.ImageOutdated && !j.Terminating:
		d := newDecision(StopJob, step, v1alpha1.ReasonRestoreImageChanged,
			"%s: recreating the Job with the current image, because its pod does not start", activity)
		d.JobKind = t
		return j, &d
	case !j.Done && j.ResourceRequestsTooSmall && !j.Terminating:
		d := newDecision(StopJob, step, v1alpha1.ReasonRestorePodForbidden,
			"%s: recreating the Job with a member's resource requests, because %s", activity, j.PodProblem)
		d.JobKind = t
		return j, &d
	case !j.Done && j.PodProblem != "":
		d := w.waitDecision(step, w.Timeouts.JobPodStartTimeout, v1alpha1.ReasonRestoreJobBlocked, "%s is blocked: %s",
			activity, j.PodProblem)
		return j, &d
	case !j.Done && j.WaitingForPodStart:
		d := w.waitDecision(step, w.Timeouts.JobPodStartTimeout, v1alpha1.ReasonRestoreJobBlocked,
			"%s: waiting for the Job's pod to start", activity)
		return j, &d
	case !j.Done:
		d := w.waitDecision(step, w.Timeouts.JobTimeout, v1alpha1.ReasonRestoreJobRunning, "%s", activity)
		return j, &d
	}
	return j, nil
}

// waitDecision returns a decision to wait. The wait becomes overdue once limit has passed since the step was
// first reported in the status. A limit of 0 means no deadline.
func (w *State) waitDecision(step v1alpha1.RestoreStepName, limit time.Duration, reason, format string, args ...any) Decision {
	d := newDecision(NoAction, step, reason, format, args...)
	since := w.Now
	if w.CurrentStep == step && !w.StepStartedAt.IsZero() {
		since = w.StepStartedAt
	}
	if limit > 0 {
		d.WaitDeadline = since.Add(limit)
	}
	return d
}

func newDecision(a Action, step v1alpha1.RestoreStepName, reason, format string, args ...any) Decision {
	return Decision{Action: a, StatusStep: step, Reason: reason, Message: fmt.Sprintf(format, args...)}
}

func failedDecision(step v1alpha1.RestoreStepName, f Failure) Decision {
	return Decision{StatusStep: step, Outcome: OutcomeFailed, Reason: f.Reason, Message: f.Message}
}
