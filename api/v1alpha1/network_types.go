package v1alpha1

import (
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
)

// ServiceSpec customizes the client Service.
//
// +kubebuilder:validation:XValidation:rule="!has(self.loadBalancerSourceRanges) || has(self.type) && self.type == 'LoadBalancer'",message="service.loadBalancerSourceRanges is set; it requires service.type LoadBalancer",fieldPath=".loadBalancerSourceRanges"
type ServiceSpec struct {
	// Type of the Service: ClusterIP (default), NodePort or LoadBalancer. If the spec requires client TLS and
	// authentication, the Service gets this type only once they are in effect.
	//
	// +optional
	// +kubebuilder:validation:Enum=ClusterIP;NodePort;LoadBalancer
	Type corev1.ServiceType `json:"type,omitempty"`

	// Annotations to add to the Service, for example to select an internal load balancer. The prefix metastore.io/
	// is reserved.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=32
	// +kubebuilder:validation:XValidation:rule="!self.exists(k, !k.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))",messageExpression="'service.annotations has %s; a key must be a name of at most 63 letters, digits, dots, dashes and underscores, with an optional prefix such as example.org/'.format([self.filter(k, !k.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))[0]])"
	// +kubebuilder:validation:XValidation:rule="!self.exists(k, k.matches('^metastore[.]io/'))",messageExpression="'service.annotations has %s; the prefix metastore.io/ is reserved for the operator'.format([self.filter(k, k.matches('^metastore[.]io/'))[0]])"
	Annotations map[string]AnnotationValue `json:"annotations,omitempty"`

	// LoadBalancerSourceRanges are the CIDRs that may connect to the load balancer. If unset, all may.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=49
	// +kubebuilder:validation:items:XValidation:rule="isCIDR(self)",messageExpression="'service.loadBalancerSourceRanges has %s; must be a CIDR such as 10.0.0.0/8'.format([self])"
	LoadBalancerSourceRanges []string `json:"loadBalancerSourceRanges,omitempty"`
}

// NetworkPolicySpec specifies who may connect to the members. Port 2380 is always open to the other members,
// and to no one else.
type NetworkPolicySpec struct {
	// ClientsFrom lists the sources allowed on all other ports. If unset, all are allowed. Include your
	// clients, the operator, the cluster's own pods (including backups) and Prometheus.
	//
	// +optional
	// +kubebuilder:validation:MinItems=1
	ClientsFrom []networkingv1.NetworkPolicyPeer `json:"clientsFrom,omitempty"`
}
