package resources

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

const (
	// ComponentMember and ComponentBackup are values of the app.kubernetes.io/component label.
	ComponentMember = "member"
	ComponentBackup = "backup"

	// jobResultFilePath is where a Job's command writes its result, which becomes the
	// termination message of the container.
	jobResultFilePath = "/dev/termination-log"
	scratchMountPath  = "/scratch"
	scratchVolumeName = "scratch"
	// exitCodeInvalidArguments is the exit code for invalid arguments, which a retry cannot fix.
	exitCodeInvalidArguments = int32(2)
	// maxJobNameLength keeps the names of Jobs and their pods within the Kubernetes limits. Pods also carry
	// the Job's name as a label value.
	maxJobNameLength = 52
	// jobProbePeriodSeconds and jobProbeFailureThreshold configure the liveness and readiness probes of a
	// Job's pod.
	jobProbePeriodSeconds, jobProbeFailureThreshold = int32(60), int32(30)
)

// JobBuilder builds a Job that runs the server image. Like a member, the Job's pod runs as a non-root user
// with a read-only root file system.
type JobBuilder struct {
	Name, Namespace string
	// InstanceLabel is the name of the cluster or keyspace that the Job belongs to. ComponentLabel is the
	// value of the Job's app.kubernetes.io/component label.
	InstanceLabel, ComponentLabel string
	Owner                         metav1.OwnerReference
	Image                         string
	PullPolicy                    corev1.PullPolicy
	UIDPolicy                     UIDPolicy
	// PodOverlay is the cluster's spec.podTemplate, which also applies to the Job's pod, or nil.
	PodOverlay *v1alpha1.PodTemplateOverlay
	// Scheduling adds to the node selector and tolerations of PodOverlay, or is nil.
	Scheduling *v1alpha1.JobScheduling
	// NodeArchitectures are the node architectures that the pod may run on. An empty list allows any.
	NodeArchitectures []string
	// Command is the metastore subcommand, such as "backup take NAME". The arguments in PodFragment are
	// appended to it.
	Command         []string
	PodFragment     PodFragment
	Resources       *v1alpha1.MemberResources
	BackoffLimit    int32
	DeadlineSeconds int64
}

