package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// KindMetaStoreCluster is the kind of a MetaStoreCluster.
const KindMetaStoreCluster = "MetaStoreCluster"

// MetaStoreCluster is a replicated metadata store that serves the etcd v3 API.
//
// Its StatefulSet and client Service have the same name as the cluster. The headless Service is named
// `<name>-peers`.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:shortName=msc,categories=all
// +kubebuilder:subresource:status
// +kubebuilder:subresource:scale:specpath=.spec.replicas,statuspath=.status.replicas,selectorpath=.status.selector
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`
// +kubebuilder:printcolumn:name="Version",type=string,JSONPath=`.status.version`
// +kubebuilder:printcolumn:name="Members",type=integer,JSONPath=`.status.readyReplicas`,description="Members that are ready"
// +kubebuilder:printcolumn:name="Leader",type=string,JSONPath=`.status.leader`
// +kubebuilder:printcolumn:name="Operation",type=string,JSONPath=`.status.operation.type`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].message`,description="The current state, and the next step"
// +kubebuilder:validation:XValidation:rule="self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name) <= 50 && !self.metadata.name.endsWith('-peers')",messageExpression="'metadata.name is %s; must be at most 50 lower-case letters, digits and dashes, start with a letter, and not end in -peers: Services and pods are named after it'.format([self.metadata.name])"
// +kubebuilder:validation:XValidation:rule="oldSelf.hasValue() || !self.metadata.name.endsWith('-keyspaces')",optionalOldSelf=true,messageExpression="'metadata.name is %s; must not end in -keyspaces: that suffix is reserved for the keyspace Services of other clusters'.format([self.metadata.name])"
// +kubebuilder:validation:XValidation:rule="!has(self.spec.version) || has(oldSelf.spec.version) && self.spec.version == oldSelf.spec.version || !has(self.status) || !has(self.status.version) || !self.status.version.matches('^[0-9]+[.][0-9]+[.]') || [(self.spec.version.startsWith('v') ? self.spec.version.substring(1) : self.spec.version).split('.')].all(to, [self.status.version.split('.')].all(is, int(to[0]) == int(is[0]) && int(to[1]) >= int(is[1]) - 1 && int(to[1]) <= int(is[1]) + 1))",messageExpression="'version is %s, and the members run %s; must be within one minor version of that: change one minor version at a time'.format([self.spec.version, self.status.version])",fieldPath=".spec.version"
type MetaStoreCluster struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec MetaStoreClusterSpec `json:"spec"`
	// Status is the observed state. observedGeneration is -1 until the first reconcile, so that tools do not
	// consider a new object ready.
	//
	// +optional
	// +kubebuilder:default:={"observedGeneration":-1}
	Status MetaStoreClusterStatus `json:"status,omitempty"`
}

// MetaStoreClusterList is a list of MetaStoreClusters.
//
// +kubebuilder:object:root=true
type MetaStoreClusterList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []MetaStoreCluster `json:"items"`
}

// Engine is the storage engine of the members.
//
// +kubebuilder:validation:Enum=Memory;RocksDB
type Engine string

const (
	// EngineMemory keeps the state in memory, made durable by the WAL and snapshots on the volume.
	EngineMemory Engine = "Memory"
	// EngineRocksDB keeps the state in RocksDB on the volume.
	EngineRocksDB Engine = "RocksDB"
)

