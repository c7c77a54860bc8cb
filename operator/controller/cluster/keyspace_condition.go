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

// keyspacesReadyCondition returns the KeyspacesReady condition. ok is false if spec.keyspaces is not set.
func (r *Reconciler) keyspacesReadyCondition(o *observedCluster) (c metav1.Condition, ok bool) {
	if o.cluster.Spec.Keyspaces == nil {
		return c, false
	}
	oldVersion := r.findVersionWithoutKeyspaceSupport(o)
	unusable := resources.UnusableKeyspaceDomains(o.cluster, r.ClusterDomain)
	missingSANs := r.missingKeyspaceSANs(o)
	switch {
	case o.keyspaceDNS.problemMessage != "":
		return kube.FalseCondition(v1alpha1.ReasonDNSNamesMissing, o.keyspaceDNS.problemMessage), true
	case oldVersion != "":
		return kube.FalseCondition(v1alpha1.ReasonVersionTooOld,
			fmt.Sprintf("version %s does not support keyspaces; set spec.version to 0.2.0 or later", oldVersion)), true
	case len(unusable) > 0:
		return kube.FalseCondition(v1alpha1.ReasonDomainsUnusable, fmt.Sprintf(
			"spec.keyspaces.domains contains %s, which also contains the members' DNS names; use a domain dedicated to keyspaces",
			strings.Join(unusable, " and "))), true
	case len(o.podsByOrdinal) == 0:
		return kube.FalseCondition(v1alpha1.ReasonNoMembers, "no member is running"), true
	case !o.allPodsConfiguredForKeyspaces():
		return kube.FalseCondition(v1alpha1.ReasonMembersOutdated, fmt.Sprintf(
			"%d of %d members are configured for keyspaces; the others will be after a restart",
			o.countPodsConfiguredForKeyspaces(), len(o.podsByOrdinal))), true
	case len(o.keyspaceDNS.clientServiceIPs) == 0:
		return kube.FalseCondition(v1alpha1.ReasonNoAddress, fmt.Sprintf(
			"keyspace DNS names resolve to the address of Service %s, which is missing or not managed by the operator",
			resources.ClientServiceName(o.cluster.Name))), true
	case len(missingSANs) > 0:
		return kube.FalseCondition(v1alpha1.ReasonCertificateLacksNames, fmt.Sprintf(
			"the members' server certificate does not cover %s, so keyspace clients reject it; %s",
			strings.Join(missingSANs, " and "), o.missingSANAdvice())), true
	case len(o.keyspaceDNS.objectsToApply)+len(o.keyspaceDNS.objectsToDelete) > 0:
		return kube.FalseCondition(v1alpha1.ReasonDNSNamesDiffer, "some keyspace DNS names are missing or out of date"), true
	}
	return kube.TrueCondition(v1alpha1.ReasonDNSNamesReady, "keyspace DNS names route to the ready members"), true
}

// missingKeyspaceSANs returns the wildcard DNS names that keyspace clients need in the members' server
// certificate, but that the certificate lacks.
func (r *Reconciler) missingKeyspaceSANs(o *observedCluster) []string {
	members := o.tls.mountedCertsByRole[resources.RoleClient]
	if members.IsEmpty() {
		return nil
	}
	names := []string{"*." + resources.KeyspacesServiceName(o.cluster.Name) + "." + o.cluster.Namespace + ".svc"}
	for _, d := range o.cluster.Spec.Keyspaces.Domains {
		names = append(names, "*."+d)
	}
	return pki.MissingSubjectAltNames(members.Cert, names...)
}

// missingSANAdvice returns advice on how to add the missing DNS names to the members' server certificate.
func (o *observedCluster) missingSANAdvice() string {
	name := resources.CertManagerCertificateName(o.cluster.Name, string(resources.RoleClient))
	if certMessage := o.tls.statusMessageByCertName[name]; certMessage != "" {
		return fmt.Sprintf("the names were requested from cert-manager, and Certificate %s reports: %s", name, certMessage)
	}
	return "reissue it with these DNS names"
}

// emitKeyspaceWarnings emits a warning event when the keyspace DNS names need manual intervention.
func (r *Reconciler) emitKeyspaceWarnings(o *observedCluster, updated *v1alpha1.MetaStoreCluster) {
	previous := meta.FindStatusCondition(o.cluster.Status.Conditions, v1alpha1.ConditionKeyspacesReady)
	current := meta.FindStatusCondition(updated.Status.Conditions, v1alpha1.ConditionKeyspacesReady)
	if !kube.HasNewReason(previous, current) {
		return
	}
	switch current.Reason {
	case v1alpha1.ReasonDNSNamesMissing, v1alpha1.ReasonVersionTooOld, v1alpha1.ReasonDomainsUnusable, v1alpha1.ReasonCertificateLacksNames:
		r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeWarning, current.Reason, "Keyspaces", "%s", current.Message)
	}
}
