// Package cluster is the planner for MetaStoreClusters: it decides what the operator does next. It defines
// the order of priorities, the conditions under which a member may be stopped or removed without losing
// quorum, and the deadline of each wait.
//
// Next is a pure function from the observed state (State) to a Decision, which is either exactly one step or
// a wait with a deadline, each with a reason. The planner keeps no state between calls, so the operator can
// be restarted between any two steps. The controller builds the State, executes the step, and updates the
// status.
package cluster

import (
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// MemberID is the ID of a cluster member. The ID of a real member is never 0.
type MemberID uint64

// State is a snapshot of all the desired and observed state that a decision may depend on.
type State struct {
	// Now is the time of the observation. The planner reads no other clock.
	Now    time.Time
	Spec   Spec
	TLS    TLSState
	Auth   AuthState
	Limits Limits
	// CtlCommand is the command line that runs `metastore ctl` in a member, for advice in messages.
	CtlCommand string
	// IsReadOnly is true if the default keyspace is a replica, is about to become one, or is fenced. Its users
	// cannot be changed then, and a compaction would be forwarded to the source.
	IsReadOnly bool
	// SpecError explains why the spec is invalid, or is empty if it is valid. While it is set, the members'
	// configuration and the pod template are not changed.
	SpecError string
	// ServerConfigError explains why spec.server.config is rejected, or is empty. It blocks nothing, because the
	// members keep their previous settings.
	ServerConfigError string
	// Deleting is true if the MetaStoreCluster is being deleted.
	Deleting bool
	// NamespaceDeleting is true if the cluster's namespace is terminating, so that no objects can be created
	// in it. The controller looks it up only when it affects a decision about a backup or a volume.
	NamespaceDeleting bool
	// ObjectNamesToApply names the owned objects that are missing or out of date, in the order to apply them.
	// It does not include the StatefulSet and the members' ConfigMap.
	ObjectNamesToApply []string
	// NameConflictMessage describes the objects that the cluster needs but cannot create, because their names
	// are taken by objects that the operator does not own. It is empty if there is no conflict.
	NameConflictMessage string
	// PreviousClusterObjectName is the "Kind/name" of an object that is left over from a deleted cluster with
	// the same name and awaits garbage collection. It is empty if there is none.
	PreviousClusterObjectName string
	// ObjectConflictMessages has one message for each owned Kubernetes object on which another controller or
	// user keeps undoing the operator's updates. The operator temporarily stops updating these objects.
	ObjectConflictMessages []string
	// ConfigMapDiffers is true if the members' ConfigMap does not match the configuration that MemberConfigs
	// computes.
	ConfigMapDiffers bool
	// StatefulSet is nil if the StatefulSet does not exist.
	StatefulSet *StatefulSet
	// PodsByOrdinal and VolumesByOrdinal hold the observed pods and PVCs, by StatefulSet ordinal. They
	// include ordinals beyond StatefulSet.Replicas.
	PodsByOrdinal    map[int]Pod
	VolumesByOrdinal map[int]Volume
	// Bootstrapped is true if the cluster is known to have served requests at some point. Once true, it stays
	// true as long as any of the cluster's volumes exists.
	Bootstrapped bool
	// MembershipKnown is true if the member list was obtained with a linearizable read, which requires
	// quorum. Otherwise Members is empty.
	MembershipKnown bool
	Members         []Member
	// ClusterID is the ID of the cluster that Members belongs to. StatusClusterID is the ID recorded in the
	// status, or 0 if there is none.
	ClusterID, StatusClusterID uint64
	// ClusterIDMismatchDetected is true if the operator's requests reached members of another cluster, for
	// example through a reused pod IP address. See DiscardResponsesFromOtherClusters.
	ClusterIDMismatchDetected bool
	// Alarms lists the cluster's active alarms. It is valid only if MembershipKnown is true.
	Alarms []Alarm
	// SurvivorsByOrdinal holds the Raft state of each member that responds and whose identity matches the one
	// recorded on its PVC. It is used only while there is no quorum, to choose a member to recover from.
	SurvivorsByOrdinal map[int]SurvivorRaftState
	// QuorumRecoveryApproved is true if the user has approved forcing a new cluster from a surviving member.
	QuorumRecoveryApproved bool
	// NextRecoveryApprovalValue is the value that the user has to put in the recover-quorum annotation to
	// approve a quorum recovery.
	NextRecoveryApprovalValue string
	// QuorumRecoveryApprovalUsed is true if the current value of the recover-quorum annotation was already
	// used to approve an earlier recovery. Each value is valid only once.
	QuorumRecoveryApprovalUsed bool
	// ActiveRecovery is the quorum recovery in progress, or nil if there is none.
	ActiveRecovery *QuorumRecovery
	// ActiveRestore is the restore from a backup that is in progress, or nil if there is none.
	ActiveRestore *ActiveRestore
	// BootstrapRestoreError is the failure message of the restore in spec.bootstrap, or empty if it has not
	// failed.
	BootstrapRestoreError string
	// HasPreviousClusterData is true if the cluster should bootstrap from a restore, but its volumes hold the
	// data of a previous cluster with the same name.
	HasPreviousClusterData bool
	// DataComesFromRestore is true if the cluster was restored from a backup. A restore assigns a new
	// --initial-cluster-token, so a PVC that is annotated with a different token holds pre-restore data.
	DataComesFromRestore bool
	// StorageClassError is a message, with advice, that the storage class in the spec does not exist. It is
	// empty if the class exists. The controller checks this only when some volume has a different class.
	StorageClassError string
	// ShrinkError explains why the data does not fit on volumes of the size in the spec. It is empty if the data
	// fits, or if the spec does not allow shrinking.
	ShrinkError string
	// Refusals lists the steps that the API server has refused in this reconcile, in order.
	Refusals []Refusal
	// HighestRevision is the highest key-value revision that a responding member has reported.
	HighestRevision int64
	// RecoveryIDInConfigMap is the quorum recovery ID in the members' ConfigMap, which tells a member to
	// force a new cluster. It is empty if the ConfigMap has none.
	RecoveryIDInConfigMap string
	// HasFinalizer is true if the MetaStoreCluster has the operator's finalizer.
	HasFinalizer bool
	// FinalBackup must complete before the cluster is deleted, and PreUpdateBackup before the members get a
	// new image. Each is nil if no such backup is required.
	FinalBackup, PreUpdateBackup *RequiredBackup
	// KeyspaceBackups lists the keyspaces that require a final backup before the cluster can be deleted.
	KeyspaceBackups KeyspaceBackups
	// Quota describes what fills the quota. It is empty unless a member is near its quota.
	Quota QuotaUsage
	// CurrentOperation is the operation that the previous reconcile wrote to the status. Timeouts are
	// measured from its start time, so they restart if the status is lost.
	CurrentOperation OperationStatus
}

// Spec is the part of the cluster's spec that the planner needs.
type Spec struct {
	// Replicas is the desired number of voters, at least 1.
	Replicas int
	// VolumeSizeBytes is the desired size of each data volume, or 0 if there are no volumes.
	VolumeSizeBytes int64
	// MaxAutoGrowBytes is the maximum size for automatic volume expansion, or 0 if that is disabled.
	MaxAutoGrowBytes int64
	// QuotaScalesWithVolume is true if the spec sets no quota, so that the quota grows with the volume.
	QuotaScalesWithVolume bool
	Repair                RepairPolicy
	// Paused is true if the operator must make no changes. Hibernated is true if all pods should be stopped
	// and the volumes retained.
	Paused, Hibernated bool
	// UsesOnDeleteStrategy is true if the user, not the operator, restarts working members to apply a change.
	UsesOnDeleteStrategy bool
	// MinReadyDuration is how long a restarted member must have been ready before the next one is restarted.
	MinReadyDuration time.Duration
	// DeleteVolumesWithCluster is true if the volumes are deleted with the cluster.
	DeleteVolumesWithCluster bool
	// BootstrapRestoreName is the name of the restore that initializes the new cluster, or empty.
	BootstrapRestoreName string
	// BackupThenDelete is true if the volumes are deleted with the cluster after a final backup.
	BackupThenDelete bool
}

// RepairPolicy controls when the operator may discard a member's data to repair the cluster without asking
// the user.
type RepairPolicy struct {
	// ManualOnly disables automatic repair, so that the operator never discards a member's data by itself.
	ManualOnly bool
	// GracePeriod overrides Limits.RepairGracePeriod and Limits.NodeOrQuorumLossGracePeriod if it is not 0.
	GracePeriod time.Duration
	// ReplaceOnLostNode allows replacing a member whose node is unreachable.
	ReplaceOnLostNode bool
	// AutoRecoverQuorum allows a recovery without the user's approval once quorum is permanently lost.
	AutoRecoverQuorum bool
}

// Limits holds the planner's timeouts and thresholds.
type Limits struct {
	// MemberStartTimeout is how long a new pod may take until its member serves.
	MemberStartTimeout time.Duration
	// UnresponsivePodGracePeriod is how long a running pod must have been unready, with its member not
	// responding, before it is considered broken.
	UnresponsivePodGracePeriod time.Duration
	// LearnerJoinTimeout is how long a learner may take to become ready for promotion.
	LearnerJoinTimeout time.Duration
	// RepairGracePeriod is how long a member must have been failing before its data is discarded.
	RepairGracePeriod time.Duration
	// NodeOrQuorumLossGracePeriod is how long a node must have been unreachable, or quorum lost, before data
	// is discarded to repair the cluster. It is used instead of RepairGracePeriod in these cases.
	NodeOrQuorumLossGracePeriod time.Duration
	// ConfigMapSyncDelay is how long a new pod may see a stale version of the members' ConfigMap.
	ConfigMapSyncDelay time.Duration
	// MissingPVCGracePeriod is how long a new pod may be observed without its PVC before the PVC is
	// considered deleted. Pods and PVCs come from different informer caches, and the PVC cache may lag.
	MissingPVCGracePeriod time.Duration
	// MinRepairInterval is the minimum age of a volume before it is discarded, so that a member that keeps
	// failing is not replaced in a tight loop.
	MinRepairInterval time.Duration
	// ObjectCreateDeleteTimeout is how long Kubernetes controllers may take to create or delete an object.
	ObjectCreateDeleteTimeout time.Duration
	// OnlineExpansionTimeout is how long a file system may take to be resized while its pod runs. The kubelet
	// may need two minutes to notice that the volume was expanded.
	OnlineExpansionTimeout time.Duration
	// OfflineExpansionTimeout is how long a member may be stopped for offline volume expansion. Kubernetes
	// may need five minutes to retry the expansion with the CSI driver, plus the time to detach the volume.
	OfflineExpansionTimeout time.Duration
	// PeerURLChangeInterval is the delay between changing the peer URLs of two members. It is long enough for
	// the first member to notice that it has lost its leader, if its new URL does not work.
	PeerURLChangeInterval time.Duration
	// DefragmentInterval is the minimum time between two defragmentations of a member.
	DefragmentInterval time.Duration
	// DefragmentTimeout is how long a pending defragmentation is retried, including operator downtime, before
	// the next member is tried. It keeps a member that cannot be defragmented from blocking the others.
	DefragmentTimeout time.Duration
	// RestoreTimeout is how long a restore may work on the first member's volume before the cluster is
	// reported as stalled.
	RestoreTimeout time.Duration
	// BackupTimeout is how long a backup may take before the cluster is reported as stalled. The backup
	// itself is only stopped by its own deadline.
	BackupTimeout time.Duration
	// MaxLagEntries is the maximum number of log entries that a member may be behind and still be considered
	// caught up.
	MaxLagEntries uint64
}

// DefaultLimits returns the limits used in production.
func DefaultLimits() Limits {
	return Limits{
		MemberStartTimeout:          5 * time.Minute,
		UnresponsivePodGracePeriod:  10 * time.Second,
		LearnerJoinTimeout:          30 * time.Minute,
		RepairGracePeriod:           30 * time.Second,
		NodeOrQuorumLossGracePeriod: 5 * time.Minute,
		ConfigMapSyncDelay:          30 * time.Second,
		MissingPVCGracePeriod:       30 * time.Second,
		MinRepairInterval:           2 * time.Minute,
		ObjectCreateDeleteTimeout:   2 * time.Minute,
		OnlineExpansionTimeout:      5 * time.Minute,
		OfflineExpansionTimeout:     15 * time.Minute,
		PeerURLChangeInterval:       3 * time.Second,
		RestoreTimeout:              time.Hour,
		MaxLagEntries:               1000,
		DefragmentInterval:          10 * time.Second,
		DefragmentTimeout:           2 * time.Minute,
		BackupTimeout:               time.Hour,
	}
}

// StatefulSet is the observed state of the members' StatefulSet.
type StatefulSet struct {
	Replicas int
	// DiffersFromSpec is true if the StatefulSet does not match the spec, ignoring its replicas and its
	// volume claim template.
	DiffersFromSpec bool
	// ClaimTemplateDiffers is true if the volume claim template has the wrong size, storage class or metadata.
	ClaimTemplateDiffers bool
	// GenerationObserved is true if the StatefulSet controller has observed the latest generation, so that
	// UpdateRevision is current.
	GenerationObserved bool
	// PodCreateError explains why the API server refuses to create one of the StatefulSet's pods, and how to
	// fix that. It is empty if no pod is rejected.
	PodCreateError string
	// UpdateRevision is the controller revision of the current pod template.
	UpdateRevision string
	Terminating    bool
	// TLSModes holds the TLS modes of the client port and the peer port in the pod template.
	TLSModes v1alpha1.TLSModes
}

// Pod is the observed state of a member's pod.
type Pod struct {
	ControllerRevision string
	CreatedAt          time.Time
	Ready              bool
	// ReadyChangedAt is when the pod's Ready condition last changed.
	ReadyChangedAt time.Time
	// WasReady is true if the pod has ever been ready.
	WasReady bool
	// Running is true if the server container is running.
	Running bool
	// PassedStartupProbe is true once the server responds to probes. It may still hold gRPC connections.
	PassedStartupProbe bool
	// StartedAt is when the server container started, or zero if it is not running.
	StartedAt time.Time
	// ExitCode is the server's last exit code if it is not running, and 0 otherwise.
	ExitCode int
	// WaitingReason is the kubelet's or scheduler's reason why the server is not running, or empty if it is
	// running.
	WaitingReason string
	// Unschedulable is true if the scheduler found no node for the pod.
	Unschedulable bool
	// ViolatesTopologySpread is true if a topology spread constraint is one reason why the pod is
	// unschedulable.
	ViolatesTopologySpread bool
	Terminating            bool
	TerminatingSince       time.Time
	// EvictionAdmitted is true if the API server has admitted an eviction of the pod, which may not be
	// terminating yet.
	EvictionAdmitted bool
	// NodeDeleted is true if the pod's Node object no longer exists. NodeUnreachable is true if it exists but
	// the node has been unreachable for a while.
	NodeDeleted, NodeUnreachable bool
	// StartError explains why the kubelet cannot run a container without manual intervention, and how to fix
	// that. It is empty if all containers can run or the cause is unknown.
	StartError string
	// TLSModes holds the TLS modes that the server was started with.
	TLSModes v1alpha1.TLSModes
	// HasExpansionFinalizer is true if the pod has the finalizer that keeps it from being recreated during
	// offline volume expansion.
	HasExpansionFinalizer bool
	// PendingRestartReason says why the pod needs a restart even though it matches the current pod template.
	// It is empty if no such restart is needed.
	PendingRestartReason RestartReason
}

// RestartReason is the purpose of a pod restart, phrased for use in messages.
type RestartReason string

const (
	// RestartForQuota means that the member is running out of quota, and must restart to pick up the larger
	// quota that is now configured.
	RestartForQuota RestartReason = "to pick up a larger quota"
	// RestartForFileSystemResize means that the volume was expanded, but its file system is resized only when
	// a new pod mounts it.
	RestartForFileSystemResize RestartReason = "to resize its file system"
	// RestartForOfflineExpansion means that the volume cannot be expanded while a pod uses it.
	RestartForOfflineExpansion RestartReason = "for offline volume expansion"
)

// Volume is the observed state of one ordinal's PVC and its PersistentVolume.
type Volume struct {
	CreatedAt time.Time
	// RequestedBytes is the size that the PVC requests.
	RequestedBytes int64
	// CapacityBytes is the volume's actual size, which lags RequestedBytes during an expansion.
	CapacityBytes int64
	// ExpansionStuck is true if the volume is not being expanded although its PVC requests more.
	ExpansionStuck bool
	// Unbound is true if the PVC was never bound to a volume. If it never will be, StorageClassError explains
	// why and how to fix it.
	Unbound           bool
	StorageClassError string
	// StorageClassDiffers is true if the PVC's storage class differs from the spec.
	StorageClassDiffers bool
	// TooLarge is true if the PVC requests more than the spec, and may be replaced with a smaller one.
	TooLarge bool
	// Expandable is true if the storage class allows volume expansion.
	Expandable  bool
	Terminating bool
	// PersistentVolumeLost is true if the PVC's PersistentVolume no longer exists.
	PersistentVolumeLost bool
	// NodeDeleted is true if the volume is bound to nodes that no longer exist.
	NodeDeleted bool
	// MissingOperatorMetadata is true if the PVC lacks the operator's labels or the annotations that stop
	// Argo CD from pruning it.
	MissingOperatorMetadata bool
	// InheritedMetadataDiffers is true if the PVC's labels or annotations do not match spec.inheritedMetadata.
	InheritedMetadataDiffers bool
	// OwnedByCluster is true if the cluster is an owner of the PVC, which is then garbage collected with it.
	OwnedByCluster bool
	// HasFinalizer is true if the PVC has the operator's finalizer, which keeps it until a final backup is
	// taken.
	HasFinalizer bool
	// MemberID is the member ID that the operator recorded in an annotation on the PVC, or 0 if there is none
	// yet.
	MemberID MemberID
	// ClusterID is the cluster ID recorded on the PVC, or 0 if none is recorded.
	ClusterID uint64
	// UsesPeerTLS is true if the PVC records that the member's peer URL uses https.
	UsesPeerTLS bool
	// ClusterTokenDiffers is true if the cluster token (etcd's --initial-cluster-token) recorded on the PVC
	// is not the cluster's current token, as is the case after a restore.
	ClusterTokenDiffers bool
	// RestoreHistoryIncomplete is true if other PVCs list a completed restore or quorum recovery in their
	// annotations and this PVC does not. The operator uses these lists to avoid running a restore or recovery
	// twice.
	RestoreHistoryIncomplete bool
}

// Member combines an entry of the member list with the status that the member itself reports.
type Member struct {
	ID MemberID
	// Ordinal is the StatefulSet ordinal of the member's pod. It comes from the PVC that is annotated with
	// the member's ID, or else from the pod name in the peer URL. It is -1 for a member that the operator
	// does not manage.
	Ordinal int
	// PeerURLMismatch is true if the member's peer URL does not point to its pod.
	PeerURLMismatch bool
	IsLearner       bool
	// HasStarted is true if the member has served at least once.
	HasStarted bool
	// Responsive is true if the member responded to the operator's status request in this reconcile, and
	// reported the expected member ID.
	Responsive bool
	IsLeader   bool
	// HasNoLeader is true if the member responded and has no leader.
	HasNoLeader bool
	// UsesPeerTLS is true if the member's peer URL uses https.
	UsesPeerTLS bool
	// LagEntries is the number of log entries that the member is behind the highest known commit index.
	LagEntries uint64
	// DBSizeBytes is the database size, DBSizeInUseBytes is the part of it in use, and QuotaBytes is the
	// member's quota (0 for unlimited).
	DBSizeBytes, DBSizeInUseBytes, QuotaBytes int64
	// HistoryCompacted is true if the member's revision history is already compacted up to the current
	// revision.
	HistoryCompacted bool
	IndexMemory      IndexMemory
}

// OperationStatus is the operation in progress, as the previous reconcile wrote it to the cluster's status.
type OperationStatus struct {
	Type          v1alpha1.OperationType
	MemberOrdinal int
	Reason        string
	StartedAt     time.Time
}
