package v1alpha1

// # Cluster state
//
// These are reasons of the Ready, Reconciling and Stalled conditions of a MetaStoreCluster. While the
// operator executes a step or waits, Ready and Reconciling have the reason of that step, from this table or
// the next five. An expected wait is not a failure, and sets Stalled only if it passes
// status.operation.deadline. Ready can also repeat the reason of Available, AllMembersReady or UpToDate.
const (
	// ReasonAllMembersReady means that every desired member is a ready voter.
	ReasonAllMembersReady = "AllMembersReady"
	// ReasonPaused means that spec.paused is set, so the operator makes no changes.
	ReasonPaused = "Paused"
	// ReasonHibernated means that spec.hibernated is set. The pods are stopped and the volumes are retained.
	ReasonHibernated = "Hibernated"
	// ReasonActionRefused means that the API server rejected a step as invalid or forbidden. Fix the spec,
	// quota, admission policy or RBAC rule that the message names. Steps that do not depend on it continue.
	ReasonActionRefused = "ActionRefused"
	// ReasonObjectNameConflict means that an object that the cluster needs exists, but has another owner.
	// Rename that object or the cluster.
	ReasonObjectNameConflict = "NameTaken"
	// ReasonObjectUpdateConflict means that another controller keeps reverting the operator's changes to an
	// object. Find and stop it.
	ReasonObjectUpdateConflict = "ObjectContested"
	// ReasonObjectDiffers means that the operator is applying an object that is missing or out of date.
	ReasonObjectDiffers = "ObjectDiffers"
	// ReasonSettingsDiffer means that the operator is updating the members' startup configuration. On
	// UpToDate, a member runs with other settings than desired: delete its pod.
	ReasonSettingsDiffer = "SettingsDiffer"
	// ReasonSpecChanged means that the operator is applying a changed spec to the StatefulSet or the pods.
	ReasonSpecChanged = "SpecChanged"
	// ReasonAwaitingPreviousCluster means that Kubernetes is still deleting the objects of a previous cluster
	// with the same name.
	ReasonAwaitingPreviousCluster = "EarlierCluster"
	// ReasonBootstrapping means that the operator is bootstrapping the cluster with its first member.
	ReasonBootstrapping = "SeedMissing"
	// ReasonStatefulSetMissing means that the operator is creating the missing StatefulSet.
	ReasonStatefulSetMissing = "SetMissing"
	// ReasonStatefulSetTerminating means that the StatefulSet is terminating, and is recreated once it is
	// gone.
	ReasonStatefulSetTerminating = "SetTerminating"
	// ReasonStatefulSetTooSmall means that the operator is scaling up a StatefulSet that has fewer replicas
	// than the cluster has members.
	ReasonStatefulSetTooSmall = "SetTooSmall"
	// ReasonStatefulSetNotObserved means that the StatefulSet controller has not observed the latest spec
	// yet.
	ReasonStatefulSetNotObserved = "SetNotObserved"
	// ReasonPeerTLSNeeded means that the members on the existing volumes use peer TLS, but the spec disables
	// it. Set spec.tls.peer to mode Permissive with a certificate source, and disable TLS once the members
	// are serving.
	ReasonPeerTLSNeeded = "PeerTLSNeeded"
)