// MetaStoreClusterSpec is the desired state. The operator never modifies it.
//
// +kubebuilder:validation:XValidation:rule="!has(self.rocksdb) || self.engine == 'RocksDB'",messageExpression="'engine is %s but rocksdb is set; rocksdb is allowed only with engine RocksDB'.format([self.engine])",fieldPath=".rocksdb"
// +kubebuilder:validation:XValidation:rule="!has(self.image) || !has(self.version) || !self.image.matches('(:[^/]+|@[^/]+)$')",messageExpression="'image is %s and version is %s; version cannot be set if the image has a tag or digest'.format([self.image, self.version])",fieldPath=".version"
// +kubebuilder:validation:XValidation:rule="!has(self.server) || !has(self.server.quotaBackendBytes) || quantity(string(self.server.quotaBackendBytes)).compareTo(quantity(string(self.storage.size))) <= 0",messageExpression="'server.quotaBackendBytes is %s; must be at most storage.size, which is %s'.format([self.server.quotaBackendBytes, self.storage.size])",fieldPath=".server"
// +kubebuilder:validation:XValidation:rule="has(self.bootstrap) == has(oldSelf.bootstrap) && (!has(self.bootstrap) || self.bootstrap == oldSelf.bootstrap)",messageExpression="'bootstrap %s and cannot be changed; this cluster of %s members has already been created'.format([has(oldSelf.bootstrap) ? 'was set' : 'was not set', self.replicas])",fieldPath=".bootstrap"
// +kubebuilder:validation:XValidation:rule="!has(self.deletionPolicy) || self.deletionPolicy != 'BackupThenDelete' || has(self.deletionBackup)",messageExpression="'deletionPolicy is %s but deletionBackup is not set; set it to configure the final backup'.format([self.deletionPolicy])",fieldPath=".deletionPolicy"
// +kubebuilder:validation:XValidation:rule="!has(self.replicaOf) || !has(self.replicaOf.credentialsSecretRef) || has(self.auth)",messageExpression="'replicaOf.credentialsSecretRef is %s but auth is not set; a replica has the users of its source, so set auth to a Secret with that root password'.format([self.replicaOf.credentialsSecretRef.name])",fieldPath=".replicaOf"
type MetaStoreClusterSpec struct {
	// Replicas is the number of voting members: 1, 3, 5 or 7. An even number
	// tolerates no more failures than the odd one below it.
	//
	// +kubebuilder:validation:XValidation:rule="self in [1, 3, 5, 7]",messageExpression="'replicas is %s; must be 1, 3, 5 or 7'.format([self])"
	Replicas int32 `json:"replicas"`

	// Version is the server version, used as the image tag. It can change by one minor version at a time, and
	// be rolled back until the upgrade is finished. If unset, operator upgrades do not change it. Removing
	// the field during a rollout returns members to the previous version.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=128
	// +kubebuilder:validation:XValidation:rule="self.matches('^v?[0-9]+[.][0-9]+[.][0-9]+([-.][0-9A-Za-z.-]+)?$')",messageExpression="'version is %s; must be a version such as 1.2.3 or v1.2.3-rc.1'.format([self])"
	Version string `json:"version,omitempty"`

	// Image is the server image. Without a tag or digest, the tag comes from version, or else from the
	// members' current or initial image. If unset, status.defaultImage is used, but members are never
	// downgraded.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="self.matches('^[^ :@/]+(:[0-9]+/[^ :@]+|/[^ :@]+)?(:[0-9A-Za-z_][0-9A-Za-z_.-]*)?(@sha256:[0-9a-f]{64})?$')",messageExpression="'image is %s; must be an image reference such as registry.example/metastore:1.2.3'.format([self])"
	Image string `json:"image,omitempty"`

	// ImagePullPolicy of the server container. Defaults to Kubernetes' choice for the image tag.
	//
	// +optional
	// +kubebuilder:validation:Enum=Always;IfNotPresent;Never
	ImagePullPolicy corev1.PullPolicy `json:"imagePullPolicy,omitempty"`

	// Engine is the storage engine: RocksDB stores data on the volume, and Memory keeps it in memory with a
	// WAL and snapshots on the volume. Immutable.
	//
	// +kubebuilder:default=RocksDB
	// +optional
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",messageExpression="'engine is %s and cannot be changed to %s; create a new cluster and copy the data'.format([oldSelf, self])"
	Engine Engine `json:"engine,omitempty"`

	// Storage configures each member's volume. Both engines require one.
	Storage StorageSpec `json:"storage"`

	// Resources are the requests and limits of each member's container. RocksDB's memory and GOMEMLIMIT are
	// derived from the memory limit. A change causes a rolling restart.
	//
	// +optional
	Resources *MemberResources `json:"resources,omitempty"`

	// RocksDB tunes the RocksDB engine. If unset, the settings are derived from the container's limits. A
	// change causes a rolling restart.
	//
	// +optional
	RocksDB *RocksDBSpec `json:"rocksdb,omitempty"`

	// Server holds the settings common to both engines. A change causes a rolling restart.
	//
	// +optional
	Server *ServerSpec `json:"server,omitempty"`

	// Repair configures automatic repair after the loss of a member, a node or quorum.
	//
	// +optional
	Repair *RepairSpec `json:"repair,omitempty"`

	// TLS configures encryption of client and peer connections. If unset, nothing is encrypted.
	//
	// +optional
	TLS *TLSSpec `json:"tls,omitempty"`

	// NetworkPolicy creates a NetworkPolicy that allows only members to reach port 2380. Without it and
	// without tls.peer, any pod that can reach this port can act as a member, and read and modify all data.
	//
	// The network plugin must enforce NetworkPolicies. In a service mesh that tunnels connections, such as
	// Istio's ambient mode, the policy does not protect port 2380: set spec.tls.peer.mode to Required.
	// Policies are additive: without clientsFrom, this policy also opens all other ports that your own
	// policies restrict.
	//
	// +optional
	NetworkPolicy *NetworkPolicySpec `json:"networkPolicy,omitempty"`

	// Auth enables client authentication. If unset, every client has full access. It does not protect the
	// peer port; see tls.peer. If you remove it, the operator disables authentication, unless someone else
	// enabled it, and keeps users and roles. Without spec.tls.client, passwords are sent in plaintext.
	//
	// +optional
	Auth *AuthSpec `json:"auth,omitempty"`

	// Keyspaces allows this cluster to host MetaStoreKeyspaces. It requires version 0.2.0 or later. Setting
	// it for the first time causes a rolling restart; adding keyspaces does not.
	//
	// If you remove it, clients can no longer reach the keyspaces by their Service names. The data is kept,
	// and is reachable once you set it again.
	//
	// +optional
	Keyspaces *KeyspacesSpec `json:"keyspaces,omitempty"`

	// ReplicaOf makes the cluster a replica of etcd or of another cluster, to migrate without downtime or to
	// keep a standby. Until the promotion, the cluster has the source's users, and auth only tells the operator
	// their root password. Removing the field does not promote the replica. A promoted cluster that has it
	// without promote is Stalled until it is demoted.
	//
	// +optional
	ReplicaOf *ReplicaSpec `json:"replicaOf,omitempty"`

	// Update configures how changes are rolled out to members.
	//
	// +optional
	Update *UpdateSpec `json:"update,omitempty"`

	// Paused stops reconciliation. The status and keyspace DNS names are still updated.
	//
	// +optional
	Paused bool `json:"paused,omitempty"`

	// Hibernated stops all members and keeps their volumes. Set it to false to restart them.
	//
	// +optional
	Hibernated bool `json:"hibernated,omitempty"`

	// DeletionPolicy determines what happens to the volumes when the cluster is deleted. Retain (default)
	// keeps them for a new cluster with the same name. Delete deletes them. BackupThenDelete deletes them
	// after a final backup (see deletionBackup). If that backup fails, deletion is blocked until you change
	// the policy.
	//
	// +optional
	DeletionPolicy DeletionPolicy `json:"deletionPolicy,omitempty"`

	// Bootstrap initializes a new cluster from a backup. If unset, it starts empty. Immutable, and ignored
	// once the cluster has started.
	//
	// +optional
	Bootstrap *BootstrapSpec `json:"bootstrap,omitempty"`
	// DeletionBackup configures the final backup. Required with deletionPolicy BackupThenDelete.
	//
	// +optional
	DeletionBackup *BackupSettings `json:"deletionBackup,omitempty"`

	// RequiredSpread requires that no node (Nodes) or no zone (Zones) runs so many members that its failure
	// loses quorum: at most 1 of 3, 2 of 5, or 3 of 7. That takes three nodes or zones. A pod that does not
	// fit stays Pending. If unset, spreading is only preferred.
	//
	// It applies in addition to the rules in podTemplate, but replaces a DoNotSchedule constraint with the
	// same topologyKey. A change causes a rolling restart, and so does scaling to or from 5 or 7 members
	// while it is set.
	//
	// +optional
	RequiredSpread Spread `json:"requiredSpread,omitempty"`

	// PodTemplate customizes the members' pods. A change causes a rolling restart.
	//
	// +optional
	PodTemplate *PodTemplateOverlay `json:"podTemplate,omitempty"`

	// Service customizes the client Service, for example to reach it from outside the Kubernetes cluster.
	//
	// +optional
	Service *ServiceSpec `json:"service,omitempty"`

	// InheritedMetadata is added to every object that the operator creates for the cluster, its keyspaces, and
	// their backups and restores. A change causes a rolling restart. Existing Jobs, MetaStoreBackups and backup PVCs
	// are not updated.
	//
	// +optional
	InheritedMetadata *InheritedMetadata `json:"inheritedMetadata,omitempty"`
}

