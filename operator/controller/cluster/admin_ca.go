package cluster

import "metastore.io/metastore/operator/resources"

// A cluster that has keyspaces and client TLS gets a separate admin CA, so that an ordinary client
// certificate does not grant permission to manage keyspaces. The operator always generates the admin CA
// itself, regardless of where the other certificates come from, and uses it to sign only the operator's own
// client certificate.

// needsAdminCA reports whether the cluster needs the admin CA, whose client certificates may manage
// keyspaces. That is the case if client TLS is in use and keyspaces are or were enabled: the CA is kept after
// spec.keyspaces is removed.
func (o *observedCluster) needsAdminCA() bool {
	if !o.portUsesTLS(resources.RoleClient) {
		return false
	}
	return o.cluster.Spec.Keyspaces != nil || len(keyspaceDomainsInConfigMap(o.configMap)) > 0
}

// adminCAMounted reports whether the members' TLS Secret contains the CA for keyspace administrators, so that
// members can be configured to use it. It also returns true if the pod template already uses that CA, so that
// a damaged Secret does not change the template and restart the members.
func (o *observedCluster) adminCAMounted() bool {
	inSecret := !o.tls.mountedCertsByRole[resources.RoleAdmin].IsEmpty()
	inPodTemplate := o.statefulSet != nil && o.statefulSet.Spec.Template.Annotations[resources.AnnotationAdminCA] != ""
	return inSecret || inPodTemplate
}

// adminCAEnforced reports whether every member pod is configured with the admin CA, and so lets only
// administrators manage keyspaces.
func (o *observedCluster) adminCAEnforced() bool {
	for _, p := range o.podsByOrdinal {
		if p.Annotations[resources.AnnotationAdminCA] == "" {
			return false
		}
	}
	return len(o.podsByOrdinal) > 0
}
