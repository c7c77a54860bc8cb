package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// KindMetaStoreCluster is the kind of a MetaStoreCluster.
const KindMetaStoreCluster = "MetaStoreCluster"

// MetaStoreCluster is a replicated metadata store that speaks the etcd v3 API.
//
// Its StatefulSet and the Service for clients have the same name; the headless
// Service is called `<name>-peers`.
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
// +kubebuilder:validation:XValidation:rule="self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$') && size(self.metadata.name) <= 50 && !self.metadata.name.endsWith('-peers')",messageExpression="'metadata.name is %s; allowed are at most 50 lower-case letters, digits and dashes, a letter first, not ending in -peers: Services and pods are named after it'.format([self.metadata.name])"
// +kubebuilder:validation:XValidation:rule="oldSelf.hasValue() || !self.metadata.name.endsWith('-keyspaces')",optionalOldSelf=true,messageExpression="'metadata.name is %s; allowed are names that do not end in -keyspaces: the Service for keyspaces of another cluster may have that name'.format([self.metadata.name])"
// +kubebuilder:validation:XValidation:rule="!has(self.spec.version) || has(oldSelf.spec.version) && self.spec.version == oldSelf.spec.version || !has(self.status) || !has(self.status.version) || !self.status.version.matches('^[0-9]+[.][0-9]+[.]') || [(self.spec.version.startsWith('v') ? self.spec.version.substring(1) : self.spec.version).split('.')].all(to, [self.status.version.split('.')].all(is, int(to[0]) == int(is[0]) && int(to[1]) >= int(is[1]) - 1 && int(to[1]) <= int(is[1]) + 1))",messageExpression="'version is %s, and the members run %s; allowed are their minor version, the next and the one before: go through each minor version'.format([self.spec.version, self.status.version])",fieldPath=".spec.version"
type MetaStoreCluster struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec MetaStoreClusterSpec `json:"spec"`
	// Status is what the operator last reported. Until its first report
	// observedGeneration is -1, so that no tool takes the new object for ready.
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

// Engine is where a member keeps its state.
//
// +kubebuilder:validation:Enum=Memory;RocksDB
type Engine string

const (
	// EngineMemory keeps the state in memory, made durable by the log and by dumps on the volume.
	EngineMemory Engine = "Memory"
	// EngineRocksDB keeps the state in RocksDB on the volume.
	EngineRocksDB Engine = "RocksDB"
)

