package keyspace

import (
	"fmt"
	"time"
)

// Backup is the last backup of a keyspace that is being deleted.
type Backup struct {
	Name  string
	State BackupState
	// Why says how it is going, or why it has failed.
	Why string
	// Outdated says that the keyspace has changed since a complete backup began, and CompletedAt when
	// that backup ended.
	Outdated    bool
	CompletedAt time.Time
	// Last says that no further backup is taken by itself, since there were too many.
	Last bool
}

// BackupState is how far a backup is.
type BackupState string

const (
	BackupMissing  BackupState = ""
	BackupRunning  BackupState = "Running"
	BackupComplete BackupState = "Complete"
	BackupFailed   BackupState = "Failed"
)

// The reasons of Ready while a keyspace is backed up for the last time. It can be read then.
const (
	ReasonLastBackup       = "LastBackup"
	ReasonLastBackupFailed = "LastBackupFailed"
)

// releaseFirst lets the Secret go before the object, since nobody would do it afterwards.
func (w *World) releaseFirst(d Decision) Decision {
	if w.SecretHeld && d.Action == DropFinalizer {
		d.Action = ReleaseSecret
	}
	return d
}

// warnOfClusterDeletion qualifies the advice of a wait to keep the data with Retain. This object may be all
// that keeps the cluster's PVCs.
func (w *World) warnOfClusterDeletion(d Decision) Decision {
	if w.ClusterDeleting && w.BackupOwed && d.Reason != ReasonLastBackup {
		d.Message += "; but the cluster is being deleted too, so Retain keeps the data only if its volumes are kept: read its Ready condition first"
	}
	return d
}

// lastBackup has the keyspace backed up before its data are deleted. done says that the last backup has
// everything, or that none is asked for.
func (w *World) lastBackup() (d Decision, done bool) {
	b := w.LastBackup
	switch p := w.Present; {
	case b == nil:
		return d, true
	case p.Revision == 0:
		return Decision{
			Reason: "ContentsUnknown",
			Message: fmt.Sprintf("the keyspace %s is not deleted yet, since it is being made, moved or imported; to keep the data and let the object go, "+
				"set spec.deletionPolicy to Retain", w.Name),
		}, false
	case p.UsersRevision == 0:
		return Decision{
			Reason: "VersionTooOld", Stalled: true,
			Message: fmt.Sprintf("the keyspace %s is not deleted, since the version of its cluster does not tell whether a backup has all users; upgrade the cluster, "+
				"or set spec.deletionPolicy to Retain or Delete", w.Name),
		}, false
	case b.State == BackupComplete && !b.Outdated:
		return d, true
	case w.NamespaceDeleting:
		return Decision{
			Reason: "NamespaceDeleted", Stalled: true,
			Message: fmt.Sprintf("the namespace is being deleted, so no last backup can be made; set spec.deletionPolicy to Retain to let the deletion go on, "+
				"and the cluster keeps the keyspace %s with its data", w.Name),
		}, false
	case w.NoAccess:
		return Decision{
			Reason: "NoSecret", Stalled: true,
			Message: fmt.Sprintf("the keyspace %s is not deleted, since this object has no Secret for a last backup; set spec.deletionPolicy to Retain to keep the data "+
				"for a new object of this name, or to Delete to delete them without a backup", w.Name),
		}, false
	case b.State == BackupMissing:
		return Decision{Action: BackUp, Reason: ReasonLastBackup, Message: fmt.Sprintf("the keyspace %s is backed up before it is deleted", w.Name)}, false
	case b.State == BackupRunning:
		return Decision{Reason: ReasonLastBackup, Message: fmt.Sprintf("the keyspace %s is deleted after MetaStoreBackup %s: %s", w.Name, b.Name, b.Why)}, false
	case b.State == BackupComplete:
		next := "stop all clients; another backup is taken within ten minutes, or at once if you delete that MetaStoreBackup"
		if b.Last {
			next = "no further backup is taken; stop all clients, then delete that MetaStoreBackup"
		}
		return Decision{
			Reason: ReasonLastBackupFailed, Stalled: true,
			Message: fmt.Sprintf("the keyspace %s is not deleted yet, since its last backup %s lacks later changes; %s; or set spec.deletionPolicy to Retain or Delete", w.Name, b.Name, next),
		}, false
	}
	return Decision{
		Reason: ReasonLastBackupFailed, Stalled: true,
		Message: fmt.Sprintf("the keyspace %s is not deleted, since its last backup %s failed: %s; delete that MetaStoreBackup to try again, "+
			"or set spec.deletionPolicy to Retain to keep the data, or to Delete to delete them without a backup", w.Name, b.Name, b.Why),
	}, false
}
