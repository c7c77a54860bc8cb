package cluster

import (
	"fmt"
	"slices"
	"time"
)

// ReasonKeyspaceBackups is the reason while a cluster's deletion waits for the final backups of keyspaces.
const ReasonKeyspaceBackups = "AwaitingKeyspaceBackups"

// keyspaceGrace is how long after a cluster's deletion its keyspaces may still be deleted along with it.
// kubectl, Helm and GitOps tools delete objects one by one, often the cluster first.
const keyspaceGrace = 10 * time.Second

// KeyspaceBackups lists the cluster's MetaStoreKeyspaces with deletionPolicy BackupThenDelete, as
// "namespace/name". Their final backups need running members.
type KeyspaceBackups struct {
	// Deleting are being deleted, and Live are not.
	Deleting, Live []string
	// ListError is why the MetaStoreKeyspaces could not be listed; empty if they could.
	ListError string
	// ClusterDeletedAt is the deletion timestamp of the cluster, if it has one.
	ClusterDeletedAt time.Time
}

// needFinalizer reports whether the cluster or a PVC needs the finalizer for the keyspaces. has is whether
// the object has it now, which a failed listing does not change.
func (k *KeyspaceBackups) needFinalizer(has bool) bool {
	return len(k.Deleting)+len(k.Live) > 0 || k.ListError != "" && has
}

// awaitKeyspaceBackups keeps a deleted cluster running while its keyspaces take their final backups, and
// keeps its PVCs while they hold the only copy of such a keyspace.
//
// Removing spec.keyspaces ends the wait, so that a tenant cannot block the deletion against the will of
// the cluster's owner.
func (w *World) awaitKeyspaceBackups() *Decision {
	const skip = "to delete the cluster without these backups, remove its spec.keyspaces"
	k := &w.KeyspaceBackups
	if !w.Bootstrapped || !k.needFinalizer(true) {
		return nil
	}
	all := slices.Concat(k.Deleting, k.Live)
	switch {
	case k.ListError != "":
		return w.waitSinceReported(deleting, -1, w.Limits.ObjectTimeout, ReasonKeyspaceBackups,
			"the cluster is not deleted, because it is unknown which keyspaces need a final backup: %s; %s", k.ListError, skip)
	case w.NamespaceDeleting:
		return wait(deleting, -1, w.Now, ReasonNamespaceDeleted,
			"the namespace is being deleted, so the final backup of %s cannot be taken, and the PVCs are kept; if you need the data, set the reclaim policy "+
				"of their PersistentVolumes to Retain; then remove spec.keyspaces and set spec.deletionPolicy to Delete to let the deletion continue", keyspaceList(all))
	case len(w.Pods) == 0 && w.Spec.DeleteVolumes: // hibernated, or deleted in the foreground
		return wait(deleting, -1, w.Now, ReasonKeyspaceBackups,
			"the cluster is not deleted, because no member is running for the final backup of %s; set spec.deletionPolicy to Retain to keep the PVCs, "+
				"and recreate the cluster to take the backups; %s", keyspaceList(all), skip)
	case len(w.Pods) == 0: // the data stay on the PVCs
		return nil
	case len(k.Deleting) > 0:
		return w.waitSinceReported(deleting, -1, w.Limits.BackupTimeout, ReasonKeyspaceBackups,
			"the cluster is deleted after the final backup of %s; %s", keyspaceList(k.Deleting), skip)
	case w.Now.Before(k.ClusterDeletedAt.Add(keyspaceGrace)):
		return wait(deleting, -1, k.ClusterDeletedAt.Add(keyspaceGrace), ReasonKeyspaceBackups,
			"the cluster waits briefly, in case %s is deleted along with it", keyspaceList(k.Live))
	case w.Spec.DeleteVolumes:
		return wait(deleting, -1, w.Now, ReasonKeyspaceBackups,
			"the cluster is not deleted, because its PVCs hold the data of %s with deletionPolicy BackupThenDelete; delete each such keyspace to take its "+
				"final backup, or set the cluster's spec.deletionPolicy to Retain; %s", keyspaceList(k.Live), skip)
	}
	return nil // the data stay on the PVCs, or are in the cluster's own final backup
}

// keyspaceList names the first of possibly thousands of keyspaces.
func keyspaceList(names []string) string {
	if len(names) == 1 {
		return "MetaStoreKeyspace " + names[0]
	}
	return fmt.Sprintf("MetaStoreKeyspace %s (and %d more)", names[0], len(names)-1)
}
