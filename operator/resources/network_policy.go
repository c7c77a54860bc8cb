package resources

import (
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// maxPort is the highest TCP or UDP port number.
const maxPort = 65535

// PeerNetworkPolicy builds the NetworkPolicy for a cluster with spec.networkPolicy. It allows only the
// cluster's own members to reach the peer port. Without peer TLS, anyone who can reach that port can
// impersonate a member, even if authentication is enabled.
//
// Once a policy selects a pod, all connections that no policy allows are denied. So the second rule opens all
// other ports, including those of sidecars, to spec.networkPolicy.clientsFrom or to everyone. Policies are
// additive, so users who need more can add their own.
func (b Builder) PeerNetworkPolicy() *networkingv1.NetworkPolicy {
	members := metav1.LabelSelector{MatchLabels: SelectorLabels(b.cluster.Name)}
	return &networkingv1.NetworkPolicy{
		TypeMeta:   metav1.TypeMeta{APIVersion: "networking.k8s.io/v1", Kind: "NetworkPolicy"},
		ObjectMeta: b.objectMeta(PeerNetworkPolicyName(b.cluster.Name)),
		Spec: networkingv1.NetworkPolicySpec{
			PodSelector: members,
			PolicyTypes: []networkingv1.PolicyType{networkingv1.PolicyTypeIngress},
			Ingress: []networkingv1.NetworkPolicyIngressRule{
				{
					From:  []networkingv1.NetworkPolicyPeer{{PodSelector: &members}},
					Ports: []networkingv1.NetworkPolicyPort{portRange(corev1.ProtocolTCP, PeerPort, PeerPort)},
				},
				{
					From: b.cluster.Spec.NetworkPolicy.ClientsFrom,
					Ports: []networkingv1.NetworkPolicyPort{
						// Some network plugins honor only the first port of a range, so the server's own
						// ports are listed separately.
						portRange(corev1.ProtocolTCP, ClientPort, ClientPort),
						portRange(corev1.ProtocolTCP, HealthPort, HealthPort),
						portRange(corev1.ProtocolTCP, 1, ClientPort-1),
						portRange(corev1.ProtocolTCP, HealthPort+1, maxPort),
						portRange(corev1.ProtocolUDP, 1, maxPort),
					},
				},
			},
		},
	}
}

// portRange returns the inclusive range of ports from first to last.
func portRange(protocol corev1.Protocol, first, last int32) networkingv1.NetworkPolicyPort {
	from := intstr.FromInt32(first)
	p := networkingv1.NetworkPolicyPort{Protocol: &protocol, Port: &from}
	if last > first {
		p.EndPort = &last
	}
	return p
}
