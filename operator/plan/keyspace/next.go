package keyspace

import (
	"fmt"

	"metastore.io/metastore/api/v1alpha1"
)

// Next returns the next step for a MetaStoreKeyspace.
func Next(w State) Decision {
	secretPending := w.SecretNameConflict || w.SecretNeedsWrite || w.ClusterRejectionReason != nil
	switch {
	case w.Deleting:
		return w.removeSecretFinalizerBeforeKeyspaceFinalizer(planDeletion(&w))
	case w.DeleteDataOnDeletion && !w.HasFinalizer && !w.NeverServedByCluster:
		return Decision{
			Action: AddFinalizer, Reason: v1alpha1.ReasonKeyspaceAddingFinalizer,
			Message: "Adding a finalizer, so that the data is deleted with the MetaStoreKeyspace",
		}
	case !w.DeleteDataOnDeletion && w.HasFinalizer:
		return w.removeSecretFinalizerBeforeKeyspaceFinalizer(Decision{Action: RemoveFinalizer,
			Reason: v1alpha1.ReasonKeyspaceDataRetained, Message: "Removing the finalizer, so that the data is kept " +
				"when the MetaStoreKeyspace is deleted"})
	case w.PendingLimitsUpdate != nil && secretPending:
		// Apply new limits even if the Secret cannot be written, so that a tenant cannot evade them.
		return Decision{
			Action: UpdateLimits, Reason: v1alpha1.ReasonKeyspaceLimitsDiffer,
			Message: fmt.Sprintf("Updating the limits of keyspace %s", w.Name),
		}
	case w.OrphanedSecretHasFinalizer:
		return Decision{Action: RemoveSecretFinalizer, Reason: v1alpha1.ReasonKeyspaceSecretLeftOver,
			Message: fmt.Sprintf("Removing the finalizer from Secret %s, which "+
				"belongs to a previous object with this name", w.SecretName)}
	}
	waitReasons := []*WaitReason{w.ClusterRejectionReason, w.ClusterUnreachableReason}
	// A new keyspace also waits until the cluster reports that keyspace host names resolve. Until then, the
	// members might not serve keyspaces.
	if !w.PreviouslyCreated {
		waitReasons = append(waitReasons, w.DNSNotReadyReason)
	}
	for _, h := range waitReasons {
		if h != nil {
			return h.waitDecision()
		}
	}
	return planActiveKeyspace(&w)
}

func (h *WaitReason) waitDecision() Decision {
	return Decision{Reason: h.Reason, Message: h.Message, Stalled: h.NeedsUserAction}
}

