package advice

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

const outOfMemory = "OOMKilled"

// Server returns the state of a member's container; its fields are empty if it has none yet.
func Server(pod *corev1.Pod) corev1.ContainerStatus {
	for _, s := range pod.Status.ContainerStatuses {
		if s.Name == resources.Container {
			return s
		}
	}
	return corev1.ContainerStatus{}
}

// lastEnd returns how a container has ended that does not run; nil if it runs, or never did.
func lastEnd(s corev1.ContainerStatus) *corev1.ContainerStateTerminated {
	if s.State.Waiting != nil {
		return s.LastTerminationState.Terminated
	}
	return s.State.Terminated
}

// Trouble says why a pod does not run; empty if it runs, or is starting or ending as usual.
func Trouble(pod *corev1.Pod) string {
	s := Server(pod)
	end := lastEnd(s)
	switch {
	case pod.DeletionTimestamp != nil:
		return ""
	case end != nil && end.Reason == outOfMemory:
		return "has run out of memory"
	case end != nil && end.ExitCode == plan.ExitVolumeFull:
		return "has stopped because its volume is full"
	case end != nil && end.ExitCode != 0:
		return fmt.Sprintf("has stopped with exit code %d", end.ExitCode)
	case s.State.Waiting != nil && !slices.Contains([]string{"ContainerCreating", "PodInitializing"}, s.State.Waiting.Reason):
		return fmt.Sprintf("cannot start: %s: %s", s.State.Waiting.Reason, s.State.Waiting.Message)
	}
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonUnschedulable {
			return "has no node: " + c.Message
		}
	}
	return ""
}

func (f *Facts) pods() (all []Finding) {
	for _, pod := range f.Pods {
		trouble := Trouble(&pod)
		if trouble == "" {
			continue
		}
		finding := Finding{Cause: pod.Name + " " + trouble, Step: "Look at the pod's events.", Command: []string{"describe", "pod", pod.Name}}
		switch end := lastEnd(Server(&pod)); {
		case end != nil && end.ExitCode == plan.ExitVolumeFull:
			finding = f.volumeFull(finding.Cause, pod.Name)
			finding.lacksRoom = true
		case end != nil && end.Reason == outOfMemory && memoryLimit(&pod) > 0:
			finding.Step, finding.Command = "Give the members more memory.", f.plugin("grow", "--memory="+doubled(memoryLimit(&pod)).String())
			finding.lacksRoom = true
		case end != nil:
			finding.Step, finding.Command = "Read its log. The last line says why.", f.plugin("logs", "--member="+pod.Name)
		}
		all = append(all, finding)
	}
	return all
}

// memoryLimit is the limit that a member has run with, 0 for none. The spec may have a larger one already.
func memoryLimit(pod *corev1.Pod) int64 {
	for _, c := range pod.Spec.Containers {
		if c.Name == resources.Container {
			return c.Resources.Limits.Memory().Value()
		}
	}
	return 0
}