// # Pods and rolling restarts
//
// These are reasons of the Ready, Reconciling and Stalled conditions of a MetaStoreCluster.
const (
	// ReasonPodMissing means that the StatefulSet controller has not created a pod yet.
	ReasonPodMissing = "PodMissing"
	// ReasonPodTerminating means that the operator is waiting for a pod to terminate.
	ReasonPodTerminating = "PodTerminating"
	// ReasonPodCreateRejected means that the API server refuses to create a pod. Fix the quota or admission
	// policy that the message names.
	ReasonPodCreateRejected = "PodForbidden"
	// ReasonPodCannotStart means that a container cannot start, for example because its image cannot be
	// pulled. Fix the cause in the message.
	ReasonPodCannotStart = "PodRefused"
	// ReasonMemberStarting means that a member is starting. If this lasts, check its pod's events and log.
	ReasonMemberStarting = "MemberStarting"
	// ReasonMemberUnhealthy means that a member is not ready, does not respond or lags, which pauses scaling
	// and volume replacement. Check its pod's events and log.
	ReasonMemberUnhealthy = "MemberUnhealthy"
	// ReasonBrokenRevision means that the operator is replacing a pod that is outdated and not working.
	ReasonBrokenRevision = "BrokenRevision"
	// ReasonMinReadySeconds means that a restarted member must stay ready for spec.update.minReadySeconds
	// before the next one restarts.
	ReasonMinReadySeconds = "MinReadySeconds"
	// ReasonRestartRisksQuorum means that restarting the next member would lose quorum. Bring the unhealthy
	// members back.
	ReasonRestartRisksQuorum = "NoMargin"
	// ReasonTransferringLeadership means that the operator is transferring leadership before it restarts or
	// removes the leader.
	ReasonTransferringLeadership = "LeaderLast"
	// ReasonPeerURLDiffers means that the operator is updating a member's peer URL.
	ReasonPeerURLDiffers = "PeerURLDiffers"
	// ReasonPeerURLChanged means that the operator is recording and verifying a member's new peer URL.
	ReasonPeerURLChanged = "PeerURLChanged"
	// ReasonPeerURLRefused means that a member has had no leader since its peer URL changed. Check its log
	// for TLS handshake errors.
	ReasonPeerURLRefused = "PeerURLRefused"
	// ReasonPreUpdateBackup means that the operator is taking a backup before it updates the image.
	ReasonPreUpdateBackup = "PreUpdateBackup"
	// ReasonPreUpdateBackupFailed means that a failed backup blocks the image update. Delete that
	// MetaStoreBackup to retry, or remove spec.update.preUpdateBackup.
	ReasonPreUpdateBackupFailed = "PreUpdateBackupFailed"
)

// # Membership and repair
//
// These are reasons of the Ready, Reconciling and Stalled conditions of a MetaStoreCluster. The operator
// replaces a member that has lost its data. If spec.repair.mode is Manual, remove the member with `etcdctl
// member remove` first. If no other member has the data, restore a backup.
const (
	// ReasonReplicasDiffer means that the operator is adding or removing a member to match spec.replicas.
	ReasonReplicasDiffer = "ReplicasDiffer"
	// ReasonChangePostponed means that the members have not accepted a change yet; for example, they reject a
	// new member for some seconds after one has joined. The cluster stalls after 5 minutes, or after 30 for
	// the promotion of a learner.
	ReasonChangePostponed = "ChangePostponed"
	// ReasonLearnerAdded means that the operator is starting the pod of a new learner.
	ReasonLearnerAdded = "LearnerAdded"
	// ReasonMemberStarted means that the operator is recording the identity of a started member on its PVC.
	ReasonMemberStarted = "MemberStarted"
	// ReasonLearnerCatchingUp means that a learner is catching up with the leader.
	ReasonLearnerCatchingUp = "CatchingUp"
	// ReasonLearnerCaughtUp means that the operator is promoting a learner to a voter.
	ReasonLearnerCaughtUp = "CaughtUp"
	// ReasonLearnerNotNeeded means that the operator is removing a learner that spec.replicas does not
	// require, or that cannot get a pod and delays a repair.
	ReasonLearnerNotNeeded = "NotWanted"
	// ReasonMemberRemoved means that the operator is deleting the pod and PVC of a removed member, or adding
	// its replacement.
	ReasonMemberRemoved = "MemberRemoved"
	// ReasonUnmanagedMember means that a member belongs to none of the cluster's pods, which blocks scaling.
	// If it is not needed, remove it with `etcdctl member remove`.
	ReasonUnmanagedMember = "ForeignMember"
	// ReasonClusterIDMismatch means that the responding members and the volumes belong to different clusters.
	// Check what the members' DNS names resolve to. If you replaced the data yourself, remove the annotation
	// `metastore.io/cluster-id` from the PVCs.
	ReasonClusterIDMismatch = "ForeignCluster"
	// ReasonDataDirEmpty means that a member that had started before found its data directory empty.
	ReasonDataDirEmpty = "DataGone"
	// ReasonDataDirMismatch means that a data directory belongs to another member or cluster, or to a removed
	// member.
	ReasonDataDirMismatch = "DataForeign"
	// ReasonDataCorrupt means that a member's data is corrupt or inconsistent with the other members. If no
	// majority agrees, restore a backup.
	ReasonDataCorrupt = "DataCorrupt"
	// ReasonDataFormatTooNew means that a member found data that a newer version wrote. Set the version back
	// to the newer one.
	ReasonDataFormatTooNew = "DataFormatTooNew"
	// ReasonDataDirLocked means that another process has locked a member's data directory. Stop that process.
	ReasonDataDirLocked = "DataLocked"
	// ReasonDataAtRisk means that a PVC was deleted, and its pod holds data that too few other members are
	// known to have. Keep the pod, set the reclaim policy of its PersistentVolume to Retain, and follow the
	// message.
	ReasonDataAtRisk = "DataAtRisk"
	// ReasonVolumeLost means that a member's PersistentVolume, or the node that held it, is gone.
	ReasonVolumeLost = "VolumeLost"
	// ReasonVolumeDeleted means that a member's PVC was deleted.
	ReasonVolumeDeleted = "VolumeDeleted"
	// ReasonNodeLost means that a member's node is unreachable or deleted. Bring the node back, or delete its
	// Node object if it is permanently gone.
	ReasonNodeLost = "NodeLost"
)

