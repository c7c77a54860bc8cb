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
		return w.cleanUp()
	case w.Deleting && !w.HasFinalizer:
		return Decision{}
	case w.Deleting:
		return w.abandon()
	case !w.HasFinalizer:
		return decision(AddFinalizer, v1alpha1.RestoreStepPrepare, "Begun", "Starting the restore")
	case w.Mode == v1alpha1.RestoreForceNewCluster:
		return w.forceNewCluster()
	case w.Mode == v1alpha1.RestoreKeyspace:
		return w.restoreKeyspace()
	}
	return w.proceed()
}

// planClusterRestore returns the next step of a cluster restore, based on the phase in the ProgressMarker.
func (w *State) proceed() Decision {
	_, filling := w.Jobs[RestoreVolume]
	switch {
	case w.Marker == nil && filling:
		return failed(v1alpha1.RestoreStepFill, Failure{"MarkLost", "The first member's PVC, or its restore annotation, was deleted during the restore"})
	case w.Marker == nil:
		return w.prepare()
	case w.Cluster == nil:
		return w.wait(v1alpha1.RestoreStepPrepare, w.Limits.MissingTimeout, "ClusterMissing", "The MetaStoreCluster was deleted; the restore "+
			"continues when it is recreated")
	case w.Cluster.Paused:
		return w.wait(w.Step, 0, "Paused", "Waiting for the cluster to be unpaused")
	case w.Marker.Undo != nil:
		return w.undo()
	}
	switch w.Marker.Phase {
	case plan.RestoreStopped:
		return w.restoreVolume()
	case plan.RestoreStarting:
		return w.awaitServing()
	case plan.RestoreServing:
		return w.finish()
	}
	return w.wait(v1alpha1.RestoreStepStop, w.Limits.StopTimeout, "MembersStopping", "Stopping all members: %s", w.Cluster.Message)
}

// prepareClusterRestore returns the steps that precede any change to the cluster.
func (w *State) prepare() Decision {
	if d := w.precondition(); d != nil {
		return *d
	}
	verified, d := w.runJob(Verify, v1alpha1.RestoreStepVerify, "Verifying the backup")
	switch {
	case d != nil:
		return *d
	case verified.Failure != nil:
		return failed(v1alpha1.RestoreStepVerify, *verified.Failure)
	case w.Mode == v1alpha1.RestoreNewCluster:
		out := decision(CreatePVC, v1alpha1.RestoreStepFill, "Verified", "The backup passed verification; creating the first member's PVC")
		out.Phase = plan.RestoreStopped
		return out
	}
	return w.prepareInPlace(verified)
}

// prepareInPlaceRestore checks that no revision will go backwards, backs up the cluster, and stops the
// members.
func (w *State) prepareInPlace(verified Job) Decision {
	const step = v1alpha1.RestoreStepStop
	c := w.Cluster
	lead := c.Revision - verified.Revision
	bump := w.inPlaceBump(lead)
	if bump <= lead {
		return failed(v1alpha1.RestoreStepVerify, Failure{"RevisionBehind", fmt.Sprintf(
			"The backup is at revision %d and revisionBump is %d, but the cluster is at revision %d; use a revisionBump above %d",
			verified.Revision, w.Bump, c.Revision, lead)})
	}
	if w.BackupFirst {
		if d := w.preRestoreBackup(); d != nil {
			return *d
		}
	}
	if c.KeyspaceRevisionError != "" && c.Available { // a broken cluster must remain restorable, so the wait is bounded
		d := w.wait(step, w.Limits.MissingTimeout, "KeyspacesUnknown", "Waiting for the members to report the revisions of their keyspaces: %s", c.KeyspaceRevisionError)
		if !d.Overdue(w.Now) {
			return d
		}
	}
	out := decision(CreatePVC, step, "Verified", "The backup passed verification; stopping the members")
	out.Phase = plan.RestoreStopping
	if w.PVCExists {
		out.Action = WriteMarker
	}
	if bump > w.Bump {
		out.Bump = bump
		out.Message += fmt.Sprintf("; the revision bump is raised to %d, because a keyspace is at revision %d", bump, c.KeyspaceRevision)
	}
	if bump < c.KeyspaceRevision {
		out.Message += "; the highest keyspace revision exceeds the limit of the bump, and may go backwards"
	}
	if c.KeyspaceRevisionError != "" {
		out.Message += "; keyspace revisions were read only from the MetaStoreKeyspaces: " + c.KeyspaceRevisionError
	}
	return out
}

