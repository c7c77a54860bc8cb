package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The types of a MetaStoreCluster's conditions.
const (
	// ConditionReady is True when the cluster serves and is as the spec says.
	ConditionReady = "Ready"
	// ConditionReconciling is True while the operator changes something; absent
	// otherwise, and while the cluster is stalled.
	ConditionReconciling = "Reconciling"
	// ConditionStalled is True while the operator waits for a person, absent otherwise.
	ConditionStalled = "Stalled"
	// ConditionAvailable is True when a quorum serves, Unknown when the operator cannot tell.
	ConditionAvailable = "Available"
	// ConditionAllMembersReady is True when every member that the spec asks for is a ready voter.
	ConditionAllMembersReady = "AllMembersReady"
	// ConditionUpToDate is True when every pod runs the newest revision of its template.
	ConditionUpToDate = "UpToDate"
	// ConditionMembersSpread is False while one node runs a majority of the members, so that its
	// failure loses quorum. It does not affect Ready, and is absent for a single member.
	ConditionMembersSpread = "MembersSpread"
	// ConditionUpgradeFinished is True when the cluster uses the newest feature level that its
	// members support, and False while an upgrade can be rolled back. It does not affect Ready.
	ConditionUpgradeFinished = "UpgradeFinished"
	// ConditionTLSReady is True when members have the TLS modes of spec.tls and valid
	// certificates; absent without TLS.
	ConditionTLSReady = "TLSReady"
	// ConditionStorageHealthy is False while an alarm is active or a volume is full.
	ConditionStorageHealthy = "StorageHealthy"
	// ConditionNetworkPolicyReady is True when the NetworkPolicy that spec.networkPolicy asks
	// for exists, absent where nobody asks for one. It does not say that the network enforces
	// the policy.
	ConditionNetworkPolicyReady = "NetworkPolicyReady"
	// ConditionKeyspacesReady is True when the names of keyspaces lead to the ready members, and
	// members know these names. It is absent without spec.keyspaces.
	ConditionKeyspacesReady = "KeyspacesReady"
	// ConditionAuthReady is True when members check users as spec.auth asks for and
	// root has the Secret's password; absent where nobody asks for users.
	ConditionAuthReady = "AuthReady"
	// ConditionBackupCurrent is True when the newest complete backup is as new as
	// every MetaStoreBackupSchedule promises; absent where none does.
	ConditionBackupCurrent = "BackupCurrent"
	// ConditionConfigValid is False when the spec asks for something impossible, such as
	// more cache than memory.
	ConditionConfigValid = "ConfigValid"
)

// OperationType is the kind of an operation.
type OperationType string

const (
	OperationBootstrap   OperationType = "Bootstrap"
	OperationScaleOut    OperationType = "ScaleOut"
	OperationScaleIn     OperationType = "ScaleIn"
	OperationReplace     OperationType = "Replace"
	OperationRoll        OperationType = "Roll"
	OperationUpgrade     OperationType = "Upgrade"
	OperationGrowStorage OperationType = "GrowStorage"
	OperationDelete      OperationType = "Delete"
	OperationRecover     OperationType = "RecoverQuorum"
	OperationHibernate   OperationType = "Hibernate"
	OperationFreeSpace   OperationType = "FreeSpace"
	OperationRestore     OperationType = "Restore"
)

// Health is what the operator knows of a member.
//
// +kubebuilder:validation:Enum=True;False;Unknown
type Health string

const (
	HealthTrue    Health = "True"
	HealthFalse   Health = "False"
	HealthUnknown Health = "Unknown"
)

// MemberRole is a member's role in the Raft group.
//
// +kubebuilder:validation:Enum=Leader;Follower;Learner;Unknown
type MemberRole string

const (
	RoleLeader   MemberRole = "Leader"
	RoleFollower MemberRole = "Follower"
	RoleLearner  MemberRole = "Learner"
	RoleUnknown  MemberRole = "Unknown"
)

