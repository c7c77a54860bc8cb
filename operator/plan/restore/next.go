package restore

import (
	"cmp"
	"fmt"
	"time"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// Next decides what to do.
func Next(w World) Decision {
	switch {
	case w.Finished:
		return w.cleanUp()
	case w.Deleting && !w.HasFinalizer:
		return Decision{}
	case w.Deleting:
		return w.abandon()
	case !w.HasFinalizer:
		return act(Hold, v1alpha1.RestoreStepPrepare, "Begun", "the restore begins")
	case w.Mode == v1alpha1.RestoreForceNewCluster:
		return w.forceNewCluster()
	case w.Mode == v1alpha1.RestoreKeyspace:
		return w.restoreKeyspace()
	}
	return w.proceed()
}

// proceed takes the next step, judging by the mark.
func (w *World) proceed() Decision {
	_, filling := w.Jobs[Fill]
	switch {
	case w.Mark == nil && filling:
		return failed(v1alpha1.RestoreStepFill, Failure{"MarkLost", "the first member's claim, or the restore's annotation on it, was deleted during the restore"})
	case w.Mark == nil:
		return w.prepare()
	case w.Cluster == nil:
		return w.wait(v1alpha1.RestoreStepPrepare, w.Limits.MissingTimeout, "ClusterMissing", "the cluster was deleted; the restore goes on when it is back")
	case w.Cluster.Paused:
		return w.wait(w.Step, 0, "Paused", "the cluster is paused")
	case w.Mark.Undo != nil:
		return w.undo()
	}
	switch w.Mark.Phase {
	case plan.RestoreStopped:
		return w.fill()
	case plan.RestoreStarting:
		return w.awaitServing()
	case plan.RestoreServing:
		return w.finish()
	}
	return w.wait(v1alpha1.RestoreStepStop, w.Limits.StopTimeout, "MembersStopping", "every member of the cluster stops: %s", w.Cluster.Message)
}

// prepare takes the steps that come before any change.
func (w *World) prepare() Decision {
	if d := w.precondition(); d != nil {
		return *d
	}
	verified, d := w.job(Verify, v1alpha1.RestoreStepVerify, "the artifact is verified")
	switch {
	case d != nil:
		return *d
	case verified.Failure != nil:
		return failed(v1alpha1.RestoreStepVerify, *verified.Failure)
	case w.Mode == v1alpha1.RestoreNewCluster:
		out := act(MakeClaim, v1alpha1.RestoreStepFill, "Verified", "the artifact is whole; the first member gets a volume")
		out.Phase = plan.RestoreStopped
		return out
	}
	return w.prepareInPlace(verified)
}

// prepareInPlace makes sure that no revision goes back, backs up the cluster, and stops the members.
func (w *World) prepareInPlace(verified Job) Decision {
	const step = v1alpha1.RestoreStepStop
	c := w.Cluster
	lead := c.Revision - verified.Revision
	bump := w.inPlaceBump(lead)
	if bump <= lead {
		return failed(v1alpha1.RestoreStepVerify, Failure{"RevisionBehind", fmt.Sprintf(
			"the artifact has revision %d and revisionBump is %d, but the cluster is at revision %d; allowed is a revisionBump above %d",
			verified.Revision, w.Bump, c.Revision, lead)})
	}
	if w.BackupFirst {
		if d := w.preRestoreBackup(); d != nil {
			return *d
		}
	}
	if c.KeyspacesUnknown != "" && c.Available { // a broken cluster must remain restorable, so the wait is limited
		d := w.wait(step, w.Limits.MissingTimeout, "KeyspacesUnknown", "the members do not report the revisions of their keyspaces: %s", c.KeyspacesUnknown)
		if !d.Overdue(w.Now) {
			return d
		}
	}
	out := act(MakeClaim, step, "Verified", "the artifact is whole; the members stop")
	out.Phase = plan.RestoreStopping
	if w.Claim {
		out.Action = MarkClaim
	}
	if bump > w.Bump {
		out.Bump = bump
		out.Message += fmt.Sprintf("; the revision bump is raised to %d, because a keyspace is at revision %d", bump, c.KeyspaceRevision)
	}
	if bump < c.KeyspaceRevision {
		out.Message += "; the highest revision of a keyspace is beyond the limit of the bump, and may go back"
	}
	if c.KeyspacesUnknown != "" {
		out.Message += "; the revisions of keyspaces are taken from the MetaStoreKeyspaces only: " + c.KeyspacesUnknown
	}
	return out
}

// precondition returns the wait or the failure that keeps the restore from beginning; nil: it
// can begin.
func (w *World) precondition() *Decision {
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
		return wait(w.Limits.MissingTimeout, "ClusterMissing", "the cluster does not exist yet")
	case c.Deleting:
		return wait(w.Limits.MissingTimeout, "ClusterDeleting", "the cluster is being deleted")
	case w.Mode == v1alpha1.RestoreNewCluster && c.BootstrapRestore != w.Name:
		return fail("ClusterNotWaiting", "the cluster does not name this restore in spec.bootstrap.restore; make a new one that does, or use mode InPlace")
	case w.Mode == v1alpha1.RestoreNewCluster && c.ClaimsEnding && !c.HasServed:
		return wait(w.Limits.MissingTimeout, "EarlierCluster", "volumes of an earlier cluster of this name are being deleted; the restore begins once they are gone")
	case w.Mode == v1alpha1.RestoreNewCluster && w.CarriedOut:
		return fail("CarriedOut", "a restore of this name and source has filled the cluster already, and is not repeated: the cluster goes on with its "+
			"volumes; to lose all writes since then, use mode InPlace")
	case w.Mode == v1alpha1.RestoreNewCluster && c.HasServed:
		return fail("ClusterHasData", "the cluster has begun already; use mode InPlace")
	case w.Mode == v1alpha1.RestoreNewCluster && c.Unreported:
		return fail("ClusterHasData", "there are volumes of an earlier cluster of this name; the condition Ready of the cluster says how to go on with them; delete their claims only if nobody needs what they hold")
	case w.CarriedOut:
		return fail("CarriedOut", "a restore of this name and source has replaced the cluster's data already, and is not repeated; to lose all "+
			"writes since then, make it with another name")
	case w.OtherMark != "":
		return wait(0, "OtherRestore", "restore "+w.OtherMark+" of the same cluster goes on")
	case w.Mode == v1alpha1.RestoreInPlace && c.BootstrapRestore != "" && !c.HasServed && !w.Claim: // GitOps applies old restores along with the new one
		return wait(w.Limits.MissingTimeout, "OtherRestore", "the cluster is first bootstrapped by restore "+c.BootstrapRestore+", which spec.bootstrap names; "+
			"if that restore is gone or has failed, recreate it with mode NewCluster and the backup that you want")
	case w.Mode == v1alpha1.RestoreNewCluster && w.Claim:
		return fail("ClusterHasData", "the volume of the first member exists already; delete its claim if nobody needs what it holds, or use mode InPlace")
	case c.Paused:
		return wait(0, "Paused", "the cluster is paused")
	case c.Hibernated && w.Mode == v1alpha1.RestoreInPlace:
		return wait(0, "Hibernated", "the cluster sleeps; set its spec.hibernated to false")
	case c.Invalid != "": // the restored member would not get the settings that it needs
		return wait(0, plan.ReasonConfigInvalid, "the spec of the cluster cannot be carried out: "+c.Invalid)
	case w.Mode == v1alpha1.RestoreInPlace && c.Unreported && !c.DataLost:
		return wait(w.Limits.ServeTimeout, "ClusterUnknown", w.unknownCluster()+"; to restore all the same, remove the annotation "+plan.AnnotationCluster+" from the claims")
	case w.ClaimEnding:
		return wait(w.Limits.MissingTimeout, "ClaimDeleted", "somebody has deleted the claim of the first member, and its data are lost when its pod ends; "+
			"if nobody needs them, delete that pod, and the restore begins on a new volume")
	case w.Missing != nil:
		return wait(w.Limits.MissingTimeout, w.Missing.Reason, w.Missing.Message)
	}
	return nil
}

