package advice

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

const reasonOOMKilled = "OOMKilled"

// ServerContainerStatus returns the status of the pod's server container, or the zero value if it has none yet.
func ServerContainerStatus(pod *corev1.Pod) corev1.ContainerStatus {
	for _, s := range pod.Status.ContainerStatuses {
		if s.Name == resources.MemberContainerName {
			return s
		}
	}
	return corev1.ContainerStatus{}
}

// lastTermination returns how a stopped container terminated. It returns nil if the container is running or
// has never run.
func lastTermination(s corev1.ContainerStatus) *corev1.ContainerStateTerminated {
	if s.State.Waiting != nil {
		return s.LastTerminationState.Terminated
	}
	return s.State.Terminated
}

// DescribePodProblem describes why a pod is not running. It returns "" if the pod is running, or is starting or
// terminating normally.
func DescribePodProblem(pod *corev1.Pod) string {
	s := ServerContainerStatus(pod)
	terminated := lastTermination(s)
	switch {
	case pod.DeletionTimestamp != nil:
		return ""
	case terminated != nil && terminated.Reason == reasonOOMKilled:
		return "ran out of memory"
	case terminated != nil && terminated.ExitCode == plan.ExitCodeVolumeFull:
		return "exited because its volume is full"
	case terminated != nil && terminated.ExitCode != 0:
		return fmt.Sprintf("exited with code %d", terminated.ExitCode)
	case s.State.Waiting != nil && !slices.Contains([]string{"ContainerCreating", "PodInitializing"}, s.State.Waiting.Reason):
		return fmt.Sprintf("cannot start: %s: %s", s.State.Waiting.Reason, s.State.Waiting.Message)
	}
	for _, c := range pod.Status.Conditions {
		if c.Type == corev1.PodScheduled && c.Reason == corev1.PodReasonUnschedulable {
			return "cannot be scheduled: " + c.Message
		}
	}
	return ""
}

func (f *ObservedCluster) diagnosePods() (all []Finding) {
	for _, pod := range f.MemberPods {
		problem := DescribePodProblem(&pod)
		if problem == "" {
			continue
		}
		finding := Finding{
			Cause: pod.Name + " " + problem, Remedy: "Check the pod's events.", KubectlArgs: []string{"describe", "pod", pod.Name},
		}
		switch terminated := lastTermination(ServerContainerStatus(&pod)); {
		case terminated != nil && terminated.ExitCode == plan.ExitCodeVolumeFull:
			finding = f.diagnoseFullVolume(finding.Cause, pod.Name)
			finding.needsMoreMemoryOrDisk = true
		case terminated != nil && terminated.Reason == reasonOOMKilled && memoryLimitBytes(&pod) > 0:
			finding.Remedy = "Increase the members' memory limit."
			finding.KubectlArgs = f.pluginCommandArgs("grow",
				"--memory="+doubleSize(memoryLimitBytes(&pod)).String())
			finding.needsMoreMemoryOrDisk = true
		case terminated != nil:
			finding.Remedy = "Check its log. The last line shows the reason."
			finding.KubectlArgs = f.pluginCommandArgs("logs", "--member="+pod.Name)
		}
		all = append(all, finding)
	}
	return all
}

// memoryLimitBytes returns the memory limit of the pod's server container, or 0 if it has none. The limit is
// read from the pod, because the cluster's spec may already have a larger one that is not in effect yet.
func memoryLimitBytes(pod *corev1.Pod) int64 {
	for _, c := range pod.Spec.Containers {
		if c.Name == resources.MemberContainerName {
			return c.Resources.Limits.Memory().Value()
		}
	}
	return 0
}
