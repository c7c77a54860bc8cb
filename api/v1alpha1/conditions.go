package v1alpha1

// The comments of the Condition and Reason constants are the source of docs/reference/conditions.md. See
// hack/generate/conditionreference for their format.

// Condition types of a MetaStoreCluster, MetaStoreKeyspace, MetaStoreBackup, MetaStoreBackupSchedule and
// MetaStoreRestore.
const (
	// ConditionReady is True when the object has reached its goal: a cluster or keyspace is serving as its
	// spec requests, a schedule is valid, or a backup or restore is complete.
	ConditionReady = "Ready"
	// ConditionStalled is True while the object needs manual intervention or has failed, and absent otherwise.
	ConditionStalled = "Stalled"
)

// Condition types of a MetaStoreCluster, MetaStoreKeyspace, MetaStoreBackup and MetaStoreRestore.
const (
	// ConditionReconciling is True while the operator is making changes or waiting for them. It is absent
	// otherwise, and while the object is stalled.
	ConditionReconciling = "Reconciling"
)

// Condition types of a MetaStoreCluster.
const (
	// ConditionAvailable is True when the cluster has quorum, and Unknown when the operator cannot tell.
	ConditionAvailable = "Available"
	// ConditionAllMembersReady is True when every desired member is a ready voter.
	ConditionAllMembersReady = "AllMembersReady"
	// ConditionUpToDate is True when every pod runs the latest revision of the pod template.
	ConditionUpToDate = "UpToDate"
	// ConditionMembersSpread is False while one node runs a majority of the members, so that its
	// failure loses quorum. It does not affect Ready, and is absent for a single member.
	ConditionMembersSpread = "MembersSpread"
	// ConditionUpgradeFinished is True when the cluster uses the newest feature level that its
	// members support, and False while an upgrade can be rolled back. It does not affect Ready.
	ConditionUpgradeFinished = "UpgradeFinished"
	// ConditionTLSReady is True when the members use the TLS modes in spec.tls and have valid certificates.
	// It is absent without TLS.
	ConditionTLSReady = "TLSReady"
	// ConditionStorageHealthy is False while an alarm is active or a volume is full.
	ConditionStorageHealthy = "StorageHealthy"
	// ConditionNetworkPolicyReady is True when the NetworkPolicy exists, whether or not the network plugin
	// enforces it. It is absent without spec.networkPolicy.
	ConditionNetworkPolicyReady = "NetworkPolicyReady"
	// ConditionKeyspacesReady is True when the keyspace DNS names route to the ready members and the members
	// are configured for them. It is absent without spec.keyspaces.
	ConditionKeyspacesReady = "KeyspacesReady"
	// ConditionAuthReady is True when authentication is enabled as spec.auth requests and the root password
	// matches the Secret. It is absent if authentication is neither enabled nor requested.
	ConditionAuthReady = "AuthReady"
	// ConditionExternalAccessSecured is False while clients outside the Kubernetes cluster can connect without
	// authentication or without TLS. It does not affect Ready, and is absent for a Service of type ClusterIP.
	ConditionExternalAccessSecured = "ExternalAccessSecured"
	// ConditionConfigValid is False when the spec cannot be satisfied, for example if the cache is larger
	// than the memory limit.
	ConditionConfigValid = "ConfigValid"
)

// Condition types of a MetaStoreCluster and MetaStoreBackupSchedule.
const (
	// ConditionBackupCurrent is True when the latest complete backup is as recent as the schedule requires,
	// or on a cluster, as all its schedules require. It is absent if no schedule requires a backup.
	ConditionBackupCurrent = "BackupCurrent"
)

// Condition types of a MetaStoreCluster and MetaStoreKeyspace.
const (
	// ConditionReplicating is True while the store follows a source. It is absent unless spec.replicaOf is set,
	// or the store is a replica, was one, or is fenced.
	ConditionReplicating = "Replicating"
	// ConditionQuotaPressure is True while the store uses 80% of its quota or a prefix is restricted, and absent
	// otherwise. It does not affect Ready.
	ConditionQuotaPressure = "QuotaPressure"
)

// Condition types of a MetaStoreKeyspace.
const (
	// ConditionIsolated is True if only the keyspace's own clients can access it.
	ConditionIsolated = "Isolated"
)

// Condition types of a MetaStoreBackupSchedule.
const (
	// ConditionChangesCurrent is True if the change archive lags by at most 30 seconds. It is also False
	// while a Secret or PVC of the template is missing or invalid, even if the archiver still runs. It is
	// absent without spec.changes.
	ConditionChangesCurrent = "ChangesCurrent"
)

// Terminal condition types of a MetaStoreBackup and MetaStoreRestore. One of them eventually becomes True and
// stays True.
const (
	// ConditionComplete is True once the backup is stored and verified, or the restore has succeeded.
	ConditionComplete = "Complete"
	// ConditionFailed is True once the backup or restore has failed permanently.
	ConditionFailed = "Failed"
)

// # QuotaPressure
//
// These are reasons of the QuotaPressure condition of a MetaStoreCluster and MetaStoreKeyspace.
const (
	// ReasonQuotaNearlyFull means that the store uses at least 80% of its quota. The message names the largest
	// prefix. Delete keys, or raise the quota.
	ReasonQuotaNearlyFull = "QuotaNearlyFull"
	// ReasonPrefixRestricted means that quota protection refuses new keys and growth under the prefixes in the
	// message. Stop the client that writes there and delete its keys, or raise the quota.
	ReasonPrefixRestricted = "PrefixRestricted"
)

// # All resources
//
// This reason can appear in the conditions of a MetaStoreCluster, MetaStoreKeyspace, MetaStoreBackup,
// MetaStoreBackupSchedule and MetaStoreRestore.
const (
	// ReasonActionFailed means that a step of the operator failed and will be retried. If this lasts, fix the
	// error in the message.
	ReasonActionFailed = "ActionFailed"
)