// StorageSpec describes the volume of each member.
//
// +kubebuilder:validation:XValidation:rule="has(self.storageClassName) || !has(oldSelf.storageClassName)",messageExpression="'storage.storageClassName is %s and cannot be unset; specify the class to migrate to'.format([has(oldSelf.storageClassName) ? oldSelf.storageClassName : 'unset'])",fieldPath=".storageClassName"
// +kubebuilder:validation:XValidation:rule="!has(self.autoGrow) || quantity(string(self.autoGrow.maxSize)).compareTo(quantity(string(self.size))) >= 0",messageExpression="'storage.autoGrow.maxSize is %s; must be at least storage.size, which is %s'.format([self.autoGrow.maxSize, self.size])",fieldPath=".autoGrow"
// +kubebuilder:validation:XValidation:rule="!has(self.allowShrink) || !self.allowShrink || !has(self.autoGrow)",message="storage.allowShrink and storage.autoGrow are both set; remove autoGrow until the volumes have been shrunk",fieldPath=".allowShrink"
type StorageSpec struct {
	// Size of each volume. It can be increased if the storage class allows expansion. Lowering it reverts an
	// increase that the volumes did not get. Otherwise they keep their size, unless allowShrink is set.
	//
	// +kubebuilder:validation:XValidation:rule="quantity(string(self)).compareTo(quantity('256Mi')) >= 0",messageExpression="'storage.size is %s; must be at least 256Mi'.format([self])"
	Size resource.Quantity `json:"size"`

	// StorageClassName of the volumes. Defaults to the default StorageClass. Changing it replaces the members
	// one at a time, which requires at least three.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	StorageClassName *string `json:"storageClassName,omitempty"`

	// AllowShrink replaces volumes that are larger than size, one member at a time, which requires at least three.
	// The data must fit in 75% of the quota that the smaller volumes allow.
	//
	// +optional
	AllowShrink bool `json:"allowShrink,omitempty"`

	// AutoGrow expands full volumes beyond size automatically. Disabled if unset.
	//
	// +optional
	AutoGrow *AutoGrowSpec `json:"autoGrow,omitempty"`
}

