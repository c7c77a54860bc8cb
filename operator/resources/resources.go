// Package resources builds the Kubernetes objects that a MetaStoreCluster owns: a StatefulSet, the members'
// ConfigMap, Services, a PodDisruptionBudget and a NetworkPolicy. It also builds the backup and restore Jobs,
// and the archiver Deployment. All of their names and labels are defined here.
//
// Building is pure: the same cluster, image and tuning produce the same bytes, and every field of the spec is
// reflected in an object. Objects are complete and typed, ready for server-side apply, with the cluster as
// their controller. PVCs have no owner, so that the data outlives the MetaStoreCluster.
//
// The controller builds and applies the objects. The planner decides the number of replicas, and the initial
// peers of each member.
package resources

import (
	"cmp"
	"maps"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/serverconfig"
)

const (
	// FieldManager is the operator's field manager name for server-side apply.
	FieldManager = "metastore-operator"

	// MemberContainerName is the name of the server's container in a member's pod.
	MemberContainerName = "metastore"
	// OperatorContainerName is the name of the container in the operator's pod.
	OperatorContainerName = "operator"
	// ClientPort serves gRPC, the JSON gateway, health and metrics.
	ClientPort = 2379
	// PeerPort serves Raft traffic between members.
	PeerPort = 2380
	// HealthPort serves health and metrics without TLS, if ClientPort uses TLS.
	HealthPort = 2381

	// AnnotationConfigHash is a pod template annotation with a hash of the settings that a server reads at
	// startup, excluding the membership. A change creates a new template revision, and so triggers a rolling
	// restart.
	AnnotationConfigHash = "metastore.io/config-hash"
	// AnnotationTLSModes holds the TLS modes of a pod template. It is absent without TLS.
	AnnotationTLSModes = "metastore.io/tls-modes"
	// AnnotationAdminCA marks a member pod whose server accepts keyspace management requests only with a
	// client certificate from the admin CA.
	AnnotationAdminCA = "metastore.io/administrators"

	// AnnotationClusterToken is a PVC annotation with the cluster token (etcd's --initial-cluster-token) of
	// the data on the volume. A new cluster uses the UID of its MetaStoreCluster as the token. The annotation
	// lets a recreated MetaStoreCluster, which has a new UID, keep using the old token.
	AnnotationClusterToken = "metastore.io/cluster-token"

	labelName      = "app.kubernetes.io/name"
	labelInstance  = "app.kubernetes.io/instance"
	labelComponent = "app.kubernetes.io/component"
	labelManagedBy = "app.kubernetes.io/managed-by"
	labelPartOf    = "app.kubernetes.io/part-of"
)

// Builder builds the Kubernetes objects, such as the StatefulSet and the Services, of one MetaStoreCluster.
type Builder struct {
	// cluster is a deep copy, so that built objects never share memory with the caller's object.
	cluster     *v1alpha1.MetaStoreCluster
	memberImage string
	tuning      v1alpha1.EffectiveTuning
	// tlsModes holds the TLS modes of the client port and the peer port in the pod template. Neither is ever
	// empty.
	tlsModes v1alpha1.TLSModes
	// clusterToken is the members' --initial-cluster-token, which they compare with the token stored in their
	// data directories. It is empty if the token is unknown, which disables that check.
	clusterToken string
	// tlsSecretName is the name of the Secret with the TLS certificates that the members mount.
	tlsSecretName string
	uidPolicy     UIDPolicy
	// keyspaceDomains are the DNS domains under which the members serve keyspaces, as "<keyspace>.<domain>".
	keyspaceDomains []string
	// clusterDomain is the DNS domain of the Kubernetes cluster. It is set together with keyspaceDomains.
	clusterDomain string
	// hasAdminCA is true if the Secret that members mount contains the CA for keyspace administrators.
	hasAdminCA bool
	// nodeArchitectures are the node architectures that pods may run on. An empty list allows any.
	nodeArchitectures []string
	// serverConfig holds the pod template's flags from spec.server.config. otherServerConfigs holds those that
	// other pods have or may get.
	serverConfig       serverconfig.Settings
	otherServerConfigs []serverconfig.Settings
}