// checkClusterPreconditions returns the wait or failure that keeps the restore from starting, or nil if the
// restore can start.
func (w *State) precondition() *Decision {
	const step = v1alpha1.RestoreStepPrepare
	c := w.Cluster
	wait := func(limit time.Duration, reason, message string) *Decision {
		d := w.wait(step, limit, reason, "%s", message)
		return &d
	}
	fail := func(reason, message string) *Decision {
		d := failed(step, Failure{reason, message})
		return &d
	}
	switch {
	case c == nil:
		return wait(w.Limits.MissingTimeout, "ClusterMissing", "Waiting for the MetaStoreCluster to be created")
	case c.Deleting:
		return wait(w.Limits.MissingTimeout, "ClusterDeleting", "The cluster is being deleted")
	case w.Mode == v1alpha1.RestoreNewCluster && c.BootstrapRestore != w.Name:
		return fail("ClusterNotWaiting", "The cluster does not reference this restore in spec.bootstrap.restore; create a new "+
			"cluster that does, or use mode InPlace")
	case w.Mode == v1alpha1.RestoreNewCluster && c.PVCsTerminating && !c.HasServed:
		return wait(w.Limits.MissingTimeout, "EarlierCluster", "Waiting for the PVCs of a previous cluster with this name to be deleted")
	case w.Mode == v1alpha1.RestoreNewCluster && w.AlreadyApplied:
		return fail("CarriedOut", "A restore with this name and source has already bootstrapped the cluster, and is not repeated: "+
			"the cluster continues with its volumes; to discard all writes since then, use mode InPlace")
	case w.Mode == v1alpha1.RestoreNewCluster && c.HasServed:
		return fail("ClusterHasData", "The cluster is already bootstrapped; use mode InPlace")
	case w.Mode == v1alpha1.RestoreNewCluster && c.HasUnadoptedData:
		return fail("ClusterHasData", "PVCs of a previous cluster with this name exist; the cluster's Ready condition explains how "+
			"to reuse them; delete them only if their data is not needed")
	case w.AlreadyApplied:
		return fail("CarriedOut", "A restore with this name and source has already replaced the cluster's data, and is not "+
			"repeated; to discard all writes since then, create a restore with another name")
	case w.OtherRestore != "":
		return wait(0, "OtherRestore", "Waiting for restore "+w.OtherRestore+" of the same cluster to finish")
	case w.Mode == v1alpha1.RestoreInPlace && c.BootstrapRestore != "" && !c.HasServed && !w.PVCExists: // GitOps applies old restores along with the new one
		return wait(w.Limits.MissingTimeout, "OtherRestore", "Waiting for the cluster to be bootstrapped by restore "+c.BootstrapRestore+", which spec.bootstrap references; if that "+
			"restore is gone or has failed, recreate it with mode NewCluster and the backup that you want")
	case w.Mode == v1alpha1.RestoreNewCluster && w.PVCExists:
		return fail("ClusterHasData", "The first member's PVC already exists; delete it if its data is not needed, or use mode InPlace")
	case c.Paused:
		return wait(0, "Paused", "Waiting for the cluster to be unpaused")
	case c.Hibernated && w.Mode == v1alpha1.RestoreInPlace:
		return wait(0, "Hibernated", "The cluster is hibernated; set its spec.hibernated to false")
	case c.SpecError != "": // the restored member would not get the settings that it needs
		return wait(0, plan.ReasonConfigInvalid, "The cluster's spec is invalid: "+c.SpecError)
	case w.Mode == v1alpha1.RestoreInPlace && c.HasUnadoptedData && !c.DataLost:
		return wait(w.Limits.ServeTimeout, "ClusterUnknown", w.unknownClusterMessage()+"; to restore anyway, remove the annotation "+plan.AnnotationCluster+" from the PVCs")
	case w.PVCTerminating:
		return wait(w.Limits.MissingTimeout, "ClaimDeleted", "The first member's PVC was deleted, and its data will be lost when "+
			"its pod terminates; if the data is not needed, delete that pod, and the restore starts on a new volume")
	case w.MissingInput != nil:
		return wait(w.Limits.MissingTimeout, w.MissingInput.Reason, w.MissingInput.Message)
	}
	return nil
}

