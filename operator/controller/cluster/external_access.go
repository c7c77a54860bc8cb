package cluster

import (
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// externalAccessState says whether the client Service is reachable from outside the Kubernetes cluster.
type externalAccessState struct {
	// serviceType is NodePort or LoadBalancer if the Service has that type or is about to get it, and otherwise empty.
	serviceType corev1.ServiceType
	// isDeferred is true if the Service does not get serviceType yet.
	isDeferred bool
}

func isExternal(t corev1.ServiceType) bool {
	return t == corev1.ServiceTypeNodePort || t == corev1.ServiceTypeLoadBalancer
}

// desiredClientService returns the client Service. Enabling TLS and authentication takes a rolling restart, so a
// Service that is exposed by the same change of the spec would be open meanwhile. It therefore stays internal until
// they are in effect.
func (o *observedCluster) desiredClientService(b resources.Builder, live *corev1.Service) *corev1.Service {
	s := b.ClientService()
	switch {
	case live != nil && isExternal(live.Spec.Type):
		o.externalAccess.serviceType = live.Spec.Type
	case isExternal(s.Spec.Type):
		o.externalAccess.serviceType = s.Spec.Type
		if o.specSecuresClients() && !(o.requiresClientTLS() && o.authenticatesClients()) {
			o.externalAccess.isDeferred = true
			s.Spec.Type = corev1.ServiceTypeClusterIP
			s.Spec.LoadBalancerSourceRanges = nil
		}
	}
	return s
}

// specSecuresClients reports whether the spec asks for client TLS and for a way to authenticate clients.
func (o *observedCluster) specSecuresClients() bool {
	authenticates := o.cluster.Spec.Auth != nil || o.specRequiresClientCertificates()
	return desiredTLSModes(o.cluster).Client == v1alpha1.TLSRequired && authenticates
}

func (o *observedCluster) specRequiresClientCertificates() bool {
	t := o.cluster.Spec.TLS
	return t != nil && t.Client != nil && t.Client.ClientCertificates == v1alpha1.ClientCertificatesRequired
}

// requiresClientTLS reports whether no pod accepts plaintext clients, and no new pod will.
func (o *observedCluster) requiresClientTLS() bool {
	for _, modes := range append(o.tlsModesInUse(), o.podTemplateTLSModes) {
		if modes.Client != v1alpha1.TLSRequired {
			return false
		}
	}
	return true
}

// authenticatesClients reports whether every member demands a password or a client certificate.
func (o *observedCluster) authenticatesClients() bool {
	auth := o.authStatus()
	requiresPassword := auth != nil && auth.Enabled
	return requiresPassword || o.requiresClientCertificates()
}

// awaitsClientCertificates reports whether the spec secures clients with certificates that are not demanded yet.
func (o *observedCluster) awaitsClientCertificates() bool {
	return o.specSecuresClients() && o.specRequiresClientCertificates() && !o.requiresClientCertificates()
}

// requiresClientCertificates reports whether every member demands a client certificate.
func (o *observedCluster) requiresClientCertificates() bool {
	if !o.specRequiresClientCertificates() || !o.requiresClientTLS() {
		return false
	}
	// Pods do not record whether they demand certificates. They do if they are up to date, and still do during a
	// later rolling restart.
	previous := meta.FindStatusCondition(o.cluster.Status.Conditions, v1alpha1.ConditionExternalAccessSecured)
	wereRequired := previous != nil && previous.Reason == v1alpha1.ReasonClientCertificatesRequired
	return wereRequired || o.upToDateCondition().Status == metav1.ConditionTrue
}

// externalAccessCondition returns the ExternalAccessSecured condition. ok is false for an internal Service.
func (o *observedCluster) externalAccessCondition() (c metav1.Condition, ok bool) {
	serviceType := o.externalAccess.serviceType
	service := fmt.Sprintf("%s Service %s", serviceType, resources.ClientServiceName(o.cluster.Name))
	switch {
	case serviceType == "":
		return metav1.Condition{}, false
	case o.externalAccess.isDeferred:
		return kube.TrueCondition(v1alpha1.ReasonExposureDeferred,
			fmt.Sprintf("the Service gets the type %s once client TLS and authentication are in effect", serviceType)), true
	case !o.authenticatesClients():
		return kube.FalseCondition(v1alpha1.ReasonClientsNotAuthenticated, "anyone who reaches "+service+
			" can read and modify all data; set spec.tls.client.mode to Required, and set spec.auth or "+
			"spec.tls.client.clientCertificates"), true
	case !o.requiresClientTLS():
		return kube.FalseCondition(v1alpha1.ReasonPlaintextAllowed,
			service+" accepts passwords and data in plaintext; set spec.tls.client.mode to Required"), true
	case o.requiresClientCertificates():
		return kube.TrueCondition(v1alpha1.ReasonClientCertificatesRequired, "clients of "+service+" need a certificate"), true
	}
	return kube.TrueCondition(v1alpha1.ReasonClientsAuthenticated, "clients of "+service+" need TLS and a password"), true
}
