package cluster

import (
	"fmt"
	"slices"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// keyspaceDeletionGracePeriod is how long a deleted cluster waits for its keyspaces to be deleted too.
// kubectl, Helm and GitOps tools delete objects one by one, often the cluster first.
const keyspaceDeletionGracePeriod = 10 * time.Second

// KeyspaceBackups lists, as "namespace/name", the cluster's MetaStoreKeyspaces with deletionPolicy
// BackupThenDelete. The cluster must keep running until their final backups are complete.
type KeyspaceBackups struct {
	// DeletingKeyspaces lists the keyspaces that are being deleted, and LiveKeyspaces lists the others.
	DeletingKeyspaces, LiveKeyspaces []string
	// ListError is the error from listing the MetaStoreKeyspaces, or empty on success.
	ListError string
	// ClusterDeletedAt is the deletion timestamp of the cluster, if it has one.
	ClusterDeletedAt time.Time
}

// needsFinalizer reports whether the cluster or a PVC needs a finalizer, so that it is not deleted before the
// keyspaces have taken their final backups. If the keyspaces could not be listed, an existing finalizer
// (hasFinalizer) is kept.
func (k *KeyspaceBackups) needsFinalizer(hasFinalizer bool) bool {
	if len(k.DeletingKeyspaces)+len(k.LiveKeyspaces) > 0 {
		return true
	}
	return k.ListError != "" && hasFinalizer
}

// awaitKeyspaceBackups delays the deletion of a cluster while its keyspaces take their final backups, and
// while the deletion would destroy the only copy of a keyspace that requires a final backup.
//
// Removing spec.keyspaces ends the wait, so that a tenant cannot block the deletion against the will of the
// cluster's owner.
func (w *State) awaitKeyspaceBackups() *Decision {
	const skip = "to delete the cluster without these backups, remove its spec.keyspaces"
	k := &w.KeyspaceBackups
	if !w.Bootstrapped || !k.needsFinalizer(true) {
		return nil
	}
	all := slices.Concat(k.DeletingKeyspaces, k.LiveKeyspaces)
	switch {
	case k.ListError != "":
		return w.waitWithTimeout(opDeleteCluster, -1, w.Limits.ObjectCreateDeleteTimeout, v1alpha1.ReasonAwaitingKeyspaceBackups,
			"deletion is blocked because the keyspaces that need a final backup cannot be listed: %s; %s", k.ListError, skip)
	case w.NamespaceDeleting:
		return waitDecision(opDeleteCluster, -1, w.Now, v1alpha1.ReasonNamespaceDeleted,
			"the namespace is being deleted, so the final backup of %s cannot be taken, and the PVCs are kept; "+
				"if you need the data, set the reclaim policy "+
				"of their PersistentVolumes to Retain; then remove spec.keyspaces and set spec.deletionPolicy to Delete "+
				"to let the deletion continue", formatKeyspaceList(all))
	case len(w.PodsByOrdinal) == 0 && w.Spec.DeleteVolumesWithCluster: // the cluster is hibernated, or foreground deletion removed its pods
		return waitDecision(opDeleteCluster, -1, w.Now, v1alpha1.ReasonAwaitingKeyspaceBackups,
			"deletion is blocked because no member is running for the final backup of %s; set spec.deletionPolicy to Retain to keep "+
				"the PVCs, and recreate the cluster to take the backups; %s", formatKeyspaceList(all), skip)
	case len(w.PodsByOrdinal) == 0: // without pods no backup can be taken, but the PVCs are retained, so no data is lost
		return nil
	case len(k.DeletingKeyspaces) > 0:
		return w.waitWithTimeout(opDeleteCluster, -1, w.Limits.BackupTimeout, v1alpha1.ReasonAwaitingKeyspaceBackups,
			"waiting for the final backup of %s before deleting the cluster; %s", formatKeyspaceList(k.DeletingKeyspaces), skip)
	case w.Now.Before(k.ClusterDeletedAt.Add(keyspaceDeletionGracePeriod)):
		return waitDecision(opDeleteCluster, -1, k.ClusterDeletedAt.Add(keyspaceDeletionGracePeriod),
			v1alpha1.ReasonAwaitingKeyspaceBackups,
			"waiting briefly in case %s is deleted along with the cluster", formatKeyspaceList(k.LiveKeyspaces))
	case w.Spec.DeleteVolumesWithCluster:
		return waitDecision(opDeleteCluster, -1, w.Now, v1alpha1.ReasonAwaitingKeyspaceBackups,
			"deletion is blocked because the PVCs hold the data of %s with deletionPolicy BackupThenDelete; delete each such keyspace "+
				"to take its final backup, or set the cluster's spec.deletionPolicy to Retain; %s",
			formatKeyspaceList(k.LiveKeyspaces), skip)
	}
	return nil // the cluster can be deleted: the keyspaces' data stays on the PVCs or is in the cluster's final backup
}

// formatKeyspaceList formats keyspace names for a message. It shows only the first name and a count of the
// rest, because there may be thousands.
func formatKeyspaceList(names []string) string {
	if len(names) == 1 {
		return "MetaStoreKeyspace " + names[0]
	}
	return fmt.Sprintf("MetaStoreKeyspace %s (and %d more)", names[0], len(names)-1)
}
