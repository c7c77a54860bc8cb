package cluster

import (
	"context"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/operator/resources"
)

// keyspaceDomains returns the DNS domains to configure on the members. Members use these domains to select a
// keyspace from the host name that a client connects to.
//
// The domains stay configured after spec.keyspaces is removed, because a keyspace's clients would otherwise
// be served from the default keyspace. For the same reason, they also stay if keyspaces exist and
// spec.version is rolled back to a version without keyspace support. Members then fail to start with that
// version.
func (r *Reconciler) keyspaceDomains(ctx context.Context, o *observedCluster) []string {
	if r.findVersionWithoutKeyspaceSupport(o) != "" {
		written := keyspaceDomainsInConfigMap(o.configMap)
		if len(written) == 0 {
			return nil
		}
		if all, err := r.listKeyspaces(ctx, o); err == nil && len(all) == 0 {
			return nil
		}
		return written
	}
	if o.cluster.Spec.Keyspaces == nil {
		return keyspaceDomainsInConfigMap(o.configMap)
	}
	return resources.KeyspaceDomains(o.cluster, r.ClusterDomain)
}

// certificateDNSNames returns the DNS names for the members' client or peer certificate. The wildcard names
// of the keyspace domains are included as long as the members are configured with those domains, even after
// spec.keyspaces is removed.
func (r *Reconciler) certificateDNSNames(o *observedCluster, e resources.CertRole) []string {
	names := resources.ServerCertDNSNames(o.cluster, e, r.ClusterDomain)
	if e == resources.RoleClient && o.cluster.Spec.Keyspaces == nil {
		for _, domain := range keyspaceDomainsInConfigMap(o.configMap) {
			names = append(names, "*."+domain)
		}
	}
	return names
}

// findVersionWithoutKeyspaceSupport returns a running or desired server version that does not support keyspaces,
// or "" if there is none. The operator must not enable keyspaces then, because a member with that version
// would fail on its next restart.
func (r *Reconciler) findVersionWithoutKeyspaceSupport(o *observedCluster) string {
	versions := []string{
		o.oldestMemberVersion(o.cluster.Status.Version),
		resources.ImageTag(resources.MemberImage(&o.cluster.Spec, r.defaultImage(o))), resources.ImageTag(o.lastAppliedImage()),
	}
	for _, p := range o.podsByOrdinal {
		versions = append(versions, resources.ImageTag(containerImage(&p.Spec)))
	}
	for _, v := range versions {
		if resources.VersionPredatesKeyspaces(v) {
			return v
		}
	}
	return ""
}

// keyspaceDomainsInConfigMap reads the keyspace domains from the members' ConfigMap.
func keyspaceDomainsInConfigMap(configMap *corev1.ConfigMap) []string {
	if configMap == nil {
		return nil
	}
	for _, text := range configMap.Data {
		var file struct {
			Domains string `json:"keyspace-domain"`
		}
		// The ConfigMap has a file per member, and this setting is the same in all of them.
		if yaml.Unmarshal([]byte(text), &file) == nil {
			return strings.FieldsFunc(file.Domains, func(c rune) bool { return c == ',' })
		}
	}
	return nil
}