// recreatedClusterMessage explains why the data of a recreated MetaStoreCluster must not be replaced yet.
func (w *State) unknownClusterMessage() string {
	return "The MetaStoreCluster was recreated, and its volumes contain data; waiting until it serves, or until the data is known to be lost: " + w.Cluster.Message
}

// planPreRestoreBackup backs up the current data. It returns nil once that backup is complete.
func (w *State) preRestoreBackup() *Decision {
	const step = v1alpha1.RestoreStepBackup
	var d Decision
	switch {
	case w.Backup == nil:
		d = decision(StartBackup, step, "Verified", "The backup passed verification; backing up the cluster before replacing its data")
	case w.Backup.Failure != nil:
		d = failed(step, Failure{"PreRestoreBackupFailed", "The pre-restore backup failed, so nothing was changed: " + w.Backup.Failure.Message})
	case !w.Backup.Complete:
		d = w.wait(step, w.Limits.JobTimeout, "BackupRuns", "Backing up the cluster before replacing its data")
	default:
		return nil
	}
	return &d
}

// restoreVolume writes the backup to the first member's volume. All members have stopped at this point.
func (w *State) restoreVolume() Decision {
	const step = v1alpha1.RestoreStepFill
	filled, d := w.runJob(RestoreVolume, step, "Restoring the backup to the first member's volume")
	switch {
	case d != nil && d.Action == StartJob && w.MissingInput != nil: // an input was deleted after the verification
		if d := w.wait(step, w.Limits.StartTimeout, w.MissingInput.Reason, "%s", w.MissingInput.Message); !d.Overdue(w.Now) {
			return d
		}
		return w.startUndo(step, *w.MissingInput)
	case d != nil && d.Reason == reasonJobBlocked && d.Overdue(w.Now):
		return w.startUndo(step, Failure{reasonJobBlocked, fmt.Sprintf("%s; gave up after %s; the volume with the backups must be "+
			"reachable from the first member's node", d.Message, w.Limits.StartTimeout)})
	case d != nil:
		return *d
	case filled.Failure != nil:
		return w.startUndo(step, *filled.Failure)
	case filled.Revision <= w.Marker.RevisionBefore:
		return w.startUndo(step, Failure{"RevisionBehind", fmt.Sprintf("The restored revision is %d, but the cluster was at "+
			"revision %d; use a larger revisionBump", filled.Revision, w.Marker.RevisionBefore)})
	}
	out := decision(WriteMarker, v1alpha1.RestoreStepStart, "Filled", "The first member's volume is restored; starting the member")
	out.Phase = plan.RestoreStarting
	return out
}

