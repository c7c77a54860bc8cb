package plugin

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
)

func (s *cliSession) newMembersCommand() *cobra.Command {
	return s.newSubcommand("members", "List the members with their role, lag, size and node", func(ctx context.Context, name string) error {
		f, err := s.observeCluster(ctx, name)
		if err != nil {
			return err
		}
		t := buildMemberTable(f, true)
		if len(t) == 0 {
			return printResult(s.Out, "The cluster currently has no members. To find out why, run: %s",
				s.formatKubectlCommand(s.namespace, "metastore", "status", f.Cluster.Name))
		}
		return t.print(s.Out)
	})
}

// buildMemberTable returns a row for each member and for each pod that is not a member yet. It returns nil if
// there are no rows.
func buildMemberTable(f *advice.ObservedCluster, wide bool) textTable {
	members := slices.Clone(f.Cluster.Status.Members)
	for _, pod := range f.MemberPods {
		if !slices.ContainsFunc(members, func(m v1alpha1.MemberStatus) bool { return m.Name == pod.Name }) {
			members = append(members, v1alpha1.MemberStatus{Name: pod.Name, Node: pod.Spec.NodeName})
		}
	}
	for _, id := range f.MemberIDsWithoutPod {
		members = append(members, v1alpha1.MemberStatus{Name: id, ID: id})
	}
	if len(members) == 0 {
		return nil
	}
	row := func(cells, more []string, last string) []string {
		if wide {
			cells = append(cells, more...)
		}
		return append(cells, last)
	}
	t := textTable{row([]string{"MEMBER", "ROLE", "LAG", "SIZE"}, []string{"ID", "VERSION", "NODE", "RESTARTS"}, "STATE")}
	for _, m := range members {
		lag := emptyCell
		used := emptyCell
		restarts := emptyCell
		// The cluster's status includes a member's version, lag and size only if that member has responded to
		// the operator.
		if m.Version != "" {
			lag = fmt.Sprint(m.Lag)
			used = formatSize(m.DBSizeBytes)
		}
		pod := findPodByName(f.MemberPods, m.Name)
		if pod != nil {
			restarts = fmt.Sprint(advice.ServerContainerStatus(pod).RestartCount)
		}
		t.addRow(row([]string{cellOrDash(m.Name), cellOrDash(string(m.Role)), lag, used},
			[]string{cellOrDash(m.ID), cellOrDash(m.Version), cellOrDash(m.Node), restarts}, describeMemberState(&m, pod))...)
	}
	return t
}

func findPodByName(pods []corev1.Pod, name string) *corev1.Pod {
	if i := slices.IndexFunc(pods, func(p corev1.Pod) bool { return p.Name == name }); i >= 0 {
		return &pods[i]
	}
	return nil
}

// describeMemberState returns the STATE column of a member. It prefers the pod's status, which is more recent than
// the operator's report. pod may be nil.
func describeMemberState(m *v1alpha1.MemberStatus, pod *corev1.Pod) string {
	ready := m.Ready
	if pod != nil {
		ready = isPodReady(pod)
	}
	switch {
	case pod == nil && m.Pod == "":
		return "has no pod"
	case pod != nil && pod.DeletionTimestamp != nil:
		return "is terminating"
	case pod != nil && advice.DescribePodProblem(pod) != "":
		return advice.DescribePodProblem(pod)
	case !ready:
		return "not ready"
	case m.Health == v1alpha1.HealthUnknown && m.Version == "":
		return "ready, but not responding to the operator"
	}
	return "ready"
}

func isPodReady(pod *corev1.Pod) bool {
	return slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}