// unknownCluster is why nothing may replace the data of a cluster that was made anew.
func (w *World) unknownCluster() string {
	return "the cluster was made anew, and its volumes have data; the restore waits until it serves, or until it is certain that the data are lost: " + w.Cluster.Message
}

// preRestoreBackup backs up the present data; nil once that is complete.
func (w *World) preRestoreBackup() *Decision {
	const step = v1alpha1.RestoreStepBackup
	var d Decision
	switch {
	case w.Backup == nil:
		d = act(StartBackup, step, "Verified", "the artifact is whole; the cluster is backed up before its data are replaced")
	case w.Backup.Failure != nil:
		d = failed(step, Failure{"PreRestoreBackupFailed", "the backup before the restore has failed, so nothing was changed: " + w.Backup.Failure.Message})
	case !w.Backup.Complete:
		d = w.wait(step, w.Limits.JobTimeout, "BackupRuns", "the cluster is backed up before its data are replaced")
	default:
		return nil
	}
	return &d
}

// fill fills the first member's volume, which no member uses any more.
func (w *World) fill() Decision {
	const step = v1alpha1.RestoreStepFill
	filled, d := w.job(Fill, step, "the volume of the first member is to be filled")
	switch {
	case d != nil && d.Action == StartJob && w.Missing != nil: // it went away after the artifact was verified
		if d := w.wait(step, w.Limits.StartTimeout, w.Missing.Reason, "%s", w.Missing.Message); !d.Overdue(w.Now) {
			return d
		}
		return w.startUndo(step, *w.Missing)
	case d != nil && d.Reason == jobHindered && d.Overdue(w.Now):
		return w.startUndo(step, Failure{jobHindered, fmt.Sprintf("%s, for %s; the first member's node has to reach the volume with the backups", d.Message, w.Limits.StartTimeout)})
	case d != nil:
		return *d
	case filled.Failure != nil:
		return w.startUndo(step, *filled.Failure)
	case filled.Revision <= w.Mark.RevisionBefore:
		return w.startUndo(step, Failure{"RevisionBehind", fmt.Sprintf("the restored revision is %d, and the cluster was at %d; give a larger revisionBump", filled.Revision, w.Mark.RevisionBefore)})
	}
	out := act(MarkClaim, v1alpha1.RestoreStepStart, "Filled", "the volume is filled; the first member starts from it")
	out.Phase = plan.RestoreStarting
	return out
}