// awaitRestoredMemberServing waits for the restored member to serve. On timeout the restore is rolled back,
// unless clients may have written to the restored data, perhaps while the operator was down. Only the user
// may discard such writes. While there is no pod that could serve, the operator cannot tell whether there
// were any.
func (w *State) awaitServing() Decision {
	const step = v1alpha1.RestoreStepStart
	if w.Cluster.SeedServed && !w.Marker.Served {
		return decision(MarkServed, step, "MemberServed", "The restored member has started serving")
	}
	since := w.Marker.PhaseAt
	if w.Cluster.SeedStartedAt.After(since) {
		since = w.Cluster.SeedStartedAt
	}
	d := decision(Nothing, step, "MemberStarting", "Starting the first member: %s", w.Cluster.Message)
	d.Deadline = since.Add(w.Limits.ServeTimeout)
	switch late := d.Overdue(w.Now); {
	case !late:
	case w.Marker.Served && w.Cluster.PasswordRejected:
		d.Reason, d.Message = "PasswordUnknown", "The restored member is serving, but rejects the operator's credentials: its users "+
			"and passwords come from the backup; put the root password from the time of the backup into the Secret of "+
			"spec.auth.rootCredentialsSecretRef, and change the password afterwards; "+w.deletionHint()
	case w.Marker.Served:
		d.Reason, d.Message = "NotConfirmed", fmt.Sprintf("The restored member has served, but the cluster has not confirmed it: %s; %s", w.Cluster.Message, w.deletionHint())
	case w.Cluster.SeedStartedAt.IsZero():
		d.Reason, d.Message = "PodMissing", fmt.Sprintf("The restored member has no pod that can start: %s; %s", w.Cluster.Message, w.deletionHint())
	default:
		return w.startUndo(step, Failure{"NotServing", fmt.Sprintf("The restored member did not start serving within %s: %s", w.Limits.ServeTimeout, w.Cluster.Message)})
	}
	return d
}

// restoreDeletionHint explains what happens to the data if the user deletes the MetaStoreRestore after
// clients may have written to the restored data.
func (w *State) deletionHint() string {
	if w.Mode == v1alpha1.RestoreNewCluster {
		return "if you delete this MetaStoreRestore, a cluster that has served keeps its data"
	}
	return "to roll back to the previous data and discard all writes since the restore, delete this MetaStoreRestore"
}

// deletePreviousData deletes the previous data. The restore completes even if that Job fails or cannot be
// scheduled, because the other members cannot join until it does.
func (w *State) finish() Decision {
	const step = v1alpha1.RestoreStepFinish
	message := "The cluster is serving the restored data"
	if w.Mode == v1alpha1.RestoreInPlace {
		finished, d := w.runJob(Finish, step, "Deleting the previous data from the first member's volume")
		switch {
		case d != nil && d.Reason == reasonJobBlocked && d.Overdue(w.Now):
			finished.Failure = &Failure{reasonJobBlocked, cmp.Or(finished.PodProblem, "the Job's pod did not start")}
		case d != nil:
			return *d
		}
		if finished.Failure != nil {
			message += fmt.Sprintf("; the previous data could not be deleted from the first member's volume: %s; to delete it, run %s in the member's pod", finished.Failure.Message, w.FinishCommand)
		}
	}
	return Decision{Step: step, Outcome: Complete, Reason: "Restored", Message: message}
}

// startRollback starts to roll back the restore.
func (w *State) startUndo(step v1alpha1.RestoreStepName, why Failure) Decision {
	next := "rolling back to the previous data"
	if w.Mode == v1alpha1.RestoreNewCluster {
		next = "deleting the volume unless clients have written to it"
	}
	d := decision(WriteMarker, step, why.Reason, "%s; %s", why.Message, next)
	d.Phase, d.Undo = plan.RestoreStopping, &why
	d.Unwritten = w.Marker.Phase == plan.RestoreStopping || w.Marker.Phase == plan.RestoreStopped // no member has started since
	return d
}

