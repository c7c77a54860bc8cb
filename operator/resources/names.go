package resources

import (
	"fmt"
	"strconv"
	"strings"

	"metastore.io/metastore/api/v1alpha1"
)

// DataVolumeName is the name of a member's data volume and of its volume claim template.
const DataVolumeName = "data"

// StatefulSetName returns the name of the members' StatefulSet.
func StatefulSetName(cluster string) string { return cluster }

// ClientServiceName returns the name of the Service that clients use.
func ClientServiceName(cluster string) string { return cluster }

// PeerServiceName returns the name of the headless Service that gives each member a DNS name.
func PeerServiceName(cluster string) string { return cluster + "-peers" }

// PeerNetworkPolicyName returns the name of the NetworkPolicy that protects the peer port.
func PeerNetworkPolicyName(cluster string) string { return cluster + "-peers" }

// ConfigMapName returns the name of the ConfigMap with the members' configuration files.
func ConfigMapName(cluster string) string { return cluster + "-members" }

// MemberTLSSecretName returns the name of the Secret with the members' certificates.
func MemberTLSSecretName(cluster string) string { return cluster + "-tls" }

// ClientSecretName returns the name of the Secret with a client certificate and the CA of the members'
// certificates.
func ClientSecretName(cluster string) string { return cluster + "-client-tls" }

// FallbackSecretName returns an alternative name for a Secret whose usual name is taken by another cluster.
// For example, the clusters "store" and "store-client" both need a Secret named "store-client-tls". The
// fallback name has a dot after the cluster name ("store.client-tls"), and is unique because cluster names
// contain no dots.
func FallbackSecretName(cluster, name string) string {
	return cluster + "." + strings.TrimPrefix(name, cluster+"-")
}

// CASecretName returns the name of the Secret with the keys of the operator-managed CAs.
func CASecretName(cluster string) string { return cluster + "-ca" }

// RootPasswordSecretName returns the name of the Secret with the operator's copy of the root password.
func RootPasswordSecretName(cluster string) string { return cluster + "-auth" }

// PDBName returns the name of the PodDisruptionBudget.
func PDBName(cluster string) string { return cluster }

// PodName returns the name of the pod at an ordinal, which is also the member's name.
func PodName(cluster string, ordinal int) string { return cluster + "-" + strconv.Itoa(ordinal) }

// PVCName returns the name of the PVC of the member at an ordinal.
func PVCName(cluster string, ordinal int) string {
	return DataVolumeName + "-" + PodName(cluster, ordinal)
}

// ParsePodOrdinal returns the ordinal in a pod name that PodName has built. ok is false for a pod that does
// not belong to the cluster.
func ParsePodOrdinal(cluster, pod string) (ordinal int, ok bool) {
	digits, ours := strings.CutPrefix(pod, cluster+"-")
	n, err := strconv.Atoi(digits)
	if !ours || err != nil || n < 0 || strconv.Itoa(n) != digits {
		return 0, false
	}
	return n, true
}

// PeerURL returns the peer URL of the member at an ordinal.
func PeerURL(c *v1alpha1.MetaStoreCluster, ordinal int, tls bool) string {
	return formatURL(MemberHost(c, ordinal), PeerPort, tls)
}

// ClientURL returns the client URL of the member at an ordinal.
func ClientURL(c *v1alpha1.MetaStoreCluster, ordinal int, tls bool) string {
	return formatURL(MemberHost(c, ordinal), ClientPort, tls)
}

// MemberHost returns the DNS name of the member at an ordinal.
func MemberHost(c *v1alpha1.MetaStoreCluster, ordinal int) string {
	return fmt.Sprintf("%s.%s.%s.svc", PodName(c.Name, ordinal), PeerServiceName(c.Name), c.Namespace)
}

// ClientServiceHost returns the DNS name of the client Service.
func ClientServiceHost(c *v1alpha1.MetaStoreCluster) string {
	return fmt.Sprintf("%s.%s.svc", ClientServiceName(c.Name), c.Namespace)
}

func formatURL(host string, port int, tls bool) string {
	if tls {
		return fmt.Sprintf("https://%s:%d", host, port)
	}
	return fmt.Sprintf("http://%s:%d", host, port)
}