// JobName returns the Job name "<owner>-<purpose>". A name that is too long is truncated and gets a hash
// suffix.
func JobName(owner, purpose string) string {
	name := owner + "-" + purpose
	if len(name) <= maxJobNameLength {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	// Trim a trailing dot, because ".-" is not valid in a Kubernetes object name.
	return strings.TrimSuffix(name[:maxJobNameLength-9], ".") + "-" + hex.EncodeToString(sum[:4])
}

// Build returns the Job. An evicted pod does not count as a failure, and a replacement pod starts only after
// the previous one has terminated.
func (j JobBuilder) Build() *batchv1.Job {
	labels := CommonLabels(j.InstanceLabel)
	labels[labelComponent] = j.ComponentLabel
	// A recreated Job or pod would repeat its backup or restore at once, whatever the operator decides.
	labels[labelVeleroExclude] = "true"
	replacement := batchv1.Failed
	return &batchv1.Job{
		TypeMeta: metav1.TypeMeta{APIVersion: "batch/v1", Kind: "Job"},
		ObjectMeta: metav1.ObjectMeta{
			Name: j.Name, Namespace: j.Namespace, Labels: labels, OwnerReferences: []metav1.OwnerReference{j.Owner},
		},
		Spec: batchv1.JobSpec{
			BackoffLimit:          &j.BackoffLimit,
			ActiveDeadlineSeconds: &j.DeadlineSeconds,
			PodReplacementPolicy:  &replacement,
			PodFailurePolicy:      jobPodFailurePolicy(),
			Template: corev1.PodTemplateSpec{
				ObjectMeta: metav1.ObjectMeta{Labels: mergeMaps(j.podMetadata().Labels, labels), Annotations: j.podMetadata().Annotations},
				Spec:       j.podSpec(),
			},
		},
	}
}

func jobPodFailurePolicy() *batchv1.PodFailurePolicy {
	container := MemberContainerName
	return &batchv1.PodFailurePolicy{Rules: []batchv1.PodFailurePolicyRule{
		{Action: batchv1.PodFailurePolicyActionFailJob, OnExitCodes: &batchv1.PodFailurePolicyOnExitCodesRequirement{
			ContainerName: &container, Operator: batchv1.PodFailurePolicyOnExitCodesOpIn, Values: []int32{exitCodeInvalidArguments},
		}},
		{Action: batchv1.PodFailurePolicyActionIgnore, OnPodConditions: []batchv1.PodFailurePolicyOnPodConditionsPattern{
			{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue},
		}},
	}}
}

func (j JobBuilder) podMetadata() (m v1alpha1.PodMetadata) {
	if j.PodOverlay != nil && j.PodOverlay.Metadata != nil {
		m = *j.PodOverlay.Metadata
	}
	m.Labels = mergeMaps(m.Labels, j.PodFragment.Labels)
	return m
}

func (j JobBuilder) podSpec() corev1.PodSpec {
	user := v1alpha1.PodSpecOverlay{}
	if j.PodOverlay != nil && j.PodOverlay.Spec != nil {
		user = *j.PodOverlay.Spec
	}
	if s := j.Scheduling; s != nil {
		user.NodeSelector = mergeMaps(s.NodeSelector, user.NodeSelector)
		user.Tolerations = slices.Concat(user.Tolerations, s.Tolerations)
	}
	no := false
	grace := terminationGraceSeconds
	security := podSecurityContext(user.SecurityContext, j.UIDPolicy)
	if j.PodFragment.UsesSharedPVC && security.SELinuxOptions == nil && j.UIDPolicy == OperatorAssignsUIDs {
		security.SELinuxOptions = sharedSELinuxLabel()
	}
	scratch := corev1.Volume{Name: scratchVolumeName, VolumeSource: corev1.VolumeSource{EmptyDir: &corev1.EmptyDirVolumeSource{}}}
	return corev1.PodSpec{
		RestartPolicy:                 corev1.RestartPolicyNever,
		Containers:                    []corev1.Container{j.container()},
		Volumes:                       append([]corev1.Volume{scratch}, j.PodFragment.Volumes...),
		TerminationGracePeriodSeconds: &grace,
		SecurityContext:               security,
		AutomountServiceAccountToken:  &no,
		EnableServiceLinks:            &no,
		NodeSelector:                  user.NodeSelector,
		Tolerations:                   user.Tolerations,
		Affinity:                      withArchitectureAffinity(j.NodeArchitectures, user, nil),
		PriorityClassName:             user.PriorityClassName,
		ServiceAccountName:            cmp.Or(j.PodFragment.ServiceAccountName, user.ServiceAccountName),
		ImagePullSecrets:              user.ImagePullSecrets,
	}
}

func (j JobBuilder) container() corev1.Container {
	args := append(append([]string(nil), j.Command...), j.PodFragment.Args...)
	c := corev1.Container{
		Name:            MemberContainerName,
		Image:           j.Image,
		ImagePullPolicy: j.PullPolicy,
		Command:         []string{"/metastore"},
		Args:            append(args, "--result-file="+jobResultFilePath),
		Env:             append([]corev1.EnvVar{{Name: "TMPDIR", Value: scratchMountPath}}, j.PodFragment.Env...),
		VolumeMounts: append([]corev1.VolumeMount{{Name: scratchVolumeName, MountPath: scratchMountPath}},
			j.PodFragment.VolumeMounts...),
		SecurityContext:          containerSecurityContext(),
		TerminationMessagePath:   jobResultFilePath,
		TerminationMessagePolicy: corev1.TerminationMessageReadFile,
		LivenessProbe:            jobProbe(),
		ReadinessProbe:           jobProbe(),
	}
	c.Env = append(c.Env, jobEnvVars(j.PodOverlay)...)
	if r := j.Resources; r != nil {
		c.Resources = corev1.ResourceRequirements{Requests: r.Requests, Limits: r.Limits}
		if limit, ok := r.Limits[corev1.ResourceMemory]; ok {
			// GOMEMLIMIT leaves a tenth of the container's limit for memory outside the Go heap.
			c.Env = append(c.Env, corev1.EnvVar{Name: "GOMEMLIMIT", Value: strconv.FormatInt(limit.Value()/10*9, 10)})
		}
	}
	return c
}

// jobProbe returns a probe for a Job's container. It is needed only because AKS Automatic rejects containers
// without probes. A Job serves no requests, so the probe only checks that a process can still start in the
// container, with very generous timeouts.
func jobProbe() *corev1.Probe {
	return &corev1.Probe{
		ProbeHandler:  corev1.ProbeHandler{Exec: &corev1.ExecAction{Command: []string{"/metastore", "--version"}}},
		PeriodSeconds: jobProbePeriodSeconds, TimeoutSeconds: jobProbePeriodSeconds / 2, FailureThreshold: jobProbeFailureThreshold,
	}
}
