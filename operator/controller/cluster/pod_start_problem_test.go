package cluster

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestCrashingSidecarIsReportedBetweenRestarts(t *testing.T) {
	exited := corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: 3}}
	for name, state := range map[string]corev1.ContainerState{
		"waiting":    {Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}},
		"terminated": exited,
	} {
		status := &corev1.ContainerStatus{Name: "shipper", State: state, LastTerminationState: exited}
		if got := containerStartProblem(&corev1.Pod{}, status); !strings.Contains(got, "keeps exiting with code 3") {
			t.Errorf("%s: the problem is %q", name, got)
		}
	}
}