// # Volumes and quota
//
// These are reasons of the Ready, Reconciling and Stalled conditions of a MetaStoreCluster.
const (
	// ReasonVolumeTooSmall means that the operator is expanding a PVC to the desired size.
	ReasonVolumeTooSmall = "VolumeTooSmall"
	// ReasonVolumeTooLarge means that spec.storage.size was lowered, and the operator is replacing a volume with a
	// smaller one or canceling its failed expansion.
	ReasonVolumeTooLarge = "VolumeTooLarge"
	// ReasonDataDoesNotFit means that the volumes are not shrunk, because the data is too large for
	// spec.storage.size. Delete keys and compact, or raise the size.
	ReasonDataDoesNotFit = "DataDoesNotFit"
	// ReasonVolumeExpanding means that the operator is waiting for a volume to be expanded.
	ReasonVolumeExpanding = "VolumeGrows"
	// ReasonVolumeCannotGrow means that the StorageClass does not allow expansion. Set allowVolumeExpansion
	// on it if its driver supports that, change spec.storage.storageClassName, or set the size back.
	ReasonVolumeCannotGrow = "VolumeCannotGrow"
	// ReasonVolumeExpansionTimedOut means that an offline expansion did not finish in 15 minutes. Check the
	// PVC's events.
	ReasonVolumeExpansionTimedOut = "VolumeDidNotGrow"
	// ReasonReleasingPod means that the operator is releasing a pod that it stopped for an offline expansion.
	ReasonReleasingPod = "MayUseVolume"
	// ReasonVolumeFull means that a member has exited because its volume is full. Increase spec.storage.size.
	ReasonVolumeFull = "VolumeFull"
	// ReasonVolumeMissing means that the operator is recreating a pod whose PVC does not exist.
	ReasonVolumeMissing = "VolumeMissing"
	// ReasonReleasingVolume means that the operator is removing the pod or the finalizer that holds a deleted
	// PVC.
	ReasonReleasingVolume = "VolumeGivenUp"
	// ReasonVolumePrunable means that the operator is labeling a PVC and protecting it from pruning by Argo
	// CD.
	ReasonVolumePrunable = "VolumePrunable"
	// ReasonClaimTemplateDiffers means that the operator is recreating the StatefulSet to update its volume
	// claim template. The pods keep running.
	ReasonClaimTemplateDiffers = "ClaimTemplateDiffers"
	// ReasonStorageClassDiffers means that the operator is replacing a volume whose StorageClass differs from
	// the spec.
	ReasonStorageClassDiffers = "StorageClassDiffers"
	// ReasonStorageClassMissing means that the StorageClass does not exist, or there is no default one.
	// Create it, or set spec.storage.storageClassName.
	ReasonStorageClassMissing = "StorageClassMissing"
	// ReasonNoSpace means that the operator is handling a NOSPACE alarm. If the cluster stalls, delete keys,
	// or increase spec.server.quotaBackendBytes or spec.storage.size.
	ReasonNoSpace = "NoSpace"
	// ReasonCompactingHistory means that the operator is compacting the revision history after a NOSPACE
	// alarm.
	ReasonCompactingHistory = "HistoryKept"
	// ReasonCompactingIndex means that the operator is compacting the revision history, because a member's key
	// index has reached its memory limit and raised NOSPACE.
	ReasonCompactingIndex = "CompactingIndex"
	// ReasonIndexMemoryFull means that a member's key index has reached its memory limit, and compaction cannot
	// free enough. Increase the memory limit in spec.resources, or delete keys.
	ReasonIndexMemoryFull = "IndexMemoryFull"
	// ReasonDefragPending means that a member is about to be defragmented after a NOSPACE alarm.
	ReasonDefragPending = "Fragmented"
	// ReasonDefragmenting means that a member is being defragmented after a NOSPACE alarm.
	ReasonDefragmenting = "GivingBack"
)

