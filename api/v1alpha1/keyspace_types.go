package v1alpha1

import (
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// KindMetaStoreKeyspace is the kind of a MetaStoreKeyspace.
const KindMetaStoreKeyspace = "MetaStoreKeyspace"

// FinalizerKeyspace keeps a MetaStoreKeyspace with deletionPolicy Delete or BackupThenDelete until
// its keyspace is deleted.
const FinalizerKeyspace = "metastore.io/keyspace"

// KeyspacesSpec specifies who may create keyspaces in a cluster, and their DNS names.
type KeyspacesSpec struct {
	// AllowedNamespaces selects the namespaces whose MetaStoreKeyspaces this cluster serves. Defaults to its
	// own.
	//
	// +optional
	AllowedNamespaces *AllowedNamespaces `json:"allowedNamespaces,omitempty"`

	// Domains are extra DNS domains for clients that cannot resolve Service names, such as nodes. With
	// stores.example.org, keyspace a is also a.stores.example.org, and your DNS must resolve
	// *.stores.example.org to the members. Remove that record before removing a domain, or its clients will
	// reach the default keyspace. A change causes a rolling restart.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=180
	// +kubebuilder:validation:XValidation:rule="self.all(d, d.matches('^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?([.][a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*[.][a-z]([a-z0-9-]{0,61}[a-z0-9])?$'))",messageExpression="'keyspaces.domains has %s; must be lower-case DNS names such as stores.example.org'.format([self.filter(d, !d.matches('^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?([.][a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*[.][a-z]([a-z0-9-]{0,61}[a-z0-9])?$'))[0]])"
	Domains []string `json:"domains,omitempty"`

	// RejectUnknownHosts makes the members reject clients whose host name selects no keyspace, such as those
	// that send an IP address, instead of serving them the default keyspace. Servers up to 0.3.0 ignore it. A
	// change causes a rolling restart.
	//
	// +optional
	RejectUnknownHosts bool `json:"rejectUnknownHosts,omitempty"`

	// DefaultHosts are the DNS names or IPv4 addresses under which clients use the default keyspace, besides the
	// names of the cluster's Service and members. With selfSigned or certManager, the members' certificate includes
	// them. A change causes a rolling restart.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=180
	// +kubebuilder:validation:items:Pattern=`^(([*][.])?([a-z0-9-]+[.])*[a-z0-9-]*[a-z][a-z0-9-]*|((25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])[.]){3}(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9]))$`
	DefaultHosts []string `json:"defaultHosts,omitempty"`

	// AllowReplicas allows MetaStoreKeyspaces to set spec.replicaOf. Their owners can then make the members
	// connect to any address, and send it credentials from any Secret in their own namespace.
	//
	// +optional
	AllowReplicas bool `json:"allowReplicas,omitempty"`

	// Limits caps what a MetaStoreKeyspace can request. If unset, there are no caps.
	//
	// +optional
	Limits *KeyspaceLimits `json:"limits,omitempty"`

	// MaxGroups is the maximum number of Raft groups. Each group has its own leader and Raft log, and costs
	// additional CPU on every member. When a leader is overloaded, the operator adds a group and moves
	// keyspaces to it without downtime. No group is added during an unfinished upgrade, and groups cannot be
	// removed. Defaults to 1.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 64",messageExpression="'keyspaces.maxGroups is %s; must be between 1 and 64'.format([self])"
	MaxGroups *int32 `json:"maxGroups,omitempty"`
}

// KeyspaceLimits caps the settings of each keyspace, including their defaults. An unset field has no cap.
type KeyspaceLimits struct {
	// Quota is the maximum quota of a keyspace.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="quantity(string(self)).compareTo(quantity('1Mi')) >= 0",messageExpression="'limits.quota is %s; must be at least 1Mi'.format([self])"
	Quota *resource.Quantity `json:"quota,omitempty"`

	// RequestsPerSecond is the maximum rate limit of a keyspace, per member.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 1000000",messageExpression="'limits.requestsPerSecond is %s; must be between 1 and 1000000'.format([self])"
	RequestsPerSecond *int64 `json:"requestsPerSecond,omitempty"`

	// Watchers is the maximum number of watchers of a keyspace, per member.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 10000000",messageExpression="'limits.watchers is %s; must be between 1 and 10000000'.format([self])"
	Watchers *int64 `json:"watchers,omitempty"`
}

// NamespacesFrom selects which namespaces are allowed.
//
// +kubebuilder:validation:Enum=Same;Selector;All
type NamespacesFrom string

const (
	// NamespacesSame allows the cluster's own namespace.
	NamespacesSame NamespacesFrom = "Same"
	// NamespacesSelector allows the namespaces that match a label selector.
	NamespacesSelector NamespacesFrom = "Selector"
	// NamespacesAll allows all namespaces.
	NamespacesAll NamespacesFrom = "All"
)

// AllowedNamespaces selects where keyspaces may be created.
//
// +kubebuilder:validation:XValidation:rule="has(self.selector) == (self.from == 'Selector')",messageExpression="'allowedNamespaces.from is %s and selector is %s; selector must be set if and only if from is Selector'.format([self.from, has(self.selector) ? 'set' : 'not set'])"
type AllowedNamespaces struct {
	// From is Same for the cluster's own namespace, Selector for those that match selector, or All.
	From NamespacesFrom `json:"from"`

	// Selector selects namespaces by label.
	//
	// +optional
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
}

// MetaStoreKeyspace is an isolated key-value store in a MetaStoreCluster. To clients it is a separate etcd,
// with its own endpoint, limits and certificates.
//
// +kubebuilder:object:root=true
// +kubebuilder:resource:shortName=msk,categories=all
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="Cluster",type=string,JSONPath=`.spec.clusterRef.name`
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`
// +kubebuilder:printcolumn:name="Bytes",type=integer,JSONPath=`.status.sizeBytes`
// +kubebuilder:printcolumn:name="Quota",type=integer,JSONPath=`.status.quotaBytes`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].message`,description="The current state, and the next step"
// +kubebuilder:validation:XValidation:rule="size(self.metadata.name) <= 100",messageExpression="'metadata.name is %s; must be at most 100 characters'.format([self.metadata.name])"
type MetaStoreKeyspace struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec MetaStoreKeyspaceSpec `json:"spec"`
	// Status is the observed state. observedGeneration is -1 until the first reconcile, so that tools do not
	// consider a new object ready.
	//
	// +optional
	// +kubebuilder:default:={"observedGeneration":-1}
	Status MetaStoreKeyspaceStatus `json:"status,omitempty"`
}

