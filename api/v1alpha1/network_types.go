package v1alpha1

import networkingv1 "k8s.io/api/networking/v1"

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