// MetaStoreClusterSpec is what the user wants. The operator never writes it.
//
// +kubebuilder:validation:XValidation:rule="!has(self.rocksdb) || self.engine == 'RocksDB'",messageExpression="'engine is %s but rocksdb is set; rocksdb is allowed only with engine RocksDB'.format([self.engine])",fieldPath=".rocksdb"
// +kubebuilder:validation:XValidation:rule="!has(self.image) || !has(self.version) || !self.image.matches('(:[^/]+|@[^/]+)$')",messageExpression="'image is %s and version is %s; with a version the image has to come without tag and digest, with a tag or digest there is no version'.format([self.image, self.version])",fieldPath=".version"
// +kubebuilder:validation:XValidation:rule="!has(self.server) || !has(self.server.quotaBackendBytes) || quantity(string(self.server.quotaBackendBytes)).compareTo(quantity(string(self.storage.size))) <= 0",messageExpression="'server.quotaBackendBytes is %s; allowed is at most storage.size, which is %s'.format([self.server.quotaBackendBytes, self.storage.size])",fieldPath=".server"
// +kubebuilder:validation:XValidation:rule="has(self.bootstrap) == has(oldSelf.bootstrap) && (!has(self.bootstrap) || self.bootstrap == oldSelf.bootstrap)",messageExpression="'bootstrap %s and cannot be changed; how a cluster of %s members began is settled'.format([has(oldSelf.bootstrap) ? 'was set' : 'was not set', self.replicas])",fieldPath=".bootstrap"
// +kubebuilder:validation:XValidation:rule="!has(self.deletionPolicy) || self.deletionPolicy != 'BackupThenDelete' || has(self.deletionBackup)",messageExpression="'deletionPolicy is %s but deletionBackup is not set; it has to say where the last backup goes'.format([self.deletionPolicy])",fieldPath=".deletionPolicy"
type MetaStoreClusterSpec struct {
	// Replicas is the number of voting members: 1, 3, 5 or 7. An even number
	// tolerates no more failures than the odd one below it.
	//
	// +kubebuilder:validation:XValidation:rule="self in [1, 3, 5, 7]",messageExpression="'replicas is %s; allowed are 1, 3, 5 and 7'.format([self])"
	Replicas int32 `json:"replicas"`

	// Version of the server; it is the tag of the image. It can be changed by one minor version
	// at a time, and back until the upgrade is finished. Left out, the cluster keeps the version
	// that it began with, even if a later operator has another default. If you remove it, the
	// members keep their version if all of them run it, or else return to the previous version.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=128
	// +kubebuilder:validation:XValidation:rule="self.matches('^v?[0-9]+[.][0-9]+[.][0-9]+([-.][0-9A-Za-z.-]+)?$')",messageExpression="'version is %s; allowed is a version such as 1.2.3 or v1.2.3-rc.1'.format([self])"
	Version string `json:"version,omitempty"`

	// Image is the server image; the operator's default when left out. An image without tag and
	// digest gets its tag from version, or else from the image that the members run or begin
	// with. If you remove this field, the members return to status.defaultImage, but keep their
	// own version if that is newer.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="self.matches('^[^ :@/]+(:[0-9]+/[^ :@]+|/[^ :@]+)?(:[0-9A-Za-z_][0-9A-Za-z_.-]*)?(@sha256:[0-9a-f]{64})?$')",messageExpression="'image is %s; allowed is an image reference such as registry.example/metastore:1.2.3'.format([self])"
	Image string `json:"image,omitempty"`

	// ImagePullPolicy says when nodes pull the image; left out, Kubernetes decides by
	// the image's tag.
	//
	// +optional
	// +kubebuilder:validation:Enum=Always;IfNotPresent;Never
	ImagePullPolicy corev1.PullPolicy `json:"imagePullPolicy,omitempty"`

	// Engine is where members keep the data: in RocksDB on the volume, or in memory,
	// with a log and dumps on the volume. It cannot be changed.
	//
	// +kubebuilder:default=RocksDB
	// +optional
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",messageExpression="'engine is %s and cannot become %s; make a new cluster and copy the data'.format([oldSelf, self])"
	Engine Engine `json:"engine,omitempty"`

	// Storage is the volume of each member. Both engines need one.
	Storage StorageSpec `json:"storage"`

	// Resources are the requests and limits of each member's container. RocksDB's memory
	// and the limit of Go's heap (GOMEMLIMIT) follow from the memory limit. A change
	// restarts the members one after the other.
	//
	// +optional
	Resources *MemberResources `json:"resources,omitempty"`

	// RocksDB tunes the engine RocksDB; left out, its settings follow from the
	// container's limits. A change restarts the members one after the other.
	//
	// +optional
	RocksDB *RocksDBSpec `json:"rocksdb,omitempty"`

	// Server holds the settings that both engines have. A change restarts the members
	// one after the other.
	//
	// +optional
	Server *ServerSpec `json:"server,omitempty"`

	// Repair says what the operator does by itself when a member, a node or the quorum
	// is lost.
	//
	// +optional
	Repair *RepairSpec `json:"repair,omitempty"`

	// TLS encrypts the connections of clients and between members; left out, nothing is
	// encrypted.
	//
	// +optional
	TLS *TLSSpec `json:"tls,omitempty"`

	// NetworkPolicy lets the operator make a NetworkPolicy, so that only members reach
	// port 2380; left out, there is none. Without the policy and without tls.peer, every
	// pod that reaches this port can act as a member, and read and change everything.
	//
	// The network of the Kubernetes cluster has to enforce such policies. In a service mesh that
	// tunnels connections, such as Istio's ambient mode, the policy does not protect port 2380:
	// set spec.tls.peer.mode to Required. Policies add up: without clientsFrom, this policy also
	// opens all other ports that a policy of yours restricts.
	//
	// +optional
	NetworkPolicy *NetworkPolicySpec `json:"networkPolicy,omitempty"`

	// Auth makes clients log in as a user; left out, every client may do everything. It
	// does not protect the port for members: see tls.peer. If you remove it, the operator
	// turns the check off and keeps users and roles; a check that somebody else turned on
	// stays on. Without spec.tls.client, passwords cross the network unencrypted.
	//
	// +optional
	Auth *AuthSpec `json:"auth,omitempty"`

	// Keyspaces lets MetaStoreKeyspaces have stores of their own in this cluster; left out, it
	// serves none. It needs members of version 0.2.0 or newer. Setting it for the first time
	// restarts them one after the other. Later keyspaces restart none.
	//
	// If you take it away, clients no longer reach the keyspaces under the names of their
	// Services. The data stay, and are reached again once you set it again.
	//
	// +optional
	Keyspaces *KeyspacesSpec `json:"keyspaces,omitempty"`

	// Update says how a change reaches the running members.
	//
	// +optional
	Update *UpdateSpec `json:"update,omitempty"`

	// Paused stops the operator from changing anything but the addresses of keyspaces, which
	// follow the pods; it goes on reporting the status.
	//
	// +optional
	Paused bool `json:"paused,omitempty"`

	// Hibernated stops every member and keeps the volumes. Set it to false to start the
	// members again.
	//
	// +optional
	Hibernated bool `json:"hibernated,omitempty"`

	// DeletionPolicy says what happens to the volumes when the cluster is deleted.
	// Retain, the default, keeps them, and a new cluster of the same name continues with
	// them. Delete deletes them. BackupThenDelete deletes them after a last backup,
	// which deletionBackup describes; if that fails, the cluster stays until you choose
	// another policy.
	//
	// +optional
	DeletionPolicy DeletionPolicy `json:"deletionPolicy,omitempty"`

	// Bootstrap fills the new cluster from a backup; left out, it begins empty. It
	// cannot be changed, and has no effect once the cluster has begun.
	//
	// +optional
	Bootstrap *BootstrapSpec `json:"bootstrap,omitempty"`
	// DeletionBackup says where and how the last backup is made with deletionPolicy
	// BackupThenDelete, which needs it.
	//
	// +optional
	DeletionBackup *BackupSettings `json:"deletionBackup,omitempty"`

	// RequiredSpread requires that no node (Nodes) or no zone (Zones) runs so many members that
	// its failure loses quorum: at most 1 of 3, 2 of 5, or 3 of 7. That takes three nodes or zones.
	// A pod that does not fit stays Pending. Left out, spreading is only preferred.
	//
	// It applies in addition to the rules in podTemplate, but replaces a DoNotSchedule constraint
	// with the same topologyKey. A change causes a rolling restart, and so does scaling to or from
	// 5 or 7 members while it is set.
	//
	// +optional
	RequiredSpread Spread `json:"requiredSpread,omitempty"`

	// PodTemplate changes the pods of the members. A change restarts them one after the
	// other.
	//
	// +optional
	PodTemplate *PodTemplateOverlay `json:"podTemplate,omitempty"`
}

