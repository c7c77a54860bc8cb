package cluster

import "metastore.io/metastore/operator/resources"

// A cluster that has keyspaces and client TLS gets a separate admin CA, so that an ordinary client
// certificate does not grant permission to manage keyspaces. The operator always generates this CA itself,
// regardless of where the other certificates come from, and signs only its own certificate with it.

// needsAdminCA reports whether the members trust the admin CA or should trust it. Like the keyspace domains,
// the CA is kept when spec.keyspaces is removed.
func (o *observedCluster) needsAdminCA() bool {
	return o.portUsesTLS(resources.RoleClient) && (o.cluster.Spec.Keyspaces != nil || len(keyspaceDomainsInConfigMap(o.configMap)) > 0)
}

// adminCAMounted reports whether the Secret that members mount contains the admin CA's files, so that their
// configuration may refer to them. It stays true once a pod template refers to them, because members must not
// restart just because the Secret needs to be rewritten.
func (o *observedCluster) adminCAMounted() bool {
	return !o.tls.publishedCertsByRole[resources.RoleAdmin].IsEmpty() || o.statefulSet != nil && o.statefulSet.Spec.Template.Annotations[resources.AnnotationAdminCA] != ""
}

// adminCAEnforced reports whether every member restricts keyspace management to administrators.
func (o *observedCluster) adminCAEnforced() bool {
	for _, p := range o.podsByOrdinal {
		if p.Annotations[resources.AnnotationAdminCA] == "" {
			return false
		}
	}
	return len(o.podsByOrdinal) > 0
}
