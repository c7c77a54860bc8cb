package cluster

import (
	"fmt"
	"time"
)

// Backup is a MetaStoreBackup that a deletion or an update waits for.
type Backup struct {
	// Name is the backup's name, also before it exists.
	Name  string
	State BackupState
	// Why is the backup's own message, as long as it is not complete.
	Why string
	// Lacks is how many revisions of the default keyspace a complete backup lacks. LacksOthers
	// says that it may also lack writes to other keyspaces or to users.
	Lacks       int64
	LacksOthers bool
	// CompletedAt is when it ended; zero while it has not.
	CompletedAt time.Time
	// Last says that no further backup is taken by itself, since there were too many.
	Last bool
}

// BackupState is the progress of a backup.
type BackupState string

const (
	BackupMissing  BackupState = ""
	BackupRunning  BackupState = "Running"
	BackupComplete BackupState = "Complete"
	BackupFailed   BackupState = "Failed"
)

// HasAll tells whether a complete backup contains all writes.
func (b *Backup) HasAll() bool { return b.Lacks == 0 && !b.LacksOthers }

func (b *Backup) lacks() string {
	if b.Lacks == 0 {
		return "writes to other keyspaces than default, or to users"
	}
	return fmt.Sprintf("%d revisions", b.Lacks)
}

// clusterFinalizer puts a finalizer on the cluster object if the spec asks for a deletion of
// the volumes or a keyspace needs a final backup, and removes it otherwise. It has to be there
// before anybody deletes the cluster. The spec at the time of the deletion then decides about the volumes.
func clusterFinalizer(w *World) *Decision {
	wanted := w.Spec.BackupThenDelete || w.Spec.DeleteVolumes || w.KeyspaceBackups.needFinalizer(w.HasFinalizer)
	for _, v := range w.Volumes {
		wanted = wanted || v.Owned // by an older version of the operator
	}
	switch {
	case w.HasFinalizer == wanted:
		return nil
	case w.HasFinalizer:
		return act(setup, -1, step(ReleaseDeletion, -1), "DeletionPolicy", "the volumes stay when the cluster is deleted, so its deletion need not wait for the operator")
	case w.Spec.BackupThenDelete:
		return act(setup, -1, step(HoldDeletion, -1), "DeletionPolicy", "the cluster will be backed up before it is deleted")
	case w.KeyspaceBackups.needFinalizer(false):
		return act(setup, -1, step(HoldDeletion, -1), "DeletionPolicy", "the deletion of the cluster will wait for the final backups of its keyspaces")
	}
	return act(setup, -1, step(HoldDeletion, -1), "DeletionPolicy", "the deletion of the cluster will wait until the operator has seen to the volumes")
}

// volumeFinalizers puts finalizers on the volumes of a cluster that is backed up before its
// deletion, or that has such keyspaces. Otherwise, the deletion of the namespace would delete them before a backup could
// begin. A volume that is deleted for another reason is released at once.
func volumeFinalizers(w *World) *Decision {
	for _, ordinal := range sorted(w.Volumes) {
		switch v := w.Volumes[ordinal]; {
		case v.Terminating && v.HasFinalizer && !w.NamespaceDeleting && !w.mustStay(ordinal):
			return act(setup, ordinal, step(ReleaseVolume, ordinal), "VolumeGivenUp", "the volume of ordinal %d is given up", ordinal)
		case v.Terminating || v.HasFinalizer == (w.Spec.BackupThenDelete || w.KeyspaceBackups.needFinalizer(v.HasFinalizer)):
			continue
		case v.HasFinalizer:
			return w.releaseVolume(ordinal)
		}
		return act(setup, ordinal, step(HoldVolume, ordinal), "DeletionPolicy", "the volume of ordinal %d is kept until its data are backed up", ordinal)
	}
	return nil
}

func (w *World) releaseVolume(ordinal int) *Decision {
	return act(setup, ordinal, step(ReleaseVolume, ordinal), "DeletionPolicy", "the volume of ordinal %d no longer waits for a backup", ordinal)
}