// planActiveKeyspace returns the next step for a keyspace that is not being deleted. The Secret is created
// before the keyspace, so that the keyspace is protected by its client CA from the start, and so that no
// keyspace is created if its Secret cannot be.
func planActiveKeyspace(w *State) Decision {
	switch p := w.ObservedKeyspace; {
	case w.IsEmptinessUnknown():
		return Decision{
			Reason:  v1alpha1.ReasonKeyspaceContentsUnknown,
			Message: fmt.Sprintf("Waiting for the members to report whether keyspace %s contains data", w.Name),
		}
	case w.HasUnexpectedData():
		return Decision{
			Action: SkipBootstrapRestore, Reason: v1alpha1.ReasonKeyspaceDataFound, EmitWarningEvent: true,
			Message: fmt.Sprintf(
				"Keyspace %s already contains data, possibly from a previous object with this name; "+
					"skipping the restore in spec.bootstrap", w.Name),
		}
	case w.SecretCAUntrusted:
		return Decision{
			Reason: v1alpha1.ReasonKeyspaceSecretTaken, Stalled: true,
			Message: fmt.Sprintf(
				"Secret %s has no owner, and the keyspace does not trust its CA; replace it with the copy that matches the data, "+
					"or delete it to get a new CA, which invalidates all client certificates", w.SecretName),
		}
	case w.SecretNameConflict:
		return Decision{
			Reason: v1alpha1.ReasonKeyspaceSecretTaken, Stalled: true,
			Message: fmt.Sprintf("Secret %s already exists and does not belong to this object; delete the Secret if it is unused, or "+
				"delete this object with spec.deletionPolicy Retain and recreate it with another spec.secretName", w.SecretName),
		}
	case w.SecretNeedsWrite:
		return Decision{
			Action: WriteSecret, Reason: v1alpha1.ReasonKeyspaceSecretDiffers,
			Message: fmt.Sprintf("Writing the keyspace's endpoint and credentials to Secret %s", w.SecretName),
		}
	case p == nil && w.ClusterIsStandby:
		return Decision{
			Reason: v1alpha1.ReasonKeyspaceAwaitingSource,
			Message: fmt.Sprintf(
				"The cluster has spec.replicaOf; waiting until it receives keyspace %s from its source, or is promoted", w.Name),
		}
	case p == nil && w.PreviouslyCreated:
		return Decision{
			Action: CreateKeyspace, Reason: v1alpha1.ReasonKeyspaceCreating, EmitWarningEvent: true,
			Message: fmt.Sprintf("Keyspace %s has disappeared from the cluster; recreating it empty", w.Name),
		}
	case p == nil && w.SoftDeletedKeyspaceExists:
		return Decision{
			Action: CreateKeyspace, Reason: v1alpha1.ReasonKeyspaceSoftDeletedFound, EmitWarningEvent: true,
			Message: fmt.Sprintf("Keyspace %s starts empty; a deleted keyspace with this name can be recovered for up to a day: "+
				"%s --as NEW-NAME", w.Name, w.UndeleteCommand),
		}
	case p == nil:
		return Decision{
			Action: CreateKeyspace, Reason: v1alpha1.ReasonKeyspaceCreating, Message: fmt.Sprintf("Creating keyspace %s", w.Name),
		}
	case p.IsImporting && w.PendingLimitsUpdate != nil:
		return Decision{
			Action: UpdateLimits, Reason: v1alpha1.ReasonKeyspaceLimitsDiffer,
			Message: fmt.Sprintf("Updating the limits of keyspace %s", w.Name),
		}
	case p.IsImporting:
		return Decision{
			Reason:  v1alpha1.ReasonKeyspaceImporting,
			Message: fmt.Sprintf("Keyspace %s is being imported, and is unavailable until the import finishes", w.Name),
		}
	case p.HasCorruptAlarm:
		return Decision{
			Reason: v1alpha1.ReasonKeyspaceCorrupt, Stalled: true,
			Message: "The keyspace's data differs between members, so its requests are rejected; restore the keyspace, or replace the " +
				"corrupt member and disarm the alarm",
		}
	case !p.Settings.Equal(w.DesiredSettings):
		return Decision{
			Action: UpdateKeyspace, Reason: v1alpha1.ReasonKeyspaceSettingsDiffer,
			Message: fmt.Sprintf("Updating the settings of keyspace %s", w.Name),
		}
	case p.HasNoSpaceAlarm && !w.Usage.IsProtected && p.SizeBytes < p.QuotaBytes/10*9:
		// Disarm only below 90% of the quota, so that the alarm is not raised again immediately. With
		// quota protection, the members disarm it.
		return Decision{
			Action: DisarmNoSpaceAlarm, Reason: v1alpha1.ReasonKeyspaceBelowQuota,
			Message: fmt.Sprintf("Keyspace %s is below its quota again; disarming the NOSPACE alarm", w.Name),
		}
	case p.HasNoSpaceAlarm:
		help := "raise spec.quota, or delete data"
		if w.AtMaxQuota {
			help = "delete data, or ask the cluster's owner to allow a larger quota in spec.keyspaces.limits"
		}
		return Decision{
			Reason: v1alpha1.ReasonKeyspaceFull, Stalled: true,
			Message: fmt.Sprintf("The keyspace has reached its quota of %d bytes, so puts are rejected; %s", p.QuotaBytes, help) +
				w.Usage.DescribeLargest(),
		}
	case w.DNSNotReadyReason != nil:
		return w.DNSNotReadyReason.waitDecision()
	case w.RestorePendingReason != nil:
		return w.RestorePendingReason.waitDecision()
	}
	message := fmt.Sprintf("Clients can connect to the keyspace with Secret %s", w.SecretName)
	if w.CappedSettingsMessage != "" {
		message += "; the cluster's limits cap it at " + w.CappedSettingsMessage
	}
	if w.QuotaProtectionPending {
		message += "; spec.quotaProtection takes effect once the cluster is upgraded to feature level 12"
	}
	if w.CABundleTooLarge {
		message += fmt.Sprintf("; CAs added to its %s are not trusted, because the bundle exceeds %s",
			secretKeyTrustedCAs, formatBytes(maxCABundleBytes))
	}
	return Decision{KeyspaceReady: true, Reason: v1alpha1.ReasonKeyspaceServing, Message: message}
}

// planDeletion handles a MetaStoreKeyspace that is being deleted: it deletes the keyspace's data and then
// removes the finalizer. Data that was created earlier is deleted even if the cluster no longer allows
// keyspaces from this namespace.
func planDeletion(w *State) Decision {
	switch {
	case !w.HasFinalizer:
		return Decision{Reason: v1alpha1.ReasonKeyspaceDeleting, Message: "The MetaStoreKeyspace is being deleted"}
	case w.NeverServedByCluster:
		return Decision{
			Action: RemoveFinalizer, Reason: v1alpha1.ReasonKeyspaceNeverServed,
			Message: "No cluster has served this MetaStoreKeyspace, so there is no data to delete",
		}
	case !w.DeleteDataOnDeletion:
		return Decision{
			Action: RemoveFinalizer, Reason: v1alpha1.ReasonKeyspaceDataRetained,
			Message: fmt.Sprintf("Keeping keyspace %s and its data in the cluster", w.Name),
		}
	case w.ClusterGone && w.FinalBackupRequired:
		return Decision{
			Reason: v1alpha1.ReasonKeyspaceClusterMissing, Stalled: true,
			Message: fmt.Sprintf("Keyspace %s has no final backup, because its cluster no longer exists; recreate the cluster on its "+
				"PVCs to take the backup, or set spec.deletionPolicy to Retain to delete this object without one", w.Name),
		}
	case w.ClusterGone:
		return Decision{
			Action: RemoveFinalizer, Reason: v1alpha1.ReasonKeyspaceClusterGone,
			Message: "No cluster holds the keyspace, so there is no data to delete",
		}
	case w.ClusterUnreachableReason != nil:
		return w.appendClusterDeletionWarning(Decision{Reason: w.ClusterUnreachableReason.Reason,
			Message: w.ClusterUnreachableReason.Message + "; to delete this object and keep the data, set " +
				"spec.deletionPolicy to Retain"})
	case w.ObservedKeyspace != nil:
		if d, done := w.planFinalBackup(); !done {
			return w.appendClusterDeletionWarning(d)
		}
		return Decision{
			Action: DeleteKeyspace, Reason: v1alpha1.ReasonKeyspaceDeleting,
			Message: fmt.Sprintf("Deleting keyspace %s and its data", w.Name),
		}
	}
	return Decision{
		Action: RemoveFinalizer, Reason: v1alpha1.ReasonKeyspaceDataDeleted,
		Message: fmt.Sprintf("Keyspace %s no longer exists in the cluster", w.Name),
	}
}