// NewBuilder returns the builder for a cluster. serverImage is used if the spec names no image. tuning must
// be the result of tuning.Derive for the same spec.
func NewBuilder(cluster *v1alpha1.MetaStoreCluster, serverImage string, tuning v1alpha1.EffectiveTuning) Builder {
	return Builder{
		cluster: cluster.DeepCopy(), memberImage: MemberImage(&cluster.Spec, serverImage), tuning: tuning,
		tlsModes:     withDefaultTLSModes(v1alpha1.TLSModes{}),
		clusterToken: string(cluster.UID), tlsSecretName: MemberTLSSecretName(cluster.Name),
		serverConfig: serverconfig.FromSpec(&cluster.Spec),
	}
}

// WithTLSModes returns a builder whose pods use these TLS modes. While TLS is being enabled or disabled, they
// differ from the desired modes in the spec.
func (b Builder) WithTLSModes(modes v1alpha1.TLSModes) Builder {
	b.tlsModes = withDefaultTLSModes(modes)
	return b
}

// WithClusterToken returns a builder that uses this cluster token instead of the cluster's UID.
func (b Builder) WithClusterToken(token string) Builder {
	b.clusterToken = token
	return b
}

// WithTLSSecretName returns a builder whose pods mount this Secret instead of the one named by
// MemberTLSSecretName. An empty name changes nothing.
func (b Builder) WithTLSSecretName(secret string) Builder {
	b.tlsSecretName = cmp.Or(secret, b.tlsSecretName)
	return b
}

// WithKeyspaceDomains returns a copy of the builder that configures the members to serve keyspaces under
// these DNS domains; see KeyspaceDomains. clusterDomain is the DNS domain of the Kubernetes cluster.
func (b Builder) WithKeyspaceDomains(domains []string, clusterDomain string) Builder {
	b.keyspaceDomains = domains
	b.clusterDomain = clusterDomain
	return b
}

// WithAdminCA returns a copy of the builder that records whether the members' TLS Secret contains the admin
// CA and certificate. The members' configuration refers to these files only if it does, because a server does
// not start with a missing file.
func (b Builder) WithAdminCA(mounted bool) Builder {
	b.hasAdminCA = mounted
	return b
}

// SelectorLabels returns the labels that select a cluster's member pods. They must never change, because a
// StatefulSet's selector is immutable.
func SelectorLabels(cluster string) map[string]string {
	return map[string]string{labelName: "metastore", labelInstance: cluster, labelComponent: ComponentMember}
}

// InstanceLabels returns the labels that select everything that the operator creates for a cluster or
// keyspace, including Jobs and archivers.
func InstanceLabels(name string) map[string]string {
	return map[string]string{labelName: "metastore", labelInstance: name}
}

// CommonLabels returns the labels that every object of a cluster has.
func CommonLabels(cluster string) map[string]string {
	labels := SelectorLabels(cluster)
	labels[labelManagedBy] = FieldManager
	labels[labelPartOf] = "metastore"
	return labels
}

func (b Builder) objectMeta(name string) metav1.ObjectMeta {
	yes := true
	meta := metav1.ObjectMeta{
		Name: name, Namespace: b.cluster.Namespace, Labels: CommonLabels(b.cluster.Name),
		OwnerReferences: []metav1.OwnerReference{{
			APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.KindMetaStoreCluster,
			Name: b.cluster.Name, UID: b.cluster.UID, Controller: &yes, BlockOwnerDeletion: &yes,
		}},
	}
	Inherit(&meta, b.cluster.Spec.InheritedMetadata)
	return meta
}

// mergeMaps merges the user's labels or annotations with the operator's own. On a conflict, the operator's
// value wins.
func mergeMaps(user, own map[string]string) map[string]string {
	out := map[string]string{}
	maps.Copy(out, user)
	maps.Copy(out, own)
	return out
}
