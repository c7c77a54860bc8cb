package v1alpha1

// # Keyspace state
//
// These are reasons of the Ready, Reconciling and Stalled conditions of a MetaStoreKeyspace. While clients
// cannot be routed to the keyspace, they repeat the reason of the cluster's KeyspacesReady condition.
const (
	// ReasonKeyspaceServing means that clients can connect with the keyspace's Secret.
	ReasonKeyspaceServing = "Serving"
	// ReasonAwaitingRestore means that the restore in spec.bootstrap has not completed. If it has failed or
	// does not match this object, delete and recreate it.
	ReasonAwaitingRestore = "AwaitingRestore"
	// ReasonKeyspaceFull means that the keyspace has reached its quota, so puts are rejected. Raise
	// spec.quota, or delete data.
	ReasonKeyspaceFull = "Full"
	// ReasonKeyspaceCorrupt means that the members' data is inconsistent, so requests are rejected. Restore
	// the keyspace, or replace the corrupt member and disarm the alarm.
	ReasonKeyspaceCorrupt = "Corrupt"
	// ReasonKeyspaceBelowQuota means that the keyspace is below its quota again, so the operator disarms the
	// NOSPACE alarm.
	ReasonKeyspaceBelowQuota = "RoomAgain"
	// ReasonKeyspaceCreating means that the operator is creating the keyspace. A keyspace that has
	// disappeared from the cluster is recreated empty.
	ReasonKeyspaceCreating = "KeyspaceMissing"
	// ReasonKeyspaceSoftDeletedFound means that the keyspace starts empty, but a deleted one with its name
	// can still be recovered with `metastore keyspace undelete`.
	ReasonKeyspaceSoftDeletedFound = "DeletedKeyspaceFound"
	// ReasonKeyspaceSoftDeleted means that the keyspace was deleted in the cluster, but can still be
	// recovered. The message explains how to recover it or start empty.
	ReasonKeyspaceSoftDeleted = "KeyspaceDeleted"
	// ReasonKeyspaceAwaitingSource means that the cluster is a standby, which gets its keyspaces only from its
	// source until it is promoted.
	ReasonKeyspaceAwaitingSource = "AwaitingSource"
	// ReasonKeyspaceImporting means that the keyspace is unavailable until an import finishes.
	ReasonKeyspaceImporting = "Importing"
	// ReasonKeyspaceContentsUnknown means that the members have not reported whether the keyspace contains
	// data, for example while it is created, moved or imported.
	ReasonKeyspaceContentsUnknown = "ContentsUnknown"
	// ReasonKeyspaceDataFound means that the keyspace already contains data, so the restore in spec.bootstrap
	// is skipped.
	ReasonKeyspaceDataFound = "DataFound"
	// ReasonKeyspaceSettingsDiffer means that the operator is updating the keyspace's settings.
	ReasonKeyspaceSettingsDiffer = "SettingsDiffer"
	// ReasonKeyspaceLimitsDiffer means that the operator is updating the keyspace's limits.
	ReasonKeyspaceLimitsDiffer = "LimitsDiffer"
	// ReasonKeyspaceSecretDiffers means that the operator is writing the endpoint and credentials to the
	// Secret.
	ReasonKeyspaceSecretDiffers = "SecretDiffers"
	// ReasonKeyspaceSecretLeftOver means that the Secret of a previous object with this name is still being
	// deleted.
	ReasonKeyspaceSecretLeftOver = "SecretLeftOver"
	// ReasonKeyspaceSecretTaken means that the Secret belongs to something else, or the keyspace does not
	// trust its CA. Replace or delete the Secret as the message describes.
	ReasonKeyspaceSecretTaken = "SecretTaken"
	// ReasonKeyspaceSecretContested means that another client keeps reverting the operator's changes to the
	// Secret. Find and stop it.
	ReasonKeyspaceSecretContested = "SecretContested"
)