// awaitServing waits for the restored member to serve. If it does not serve in time, the old data
// are put back, unless clients may have written to the restored data, perhaps while the operator
// was away. Only a person may give up such writes. While there is no pod that could serve,
// nothing is known about them.
func (w *World) awaitServing() Decision {
	const step = v1alpha1.RestoreStepStart
	if w.Cluster.SeedServed && !w.Mark.Served {
		return act(MarkServed, step, "MemberServed", "the restored member has served")
	}
	since := w.Mark.PhaseAt
	if w.Cluster.SeedStartedAt.After(since) {
		since = w.Cluster.SeedStartedAt
	}
	d := act(Nothing, step, "MemberStarting", "the first member starts: %s", w.Cluster.Message)
	d.Deadline = since.Add(w.Limits.ServeTimeout)
	switch late := d.Overdue(w.Now); {
	case !late:
	case w.Mark.Served && w.Cluster.PasswordRefused:
		d.Reason, d.Message = "PasswordUnknown", "the restored member serves, but refuses the operator: its users and passwords are those of the "+
			"backup, and the operator does not know the password that root had then; write that one into the Secret of "+
			"spec.auth.rootCredentialsSecretRef, and change the password afterwards; "+w.ifDeleted()
	case w.Mark.Served:
		d.Reason, d.Message = "NotConfirmed", fmt.Sprintf("the restored member has served, but the cluster does not confirm that: %s; %s", w.Cluster.Message, w.ifDeleted())
	case w.Cluster.SeedStartedAt.IsZero():
		d.Reason, d.Message = "PodMissing", fmt.Sprintf("the restored member has no pod that can start: %s; %s", w.Cluster.Message, w.ifDeleted())
	default:
		return w.startUndo(step, Failure{"NotServing", fmt.Sprintf("the restored member did not serve within %s: %s", w.Limits.ServeTimeout, w.Cluster.Message)})
	}
	return d
}

// ifDeleted explains what happens to the data if the user deletes the MetaStoreRestore after
// clients may have written to the restored data.
func (w *World) ifDeleted() string {
	if w.Mode == v1alpha1.RestoreNewCluster {
		return "if you delete this MetaStoreRestore, a cluster that has served keeps its data"
	}
	return "to have the old data back without the writes since then, delete this MetaStoreRestore"
}