// MetaStoreClusterStatus is what the operator last saw of the cluster, and what it
// is doing.
type MetaStoreClusterStatus struct {
	// ObservedGeneration is the last generation of the spec that the operator has acted
	// on.
	//
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// Replicas is the number of member pods that exist.
	//
	// +optional
	Replicas int32 `json:"replicas"`

	// ReadyReplicas is the number of member pods that are ready.
	//
	// +optional
	ReadyReplicas int32 `json:"readyReplicas"`

	// Selector is the label selector of the member pods, which autoscalers need.
	//
	// +optional
	Selector string `json:"selector,omitempty"`

	// ClusterID is the ID of the Raft cluster, in hexadecimal. Only a restore in place
	// changes it.
	//
	// +optional
	ClusterID string `json:"clusterID,omitempty"`

	// Revision is the newest revision of the keys that a member has reported.
	//
	// +optional
	Revision int64 `json:"revision,omitempty"`

	// Leader is the pod of the leading member.
	//
	// +optional
	Leader string `json:"leader,omitempty"`

	// Version is the oldest server version that a member runs.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=128
	Version string `json:"version,omitempty"`

	// FeatureLevel is the feature level that the cluster uses. Versions that do not support it
	// cannot run its members. The condition UpgradeFinished says whether a higher one is available.
	//
	// +optional
	FeatureLevel int32 `json:"featureLevel,omitempty"`

	// Image is the server image of new pods.
	//
	// +optional
	Image string `json:"image,omitempty"`

	// DefaultImage is what members run while the spec names neither version nor image.
	// At first it is the operator's default when the cluster began; later, the image of
	// the last spec.version that all members ran.
	//
	// +optional
	DefaultImage string `json:"defaultImage,omitempty"`

	// Architectures are the architectures of nodes that may run new pods, unless spec.podTemplate
	// names some; absent if all may.
	//
	// +optional
	// +listType=atomic
	Architectures []string `json:"architectures,omitempty"`

	// Members has an entry for each member and each pod.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	Members []MemberStatus `json:"members,omitempty"`

	// Operation is what the operator is doing; absent when nothing is left to do.
	//
	// +optional
	Operation *OperationStatus `json:"operation,omitempty"`

	// EffectiveTuning are the memory settings that follow from the spec and the
	// container's limits.
	//
	// +optional
	EffectiveTuning *EffectiveTuning `json:"effectiveTuning,omitempty"`

	// Alarms that the cluster has raised.
	//
	// +optional
	// +listType=atomic
	Alarms []AlarmStatus `json:"alarms,omitempty"`

	// LostQuorum says what is left of the members while no quorum serves; absent otherwise.
	//
	// +optional
	LostQuorum *LostQuorumStatus `json:"lostQuorum,omitempty"`

	// Recovery describes the last recovery from a lost quorum.
	//
	// +optional
	Recovery *RecoveryStatus `json:"recovery,omitempty"`

	// TLS has the modes and certificates in use; absent without TLS.
	//
	// +optional
	TLS *TLSStatus `json:"tls,omitempty"`

	// LastBackup is the newest complete backup. It stays here when the MetaStoreBackup
	// is deleted.
	//
	// +optional
	LastBackup *LastBackupStatus `json:"lastBackup,omitempty"`

	// Auth says whether members check users; absent if they neither do nor should.
	//
	// +optional
	Auth *AuthStatus `json:"auth,omitempty"`

	// Groups says how the load is spread over Raft groups; absent unless spec.keyspaces.maxGroups is 2 or
	// more.
	//
	// +optional
	Groups *GroupsStatus `json:"groups,omitempty"`

	// Conditions of the cluster. Ready is True when it serves and is as the spec says;
	// else its message says why not. Stalled is True while the operator waits for a
	// person, and its message says for what.
	//
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// GroupsStatus is what the operator knows and does about the Raft groups of a cluster.
type GroupsStatus struct {
	// Count is how many groups there are; 0 while that is not known.
	//
	// +optional
	Count int32 `json:"count,omitempty"`
	// Reason says in one word whether the groups share the load, or why the operator waits.
	//
	// +optional
	Reason string `json:"reason,omitempty"`
	// Message says the same in one sentence.
	//
	// +optional
	Message string `json:"message,omitempty"`
	// LastChange is the last group that the operator added, or the last keyspace that it moved.
	//
	// +optional
	LastChange string `json:"lastChange,omitempty"`
	// LastChangeTime is when it did so.
	//
	// +optional
	LastChangeTime *metav1.Time `json:"lastChangeTime,omitempty"`
}

// LastBackupStatus describes a complete backup.
type LastBackupStatus struct {
	// Name of the MetaStoreBackup.
	Name string `json:"name"`
	// CompletedAt is when it became complete.
	CompletedAt metav1.Time `json:"completedAt"`
	// Location is where it is stored.
	//
	// +optional
	Location string `json:"location,omitempty"`
	// Revision is the newest revision in it.
	Revision int64 `json:"revision"`
	// StoredBytes is its size as it is stored.
	//
	// +optional
	StoredBytes int64 `json:"storedBytes,omitempty"`
}

// MemberStatus is one member as the operator saw it.
type MemberStatus struct {
	// Name of the member, which is the name of its pod.
	Name string `json:"name"`
	// ID of the member in the Raft cluster, in hexadecimal.
	//
	// +optional
	ID string `json:"id,omitempty"`
	// +optional
	Role MemberRole `json:"role,omitempty"`
	// Pod is the pod that runs the member now; empty while there is none.
	//
	// +optional
	Pod string `json:"pod,omitempty"`
	// Node is the node of that pod.
	//
	// +optional
	Node string `json:"node,omitempty"`
	// Ready says whether that pod is ready.
	//
	// +optional
	Ready bool `json:"ready"`
	// Version of the server that the member runs.
	//
	// +optional
	Version string `json:"version,omitempty"`
	// Revision of the pod's template, as in the pod's label controller-revision-hash.
	//
	// +optional
	Revision string `json:"revision,omitempty"`
	// AppliedIndex is the last Raft entry that the member has applied.
	//
	// +optional
	AppliedIndex int64 `json:"appliedIndex,omitempty"`
	// Lag is how many entries the member is behind the highest index that any member has
	// reported.
	//
	// +optional
	Lag int64 `json:"lag,omitempty"`
	// DBSizeBytes is the size of the member's data.
	//
	// +optional
	DBSizeBytes int64 `json:"dbSizeBytes,omitempty"`
	// Health is True if the member answers and its pod is ready, and Unknown if the
	// operator cannot ask the member.
	//
	// +optional
	Health Health `json:"health,omitempty"`
}

// OperationStatus is what the operator is doing.
type OperationStatus struct {
	// Type is the kind of the operation, such as Roll for restarting members or ScaleOut
	// for adding them.
	Type OperationType `json:"type"`
	// Member is the pod that the present step is about.
	//
	// +optional
	Member string `json:"member,omitempty"`
	// Step is the present step, in one word.
	//
	// +optional
	Step string `json:"step,omitempty"`
	// Reason says in one sentence why the step is taken, or what the operator waits for.
	//
	// +optional
	Reason string `json:"reason,omitempty"`
	// StartedAt is when the step or the wait began.
	//
	// +optional
	StartedAt *metav1.Time `json:"startedAt,omitempty"`
	// Deadline of a wait. After it the condition Stalled becomes True.
	//
	// +optional
	Deadline *metav1.Time `json:"deadline,omitempty"`
}

// EffectiveTuning are the settings in use. Sizes are in bytes; 0 and "" stand for
// the server's own default.
type EffectiveTuning struct {
	// GoMemLimitBytes is the soft limit of the Go heap, as in GOMEMLIMIT.
	//
	// +optional
	GoMemLimitBytes int64 `json:"goMemLimitBytes,omitempty"`
	// QuotaBackendBytes is the size of the data at which puts are refused.
	//
	// +optional
	QuotaBackendBytes int64 `json:"quotaBackendBytes,omitempty"`
	// RocksDB has the settings in use, as in spec.rocksdb; absent with engine Memory.
	//
	// +optional
	RocksDB *EffectiveRocksDB `json:"rocksdb,omitempty"`
	// ConfirmedBy is how many members report that they run with these settings.
	//
	// +optional
	ConfirmedBy int32 `json:"confirmedBy,omitempty"`
}

// EffectiveRocksDB are RocksDB's settings in use. Every field is set.
type EffectiveRocksDB struct {
	BlockCacheBytes                int64              `json:"blockCacheBytes"`
	WriteBufferBytes               int64              `json:"writeBufferBytes"`
	MaxWriteBufferNumber           int32              `json:"maxWriteBufferNumber"`
	MaxBackgroundJobs              int32              `json:"maxBackgroundJobs"`
	BloomBitsPerKey                int32              `json:"bloomBitsPerKey"`
	Compression                    RocksDBCompression `json:"compression"`
	MaxOpenFiles                   int32              `json:"maxOpenFiles"`
	Level0FileNumCompactionTrigger int32              `json:"level0FileNumCompactionTrigger"`
	Level0SlowdownWritesTrigger    int32              `json:"level0SlowdownWritesTrigger"`
	Level0StopWritesTrigger        int32              `json:"level0StopWritesTrigger"`
	BytesPerSync                   int64              `json:"bytesPerSync"`
}
