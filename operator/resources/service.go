package resources

import (
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// ClientService builds the Service that routes clients to ready members.
func (b Builder) ClientService() *corev1.Service {
	return &corev1.Service{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Service"},
		ObjectMeta: b.objectMeta(ClientServiceName(b.cluster.Name)),
		Spec: corev1.ServiceSpec{
			Selector: SelectorLabels(b.cluster.Name),
			Ports:    []corev1.ServicePort{servicePort("client", ClientPort)},
		},
	}
}

// PeerService builds the headless Service that gives each member its DNS name. It also publishes unready
// members, because they must reach each other to become ready.
//
// Its selector omits one of the client Service's labels, because AKS Automatic rejects two Services with the
// same selector and port. An extra label would not be safe, because a webhook might overwrite it on the pods.
func (b Builder) PeerService() *corev1.Service {
	selector := SelectorLabels(b.cluster.Name)
	delete(selector, labelName)
	return &corev1.Service{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Service"},
		ObjectMeta: b.objectMeta(PeerServiceName(b.cluster.Name)),
		Spec: corev1.ServiceSpec{
			ClusterIP:                corev1.ClusterIPNone,
			PublishNotReadyAddresses: true,
			Selector:                 selector,
			Ports:                    []corev1.ServicePort{servicePort("client", ClientPort), servicePort("peer", PeerPort)},
		},
	}
}

func servicePort(name string, port int32) corev1.ServicePort {
	return corev1.ServicePort{Name: name, Port: port, TargetPort: intstr.FromString(name), Protocol: corev1.ProtocolTCP}
}

// PodDisruptionBudget builds a budget that allows as many concurrent evictions as the current voters can
// tolerate without losing quorum. During a scale-up, that may be fewer than spec.replicas would allow. With
// two voters, it is zero.
//
// With a single voter, one eviction is allowed although it causes a brief outage, because the node could
// otherwise never be drained. The member restarts on another node with its volume.
//
// No eviction is allowed while a member's data would be lost with its pod.
func (b Builder) PodDisruptionBudget(voters int, dataAtRisk bool) *policyv1.PodDisruptionBudget {
	maxUnavailable := intstr.FromInt32(int32(max(voters-1, 0) / 2))
	if voters <= 1 {
		maxUnavailable = intstr.FromInt32(1)
	}
	if dataAtRisk {
		maxUnavailable = intstr.FromInt32(0)
	}
	policy := policyv1.IfHealthyBudget
	return &policyv1.PodDisruptionBudget{
		TypeMeta:   metav1.TypeMeta{APIVersion: "policy/v1", Kind: "PodDisruptionBudget"},
		ObjectMeta: b.objectMeta(PDBName(b.cluster.Name)),
		Spec: policyv1.PodDisruptionBudgetSpec{
			MaxUnavailable:             &maxUnavailable,
			Selector:                   &metav1.LabelSelector{MatchLabels: SelectorLabels(b.cluster.Name)},
			UnhealthyPodEvictionPolicy: &policy,
		},
	}
}
