// Package keyspace decides what happens to a MetaStoreKeyspace, and what its Secret has.
//
// Next is pure: the same world gives the same decision, which is one step with its reason, or a
// wait. It remembers nothing, so an operator that stops between any two steps can go on later. The
// controller makes the world, takes the step, and reports.
package keyspace

import "metastore.io/metastore/operator/member"

// World holds all facts for a decision, observed at the same time.
type World struct {
	// Name is the keyspace's name in the cluster. No other object ever has the same.
	Name string
	// SecretName is the Secret that opens it.
	SecretName string
	// LastBackup has to be complete before the data are deleted; nil: none is asked for.
	LastBackup *Backup
	// BackupOwed is true if the spec asks for a final backup, and clients may have written data.
	BackupOwed bool
	// NamespaceDeleting says that the object's namespace is being deleted, so that no backup can be
	// made in it. It is observed while a last backup is missing.
	NamespaceDeleting bool
	// NoAccess says that no Secret of this object opens the keyspace, so that no last backup can be made.
	NoAccess bool
	// SecretHeld says that the Secret has a finalizer for the last backup, and may be needed no more.
	SecretHeld bool
	// DeleteData says that the data are to be deleted with the object. Finalizer says that the
	// object has the finalizer for this.
	DeleteData, Finalizer bool
	Deleting              bool
	// Created says that the cluster had the keyspace before.
	Created bool

	// ClusterGone says that the cluster does not exist, or cannot have keyspaces. So there is
	// nothing to delete either.
	ClusterGone bool
	// ClusterDeleting is true while the cluster is being deleted, perhaps with its PVCs.
	ClusterDeleting bool
	// NeverServed says that the cluster does not serve this object, and never did. So nothing in the
	// cluster is this object's, and nobody asks the members about it.
	NeverServed bool
	// Silent is why the members cannot be asked now; nil if they can. Everything below is known
	// only then.
	Silent *Hindrance
	// Refused is why the cluster does not serve this object; nil if it does.
	Refused *Hindrance
	// Unnamed is why clients do not find the keyspace by its name; nil if they do.
	Unnamed *Hindrance
	// Awaits says how the restore is going that the keyspace begins with; nil if there is none, or if it
	// is over. Until then SecretName is the Secret for that restore, and clients have none.
	Awaits *Hindrance
	// Loading says that this restore has started its Job, and has not failed.
	Loading bool
	// Present is the keyspace as the members have it; nil: they have none.
	Present *member.Keyspace
	// Recoverable says that the members have a deleted keyspace of this name that can still be undeleted.
	Recoverable bool
	// BundleTooLarge says that Wanted lacks CAs of the Secret, because its bundle exceeds the size limit.
	BundleTooLarge bool
	// Wanted are the settings that it is to have. Lowered names the limits that are lower than the object
	// asks for, since the cluster allows no more; empty: there are none.
	Wanted  member.KeyspaceSettings
	Lowered string
	// Limited has the limits of Wanted and the authority of Present; nil if the keyspace has these limits already.
	Limited *member.KeyspaceSettings
	// MostQuota says that Wanted has the largest quota that the cluster allows.
	MostQuota bool
	// SecretTaken says that the Secret's name belongs to a Secret that is not this object's.
	SecretTaken bool
	// SecretUntrusted narrows SecretTaken: the Secret was written for this keyspace, which no longer trusts its CA.
	SecretUntrusted bool
	// SecretAbandoned is true if the Secret of an earlier object is left over and still has the finalizer,
	// which only this object can remove.
	SecretAbandoned bool
	// SecretDiffers says that the Secret has to be written.
	SecretDiffers bool
}

// FoundData says that the keyspace was to begin with a restore, but already has data. They come from an earlier
// object of this name, or were written while it waited. The restore must not replace them.
func (w *World) FoundData() bool { return w.expectsNoData() && w.Present.Keys > 0 }

// ContentsUnknown says that the members do not tell whether there are such data. They do not while the keyspace is
// being made, moved or imported.
func (w *World) ContentsUnknown() bool { return w.expectsNoData() && w.Present.Revision == 0 }

// expectsNoData says that the keyspace waits for its restore, and that this cannot have written to it yet.
func (w *World) expectsNoData() bool {
	return w.Awaits != nil && w.Present != nil && (!w.Created || !w.Loading)
}

// Hindrance is why nothing can be done now.
type Hindrance struct {
	Reason, Message string
	// Input says that only a person can end it.
	Input bool
}

// Action is the kind of a step. Each is one call that changes something, and safe to repeat.
type Action string

const (
	// Nothing: the decision is a wait, or nothing is left to do.
	Nothing Action = ""
	// AddFinalizer makes the deletion of the object wait until its data are deleted, and
	// DropFinalizer lets the object go.
	AddFinalizer  Action = "AddFinalizer"
	DropFinalizer Action = "DropFinalizer"
	WriteSecret   Action = "WriteSecret"
	Create        Action = "CreateKeyspace"
	Change        Action = "ChangeKeyspace"
	// Limit changes the limits alone, and leaves the authority as it is.
	Limit Action = "LimitKeyspace"
	// Disarm lets a keyspace take puts again that was full.
	Disarm Action = "DisarmKeyspace"
	Delete Action = "DeleteKeyspace"
	// Begin gives up the restore that the keyspace was to begin with.
	Begin Action = "BeginKeyspace"
	// BackUp makes LastBackup.
	BackUp Action = "BackUpKeyspace"
	// ReleaseSecret takes the finalizer for the last backup from the Secret.
	ReleaseSecret Action = "ReleaseSecret"
)

// Decision is the outcome of Next.
type Decision struct {
	Action Action
	// Reason is one word for programs, Message one sentence for people.
	Reason, Message string
	// Ready says that clients can use the keyspace, and nothing is left to do.
	Ready bool
	// Stalled says that a person has to change something.
	Stalled bool
	// Warning says that the step is worth an event of type Warning.
	Warning bool
}
