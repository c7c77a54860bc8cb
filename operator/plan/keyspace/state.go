// Package keyspace plans the reconciliation of a MetaStoreKeyspace, and computes the contents of its Secret.
//
// Next is a pure function of the observed State. It returns one Decision: a step with its reason, or a wait.
// The package keeps no state, so the operator can restart between any two steps. The controller observes the
// state, executes the step, and writes the status.
package keyspace

import "metastore.io/metastore/operator/member"

// State is the observed state that Next uses to plan the next step for a MetaStoreKeyspace.
type State struct {
	// Name is the keyspace's name inside the cluster. It is unique for each namespace and name of a
	// MetaStoreKeyspace.
	Name string
	// SecretName is the name of the Secret with the keyspace's credentials.
	SecretName string
	// FinalBackup must complete before the data is deleted. It is nil if no final backup is required.
	FinalBackup *FinalBackup
	// FinalBackupRequired is true if the spec asks for a final backup, and clients may have written data.
	FinalBackupRequired bool
	// NamespaceDeleting is true if the MetaStoreKeyspace's namespace is being deleted, so that no backup can
	// be created in it. The controller sets it only while a final backup is pending.
	NamespaceDeleting bool
	// CredentialsMissing is true if the MetaStoreKeyspace has no Secret of its own with client credentials.
	// The backup Job then cannot connect, so no final backup can be taken.
	CredentialsMissing bool
	// SecretFinalizerNeedsRemoval is true if the MetaStoreKeyspace is about to lose its finalizer and the
	// keyspace's Secret still has one. The Secret's finalizer keeps the credentials available for the final
	// backup.
	SecretFinalizerNeedsRemoval bool
	// DeleteDataOnDeletion is true if the keyspace's data should be deleted with the MetaStoreKeyspace.
	// HasFinalizer is true if the MetaStoreKeyspace has the finalizer that ensures this.
	DeleteDataOnDeletion, HasFinalizer bool
	Deleting                           bool
	// PreviouslyCreated is true if the keyspace has existed in the cluster before.
	PreviouslyCreated bool

	// ClusterGone is true if the cluster does not exist or does not support keyspaces, so that there is no
	// data to delete.
	ClusterGone bool
	// ClusterDeleting is true while the cluster is being deleted, perhaps with its PVCs.
	ClusterDeleting bool
	// NeverServedByCluster is true if the cluster's spec rejects this MetaStoreKeyspace and its keyspace was
	// never created. There is then no data to manage, so the operator does not query the members.
	NeverServedByCluster bool
	// ClusterUnreachableReason explains why the operator cannot query the cluster's members, and is nil if it
	// can. The fields that describe the keyspace inside the cluster are valid only if it is nil.
	ClusterUnreachableReason *WaitReason
	// ClusterRejectionReason explains why the cluster refuses to host this MetaStoreKeyspace, for example
	// because its namespace is not allowed. It is nil if the cluster accepts it.
	ClusterRejectionReason *WaitReason
	// DNSNotReadyReason explains why clients cannot reach the keyspace by its DNS name. It is nil if they
	// can.
	DNSNotReadyReason *WaitReason
	// RestorePendingReason describes the progress of the restore in spec.bootstrap, and is nil if no such
	// restore is pending. Until the restore has finished, only its Job gets credentials, in the Secret named
	// SecretName.
	RestorePendingReason *WaitReason
	// BootstrapRestoreRunning is true if the restore in spec.bootstrap has started its Job and has not
	// failed.
	BootstrapRestoreRunning bool
	// ClusterIsStandby is true if the cluster gets its keyspaces from a source, so that the operator creates none.
	ClusterIsStandby bool
	// ObservedKeyspace is the keyspace as the members report it, or nil if it does not exist.
	ObservedKeyspace *member.Keyspace
	// SoftDeletedKeyspaceExists is true if the cluster has a soft-deleted keyspace with this name.
	SoftDeletedKeyspaceExists bool
	// UndeleteCommand is the command line that recovers the soft-deleted keyspace, for advice in messages.
	UndeleteCommand string
	// CABundleTooLarge is true if DesiredSettings omits some of the Secret's CAs, because the bundle exceeds
	// the size limit.
	CABundleTooLarge bool
	// DesiredSettings holds the limits and the client CA bundle that the keyspace should have.
	DesiredSettings member.KeyspaceSettings
	// CappedSettingsMessage lists the settings that the cluster's limits have capped, and is empty if there
	// are none.
	CappedSettingsMessage string
	// PendingLimitsUpdate is the settings update that changes only the keyspace's limits and leaves its
	// client CA as it is. It is nil if the limits are already up to date.
	PendingLimitsUpdate *member.KeyspaceSettings
	// QuotaProtectionPending is true if DesiredSettings lacks spec.quotaProtection, because the cluster's feature
	// level is too low.
	QuotaProtectionPending bool
	// Usage describes what fills the keyspace. It is empty unless a quota is nearly used.
	Usage member.Usage
	// AtMaxQuota is true if DesiredSettings has the largest quota that the cluster allows.
	AtMaxQuota bool
	// SecretNameConflict is true if a Secret named SecretName exists and does not belong to this
	// MetaStoreKeyspace.
	SecretNameConflict bool
	// SecretCAUntrusted is true if the existing Secret was written for this keyspace, but the keyspace no
	// longer trusts the CA in it. SecretNameConflict is true as well in that case.
	SecretCAUntrusted bool
	// OrphanedSecretHasFinalizer is true if the Secret was left behind by a deleted MetaStoreKeyspace with
	// the same name and still has the operator's finalizer, which this reconcile has to remove.
	OrphanedSecretHasFinalizer bool
	// SecretNeedsWrite is true if the Secret has to be created or updated.
	SecretNeedsWrite bool
}