// MemberResources are the requests and limits of a member's container.
//
// +kubebuilder:validation:XValidation:rule="!has(self.limits) || !has(self.requests) || !('memory' in self.limits) || !('memory' in self.requests) || quantity(string(self.requests['memory'])).compareTo(quantity(string(self.limits['memory']))) <= 0",messageExpression="'resources.requests.memory is %s; must be at most resources.limits.memory, which is %s'.format([self.requests['memory'], self.limits['memory']])",fieldPath=".requests"
// +kubebuilder:validation:XValidation:rule="!has(self.limits) || !has(self.requests) || !('cpu' in self.limits) || !('cpu' in self.requests) || quantity(string(self.requests['cpu'])).compareTo(quantity(string(self.limits['cpu']))) <= 0",messageExpression="'resources.requests.cpu is %s; must be at most resources.limits.cpu, which is %s'.format([self.requests['cpu'], self.limits['cpu']])",fieldPath=".requests"
// +kubebuilder:validation:XValidation:rule="!has(self.limits) || !('memory' in self.limits) || quantity(string(self.limits['memory'])).compareTo(quantity('128Mi')) >= 0",messageExpression="'resources.limits.memory is %s; must be at least 128Mi'.format([self.limits['memory']])",fieldPath=".limits"
type MemberResources struct {
	// Requests are the resources reserved for the container.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=16
	Requests corev1.ResourceList `json:"requests,omitempty"`
	// Limits are the maximum resources that the container may use.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=16
	Limits corev1.ResourceList `json:"limits,omitempty"`
}
