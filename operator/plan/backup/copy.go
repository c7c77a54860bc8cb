package backup

import (
	"fmt"

	"metastore.io/metastore/api/v1alpha1"
)

// Original describes the MetaStoreBackup from which a tool such as Velero has recreated this one.
type Original struct {
	// Unknown is true if the original's artifact was not recorded.
	Unknown bool
	// Outcome, Reason and Manifest are the original's result when it was captured. They are empty if it was running.
	Outcome  Outcome
	Reason   string
	Manifest *v1alpha1.BackupManifest
	// MayOwnArtifact is true if the original may still exist in another namespace or Kubernetes cluster.
	MayOwnArtifact bool
}

const adoptArtifactHint = "if the original is gone, set the annotation " + v1alpha1.AnnotationAdoptArtifact + "=true"

// isArtifactShared reports whether the artifact may belong to another MetaStoreBackup, and must not be deleted.
func (w *State) isArtifactShared() bool { return w.Original != nil && w.Original.MayOwnArtifact }

// planCopy returns the next step for an unfinished copy. A copy stands for the original's artifact and never takes a
// backup. If the original was captured while it was running, a Job verifies whatever it has stored.
func planCopy(w *State) Decision {
	o := w.Original
	j := w.BackupJob
	switch {
	case o.Unknown:
		return failedDecision(v1alpha1.ReasonBackupRecreated,
			"This backup was recreated without a valid record of its artifact, and takes no new data; find the artifact with "+
				"metastore backup list, and restore it with spec.source.artifact")
	case o.Outcome == OutcomeFailed:
		return failedDecision(v1alpha1.ReasonBackupRecreated,
			"This backup was recreated from one that failed with %.100s, and takes no new data; "+
				"create a backup with another name", o.Reason)
	case o.Outcome == OutcomeComplete && o.Manifest != nil:
		return w.completeCopy(o.Manifest)
	case j == nil:
		d := planJobStart(w)
		if d.Action == StartBackupJob {
			d.Action = StartVerifyJob
			d.Message = "Verifying the artifact, because this backup was recreated from an unfinished one"
		}
		return d
	case j.Result == nil:
	case j.Result.Succeeded && j.Result.Manifest != nil && j.Result.BackupCreatedAt.Before(w.CreatedAt):
		return w.completeCopy(j.Result.Manifest)
	case j.Result.Succeeded, j.Result.Reason == v1alpha1.ReasonCommandNotFound:
		// An artifact that is newer than the copy was written by a copy of the original's Job.
		return failedDecision(v1alpha1.ReasonBackupRecreated,
			"This backup was recreated from one that never completed, and takes no new data; create a backup with another name")
	}
	return planRunningJob(w)
}

func (w *State) completeCopy(m *v1alpha1.BackupManifest) Decision {
	message := fmt.Sprintf("Recreated from a backup of %d keys at revision %d, %d bytes", m.Keys, m.Revision, m.StoredBytes)
	if w.ShouldDeleteArtifact && w.isArtifactShared() {
		message += "; the original may still exist elsewhere, so the artifact is not deleted unless you adopt it: " + adoptArtifactHint
	}
	return Decision{Outcome: OutcomeComplete, Reason: v1alpha1.ReasonBackupComplete, Manifest: m, Message: message}
}
