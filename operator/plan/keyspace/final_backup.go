package keyspace

import (
	"fmt"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// FinalBackup is the observed state of the backup that is taken before a keyspace's data is deleted.
type FinalBackup struct {
	Name  string
	State BackupState
	// StatusMessage describes the backup's progress or failure.
	StatusMessage string
	// KeyspaceChangedSinceBackup is true if the backup is complete, but the keyspace has changed since the backup
	// started.
	KeyspaceChangedSinceBackup bool
	// CompletedAt is when the backup finished.
	CompletedAt time.Time
	// IsLastAttempt is true if the retry limit is reached, so that no further backup is taken automatically.
	IsLastAttempt bool
}

// BackupState is the progress of a final backup.
type BackupState string

const (
	BackupMissing  BackupState = ""
	BackupRunning  BackupState = "Running"
	BackupComplete BackupState = "Complete"
	BackupFailed   BackupState = "Failed"
)

// removeSecretFinalizerBeforeKeyspaceFinalizer returns d, except that a decision to remove the
// MetaStoreKeyspace's finalizer is replaced by one to remove the Secret's finalizer, if the Secret still has
// it. Once the MetaStoreKeyspace is gone, nothing would remove the Secret's finalizer.
func (w *State) removeSecretFinalizerBeforeKeyspaceFinalizer(d Decision) Decision {
	if w.SecretFinalizerNeedsRemoval && d.Action == RemoveFinalizer {
		d.Action = RemoveSecretFinalizer
	}
	return d
}

// appendClusterDeletionWarning adds a warning to d's message if the message suggests deletionPolicy Retain
// and the cluster is being deleted too. Retain may not preserve the data then: once this MetaStoreKeyspace is
// gone, the cluster's PVCs may be deleted.
func (w *State) appendClusterDeletionWarning(d Decision) Decision {
	if w.ClusterDeleting && w.FinalBackupRequired && d.Reason != v1alpha1.ReasonKeyspaceAwaitingFinalBackup {
		d.Message += "; but the cluster is being deleted too, so Retain keeps the data only if the cluster's volumes are kept: read " +
			"its Ready condition first"
	}
	return d
}

// planFinalBackup backs up the keyspace before its data is deleted. done is true if the final backup contains
// all changes, or if none is required.
func (w *State) planFinalBackup() (d Decision, done bool) {
	b := w.FinalBackup
	switch p := w.ObservedKeyspace; {
	case b == nil:
		return d, true
	case p.Revision == 0:
		return Decision{
			Reason: v1alpha1.ReasonKeyspaceContentsUnknown,
			Message: fmt.Sprintf("Waiting to delete keyspace %s, because it is being created, moved or imported; to delete this object "+
				"and keep the data, set spec.deletionPolicy to Retain", w.Name),
		}, false
	case p.AuthRevision == 0:
		return Decision{
			Reason: v1alpha1.ReasonKeyspaceVersionTooOld, Stalled: true,
			Message: fmt.Sprintf("Cannot delete keyspace %s, because the cluster's version cannot confirm that a backup contains all "+
				"users; upgrade the cluster, or set spec.deletionPolicy to Retain or Delete", w.Name),
		}, false
	case b.State == BackupComplete && !b.KeyspaceChangedSinceBackup:
		return d, true
	case w.NamespaceDeleting:
		return Decision{
			Reason: v1alpha1.ReasonKeyspaceNamespaceDeleted, Stalled: true,
			Message: fmt.Sprintf("Cannot take the final backup, because the namespace is being deleted; set spec.deletionPolicy to "+
				"Retain to unblock the deletion and keep keyspace %s with its data in the cluster", w.Name),
		}, false
	case w.CredentialsMissing:
		return Decision{
			Reason: v1alpha1.ReasonKeyspaceNoSecret, Stalled: true,
			Message: fmt.Sprintf("Cannot delete keyspace %s, because this object has no Secret for the final backup; set "+
				"spec.deletionPolicy to Retain to keep the data for a new object with this name, "+
				"or to Delete to delete it without a backup", w.Name),
		}, false
	case b.State == BackupMissing:
		return Decision{
			Action: CreateFinalBackup, Reason: v1alpha1.ReasonKeyspaceAwaitingFinalBackup,
			Message: fmt.Sprintf("Taking a final backup of keyspace %s before deleting it", w.Name),
		}, false
	case b.State == BackupRunning:
		return Decision{
			Reason:  v1alpha1.ReasonKeyspaceAwaitingFinalBackup,
			Message: fmt.Sprintf("Keyspace %s will be deleted after MetaStoreBackup %s completes: %s", w.Name, b.Name, b.StatusMessage),
		}, false
	case b.State == BackupComplete:
		next := "stop all clients; another backup starts within ten minutes, or immediately if you delete that MetaStoreBackup"
		if b.IsLastAttempt {
			next = "no further backup will be taken automatically; stop all clients, then delete that MetaStoreBackup"
		}
		return Decision{
			Reason: v1alpha1.ReasonKeyspaceFinalBackupFailed, Stalled: true,
			Message: fmt.Sprintf("Cannot delete keyspace %s yet, because it has changed since its final backup %s; %s; or set "+
				"spec.deletionPolicy to Retain or Delete", w.Name, b.Name, next),
		}, false
	}
	return Decision{
		Reason: v1alpha1.ReasonKeyspaceFinalBackupFailed, Stalled: true,
		Message: fmt.Sprintf("Cannot delete keyspace %s, because its final backup %s failed: %s; delete that MetaStoreBackup to "+
			"retry, or set spec.deletionPolicy to Retain to keep the data, or to Delete to delete it without a backup",
			w.Name, b.Name, b.StatusMessage),
	}, false
}
