package resources

import (
	"crypto/sha256"
	"encoding/base32"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/version"

	"metastore.io/metastore/api/v1alpha1"
)

// AnnotationServesKeyspaces marks a member pod whose server is configured to route clients to keyspaces by
// DNS name. A server without that configuration would route all clients to the default keyspace.
const AnnotationServesKeyspaces = "metastore.io/keyspaces"

// KeyspacesServiceName returns the name of the headless Service that provides the DNS names of keyspaces.
func KeyspacesServiceName(cluster string) string { return cluster + "-keyspaces" }

const (
	maxKeyspaceNameLength = 63
	// keyspaceNameHashLength is the length of the base32 hash suffix of a keyspace's name. With 80 bits, it
	// is infeasible for a tenant to find a MetaStoreKeyspace name that maps to another tenant's keyspace.
	keyspaceNameHashLength = 16
)

// KeyspaceName returns the name that a MetaStoreKeyspace has inside its cluster: "<namespace>-<name>-<hash>".
// The hash distinguishes namespace/name pairs such as a-b/c and a/b-c.
func KeyspaceName(namespace, name string) string {
	sum := sha256.Sum256([]byte(namespace + "/" + name))
	hash := strings.ToLower(base32.StdEncoding.EncodeToString(sum[:]))[:keyspaceNameHashLength]
	prefix := strings.ReplaceAll(namespace+"-"+name, ".", "-")
	prefix = prefix[:min(len(prefix), maxKeyspaceNameLength-keyspaceNameHashLength-1)]
	return strings.TrimRight(prefix, "-") + "-" + hash
}

// KeyspaceHost returns the in-cluster DNS name of a keyspace.
func KeyspaceHost(c *v1alpha1.MetaStoreCluster, keyspace string) string {
	return keyspace + "." + KeyspacesServiceName(c.Name) + "." + c.Namespace + ".svc"
}

// KeyspaceDomains returns the DNS domains under which clients reach a cluster's keyspaces, as
// "<keyspace>.<domain>". It returns nil if spec.keyspaces is not set. The domain parameter is the DNS domain
// of the Kubernetes cluster.
func KeyspaceDomains(c *v1alpha1.MetaStoreCluster, domain string) []string {
	if c.Spec.Keyspaces == nil {
		return nil
	}
	name := KeyspacesServiceName(c.Name)
	service := name + "." + c.Namespace
	// All forms of the Service name that a pod can resolve through its DNS search path.
	out := []string{service + ".svc", service + ".svc." + domain, service, name}
	for _, extraDomain := range c.Spec.Keyspaces.Domains {
		if !slices.Contains(out, extraDomain) && !domainContainsMemberDNSNames(c, extraDomain, domain) {
			out = append(out, extraDomain)
		}
	}
	return out
}

// UnusableKeyspaceDomains returns the entries of spec.keyspaces.domains that are ignored because a member's
// own DNS name is inside them. A request to that member would be mistaken for a request to a keyspace.
func UnusableKeyspaceDomains(c *v1alpha1.MetaStoreCluster, domain string) (out []string) {
	if c.Spec.Keyspaces == nil {
		return nil
	}
	for _, extraDomain := range c.Spec.Keyspaces.Domains {
		if domainContainsMemberDNSNames(c, extraDomain, domain) {
			out = append(out, extraDomain)
		}
	}
	return out
}

// domainContainsMemberDNSNames reports whether any DNS name of the cluster or its members is inside extraDomain.
func domainContainsMemberDNSNames(c *v1alpha1.MetaStoreCluster, extraDomain, domain string) bool {
	return slices.ContainsFunc(memberDNSNames(c, RoleClient, domain), func(name string) bool {
		return strings.HasSuffix(name, "."+extraDomain)
	})
}

// unknownHostEnvVars returns the members' settings for clients whose host name selects no keyspace. They are
// environment variables because an older server ignores those, but refuses to start with an unknown key in its
// config file.
func (b Builder) unknownHostEnvVars() []corev1.EnvVar {
	k := b.cluster.Spec.Keyspaces
	if k == nil || len(b.keyspaceDomains) == 0 {
		return nil
	}
	if !k.RejectUnknownHosts && len(k.DefaultHosts) == 0 {
		return nil
	}
	hosts := append(memberDNSNames(b.cluster, RoleClient, b.clusterDomain), k.DefaultHosts...)
	peers := "*." + PeerServiceName(b.cluster.Name)
	hosts = append(hosts, peers, peers+"."+b.cluster.Namespace)
	return []corev1.EnvVar{
		{Name: "ETCD_DEFAULT_KEYSPACE_HOSTS", Value: strings.Join(hosts, ",")},
		{Name: "ETCD_REJECT_UNKNOWN_HOSTS", Value: strconv.FormatBool(k.RejectUnknownHosts)},
	}
}

// VersionPredatesKeyspaces reports whether a server version predates keyspaces. Such a server refuses to
// start with keyspace settings.
func VersionPredatesKeyspaces(release string) bool {
	v, err := version.ParseSemantic(release)
	return err == nil && v.Major() == 0 && v.Minor() < 2
}
