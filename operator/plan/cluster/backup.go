package cluster

import (
	"fmt"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// RequiredBackup is a MetaStoreBackup that must complete before a cluster deletion or an image update.
type RequiredBackup struct {
	// Name is the name of the MetaStoreBackup. It is set even if the object does not exist yet.
	Name  string
	State BackupState
	// StatusMessage is the backup's status message. It is used while the backup is not complete.
	StatusMessage string
	// MissingRevisionCount is the number of revisions that were written to the default keyspace after the
	// backup was taken.
	MissingRevisionCount int64
	// MayMissKeyspaceOrAuthWrites is true if non-default keyspaces or the auth users may have changed since the backup
	// was taken.
	MayMissKeyspaceOrAuthWrites bool
	// CompletedAt is when the backup completed, or zero if it has not.
	CompletedAt time.Time
	// IsLastAttempt is true if the operator has reached its limit for retaking this backup, and will not
	// create another one automatically.
	IsLastAttempt bool
}

// BackupState is the phase of a backup.
type BackupState string

const (
	BackupMissing  BackupState = ""
	BackupRunning  BackupState = "Running"
	BackupComplete BackupState = "Complete"
	BackupFailed   BackupState = "Failed"
)

// HasAllWrites reports whether a complete backup contains every write to the cluster.
func (b *RequiredBackup) HasAllWrites() bool {
	return b.MissingRevisionCount == 0 && !b.MayMissKeyspaceOrAuthWrites
}

func (b *RequiredBackup) describeMissingWrites() string {
	if b.MissingRevisionCount == 0 {
		return "writes to non-default keyspaces or to users"
	}
	return fmt.Sprintf("%d revisions", b.MissingRevisionCount)
}

// planClusterFinalizer adds the finalizer to the cluster if the deletion policy deletes the volumes or a
// keyspace needs a final backup, and removes it otherwise. The finalizer must be in place before the cluster
// is deleted. What happens to the volumes is decided by the spec at the time of deletion.
func planClusterFinalizer(w *State) *Decision {
	desired := w.Spec.BackupThenDelete || w.Spec.DeleteVolumesWithCluster || w.KeyspaceBackups.needsFinalizer(w.HasFinalizer)
	for _, v := range w.VolumesByOrdinal {
		desired = desired || v.OwnedByCluster // a PVC that an older operator version marked as owned also needs the cluster's finalizer
	}
	switch {
	case w.HasFinalizer == desired:
		return nil
	case w.HasFinalizer:
		return stepDecision(opReconcileObjects, -1, newStep(RemoveClusterFinalizer, -1), v1alpha1.ReasonDeletionPolicy,
			"removing the cluster's finalizer because the volumes are retained on deletion")
	case w.Spec.BackupThenDelete:
		return stepDecision(opReconcileObjects, -1, newStep(AddClusterFinalizer, -1), v1alpha1.ReasonDeletionPolicy,
			"adding a finalizer so that the cluster is backed up before deletion")
	case w.KeyspaceBackups.needsFinalizer(false):
		return stepDecision(opReconcileObjects, -1, newStep(AddClusterFinalizer, -1), v1alpha1.ReasonDeletionPolicy,
			"adding a finalizer so that cluster deletion waits for the "+
				"final backups of its keyspaces")
	}
	return stepDecision(opReconcileObjects, -1, newStep(AddClusterFinalizer, -1), v1alpha1.ReasonDeletionPolicy,
		"adding a finalizer so that the operator can clean up the "+
			"volumes when the cluster is deleted")
}

// planPVCFinalizers adds finalizers to the PVCs if the cluster or one of its keyspaces needs a final backup.
// Without them, deleting the namespace would delete the PVCs before a backup could start. A PVC that is
// deleted for any other reason has its finalizer removed immediately.
func planPVCFinalizers(w *State) *Decision {
	for _, ordinal := range sortedOrdinals(w.VolumesByOrdinal) {
		switch v := w.VolumesByOrdinal[ordinal]; {
		case w.isRefused(newStep(AddPVCFinalizer, ordinal)), w.isRefused(newStep(RemovePVCFinalizer, ordinal)):
			continue
		case v.Terminating && v.HasFinalizer && !w.NamespaceDeleting && !w.podHoldsLastDataCopy(ordinal):
			return stepDecision(opReconcileObjects, ordinal, newStep(RemovePVCFinalizer, ordinal),
				v1alpha1.ReasonReleasingVolume, "removing the finalizer from the deleted PVC of ordinal %d", ordinal)
		case v.Terminating || v.HasFinalizer == (w.Spec.BackupThenDelete || w.KeyspaceBackups.needsFinalizer(v.HasFinalizer)):
			continue
		case v.HasFinalizer:
			return w.removePVCFinalizer(ordinal)
		}
		return stepDecision(opReconcileObjects, ordinal, newStep(AddPVCFinalizer, ordinal),
			v1alpha1.ReasonDeletionPolicy, "adding a finalizer that keeps the PVC of ordinal "+
				"%d until its data is backed up", ordinal)
	}
	return nil
}

func (w *State) removePVCFinalizer(ordinal int) *Decision {
	return stepDecision(opReconcileObjects, ordinal, newStep(RemovePVCFinalizer, ordinal),
		v1alpha1.ReasonDeletionPolicy, "removing the backup finalizer from the PVC of ordinal %d", ordinal)
}

// planFinalBackup delays the deletion of a cluster until its final backup is complete. The deletion proceeds
// without a backup if the cluster was never bootstrapped or the user switches to another deletion policy.
func planFinalBackup(w *State) *Decision {
	if d := w.awaitKeyspaceBackups(); d != nil {
		return d
	}
	b := w.FinalBackup
	switch {
	case !w.Spec.BackupThenDelete || b == nil:
		return w.allowClusterDeletion("no final backup is required")
	case !w.Bootstrapped:
		return w.allowClusterDeletion("skipping the final backup because the cluster was never bootstrapped")
	case b.State == BackupComplete && b.HasAllWrites() && w.MembershipKnown:
		w.Spec.DeleteVolumesWithCluster = true
		return w.allowClusterDeletion("the final backup %s is complete", b.Name)
	case w.NamespaceDeleting:
		return waitDecision(opDeleteCluster, -1, w.Now, v1alpha1.ReasonNamespaceDeleted,
			"cannot take the final backup because the namespace is being deleted, so the volumes are retained; if you need the data, "+
				"set the reclaim policy of their PersistentVolumes to Retain; "+
				"then set spec.deletionPolicy to Delete to let the deletion continue")
	case len(w.PodsByOrdinal) == 0:
		// The cluster has no pods because it is hibernated, or because foreground cascading deletion has
		// already removed them.
		return waitDecision(opDeleteCluster, -1, w.Now, v1alpha1.ReasonFinalBackupFailed,
			"deletion is blocked because no member is running to take the final backup from; set spec.deletionPolicy to Retain to "+
				"delete the cluster and keep its volumes, or to Delete to delete both")
	case b.State == BackupMissing:
		return stepDecision(opDeleteCluster, -1, createBackupStep(b), v1alpha1.ReasonAwaitingFinalBackup,
			"taking a final backup before deleting the cluster")
	case b.State == BackupRunning:
		return w.waitWithTimeout(opDeleteCluster, -1, w.Limits.BackupTimeout, v1alpha1.ReasonAwaitingFinalBackup,
			"waiting for backup %s before deleting the cluster: %s", b.Name, b.StatusMessage)
	case b.State == BackupComplete && b.HasAllWrites():
		return w.waitWithTimeout(opDeleteCluster, -1, w.Limits.MemberStartTimeout, v1alpha1.ReasonAwaitingFinalBackup,
			"deletion is blocked because too few members respond to confirm that the final backup %s contains all writes; bring them "+
				"back, or set spec.deletionPolicy to Retain or Delete to delete the cluster anyway", b.Name)
	case b.State == BackupComplete:
		advice := "stop all clients; another backup starts within ten minutes, or immediately if you delete that MetaStoreBackup"
		if b.IsLastAttempt {
			advice = "no further backup will be taken automatically; stop all clients, then delete that MetaStoreBackup"
		}
		return waitDecision(opDeleteCluster, -1, w.Now, v1alpha1.ReasonFinalBackupFailed,
			"deletion is blocked because the data has changed: the final backup %s is missing %s; %s, or set spec.deletionPolicy to "+
				"Retain or Delete to delete the cluster anyway", b.Name, b.describeMissingWrites(), advice)
	}
	return waitDecision(opDeleteCluster, -1, w.Now, v1alpha1.ReasonFinalBackupFailed,
		"deletion is blocked because the final backup %s failed: %s; delete that MetaStoreBackup to retry, or set "+
			"spec.deletionPolicy to Retain or Delete to delete the cluster without a backup", b.Name, b.StatusMessage)
}

// allowClusterDeletion updates the owner references and finalizers of the PVCs, and then removes the
// cluster's finalizer.
func (w *State) allowClusterDeletion(format string, args ...any) *Decision {
	if d := planPVCOwnership(w); d != nil {
		return d
	}
	for _, ordinal := range sortedOrdinals(w.VolumesByOrdinal) {
		if w.VolumesByOrdinal[ordinal].HasFinalizer {
			return w.removePVCFinalizer(ordinal)
		}
	}
	return stepDecision(opDeleteCluster, -1, newStep(RemoveClusterFinalizer, -1), v1alpha1.ReasonDeleting, format, args...)
}

// awaitPreUpdateBackup waits for the pre-update backup before the first member is restarted with a new image.
func (w *State) awaitPreUpdateBackup(m Member) *Decision {
	b := w.PreUpdateBackup
	switch {
	case b == nil || b.State == BackupComplete:
		return nil
	case b.State == BackupMissing:
		return stepDecision(opRollingUpdate, m.Ordinal, createBackupStep(b), v1alpha1.ReasonPreUpdateBackup,
			"taking a backup before updating the members' image")
	case b.State == BackupRunning:
		return w.waitWithTimeout(opRollingUpdate, m.Ordinal, w.Limits.BackupTimeout, v1alpha1.ReasonPreUpdateBackup,
			"waiting for backup %s before updating the members' image: %s", b.Name, b.StatusMessage)
	}
	return waitDecision(opRollingUpdate, m.Ordinal, w.Now, v1alpha1.ReasonPreUpdateBackupFailed,
		"the image update is blocked because backup %s failed: %s; delete that MetaStoreBackup to retry, or remove "+
			"spec.update.preUpdateBackup to continue without a backup", b.Name, b.StatusMessage)
}

func createBackupStep(b *RequiredBackup) Step {
	s := newStep(CreateBackup, -1)
	s.ObjectName = b.Name
	return s
}