// finish deletes the old data. If this fails, or if there is no room for its Job, the restore
// still counts as complete, because the other members join only afterwards.
func (w *World) finish() Decision {
	const step = v1alpha1.RestoreStepFinish
	message := "the cluster serves what was restored"
	if w.Mode == v1alpha1.RestoreInPlace {
		finished, d := w.job(Finish, step, "the old data are deleted from the volume of the first member")
		switch {
		case d != nil && d.Reason == jobHindered && d.Overdue(w.Now):
			finished.Failure = &Failure{jobHindered, cmp.Or(finished.Trouble, "the pod of its Job does not start")}
		case d != nil:
			return *d
		}
		if finished.Failure != nil {
			message += fmt.Sprintf("; the old data could not be deleted from the first member's volume: %s; to delete them, run %s in its pod", finished.Failure.Message, w.FinishCommand)
		}
	}
	return Decision{Step: step, Outcome: Complete, Reason: "Restored", Message: message}
}

// startUndo begins to undo the restore.
func (w *World) startUndo(step v1alpha1.RestoreStepName, why Failure) Decision {
	next := "the old data come back"
	if w.Mode == v1alpha1.RestoreNewCluster {
		next = "the volume is deleted if nobody has written to it"
	}
	d := act(MarkClaim, step, why.Reason, "%s; %s", why.Message, next)
	d.Phase, d.Undo = plan.RestoreStopping, &why
	d.Unwritten = w.Mark.Phase == plan.RestoreStopping || w.Mark.Phase == plan.RestoreStopped // no member has started since
	return d
}

// undo restores the old data once nobody uses the volume. If the old data were not replaced
// yet, its Job does nothing.
func (w *World) undo() Decision {
	const step = v1alpha1.RestoreStepUndo
	fill, begun := w.Jobs[Fill]
	switch {
	case w.Mark.Phase != plan.RestoreStopped:
		return w.wait(step, w.Limits.StopTimeout, "MembersStopping", "every member stops, so that the old data can come back")
	case begun && !fill.Done && !fill.Terminating:
		d := act(StopJob, step, w.Mark.Undo.Reason, "the volume is not filled any further")
		d.Task = Fill
		return d
	case fill.Terminating:
		return w.wait(step, w.Limits.StopTimeout, "JobStopping", "the Job that fills the volume stops")
	case w.Mode == v1alpha1.RestoreNewCluster:
		return w.undoNew()
	}
	undone, d := w.job(Undo, step, "the old data come back")
	switch {
	case d != nil:
		return *d
	case undone.Failure != nil:
		return failed(step, Failure{w.Mark.Undo.Reason, fmt.Sprintf("%s; the Job that puts the old data back has failed; if the first member's volume has a folder data.before-…, they are still there, and data.written-… is the restored copy: %s", w.Mark.Undo.Message, undone.Failure.Message)})
	}
	message := w.Mark.Undo.Message + "; the cluster starts again from what it had"
	if undone.Message != "" {
		message += "; " + undone.Message + " in the pod of the first member"
	}
	return failed(step, Failure{w.Mark.Undo.Reason, message})
}

// undoNew looks whether anybody has written to the restored data of a new cluster. Its member may
// have served while the operator was away, and there is no other copy of those writes.
func (w *World) undoNew() Decision {
	const step = v1alpha1.RestoreStepUndo
	if w.Mark.Unwritten {
		return failed(step, *w.Mark.Undo)
	}
	searched, d := w.job(Undo, step, "the volume is searched for new writes")
	switch {
	case d != nil && !(d.Reason == jobHindered && d.Overdue(w.Now)):
		return *d
	case d == nil && searched.Failure == nil && searched.Message == "":
		out := act(MarkClaim, step, w.Mark.Undo.Reason, "nobody has written to the volume")
		out.Phase, out.Undo, out.Unwritten = w.Mark.Phase, w.Mark.Undo, true
		return out
	}
	message := w.Mark.Undo.Message + "; the volume of the first member stays, since clients may have written to it: " +
		"look at it, and delete its claim if nobody needs the data"
	if searched.Message != "" {
		message += "; " + searched.Message
	}
	return failed(step, Failure{w.Mark.Undo.Reason, message})
}

// cleanUp removes everything that the restore has made, once its end is reported.
// The cluster goes on when the mark is gone. The Jobs have to go because their pods,
// even finished ones, keep their claims from being deleted.
func (w *World) cleanUp() Decision {
	given := w.Mark != nil && w.Mark.Undo != nil && w.Mark.Unwritten && w.Mode == v1alpha1.RestoreNewCluster
	if w.Mark != nil && !given {
		return act(EndMark, "", "Finished", "the cluster goes on")
	}
	ending := false
	for _, t := range []Task{Verify, Fill, Undo, Finish, Load} {
		switch j, ok := w.Jobs[t]; {
		case ok && !j.Terminating:
			d := act(StopJob, "", "Finished", "the Job has done its part")
			d.Task = t
			return d
		case ok:
			ending = true
		}
	}
	switch {
	case ending, given && w.ClaimEnding:
		return act(Nothing, "", "Ending", "Jobs and claim are being deleted")
	case given:
		return act(DropClaim, "", "Failed", "the volume that was to be filled is deleted")
	case w.HasFinalizer:
		return act(Release, "", "Finished", "the restore has finished")
	}
	return Decision{}
}

