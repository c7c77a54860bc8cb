// Package keyspace plans the reconciliation of a MetaStoreKeyspace, and computes the contents of its Secret.
//
// Next is a pure function of the observed State. It returns one Decision: a step with its reason, or a wait.
// The package keeps no state, so the operator can restart between any two steps. The controller observes the
// state, executes the step, and writes the status.
package keyspace

import "metastore.io/metastore/operator/member"

// State is the observed state from which Next decides.
type State struct {
	// Name is the keyspace's name in the cluster. It is unique to the object's namespace and name.
	Name string
	// SecretName is the name of the Secret with the keyspace's credentials.
	SecretName string
	// FinalBackup must complete before the data is deleted. It is nil if no final backup is required.
	FinalBackup *FinalBackup
	// FinalBackupRequired is true if the spec asks for a final backup, and clients may have written data.
	FinalBackupRequired bool
	// NamespaceDeleting is true if the object's namespace is being deleted, so that no backup can be created
	// in it. It is observed only while the final backup is outstanding.
	NamespaceDeleting bool
	// CredentialsMissing is true if the object has no Secret for the keyspace, so that no final backup can be
	// taken.
	CredentialsMissing bool
	// SecretHasFinalizer is true if the Secret still has the finalizer that keeps it for the final backup,
	// and may no longer be needed.
	SecretHasFinalizer bool
	// DeleteDataWithObject is true if the data should be deleted with the object, and HasFinalizer if the
	// object has the finalizer for that.
	DeleteDataWithObject, HasFinalizer bool
	Deleting                           bool
	// PreviouslyCreated is true if the keyspace has existed in the cluster before.
	PreviouslyCreated bool

	// ClusterGone is true if the cluster does not exist or does not support keyspaces, so that there is no
	// data to delete.
	ClusterGone bool
	// ClusterDeleting is true while the cluster is being deleted, perhaps with its PVCs.
	ClusterDeleting bool
	// NeverServedByCluster is true if the cluster rejects this object and has never served it. The object
	// then owns nothing in the cluster, and the members are not queried.
	NeverServedByCluster bool
	// ClusterUnreachableBlocker, if not nil, is why the members cannot be queried now. The following fields
	// are valid only if it is nil.
	ClusterUnreachableBlocker *Blocker
	// ClusterRejectionBlocker, if not nil, is why the cluster does not serve this object.
	ClusterRejectionBlocker *Blocker
	// DNSRoutingBlocker, if not nil, is why clients cannot reach the keyspace by its DNS name.
	DNSRoutingBlocker *Blocker
	// PendingRestoreBlocker describes the progress of the bootstrap restore. It is nil if there is no such
	// restore, or if it has completed. Until then, SecretName is the restore's Secret, and clients have none.
	PendingRestoreBlocker *Blocker
	// BootstrapRestoreRunning is true if the bootstrap restore has started its Job and has not failed.
	BootstrapRestoreRunning bool
	// ObservedKeyspace is the keyspace as the members report it, or nil if it does not exist.
	ObservedKeyspace *member.Keyspace
	// SoftDeletedKeyspaceExists is true if the cluster has a soft-deleted keyspace with this name.
	SoftDeletedKeyspaceExists bool
	// CABundleTooLarge is true if DesiredSettings omits some of the Secret's CAs, because the bundle exceeds
	// the size limit.
	CABundleTooLarge bool
	// DesiredSettings holds the settings that the keyspace should have. CappedSettingsMessage lists the
	// settings that the cluster's limits have capped, and is empty if there are none.
	DesiredSettings       member.KeyspaceSettings
	CappedSettingsMessage string
	// PendingLimitsUpdate combines the limits of DesiredSettings with the client CA of ObservedKeyspace. It
	// is nil if the keyspace already has these limits.
	PendingLimitsUpdate *member.KeyspaceSettings
	// AtMaxQuota is true if DesiredSettings has the largest quota that the cluster allows.
	AtMaxQuota bool
	// SecretNameConflict is true if a Secret with this name exists and does not belong to this object.
	SecretNameConflict bool
	// SecretCAUntrusted narrows SecretNameConflict: the Secret was written for this keyspace, which no longer
	// trusts its CA.
	SecretCAUntrusted bool
	// OrphanedSecretHasFinalizer is true if the Secret of an earlier object is left over and still has the
	// finalizer, which only this object can remove.
	OrphanedSecretHasFinalizer bool
	// SecretNeedsWrite is true if the Secret has to be created or updated.
	SecretNeedsWrite bool
}

// HasUnexpectedData reports whether a keyspace that waits for its bootstrap restore already contains data.
// Such data comes from a previous object with this name, or was written during the wait, and the restore must
// not replace it.
func (w *State) HasUnexpectedData() bool {
	return w.expectsEmptyKeyspace() && w.ObservedKeyspace.KeyCount > 0
}

// ContentsUnknown reports whether the members cannot tell yet if there is unexpected data. This is the case
// while the keyspace is being created, moved or imported.
func (w *State) ContentsUnknown() bool {
	return w.expectsEmptyKeyspace() && w.ObservedKeyspace.Revision == 0
}

// expectsEmptyKeyspace reports whether the keyspace waits for a bootstrap restore that cannot have written to
// it yet.
func (w *State) expectsEmptyKeyspace() bool {
	return w.PendingRestoreBlocker != nil && w.ObservedKeyspace != nil && (!w.PreviouslyCreated || !w.BootstrapRestoreRunning)
}

// Blocker is a reason why reconciliation cannot make progress now.
type Blocker struct {
	Reason, Message string
	// NeedsUserAction is true if only the user can resolve the blocker.
	NeedsUserAction bool
}

// Action is a step that the controller takes. Each is a single idempotent API call. The values appear in
// events and logs.
type Action string

const (
	// NoAction means that the decision is a wait, or that no work is left.
	NoAction Action = ""
	// AddFinalizer delays the deletion of the object until its data is deleted, and RemoveFinalizer allows
	// the deletion to complete.
	AddFinalizer    Action = "AddFinalizer"
	RemoveFinalizer Action = "DropFinalizer"
	WriteSecret     Action = "WriteSecret"
	CreateKeyspace  Action = "CreateKeyspace"
	UpdateKeyspace  Action = "ChangeKeyspace"
	// UpdateLimits changes only the limits, and leaves the client CA unchanged.
	UpdateLimits Action = "LimitKeyspace"
	// DisarmNoSpaceAlarm clears the NOSPACE alarm, so that the keyspace accepts puts again.
	DisarmNoSpaceAlarm Action = "DisarmKeyspace"
	DeleteKeyspace     Action = "DeleteKeyspace"
	// SkipBootstrapRestore marks the keyspace as bootstrapped without running its restore.
	SkipBootstrapRestore Action = "BeginKeyspace"
	// CreateFinalBackup creates State.FinalBackup.
	CreateFinalBackup Action = "BackUpKeyspace"
	// RemoveSecretFinalizer removes the finalizer that keeps the Secret for the final backup.
	RemoveSecretFinalizer Action = "ReleaseSecret"
)

// Decision is the result of Next.
type Decision struct {
	Action Action
	// Reason and Message are used in conditions and events.
	Reason, Message string
	// KeyspaceReady is true if clients can use the keyspace and no work is left.
	KeyspaceReady bool
	// Stalled is true if progress requires a change by the user.
	Stalled bool
	// EmitWarningEvent is true if the event should have the type Warning.
	EmitWarningEvent bool
}
