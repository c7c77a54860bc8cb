package backup

import (
	"fmt"
	"time"
)

// Next decides what to do about a MetaStoreBackup.
func Next(w World) Decision {
	switch {
	case w.Deleting:
		return deleting(&w)
	case w.Outcome != "":
		return finished(&w)
	case w.DeleteArtifact && !w.Finalizer:
		return Decision{Action: AddFinalizer, Reason: "ArtifactOwned", Message: "the artifact will be deleted with the MetaStoreBackup"}
	case w.Take != nil:
		return taking(&w)
	}
	return starting(&w)
}

func (w *World) due() time.Time { return w.CreatedAt.Add(w.Deadline) }

func (w *World) late() string {
	return fmt.Sprintf("the backup did not end within activeDeadlineSeconds (%s)", w.Deadline)
}

// starting makes what the Job needs, and then the Job.
func starting(w *World) Decision {
	if h := w.Hindrance; h != nil {
		patience := w.Deadline
		if h.Input {
			patience = min(patience, w.Limits.Inputs)
		}
		until := w.CreatedAt.Add(patience)
		if !w.Now.Before(until) {
			return failed(h.Reason, "%s; waited %s for it", h.Message, patience)
		}
		return Decision{Reason: h.Reason, Message: h.Message, Warning: h.Input, Wake: until}
	}
	switch {
	case !w.Now.Before(w.due()):
		return failed("DeadlineExceeded", "%s", w.late())
	case w.ClaimMissing:
		return Decision{Action: CreateClaim, Reason: "ClaimMissing", Message: "the destination's claim is made"}
	}
	return Decision{Action: CreateTake, Reason: "Started", Message: "the backup begins"}
}

// taking looks at the Job that makes the artifact.
//
// Kubernetes may repeat a Job although its first attempt has succeeded, if nobody saw that attempt
// end. The second attempt then finds the artifact. Older operators stored backups of the same name
// in the same place. There, an artifact that is older than this backup belongs to another backup.
func taking(w *World) Decision {
	j, r := w.Take, w.Take.Result
	switch {
	case r != nil && r.Reason == ReasonAlreadyExists && r.Manifest != nil && (w.OwnPlace || !r.CreatedAt.Before(w.CreatedAt)),
		r != nil && r.OK && r.Manifest != nil:
		if r.Manifest.RaftIndex < w.AppliedBefore { // older servers also back up followers that are behind
			return failed("Behind", "the backup lacks what was acknowledged before it began: it ends at Raft entry %d, and the cluster had applied %d; take another one",
				r.Manifest.RaftIndex, w.AppliedBefore)
		}
		return Decision{
			Outcome: Complete, Reason: string(Complete), Manifest: r.Manifest,
			Message: fmt.Sprintf("%d keys at revision %d, %d bytes", r.Manifest.Keys, r.Manifest.Revision, r.Manifest.StoredBytes),
		}
	case r != nil && r.Reason == ReasonAlreadyExists:
		return failed(r.Reason, "%s; give the backup another name, or delete what is there", r.Message)
	case r.permanent():
		return failed(r.Reason, "%s", r.Message)
	case j.Terminating:
		return Decision{Reason: "JobDeleted", Message: "the Job is being deleted; it is recreated"}
	case j.Complete:
		return Decision{Action: DropTake, Reason: "ResultLost", Message: "the Job is complete, but its pod and its result are gone; it runs again to find out"}
	case j.Failed:
		return w.jobFailed()
	case !w.Now.Before(w.due().Add(w.Limits.Overtime)):
		return failed("DeadlineExceeded", "%s", w.because(w.late()))
	}
	return w.attempt()
}

// attempt reports how the running Job is doing.
func (w *World) attempt() Decision {
	d := Decision{Reason: "Running", Message: "the Job runs", Wake: w.due().Add(w.Limits.Overtime)}
	switch j := w.Take; {
	case j.Trouble != "":
		d.Reason, d.Message, d.Warning = j.TroubleReason, j.Trouble, true
	case j.Result != nil:
		d.Reason, d.Message, d.Warning = "Retrying", fmt.Sprintf("%s: %s; it is tried again", j.Result.Reason, j.Result.Message), true
	}
	return d
}

// jobFailed reports a Job that has tried often enough, or for long enough.
func (w *World) jobFailed() Decision {
	j := w.Take
	switch {
	case j.FailedReason == "DeadlineExceeded":
		return failed("DeadlineExceeded", "%s", w.because(w.late()))
	case j.Result != nil:
		return failed(j.Result.Reason, "%s", j.Result.Message)
	case j.Trouble != "":
		return failed(j.TroubleReason, "%s", j.Trouble)
	}
	return failed("JobFailed", "the Job failed (%s), and none of its pods left a result", j.FailedReason)
}

// because adds the last known trouble to a sentence.
func (w *World) because(sentence string) string {
	switch j := w.Take; {
	case j.Trouble != "":
		return sentence + "; " + j.Trouble
	case j.Result != nil && j.Result.Message != "":
		return sentence + "; the last attempt: " + j.Result.Message
	}
	return sentence
}

func failed(reason, format string, args ...any) Decision {
	return Decision{Outcome: Failed, Reason: reason, Message: fmt.Sprintf(format, args...), Warning: true}
}