// lastBackup handles a cluster that is being deleted and waits for a last backup. The cluster
// is released without a backup if it has never served, or if the user chooses another policy.
func lastBackup(w *World) *Decision {
	if d := w.awaitKeyspaceBackups(); d != nil {
		return d
	}
	b := w.LastBackup
	switch {
	case !w.Spec.BackupThenDelete || b == nil:
		return w.releaseDeletion("no last backup is asked for")
	case !w.Bootstrapped:
		return w.releaseDeletion("the cluster has never served: there is nothing to back up")
	case b.State == BackupComplete && b.HasAll() && w.ListKnown:
		w.Spec.DeleteVolumes = true
		return w.releaseDeletion("the last backup %s is complete", b.Name)
	case w.NamespaceDeleting:
		return wait(deleting, -1, w.Now, ReasonNamespaceDeleted,
			"the namespace is being deleted, so no last backup can be made, and the volumes are kept; if you need the data, set "+
				"the reclaim policy of their PersistentVolumes to Retain; then set spec.deletionPolicy to Delete to let the deletion "+
				"go on")
	case len(w.Pods) == 0:
		// The cluster sleeps, or it is deleted in the foreground, which deletes its pods
		// first.
		return wait(deleting, -1, w.Now, ReasonLastBackupFailed,
			"the cluster is not deleted, since no member runs that could be backed up; set spec.deletionPolicy to Retain to delete "+
				"it and keep its volumes, or to Delete to delete both")
	case b.State == BackupMissing:
		return act(deleting, -1, makeBackup(b), "LastBackup", "the cluster is being deleted; it is backed up first")
	case b.State == BackupRunning:
		return w.waitSinceReported(deleting, -1, w.Limits.BackupTimeout, "LastBackup",
			"the cluster is being deleted, and waits for backup %s: %s", b.Name, b.Why)
	case b.State == BackupComplete && b.HasAll():
		return w.waitSinceReported(deleting, -1, w.Limits.StartTimeout, "LastBackup",
			"the cluster is not deleted yet, since too few members answer to say whether its last backup %s has all writes; bring "+
				"them back, or set spec.deletionPolicy to Retain or Delete to delete the cluster as it is", b.Name)
	case b.State == BackupComplete:
		next := "stop all clients; another backup is taken within ten minutes, or at once if you delete that MetaStoreBackup"
		if b.Last {
			next = "no further backup is taken; stop all clients, then delete that MetaStoreBackup"
		}
		return wait(deleting, -1, w.Now, ReasonLastBackupFailed,
			"the cluster is not deleted yet, since its data have changed: its last backup %s lacks %s; %s, or set spec.deletionPolicy to Retain or Delete "+
				"to delete the cluster as it is", b.Name, b.lacks(), next)
	}
	return wait(deleting, -1, w.Now, ReasonLastBackupFailed,
		"the cluster is not deleted, since its last backup %s failed: %s; delete that MetaStoreBackup to try again, or set "+
			"spec.deletionPolicy to Retain or Delete to delete the cluster without a backup", b.Name, b.Why)
}

// releaseDeletion settles what happens to the volumes before it releases the cluster
// object.
func (w *World) releaseDeletion(format string, args ...any) *Decision {
	if d := volumeOwners(w); d != nil {
		return d
	}
	for _, ordinal := range sorted(w.Volumes) {
		if w.Volumes[ordinal].HasFinalizer {
			return w.releaseVolume(ordinal)
		}
	}
	return act(deleting, -1, step(ReleaseDeletion, -1), ReasonDeleting, format, args...)
}

// awaitUpdateBackup waits for a backup before the first member gets another image.
func (w *World) awaitUpdateBackup(m Member) *Decision {
	b := w.UpdateBackup
	switch {
	case b == nil || b.State == BackupComplete:
		return nil
	case b.State == BackupMissing:
		return act(rolling, m.Ordinal, makeBackup(b), "PreUpdateBackup", "members are about to get another image; the cluster is backed up first")
	case b.State == BackupRunning:
		return w.waitSinceReported(rolling, m.Ordinal, w.Limits.BackupTimeout, "PreUpdateBackup", "members get the new image after backup %s: %s", b.Name, b.Why)
	}
	return wait(rolling, m.Ordinal, w.Now, ReasonUpdateBackupFailed,
		"members keep their image, since backup %s failed: %s; delete that MetaStoreBackup to try again, or remove "+
			"spec.update.preUpdateBackup to go on without a backup", b.Name, b.Why)
}

func makeBackup(b *Backup) Step {
	s := step(MakeBackup, -1)
	s.Object = b.Name
	return s
}