// planRollback moves the previous data back once the volume is unused. Its Job does nothing if the previous
// data was never replaced.
func (w *State) undo() Decision {
	const step = v1alpha1.RestoreStepUndo
	fill, started := w.Jobs[RestoreVolume]
	switch {
	case w.Marker.Phase != plan.RestoreStopped:
		return w.wait(step, w.Limits.StopTimeout, "MembersStopping", "Stopping all members to roll back the restore")
	case started && !fill.Done && !fill.Terminating:
		d := decision(StopJob, step, w.Marker.Undo.Reason, "Canceling the Job that restores the volume")
		d.Task = RestoreVolume
		return d
	case fill.Terminating:
		return w.wait(step, w.Limits.StopTimeout, "JobStopping", "Waiting for the Job that restores the volume to stop")
	case w.Mode == v1alpha1.RestoreNewCluster:
		return w.undoNewCluster()
	}
	undone, d := w.runJob(Undo, step, "Rolling back to the previous data")
	switch {
	case d != nil:
		return *d
	case undone.Failure != nil:
		return failed(step, Failure{w.Marker.Undo.Reason, fmt.Sprintf("%s; the rollback Job failed; if the first member's volume has "+
			"a directory data.before-…, it contains the previous data, and data.written-… contains the restored data: %s", w.Marker.Undo.Message, undone.Failure.Message)})
	}
	message := w.Marker.Undo.Message + "; the cluster is restarting with its previous data"
	if undone.Message != "" {
		message += "; " + undone.Message + " in the first member's pod"
	}
	return failed(step, Failure{w.Marker.Undo.Reason, message})
}

// planNewClusterRollback checks whether clients have written to the restored data of a new cluster. The
// member may have served while the operator was down, and there is no other copy of those writes.
func (w *State) undoNewCluster() Decision {
	const step = v1alpha1.RestoreStepUndo
	if w.Marker.Unwritten {
		return failed(step, *w.Marker.Undo)
	}
	checked, d := w.runJob(Undo, step, "Checking the volume for new writes")
	switch {
	case d != nil && !(d.Reason == reasonJobBlocked && d.Overdue(w.Now)):
		return *d
	case d == nil && checked.Failure == nil && checked.Message == "":
		out := decision(WriteMarker, step, w.Marker.Undo.Reason, "No client has written to the volume")
		out.Phase, out.Undo, out.Unwritten = w.Marker.Phase, w.Marker.Undo, true
		return out
	}
	message := w.Marker.Undo.Message + "; the first member's volume is kept, because clients may have written to it: inspect it, " +
		"and delete its PVC if the data is not needed"
	if checked.Message != "" {
		message += "; " + checked.Message
	}
	return failed(step, Failure{w.Marker.Undo.Reason, message})
}

// cleanUpFinishedRestore removes everything that the restore has created, once the outcome is in the status.
// Normal reconciliation of the cluster resumes when the marker is gone. The Jobs must be deleted because
// their pods, even finished ones, block the deletion of their PVCs.
func (w *State) cleanUp() Decision {
	discardPVC := w.Marker != nil && w.Marker.Undo != nil && w.Marker.Unwritten && w.Mode == v1alpha1.RestoreNewCluster
	if w.Marker != nil && !discardPVC {
		return decision(RemoveMarker, "", "Finished", "Resuming normal reconciliation of the cluster")
	}
	terminating := false
	for _, t := range []Task{Verify, RestoreVolume, Undo, Finish, Load} {
		switch j, ok := w.Jobs[t]; {
		case ok && !j.Terminating:
			d := decision(StopJob, "", "Finished", "Deleting a Job that is no longer needed")
			d.Task = t
			return d
		case ok:
			terminating = true
		}
	}
	switch {
	case terminating, discardPVC && w.PVCTerminating:
		return decision(Nothing, "", "Ending", "Waiting for the Jobs and the PVC to be deleted")
	case discardPVC:
		return decision(DeletePVC, "", "Failed", "Deleting the PVC that the restore created")
	case w.HasFinalizer:
		return decision(RemoveFinalizer, "", "Finished", "The restore has finished")
	}
	return Decision{}
}