// # Hosting cluster
//
// These are reasons of the Ready, Reconciling and Stalled conditions of a MetaStoreKeyspace.
const (
	// ReasonKeyspaceClusterMissing means that the cluster does not exist. Create it, or recreate this object
	// with another spec.clusterRef. If this blocks a final backup, recreate the cluster on its PVCs, or set
	// spec.deletionPolicy to Retain.
	ReasonKeyspaceClusterMissing = "ClusterMissing"
	// ReasonKeyspaceClusterNotWatched means that the cluster is in a namespace that the operator does not
	// watch.
	ReasonKeyspaceClusterNotWatched = "ClusterNotWatched"
	// ReasonKeyspaceClusterDeleting means that the cluster is being deleted.
	ReasonKeyspaceClusterDeleting = "ClusterDeleting"
	// ReasonKeyspaceClusterRestoring means that the cluster is being restored.
	ReasonKeyspaceClusterRestoring = "ClusterRestoring"
	// ReasonKeyspaceClusterUnavailable means that the cluster is not available. Check its conditions.
	ReasonKeyspaceClusterUnavailable = "ClusterUnavailable"
	// ReasonKeyspaceClusterNotReady means that the members are not configured with the keyspace domains yet.
	ReasonKeyspaceClusterNotReady = "ClusterNotReady"
	// ReasonKeyspaceMembersChanging means that some members have no certificates yet.
	ReasonKeyspaceMembersChanging = "MembersChanging"
	// ReasonKeyspaceMembersUnreachable means that the operator cannot reach the members.
	ReasonKeyspaceMembersUnreachable = "MembersUnreachable"
	// ReasonKeyspacesDisabled means that the cluster does not host keyspaces. Set its spec.keyspaces.
	ReasonKeyspacesDisabled = "KeyspacesDisabled"
	// ReasonKeyspaceNamespaceNotAllowed means that the cluster does not allow this namespace. Its owner can
	// change spec.keyspaces.allowedNamespaces.
	ReasonKeyspaceNamespaceNotAllowed = "NamespaceNotAllowed"
	// ReasonKeyspaceNamespaceUnreadable means that the operator may not read the namespace's labels, which
	// spec.keyspaces.allowedNamespaces selects by. Grant it that permission.
	ReasonKeyspaceNamespaceUnreadable = "NamespaceUnreadable"
	// ReasonKeyspaceVersionTooOld means that the cluster's version does not support keyspaces, or cannot
	// confirm that a final backup is complete. Upgrade the cluster.
	ReasonKeyspaceVersionTooOld = "VersionTooOld"
)

// # Keyspace deletion
//
// These are reasons of the Ready, Reconciling and Stalled conditions of a MetaStoreKeyspace. To unblock a
// deletion and keep the data in the cluster, set spec.deletionPolicy to Retain.
const (
	// ReasonKeyspaceAddingFinalizer means that the operator is adding a finalizer, so that the data is
	// deleted with the object.
	ReasonKeyspaceAddingFinalizer = "DataOwned"
	// ReasonKeyspaceDataRetained means that the operator is removing its finalizer, so that the data outlives
	// the object.
	ReasonKeyspaceDataRetained = "DataKept"
	// ReasonKeyspaceDeleting means that the object or its data is being deleted.
	ReasonKeyspaceDeleting = "Deleting"
	// ReasonKeyspaceAwaitingFinalBackup means that the deletion is waiting for the final backup.
	ReasonKeyspaceAwaitingFinalBackup = "LastBackup"
	// ReasonKeyspaceFinalBackupFailed means that the final backup failed or misses writes. Stop all clients,
	// and delete that MetaStoreBackup to retry.
	ReasonKeyspaceFinalBackupFailed = "LastBackupFailed"
	// ReasonKeyspaceNoSecret means that the final backup cannot be taken, because the object has no Secret.
	ReasonKeyspaceNoSecret = "NoSecret"
	// ReasonKeyspaceNamespaceDeleted means that the final backup cannot be taken, because the namespace is
	// being deleted.
	ReasonKeyspaceNamespaceDeleted = "NamespaceDeleted"
	// ReasonKeyspaceNeverServed means that there is no data to delete, because no cluster has served the
	// keyspace.
	ReasonKeyspaceNeverServed = "NeverServed"
	// ReasonKeyspaceClusterGone means that there is no data to delete, because the cluster is gone.
	ReasonKeyspaceClusterGone = "ClusterGone"
	// ReasonKeyspaceDataDeleted means that the keyspace has been deleted from the cluster.
	ReasonKeyspaceDataDeleted = "DataDeleted"
)

// # Isolated
//
// These are the reasons of the Isolated condition of a MetaStoreKeyspace. The fields that they name belong to
// the cluster.
const (
	// ReasonKeyspaceClientCertificates means that only clients with a certificate from the keyspace's Secret
	// can connect.
	ReasonKeyspaceClientCertificates = "ClientCertificates"
	// ReasonKeyspaceNoTLS means that anyone who can reach the members can use the keyspace. Set
	// spec.tls.client.
	ReasonKeyspaceNoTLS = "NoTLS"
	// ReasonKeyspaceOpenDuringChange means that anyone who can reach the members can use the keyspace until
	// spec.tls.client.mode is Required.
	ReasonKeyspaceOpenDuringChange = "OpenDuringChange"
	// ReasonKeyspaceAdministrationOpen means that anyone who can reach the members can administer all
	// keyspaces. Set spec.auth.
	ReasonKeyspaceAdministrationOpen = "AdministrationOpen"
	// ReasonKeyspaceDefaultOpen means that anyone who can reach the members can remove them or exhaust their
	// quota through the default keyspace. Set spec.auth, or require client TLS and client certificates.
	ReasonKeyspaceDefaultOpen = "DefaultOpen"
	// ReasonKeyspacePeersOpen means that anyone who can reach the peer port can impersonate a member. Set
	// spec.tls.peer or spec.networkPolicy.
	ReasonKeyspacePeersOpen = "PeersOpen"
)
