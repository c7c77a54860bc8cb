package cluster

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestMembersSpread(t *testing.T) {
	for _, c := range []struct {
		replicas int32
		// nodes has the node of each pod as a letter, or a dash if the pod is not scheduled.
		nodes, want string
	}{
		{1, "a", "absent"},
		{3, "abc", "True"},
		{3, "aba", "False node a runs 2 of 3 members (x-0, x-2)"},
		{3, "-bb", "False node b runs 2 of 3"},
		{3, "a--", "Unknown 1 of 3"},
		{3, "", "Unknown 0 of 3"},
		{3, "abcaa", "True"}, // the last two pods are being removed by a scale-down
		{5, "aabbc", "True"},
		{5, "ababb", "False node b runs 3 of 5"},
	} {
		o := &observedCluster{cluster: testCluster(), podsByOrdinal: map[int]*corev1.Pod{}}
		o.cluster.Spec.Replicas = c.replicas
		for i, node := range c.nodes {
			o.podsByOrdinal[i] = &corev1.Pod{
				ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("x-", i)}, Spec: corev1.PodSpec{NodeName: strings.Trim(string(node), "-")},
			}
		}
		got := "absent"
		if condition, ok := o.membersSpreadCondition(); ok {
			got = fmt.Sprint(condition.Status, " ", condition.Message)
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%d members on %q: got %q, want %q", c.replicas, c.nodes, got, c.want)
		}
	}
}