// planRestoreDeletion handles a MetaStoreRestore that is deleted before it has finished. The restore is
// rolled back, unless the cluster is already serving the restored data.
func (w *State) abandon() Decision {
	switch {
	case w.Mode == v1alpha1.RestoreForceNewCluster && w.Cluster != nil && w.Cluster.RecoveryAllowed && !w.Cluster.Recovering:
		return decision(RevokeRecovery, "", "Deleted", "The restore was deleted; revoking the permission to force a new cluster")
	case w.keepsRestoredData():
		return decision(RemoveMarker, "", "Deleted", "The restore was deleted; keeping the restored data, because clients may have written to it")
	case w.Marker == nil, w.Cluster == nil:
		return decision(RemoveFinalizer, "", "Deleted", "The restore was deleted")
	case w.Marker.Phase != plan.RestoreServing && w.Marker.Undo == nil:
		return w.startUndo(w.Step, Failure{"Deleted", "The restore was deleted before it finished"})
	}
	return w.proceed()
}

// keepsRestoredData reports whether the restored data is kept when the MetaStoreRestore is deleted. The data
// is kept if it has been served, and there is either no previous data to roll back to or no cluster. It is
// also kept if a new cluster has no pod, because a pod may have served while the operator was down.
func (w *State) keepsRestoredData() bool {
	c, isNew := w.Cluster, w.Mode == v1alpha1.RestoreNewCluster
	switch {
	case w.Marker == nil, w.Marker.Undo != nil:
		return false
	case w.Marker.Served, w.Marker.Phase == plan.RestoreServing, c != nil && c.SeedServed:
		return isNew || c == nil
	}
	return isNew && w.Marker.Phase == plan.RestoreStarting && (c == nil || c.SeedStartedAt.IsZero())
}

// reasonJobPodNotStarting is the condition reason while a Job's pod does not start.
const reasonJobBlocked = "JobHindered"

// runJob creates the Job of the given kind and waits for it. activity describes the task in progress, as in
// "Verifying the backup". The decision is nil once the Job has finished.
func (w *State) runJob(t Task, step v1alpha1.RestoreStepName, activity string) (Job, *Decision) {
	j, ok := w.Jobs[t]
	switch {
	case !ok:
		d := decision(StartJob, step, "JobStarts", "%s", activity)
		d.Task = t
		return j, &d
	case !j.Done && j.PodProblem != "" && j.ImageOutdated && !j.Terminating:
		d := decision(StopJob, step, "ImageChanged", "%s: recreating the Job with the current image, because its pod does not start", activity)
		d.Task = t
		return j, &d
	case !j.Done && j.RequestsTooSmall && !j.Terminating:
		d := decision(StopJob, step, "PodForbidden", "%s: recreating the Job with a member's resource requests, because %s", activity, j.PodProblem)
		d.Task = t
		return j, &d
	case !j.Done && j.PodProblem != "":
		d := w.wait(step, w.Limits.StartTimeout, reasonJobBlocked, "%s is blocked: %s", activity, j.PodProblem)
		return j, &d
	case !j.Done && j.Waiting:
		d := w.wait(step, w.Limits.StartTimeout, reasonJobBlocked, "%s: waiting for the Job's pod to start", activity)
		return j, &d
	case !j.Done:
		d := w.wait(step, w.Limits.JobTimeout, "JobRuns", "%s", activity)
		return j, &d
	}
	return j, nil
}

// waitDecision returns a wait whose deadline is limit after the step was first reported. A limit of 0 means
// no deadline.
func (w *State) wait(step v1alpha1.RestoreStepName, limit time.Duration, reason, format string, args ...any) Decision {
	d := decision(Nothing, step, reason, format, args...)
	since := w.Now
	if w.Step == step && !w.StepStartedAt.IsZero() {
		since = w.StepStartedAt
	}
	if limit > 0 {
		d.Deadline = since.Add(limit)
	}
	return d
}

func decision(a Action, step v1alpha1.RestoreStepName, reason, format string, args ...any) Decision {
	return Decision{Action: a, Step: step, Reason: reason, Message: fmt.Sprintf(format, args...)}
}

func failed(step v1alpha1.RestoreStepName, f Failure) Decision {
	return Decision{Step: step, Outcome: Failed, Reason: f.Reason, Message: f.Message}
}
