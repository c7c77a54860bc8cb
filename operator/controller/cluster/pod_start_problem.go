package cluster

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// podStartProblem explains what the user must fix before the kubelet can run a member's pod, or returns "".
func (r *Reconciler) podStartProblem(ctx context.Context, p *corev1.Pod) (string, error) {
	for _, s := range p.Status.ContainerStatuses {
		if problem := containerStartProblem(p, &s); problem != "" {
			return problem, nil
		}
	}
	s := serverContainerStatus(p)
	if s == nil || s.State.Waiting == nil || s.State.Waiting.Reason != "ContainerCreating" {
		return "", nil
	}
	return kube.DiagnoseMountFailure(ctx, r.APIReader, p, resources.UserVolumeNames(&p.Spec))
}

func containerStartProblem(p *corev1.Pod, s *corev1.ContainerStatus) string {
	isSidecar := s.Name != resources.MemberContainerName
	// The planner interprets the server's exit code. Between restarts, some kubelets report CrashLoopBackOff, and
	// others the last exit.
	hasExitedAgain := s.State.Running == nil && s.LastTerminationState.Terminated != nil
	if isSidecar && hasExitedAgain && p.DeletionTimestamp == nil {
		return fmt.Sprintf("sidecar %s of pod %s keeps exiting with code %d, so no client is routed to the member; "+
			"see kubectl logs -n %s %s -c %s", s.Name, p.Name, containerExitCode(s), p.Namespace, p.Name, s.Name)
	}
	if s.State.Waiting == nil {
		return ""
	}
	switch s.State.Waiting.Reason {
	case "ErrImagePull", "ImagePullBackOff", "InvalidImageName", "ErrImageNeverPull":
		field := "spec.version or spec.image"
		if isSidecar {
			field = "the image of sidecar " + s.Name
		}
		return fmt.Sprintf("pod %s cannot pull its image %s; set %s to an existing image, or provide "+
			"registry credentials (spec.podTemplate.spec.imagePullSecrets)", p.Name, imageOf(p, s.Name), field)
	case "CreateContainerConfigError", "CreateContainerError":
		return fmt.Sprintf("container %s of pod %s cannot be created: %s", s.Name, p.Name, s.State.Waiting.Message)
	}
	return ""
}

func imageOf(p *corev1.Pod, container string) string {
	i := slices.IndexFunc(p.Spec.Containers, func(c corev1.Container) bool { return c.Name == container })
	return p.Spec.Containers[max(i, 0)].Image
}