// abandon handles a restore that is deleted before it has finished. It is undone, unless the
// cluster already serves the restored data.
func (w *World) abandon() Decision {
	switch {
	case w.Mode == v1alpha1.RestoreForceNewCluster && w.Cluster != nil && w.Cluster.RecoveryAllowed && !w.Cluster.Recovering:
		return act(Disallow, "", "Deleted", "the restore is deleted; the permission to begin anew is taken back")
	case w.keepsRestored():
		return act(EndMark, "", "Deleted", "the restore is deleted; the restored data stay, since clients may have written to them")
	case w.Mark == nil, w.Cluster == nil:
		return act(Release, "", "Deleted", "the restore is deleted")
	case w.Mark.Phase != plan.RestoreServing && w.Mark.Undo == nil:
		return w.startUndo(w.Step, Failure{"Deleted", "the restore was deleted before it had finished"})
	}
	return w.proceed()
}

// keepsRestored says that the restored data stay when the restore is deleted. They do if they
// have served, and there are no old data to put back, or there is no cluster. They also stay if a
// new cluster has no pod now, since it may have served while the operator was away.
func (w *World) keepsRestored() bool {
	c, isNew := w.Cluster, w.Mode == v1alpha1.RestoreNewCluster
	switch {
	case w.Mark == nil, w.Mark.Undo != nil:
		return false
	case w.Mark.Served, w.Mark.Phase == plan.RestoreServing, c != nil && c.SeedServed:
		return isNew || c == nil
	}
	return isNew && w.Mark.Phase == plan.RestoreStarting && (c == nil || c.SeedStartedAt.IsZero())
}

// jobHindered is the reason when the pod of a Job does not start.
const jobHindered = "JobHindered"

// job makes the Job of a task and waits for it. The decision is nil once the Job is
// done.
func (w *World) job(t Task, step v1alpha1.RestoreStepName, what string) (Job, *Decision) {
	j, ok := w.Jobs[t]
	switch {
	case !ok:
		d := act(StartJob, step, "JobStarts", "%s", what)
		d.Task = t
		return j, &d
	case !j.Done && j.Trouble != "" && j.Outdated && !j.Terminating:
		d := act(StopJob, step, "ImageChanged", "%s, with another image than its Job has, whose pod does not start", what)
		d.Task = t
		return j, &d
	case !j.Done && j.TooSmall && !j.Terminating:
		d := act(StopJob, step, "PodForbidden", "%s, by a Job that requests as much as a member: %s", what, j.Trouble)
		d.Task = t
		return j, &d
	case !j.Done && j.Trouble != "":
		d := w.wait(step, w.Limits.StartTimeout, jobHindered, "%s, but %s", what, j.Trouble)
		return j, &d
	case !j.Done && j.Waiting:
		d := w.wait(step, w.Limits.StartTimeout, jobHindered, "%s, once its Job's pod starts", what)
		return j, &d
	case !j.Done:
		d := w.wait(step, w.Limits.JobTimeout, "JobRuns", "%s", what)
		return j, &d
	}
	return j, nil
}

// wait waits until limit after the step was first reported; with limit 0 for any
// time.
func (w *World) wait(step v1alpha1.RestoreStepName, limit time.Duration, reason, format string, args ...any) Decision {
	d := act(Nothing, step, reason, format, args...)
	since := w.Now
	if w.Step == step && !w.StepStartedAt.IsZero() {
		since = w.StepStartedAt
	}
	if limit > 0 {
		d.Deadline = since.Add(limit)
	}
	return d
}

func act(a Action, step v1alpha1.RestoreStepName, reason, format string, args ...any) Decision {
	return Decision{Action: a, Step: step, Reason: reason, Message: fmt.Sprintf(format, args...)}
}

func failed(step v1alpha1.RestoreStepName, f Failure) Decision {
	return Decision{Step: step, Outcome: Failed, Reason: f.Reason, Message: f.Message}
}