// MetaStoreKeyspaceList is a list of MetaStoreKeyspaces.
//
// +kubebuilder:object:root=true
type MetaStoreKeyspaceList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []MetaStoreKeyspace `json:"items"`
}

// MetaStoreKeyspaceSpec is the desired state. The operator never modifies it.
//
// +kubebuilder:validation:XValidation:rule="has(self.secretName) == has(oldSelf.secretName) && (!has(self.secretName) || self.secretName == oldSelf.secretName)",messageExpression="'secretName is %s and cannot be changed to %s: clients read the Secret of that name'.format([has(oldSelf.secretName) ? oldSelf.secretName : 'not set', has(self.secretName) ? self.secretName : 'unset'])",fieldPath=".secretName"
// +kubebuilder:validation:XValidation:rule="has(self.bootstrap) == has(oldSelf.bootstrap) && (!has(self.bootstrap) || self.bootstrap == oldSelf.bootstrap)",messageExpression="'bootstrap %s and cannot be changed; to replace the data, create a MetaStoreRestore with confirmKeyspaceName'.format([has(oldSelf.bootstrap) ? 'was set' : 'was not set'])",fieldPath=".bootstrap"
// +kubebuilder:validation:XValidation:rule="!has(self.deletionPolicy) || self.deletionPolicy != 'BackupThenDelete' || has(self.deletionBackup)",messageExpression="'deletionPolicy is %s but deletionBackup is not set; set it to configure the final backup'.format([self.deletionPolicy])",fieldPath=".deletionPolicy"
type MetaStoreKeyspaceSpec struct {
	// ClusterRef is the MetaStoreCluster that hosts the keyspace. Immutable.
	//
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",messageExpression="'clusterRef.name is %s and cannot be changed to %s; create another keyspace and copy the data'.format([oldSelf.name, self.name])"
	ClusterRef KeyspaceClusterRef `json:"clusterRef"`

	// Bootstrap specifies the keyspace's initial data. If unset, it starts empty. Immutable.
	//
	// +optional
	Bootstrap *KeyspaceBootstrap `json:"bootstrap,omitempty"`

	// ReplicaOf makes the keyspace a replica of etcd or of another keyspace, to move it without downtime. The
	// cluster must set spec.keyspaces.allowReplicas. Removing the field does not promote the replica. A
	// promoted keyspace that has it without promote is Stalled until it is demoted.
	//
	// +optional
	ReplicaOf *ReplicaSpec `json:"replicaOf,omitempty"`

	// Quota is the maximum data size. Above it, puts are rejected until data is deleted or the quota is
	// raised. Defaults to 25% of the cluster's quota.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="quantity(string(self)).compareTo(quantity('1Mi')) >= 0",messageExpression="'quota is %s; must be at least 1Mi'.format([self])"
	Quota *resource.Quantity `json:"quota,omitempty"`

	// QuotaProtection overrides the cluster's server.quotaProtection for the keyspace's own quota. It takes
	// effect once the cluster is at feature level 12.
	//
	// +optional
	QuotaProtection *bool `json:"quotaProtection,omitempty"`

	// RequestsPerSecond is the rate limit per member. Excess requests are delayed. Defaults to 2000.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 1000000",messageExpression="'requestsPerSecond is %s; must be between 1 and 1000000'.format([self])"
	RequestsPerSecond *int64 `json:"requestsPerSecond,omitempty"`

	// Watchers is the maximum number of watchers per member. Defaults to 10000.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 10000000",messageExpression="'watchers is %s; must be between 1 and 10000000'.format([self])"
	Watchers *int64 `json:"watchers,omitempty"`

	// History is how long old revisions are retained, such as 10m or 1h30m. Defaults to the cluster's
	// retention, or 10m if it has no auto-compaction.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=32
	// +kubebuilder:validation:XValidation:rule="self.matches('^([0-9]+(h|m|s))+$') && duration(self) >= duration('1s')",messageExpression="'history is %s; must be a duration of 1s or more, such as 10m or 1h30m'.format([self])"
	History string `json:"history,omitempty"`

	// SecretName is the Secret in this namespace with credentials for this keyspace only. Defaults to this
	// object's name followed by -keyspace. Immutable.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$')",messageExpression="'secretName is %s; must consist of lower-case letters, digits, hyphens and dots'.format([self])"
	SecretName string `json:"secretName,omitempty"`

	// DeletionPolicy determines what happens to the data when this object is deleted. Retain (default) keeps
	// it for a new object with the same name and namespace. Delete deletes it. BackupThenDelete deletes it
	// after a final backup (see deletionBackup). If that backup fails, deletion is blocked until you delete
	// the failed MetaStoreBackup to retry, or change the policy.
	//
	// +optional
	DeletionPolicy KeyspaceDeletionPolicy `json:"deletionPolicy,omitempty"`

	// DeletionBackup configures the final backup. Required with deletionPolicy BackupThenDelete.
	//
	// +optional
	DeletionBackup *BackupSettings `json:"deletionBackup,omitempty"`
}

