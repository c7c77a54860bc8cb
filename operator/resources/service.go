package resources

import (
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// ClientService builds the Service that routes clients to ready members. It has a type only if the spec sets one,
// so that the operator does not revert a type that was set on the Service itself.
func (b Builder) ClientService() *corev1.Service {
	s := &corev1.Service{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Service"},
		ObjectMeta: b.objectMeta(ClientServiceName(b.cluster.Name)),
		Spec: corev1.ServiceSpec{
			Selector: SelectorLabels(b.cluster.Name),
			Ports:    []corev1.ServicePort{servicePort("client", ClientPort)},
		},
	}
	if user := b.cluster.Spec.Service; user != nil {
		s.Annotations = mergeMaps(s.Annotations, toStringMap(user.Annotations))
		s.Spec.Type = user.Type
		s.Spec.LoadBalancerSourceRanges = user.LoadBalancerSourceRanges
	}
	return s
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

// PodDisruptionBudget builds a budget that keeps minAvailable pods ready, not counting those at the excluded
// ordinals. It does not use maxUnavailable, which is relative to the StatefulSet's replicas: those differ from the
// number of voters while the membership changes.
//
// Members are unready while there is no quorum, so unready pods are protected too, unless minAvailable is 0.
// No eviction is allowed while a member's data would be lost with its pod.
func (b Builder) PodDisruptionBudget(minAvailable int, excluded []int, dataAtRisk bool) *policyv1.PodDisruptionBudget {
	available := intstr.FromInt32(int32(minAvailable))
	policy := policyv1.IfHealthyBudget
	spec := policyv1.PodDisruptionBudgetSpec{
		MinAvailable:               &available,
		Selector:                   &metav1.LabelSelector{MatchLabels: SelectorLabels(b.cluster.Name)},
		UnhealthyPodEvictionPolicy: &policy,
	}
	switch {
	case dataAtRisk:
		spec.MinAvailable = nil
		spec.MaxUnavailable = &intstr.IntOrString{IntVal: 0}
	case minAvailable == 0:
		policy = policyv1.AlwaysAllow
	}
	if len(excluded) > 0 {
		e := metav1.LabelSelectorRequirement{Key: appsv1.StatefulSetPodNameLabel, Operator: metav1.LabelSelectorOpNotIn}
		for _, ordinal := range excluded {
			e.Values = append(e.Values, PodName(b.cluster.Name, ordinal))
		}
		spec.Selector.MatchExpressions = []metav1.LabelSelectorRequirement{e}
	}
	return &policyv1.PodDisruptionBudget{
		TypeMeta:   metav1.TypeMeta{APIVersion: "policy/v1", Kind: "PodDisruptionBudget"},
		ObjectMeta: b.objectMeta(PDBName(b.cluster.Name)),
		Spec:       spec,
	}
}
