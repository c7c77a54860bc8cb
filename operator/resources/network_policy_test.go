package resources

import (
	"maps"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// TestOnlyMembersReachThePeerPort evaluates the policy as a network plugin would, including one that honors
// only the first port of a range.
func TestOnlyMembersReachThePeerPort(t *testing.T) {
	member, stranger, backup := SelectorLabels("memory"), map[string]string{"app": "web"}, SelectorLabels("memory")
	backup[labelComponent] = ComponentBackup
	sidecar := int32(9100)
	for _, tc := range []struct {
		from          map[string]string
		protocol      corev1.Protocol
		port          int32
		exact, ranges bool
	}{
		{member, corev1.ProtocolTCP, PeerPort, true, true},
		{stranger, corev1.ProtocolTCP, PeerPort, false, false},
		{backup, corev1.ProtocolTCP, PeerPort, false, false},
		{SelectorLabels("two"), corev1.ProtocolTCP, PeerPort, false, false},
		{stranger, corev1.ProtocolTCP, ClientPort, true, true},
		{stranger, corev1.ProtocolTCP, HealthPort, true, true},
		{stranger, corev1.ProtocolTCP, 1, true, true},
		{stranger, corev1.ProtocolTCP, ClientPort - 1, false, true},
		{stranger, corev1.ProtocolTCP, sidecar, false, true},
		{stranger, corev1.ProtocolTCP, maxPort, false, true},
		{stranger, corev1.ProtocolUDP, sidecar, false, true},
	} {
		p := builder(t, memory()).PeerNetworkPolicy()
		for _, ranges := range []bool{false, true} {
			want := tc.exact
			if ranges {
				want = tc.ranges
			}
			if got := allows(p, tc.from, tc.protocol, tc.port, ranges); got != want {
				t.Errorf("%v to %s port %d, with ranges %v: let in %v, want %v", tc.from, tc.protocol, tc.port, ranges, got, want)
			}
		}
	}
}

func TestClientsFromReachAllOtherPorts(t *testing.T) {
	p := builder(t, full()).PeerNetworkPolicy()
	named, stranger := map[string]string{"app": "web"}, map[string]string{"app": "other"}
	for _, port := range []int32{ClientPort, HealthPort, 9100} {
		if !allows(p, named, corev1.ProtocolTCP, port, true) || allows(p, stranger, corev1.ProtocolTCP, port, true) {
			t.Errorf("port %d is not open to those of clientsFrom alone", port)
		}
	}
	if allows(p, named, corev1.ProtocolTCP, PeerPort, true) || !allows(p, SelectorLabels("full"), corev1.ProtocolTCP, PeerPort, true) {
		t.Errorf("port %d is not open to members alone", PeerPort)
	}
}

// allows reports whether a policy lets a pod in the same namespace reach a port of a member.
func allows(p *networkingv1.NetworkPolicy, from map[string]string, protocol corev1.Protocol, port int32, ranges bool) bool {
	return slices.ContainsFunc(p.Spec.Ingress, func(r networkingv1.NetworkPolicyIngressRule) bool {
		known := len(r.From) == 0 || slices.ContainsFunc(r.From, func(peer networkingv1.NetworkPolicyPeer) bool {
			return labels.SelectorFromSet(peer.PodSelector.MatchLabels).Matches(labels.Set(from))
		})
		return known && slices.ContainsFunc(r.Ports, func(open networkingv1.NetworkPolicyPort) bool {
			last := open.Port.IntVal
			if ranges && open.EndPort != nil {
				last = *open.EndPort
			}
			return *open.Protocol == protocol && open.Port.IntVal <= port && port <= last
		})
	})
}

func TestThePeerPolicySelectsTheMembersAlone(t *testing.T) {
	b := builder(t, full())
	p := b.PeerNetworkPolicy()
	if pod := b.StatefulSet(1).Spec.Template.Labels; !labels.SelectorFromSet(p.Spec.PodSelector.MatchLabels).Matches(labels.Set(pod)) {
		t.Errorf("a member's pod has the labels %v, and the policy selects %v", pod, p.Spec.PodSelector.MatchLabels)
	}
	if !maps.Equal(p.Spec.PodSelector.MatchLabels, SelectorLabels("full")) {
		t.Errorf("the policy selects %v", p.Spec.PodSelector.MatchLabels)
	}
}