// HasUnexpectedData reports whether a keyspace that waits for the restore in spec.bootstrap already contains
// data. Such data comes from a previous MetaStoreKeyspace with this name, or was written during the wait, and
// the restore must not replace it.
func (w *State) HasUnexpectedData() bool {
	return w.expectsEmptyKeyspace() && w.ObservedKeyspace.KeyCount > 0
}

// IsEmptinessUnknown reports whether the restore in spec.bootstrap needs an empty keyspace, but the members
// cannot yet tell whether it is empty. That happens while the keyspace is being created, moved or imported.
func (w *State) IsEmptinessUnknown() bool {
	return w.expectsEmptyKeyspace() && w.ObservedKeyspace.Revision == 0
}

// expectsEmptyKeyspace reports whether the keyspace should still be empty, because the restore in
// spec.bootstrap is pending and cannot have written to it yet.
func (w *State) expectsEmptyKeyspace() bool {
	restoreMayHaveWritten := w.PreviouslyCreated && w.BootstrapRestoreRunning
	return w.RestorePendingReason != nil && w.ObservedKeyspace != nil && !restoreMayHaveWritten
}

// WaitReason explains why the reconciliation of a keyspace has to wait, as a condition reason and message.
type WaitReason struct {
	Reason, Message string
	// NeedsUserAction is true if the problem will not go away until the user fixes it.
	NeedsUserAction bool
}

// Action is a step that the controller takes. Each is a single idempotent API call. The values appear in
// events and logs.
type Action string

const (
	// NoAction means that the controller changes nothing, because it has to wait or because no work is left.
	NoAction Action = ""
	// AddFinalizer delays the deletion of the MetaStoreKeyspace until its data is deleted.
	AddFinalizer Action = "AddFinalizer"
	// RemoveFinalizer removes the finalizer, which allows the deletion of the MetaStoreKeyspace to complete.
	RemoveFinalizer Action = "DropFinalizer"
	WriteSecret     Action = "WriteSecret"
	CreateKeyspace  Action = "CreateKeyspace"
	UpdateKeyspace  Action = "ChangeKeyspace"
	// UpdateLimits changes only the keyspace's quota, rate limit and watcher limit, and leaves its client CA
	// unchanged.
	UpdateLimits Action = "LimitKeyspace"
	// DisarmNoSpaceAlarm clears the NOSPACE alarm, so that the keyspace accepts puts again.
	DisarmNoSpaceAlarm Action = "DisarmKeyspace"
	DeleteKeyspace     Action = "DeleteKeyspace"
	// SkipBootstrapRestore marks the keyspace as bootstrapped without running the restore in spec.bootstrap.
	SkipBootstrapRestore Action = "BeginKeyspace"
	// CreateFinalBackup creates the MetaStoreBackup that State.FinalBackup names.
	CreateFinalBackup Action = "BackUpKeyspace"
	// RemoveSecretFinalizer removes the finalizer that keeps the Secret for the final backup.
	RemoveSecretFinalizer Action = "ReleaseSecret"
)

// Decision is what Next returns for a keyspace: an action to take or a wait, with the reason for it.
type Decision struct {
	Action Action
	// Reason and Message are used in conditions and events.
	Reason, Message string
	// KeyspaceReady is true if clients can use the keyspace and no work is left.
	KeyspaceReady bool
	// Stalled is true if the reconciliation cannot continue until the user fixes something.
	Stalled bool
	// EmitWarningEvent is true if the Kubernetes event for this decision has the type Warning instead of
	// Normal.
	EmitWarningEvent bool
}