// # Quorum recovery and restore
//
// These are reasons of the Ready, Reconciling and Stalled conditions of a MetaStoreCluster. They also have
// the reason [ReasonAwaitingRestore] while the cluster waits for a MetaStoreRestore to write the first
// member's volume or to delete the old data.
const (
	// ReasonPodsStopped means that all pods have stopped, so the quorum recovery or the restore can continue.
	ReasonPodsStopped = "PodsGone"
	// ReasonForcingNewCluster means that the operator is starting the member from which it forces a new
	// cluster.
	ReasonForcingNewCluster = "SettingsWritten"
	// ReasonSurvivorConfigStale means that the operator is restarting the surviving member, which started
	// with a stale configuration.
	ReasonSurvivorConfigStale = "NotForced"
	// ReasonSurvivorLost means that the surviving member has also lost its data, so the operator chooses
	// another one.
	ReasonSurvivorLost = "SurvivorLost"
	// ReasonRecoveryCanceled means that the operator is canceling a quorum recovery, because a restore
	// replaces the data.
	ReasonRecoveryCanceled = "RestoreBegun"
	// ReasonStoppingForRestore means that the operator is stopping all pods for a restore.
	ReasonStoppingForRestore = "RestoreStopping"
	// ReasonRestoredMemberServing means that the restored member is serving.
	ReasonRestoredMemberServing = "RestoredServes"
	// ReasonRevisionBehind means that the restored member's revision is not above the revision before the
	// restore. Restore again with a larger revision bump.
	ReasonRevisionBehind = "RevisionBehind"
	// ReasonBootstrapRestoreFailed means that the restore in spec.bootstrap failed. Delete it and create
	// another with the same name, or recreate the cluster.
	ReasonBootstrapRestoreFailed = "RestoreFailed"
	// ReasonRestoreAbandoned means that a volume is partially restored, because the restore was deleted while
	// the cluster did not exist. Create a restore with mode InPlace.
	ReasonRestoreAbandoned = "RestoreAbandoned"
	// ReasonClusterHasData means that existing volumes prevent the restore in spec.bootstrap. If their data
	// is not needed, delete the PVCs and recreate the restore. The message explains how to keep it.
	ReasonClusterHasData = "ClusterHasData"
)

// # Cluster deletion
//
// These are reasons of the Ready, Reconciling and Stalled conditions of a MetaStoreCluster.
const (
	// ReasonDeletionPolicy means that the operator is updating finalizers or owner references to match the
	// deletion policy.
	ReasonDeletionPolicy = "DeletionPolicy"
	// ReasonDeleting means that the cluster is being deleted.
	ReasonDeleting = "Deleting"
	// ReasonAwaitingFinalBackup means that the deletion is waiting for the final backup.
	ReasonAwaitingFinalBackup = "LastBackup"
	// ReasonFinalBackupFailed means that the final backup failed, misses writes or cannot be taken. Stop all
	// clients and delete that MetaStoreBackup to retry, or set spec.deletionPolicy to Retain or Delete.
	ReasonFinalBackupFailed = "LastBackupFailed"
	// ReasonAwaitingKeyspaceBackups means that the deletion is waiting for the final backups of keyspaces.
	// Delete those keyspaces, or remove spec.keyspaces to skip their backups.
	ReasonAwaitingKeyspaceBackups = "AwaitingKeyspaceBackups"
	// ReasonNamespaceDeleted means that a final backup cannot be taken, because the namespace is being
	// deleted. If you need the data, set the reclaim policy of the PersistentVolumes to Retain. Then set
	// spec.deletionPolicy to Delete and remove spec.keyspaces.
	ReasonNamespaceDeleted = "NamespaceDeleted"
)