// StorageSpec describes the volume of each member.
//
// +kubebuilder:validation:XValidation:rule="quantity(string(self.size)).compareTo(quantity(string(oldSelf.size))) >= 0",messageExpression="'storage.size is %s and cannot shrink to %s; allowed is the same size or more'.format([oldSelf.size, self.size])",fieldPath=".size"
// +kubebuilder:validation:XValidation:rule="has(self.storageClassName) || !has(oldSelf.storageClassName)",messageExpression="'storage.storageClassName is %s and cannot become unset; name the class to move to'.format([has(oldSelf.storageClassName) ? oldSelf.storageClassName : 'unset'])",fieldPath=".storageClassName"
// +kubebuilder:validation:XValidation:rule="!has(self.autoGrow) || quantity(string(self.autoGrow.maxSize)).compareTo(quantity(string(self.size))) >= 0",messageExpression="'storage.autoGrow.maxSize is %s; allowed is storage.size, which is %s, or more'.format([self.autoGrow.maxSize, self.size])",fieldPath=".autoGrow"
type StorageSpec struct {
	// Size of each volume. It can be raised if the storage class allows expansion, but
	// not lowered.
	//
	// +kubebuilder:validation:XValidation:rule="quantity(string(self)).compareTo(quantity('256Mi')) >= 0",messageExpression="'storage.size is %s; allowed is 256Mi or more'.format([self])"
	Size resource.Quantity `json:"size"`

	// StorageClassName of the volumes; Kubernetes' default class when left out. After a
	// change, the members are replaced one at a time by members on the new class, which
	// needs at least three.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	StorageClassName *string `json:"storageClassName,omitempty"`

	// AutoGrow lets full volumes grow beyond size; left out, they do not.
	//
	// +optional
	AutoGrow *AutoGrowSpec `json:"autoGrow,omitempty"`
}

// MemberResources are the requests and limits of a member's container.
//
// +kubebuilder:validation:XValidation:rule="!has(self.limits) || !has(self.requests) || !('memory' in self.limits) || !('memory' in self.requests) || quantity(string(self.requests['memory'])).compareTo(quantity(string(self.limits['memory']))) <= 0",messageExpression="'resources.requests.memory is %s; allowed is at most resources.limits.memory, which is %s'.format([self.requests['memory'], self.limits['memory']])",fieldPath=".requests"
// +kubebuilder:validation:XValidation:rule="!has(self.limits) || !has(self.requests) || !('cpu' in self.limits) || !('cpu' in self.requests) || quantity(string(self.requests['cpu'])).compareTo(quantity(string(self.limits['cpu']))) <= 0",messageExpression="'resources.requests.cpu is %s; allowed is at most resources.limits.cpu, which is %s'.format([self.requests['cpu'], self.limits['cpu']])",fieldPath=".requests"
// +kubebuilder:validation:XValidation:rule="!has(self.limits) || !('memory' in self.limits) || quantity(string(self.limits['memory'])).compareTo(quantity('128Mi')) >= 0",messageExpression="'resources.limits.memory is %s; allowed is 128Mi or more'.format([self.limits['memory']])",fieldPath=".limits"
type MemberResources struct {
	// Requests are what Kubernetes reserves for the container.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=16
	Requests corev1.ResourceList `json:"requests,omitempty"`
	// Limits are the most that the container may use.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=16
	Limits corev1.ResourceList `json:"limits,omitempty"`
}
