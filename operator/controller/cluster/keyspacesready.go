package cluster

import (
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/pki"
	"metastore.io/metastore/operator/resources"
)

// keyspacesReady returns the KeyspacesReady condition. ok is false if spec.keyspaces is not set.
func (r *Reconciler) keyspacesReady(o *observation) (c metav1.Condition, ok bool) {
	if o.cluster.Spec.Keyspaces == nil {
		return c, false
	}
	old, unusable, unnamed := r.versionWithoutKeyspaces(o), resources.UnusableDomains(o.cluster, r.Domain), r.unnamedKeyspaces(o)
	switch {
	case o.keyspaces.trouble != "":
		return kube.False("NamesMissing", o.keyspaces.trouble), true
	case old != "":
		return kube.False("VersionTooOld", fmt.Sprintf("version %s does not support keyspaces; set spec.version to 0.2.0 or later", old)), true
	case len(unusable) > 0:
		return kube.False("DomainsUnusable", fmt.Sprintf(
			"spec.keyspaces.domains contains %s, which also contains the members' DNS names; use a domain dedicated to keyspaces", strings.Join(unusable, " and "))), true
	case len(o.pods) == 0:
		return kube.False("NoMembers", "no member is running"), true
	case !o.allKnowKeyspaces():
		return kube.False("MembersOutdated", fmt.Sprintf(
			"%d of %d members are configured for keyspaces; the others will be after a restart", o.knowingKeyspaces(), len(o.pods))), true
	case len(o.keyspaces.addresses) == 0:
		return kube.False("NoAddress", fmt.Sprintf(
			"keyspace DNS names resolve to the address of Service %s, which is missing or not managed by the operator", resources.ClientServiceName(o.cluster.Name))), true
	case len(unnamed) > 0:
		return kube.False("CertificateLacksNames", fmt.Sprintf(
			"the members' server certificate does not cover %s, so keyspace clients reject it; %s", strings.Join(unnamed, " and "), o.howToName())), true
	case len(o.keyspaces.missing)+len(o.keyspaces.unwanted) > 0:
		return kube.False("NamesDiffer", "some keyspace DNS names are missing or out of date"), true
	}
	return kube.True("NamesLeadToMembers", "keyspace DNS names route to the ready members"), true
}

// missingKeyspaceSANs returns the wildcard names that the members' server certificate lacks, among those that
// cover the endpoints in a MetaStoreKeyspace's status.
func (r *Reconciler) unnamedKeyspaces(o *observation) []string {
	members := o.tls.ends[resources.EndClient]
	if members.Empty() {
		return nil
	}
	names := []string{"*." + resources.KeyspacesServiceName(o.cluster.Name) + "." + o.cluster.Namespace + ".svc"}
	for _, d := range o.cluster.Spec.Keyspaces.Domains {
		names = append(names, "*."+d)
	}
	return pki.Lacks(members.Cert, names...)
}

// missingSANAdvice explains how the members' server certificate gets its missing names.
func (o *observation) howToName() string {
	name := resources.CertificateName(o.cluster.Name, string(resources.EndClient))
	if said := o.tls.said[name]; said != "" {
		return fmt.Sprintf("the names were requested from cert-manager, and Certificate %s reports: %s", name, said)
	}
	return "reissue it with these DNS names"
}

// emitKeyspaceWarnings emits a warning event when the keyspace DNS names need manual intervention.
func (r *Reconciler) warnOfKeyspaces(o *observation, updated *v1alpha1.MetaStoreCluster) {
	was := meta.FindStatusCondition(o.cluster.Status.Conditions, v1alpha1.ConditionKeyspacesReady)
	is := meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionKeyspacesReady)
	if is == nil || was != nil && was.Reason == is.Reason {
		return
	}
	switch is.Reason {
	case "NamesMissing", "VersionTooOld", "DomainsUnusable", "CertificateLacksNames":
		r.Events.Eventf(o.cluster, nil, corev1.EventTypeWarning, is.Reason, "Keyspaces", "%s", is.Message)
	}
}