// finished cleans up after the end. The Job of a failed backup stays, so that its
// pods' logs can be read, unless it would go on trying.
func finished(w *World) Decision {
	if j := w.Take; j != nil && !j.Terminating && (w.Outcome == Complete || !j.ended()) {
		return Decision{Action: DropTake, Reason: string(w.Outcome), Message: "the Job is not needed any more"}
	}
	switch {
	case w.TTL == nil:
		return Decision{}
	case !w.expired(w.Now):
		return Decision{Wake: w.expiry()}
	case w.InUse:
		return Decision{Wake: w.Now.Add(time.Minute)}
	}
	return Decision{Action: DeleteBackup, Reason: "TTLExpired", Message: fmt.Sprintf("the backup ended more than %s ago", *w.TTL)}
}

// clockSkew is how far the operator's clock may be ahead of the API server's when a backup is
// deleted after its time to live. If it was ahead by more, the last artifact stays.
const clockSkew = time.Minute

// expired tells whether the backup has ended and its time to live is over at the given time.
func (w *World) expired(at time.Time) bool {
	return w.TTL != nil && w.Outcome != "" && !at.Before(w.expiry())
}

// expiry is when the time to live ends. FinishedAt comes from the operator's clock, which may have
// been far behind then. CreatedAt comes from the API server, and no backup ends before it begins.
func (w *World) expiry() time.Time {
	from := w.FinishedAt
	if from.Before(w.CreatedAt) {
		from = w.CreatedAt
	}
	return from.Add(*w.TTL)
}

// deleting stops the Job and deletes the artifact before the object goes. It deletes the artifact
// only if this certainly belongs to the backup: if the backup was complete, or has a place of its
// own. Otherwise the artifact with this name may belong to another backup. The command of a
// failed backup removes what it has stored by itself, unless it was killed.
//
// A command that deletes all backups, or their CRD, must not destroy the last copy of the data. So
// the artifact is deleted only if another backup of the cluster or keyspace stays, as retention ensures, or if
// its own time to live is over. An incomplete backup is no copy.
func deleting(w *World) Decision {
	switch j := w.Take; {
	case !w.Finalizer:
		return Decision{Reason: "Deleting", Message: "the backup is being deleted"}
	case w.Outcome != Complete && j != nil && (j.Result == nil || !j.Result.OK):
		return w.stopping()
	case w.Outcome != Complete && j == nil && !w.Leftovers:
		return Decision{Action: DropFinalizer, Reason: "NothingStored", Message: "there is no artifact of this backup"}
	case w.ClaimGone:
		return Decision{Action: DropFinalizer, Reason: "ClaimGone", Message: "the destination's claim does not exist any more"}
	case w.Delete != nil:
		return w.deletion()
	case !w.deletionHasTime():
		return w.leaveArtifact("it could not be tried")
	case w.Foreign:
		return Decision{
			Action: DropFinalizer, Reason: "ArtifactLeft", Warning: true,
			Message: "the artifact stays where it is, since it is not of the present cluster, and may be that of another one with the same names; metastore backup delete deletes it",
		}
	case w.Leftovers, w.expired(w.DeletingAt.Add(clockSkew)):
	case w.Now.Before(w.DeletingAt.Add(w.Limits.Together)):
		return Decision{Reason: "DeletingArtifact", Message: "the artifact is deleted if another backup stays", Wake: w.DeletingAt.Add(w.Limits.Together)}
	case !w.OtherStays:
		return Decision{
			Action: DropFinalizer, Reason: "ArtifactLeft", Warning: true,
			Message: "the artifact stays where it is, since there is no other complete backup of its cluster or keyspace; metastore backup delete deletes it",
		}
	}
	return Decision{Action: CreateDelete, Reason: "DeletingArtifact", Message: "the artifact is deleted"}
}

// stopping ends the Job. If the node of its pod does not respond, that may take too
// long, and the object goes without it.
func (w *World) stopping() Decision {
	switch {
	case !w.deletionHasTime():
		return Decision{Action: DropFinalizer, Reason: "JobStopping", Warning: true, Message: "the Job of the backup does not end; what it had stored may stay in the destination"}
	case !w.Take.Terminating:
		return Decision{Action: DropTake, Reason: "Deleting", Message: "the backup is being deleted; its Job stops"}
	}
	return w.awaitDeletion("the Job is stopping")
}

func (w *World) deletion() Decision {
	switch j := w.Delete; {
	case j.Result != nil && (j.Result.OK || j.Result.Reason == ReasonNotFound), j.Complete:
		return Decision{Action: DropFinalizer, Reason: "ArtifactDeleted", Message: "the artifact is deleted"}
	case j.Failed || j.Result.permanent() || !w.deletionHasTime():
		why := j.Trouble
		if j.Result != nil {
			why = j.Result.Message
		}
		if why == "" {
			why = "the Job gave up: " + j.FailedReason
		}
		return w.leaveArtifact(why)
	case j.Trouble != "":
		return w.awaitDeletion(j.Trouble)
	case j.Result != nil:
		return w.awaitDeletion(j.Result.Message)
	}
	return w.awaitDeletion("the artifact is being deleted")
}

// deletionHasTime says that the deletion may take more time.
func (w *World) deletionHasTime() bool { return w.Now.Before(w.DeletingAt.Add(w.Limits.Deletion)) }

func (w *World) awaitDeletion(why string) Decision {
	return Decision{Reason: "DeletingArtifact", Message: why, Wake: w.DeletingAt.Add(w.Limits.Deletion)}
}

// leaveArtifact lets the object go without deleting its artifact: a destination that
// is gone for good must not keep a namespace from being deleted.
func (w *World) leaveArtifact(why string) Decision {
	return Decision{
		Action: DropFinalizer, Reason: "ArtifactLeft", Warning: true,
		Message: "what the backup has stored could not be deleted and stays where it is: " + why,
	}
}