// KeyspaceBootstrap specifies a keyspace's initial data.
type KeyspaceBootstrap struct {
	// Restore is the name of a MetaStoreRestore with mode Keyspace in the same namespace, which must
	// reference this keyspace. The Secret is created once the restore is complete. If the cluster has
	// retained data under this name, that data is kept and nothing is restored.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=50
	Restore string `json:"restore"`
}

// KeyspaceClusterRef references a MetaStoreCluster.
type KeyspaceClusterRef struct {
	// Name of the MetaStoreCluster.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=50
	Name string `json:"name"`
	// Namespace of the MetaStoreCluster. Defaults to this object's namespace. The cluster must allow this
	// object's namespace in spec.keyspaces.allowedNamespaces.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Namespace string `json:"namespace,omitempty"`
}

// KeyspaceDeletionPolicy determines what happens to the data when a MetaStoreKeyspace is deleted.
//
// +kubebuilder:validation:Enum=Retain;Delete;BackupThenDelete
type KeyspaceDeletionPolicy string

const (
	// KeyspaceRetain keeps the data for a new object with the same name.
	KeyspaceRetain KeyspaceDeletionPolicy = "Retain"
	// KeyspaceDelete deletes the data with the object.
	KeyspaceDelete KeyspaceDeletionPolicy = "Delete"
	// KeyspaceBackup deletes the data after a final backup. Clients are served until then.
	KeyspaceBackup KeyspaceDeletionPolicy = "BackupThenDelete"
)

// MetaStoreKeyspaceStatus holds the endpoints and usage of a keyspace.
type MetaStoreKeyspaceStatus struct {
	// ObservedGeneration is the generation of the spec that this status reflects.
	//
	// +optional
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`

	// Keyspace is the keyspace's name, as in `metastore keyspace list`.
	//
	// +optional
	Keyspace string `json:"keyspace,omitempty"`

	// Endpoints are the client URLs. Each routes to all members, so one is enough. The first is for pods; the
	// others use spec.keyspaces.domains.
	//
	// +optional
	// +listType=atomic
	Endpoints []string `json:"endpoints,omitempty"`

	// SecretName is the Secret with the client certificates and endpoint.
	//
	// +optional
	SecretName string `json:"secretName,omitempty"`

	// SizeBytes is the data size. It is updated when it changes by 1% of the quota.
	//
	// +optional
	SizeBytes int64 `json:"sizeBytes,omitempty"`

	// QuotaBytes is the keyspace's effective quota.
	//
	// +optional
	QuotaBytes int64 `json:"quotaBytes,omitempty"`

	// Revision is the latest revision. It is updated with other status changes, and at least every five
	// minutes.
	//
	// +optional
	Revision int64 `json:"revision,omitempty"`

	// Replica is the state of replication. It is set whenever the Replicating condition is known.
	//
	// +optional
	Replica *ReplicaStatus `json:"replica,omitempty"`

	// Conditions are Ready and Isolated, plus QuotaPressure, Replicating, Reconciling or Stalled while they
	// apply. The message of Ready gives the current state and the next step.
	//
	// +optional
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}
