package resources

import (
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"metastore.io/metastore/api/v1alpha1"
)

const (
	// defaultNonRootUID is the user and group ID that members run as, unless the spec or the platform assigns
	// others.
	defaultNonRootUID = int64(65532)
	// terminationGraceSeconds is the default termination grace period of pods. It gives a member enough time
	// to transfer leadership and flush its data to disk.
	terminationGraceSeconds = int64(30)
	// startupTimeoutSeconds is how long a member may take to replay its WAL before it is considered hung.
	startupTimeoutSeconds = 600
	// preStopSleepSeconds is how long a member keeps serving after its pod starts terminating. By then,
	// Services no longer route new connections to it.
	preStopSleepSeconds = 2

	configVolumeName = "members"
)

// MainContainerName returns the name of the MetaStore container in a member, Job or operator pod. An injected
// sidecar may precede it.
func MainContainerName(pod *corev1.PodSpec) string {
	for _, c := range pod.Containers {
		if c.Name == MemberContainerName || c.Name == OperatorContainerName {
			return c.Name
		}
	}
	return pod.Containers[0].Name
}

func (b Builder) memberPodSpec(replicas int) corev1.PodSpec {
	user := PodSpecOverlay(&b.cluster.Spec)
	no := false
	grace := terminationGraceSeconds
	if user.TerminationGracePeriodSeconds != nil {
		grace = *user.TerminationGracePeriodSeconds
	}
	pod := corev1.PodSpec{
		Containers:                    []corev1.Container{b.memberContainer()},
		Volumes:                       b.memberVolumes(),
		TerminationGracePeriodSeconds: &grace,
		SecurityContext:               podSecurityContext(user.SecurityContext, b.uidPolicy),
		AutomountServiceAccountToken:  &no,
		// A Service named etcd would otherwise inject ETCD_* variables, which the server reads.
		EnableServiceLinks:        &no,
		NodeSelector:              user.NodeSelector,
		Tolerations:               user.Tolerations,
		Affinity:                  withArchitectureAffinity(b.nodeArchitectures, user, b.memberAffinity(user.Affinity)),
		TopologySpreadConstraints: b.topologySpreadConstraints(user.TopologySpreadConstraints, replicas),
		PriorityClassName:         user.PriorityClassName,
		ServiceAccountName:        user.ServiceAccountName,
		ImagePullSecrets:          user.ImagePullSecrets,
	}
	addToMemberPod(&pod, user)
	return pod
}

func (b Builder) memberContainer() corev1.Container {
	probes := v1alpha1.ProbesOverlay{}
	if t := b.cluster.Spec.PodTemplate; t != nil && t.Probes != nil {
		probes = *t.Probes
	}
	configFile := configMountPath + "/" + configFileNameWith("$(POD_NAME)", b.tlsModes, b.serverConfig)
	c := corev1.Container{
		Name:            MemberContainerName,
		Image:           b.memberImage,
		ImagePullPolicy: b.cluster.Spec.ImagePullPolicy,
		Command:         []string{"/metastore", "--config-file=" + configFile},
		Env:             b.memberEnvVars(),
		Ports:           b.containerPorts(),
		VolumeMounts:    b.memberVolumeMounts(),
		SecurityContext: containerSecurityContext(),
		Lifecycle:       sleepBeforeStop(preStopSleepSeconds),
		// The liveness probe uses /livez, which checks only the local member and ignores quorum. A member
		// that has lost quorum becomes unready but is not restarted, because a restart would not restore
		// quorum.
		StartupProbe:   b.httpProbe("/livez", 1, 5, startupTimeoutSeconds, probes.Startup),
		LivenessProbe:  b.httpProbe("/livez", 10, 5, 6, probes.Liveness),
		ReadinessProbe: b.httpProbe("/readyz", 2, 3, 3, probes.Readiness),
	}
	if len(b.serverConfig) > 0 {
		// The settings take effect through the config file, where the server ignores unknown keys. Repeating
		// them as flags makes every server version reject those. Its message reaches the pod's status.
		c.Args = b.serverConfig.Args()
		c.TerminationMessagePolicy = corev1.TerminationMessageFallbackToLogsOnError
	}
	if r := b.cluster.Spec.Resources; r != nil {
		c.Resources = corev1.ResourceRequirements{Requests: r.Requests, Limits: r.Limits}
	}
	return c
}

func (b Builder) memberEnvVars() []corev1.EnvVar {
	env := []corev1.EnvVar{{
		Name:      "POD_NAME",
		ValueFrom: &corev1.EnvVarSource{FieldRef: &corev1.ObjectFieldSelector{APIVersion: "v1", FieldPath: "metadata.name"}},
	}}
	if limit := b.tuning.GoMemLimitBytes; limit > 0 {
		env = append(env, corev1.EnvVar{Name: "GOMEMLIMIT", Value: strconv.FormatInt(limit, 10)})
	}
	// Like unknownHostEnvVars, this is not in the config file, so that an older server ignores it.
	if s := b.cluster.Spec.Server; s != nil && s.QuotaProtection {
		env = append(env, corev1.EnvVar{Name: "ETCD_QUOTA_PROTECTION", Value: "true"})
	}
	return append(env, b.unknownHostEnvVars()...)
}

// configVolume returns the ConfigMap volume with the configuration files of all members. Mounting all files
// gives every pod the same spec, which does not change with the membership.
func (b Builder) configVolume() corev1.Volume {
	return corev1.Volume{Name: configVolumeName, VolumeSource: corev1.VolumeSource{
		ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: corev1.LocalObjectReference{Name: ConfigMapName(b.cluster.Name)}},
	}}
}

func (b Builder) httpProbe(path string, periodSeconds, timeoutSeconds, failures int32, user *v1alpha1.ProbeTiming) *corev1.Probe {
	if user != nil {
		overrideInt32(&periodSeconds, user.PeriodSeconds)
		overrideInt32(&timeoutSeconds, user.TimeoutSeconds)
		overrideInt32(&failures, user.FailureThreshold)
	}
	return &corev1.Probe{
		ProbeHandler: corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{
			Path: path, Port: intstr.FromString(b.probePortName()), Scheme: corev1.URISchemeHTTP,
		}},
		PeriodSeconds: periodSeconds, TimeoutSeconds: timeoutSeconds, FailureThreshold: failures, SuccessThreshold: 1,
	}
}

func podSecurityContext(user *v1alpha1.PodSecurityOverlay, uidPolicy UIDPolicy) *corev1.PodSecurityContext {
	yes := true
	runAsUser := defaultNonRootUID
	runAsGroup := defaultNonRootUID
	fsGroup := defaultNonRootUID
	// Changing the ownership of all files on every start would delay a member with a large volume by minutes.
	change := corev1.FSGroupChangeOnRootMismatch
	out := &corev1.PodSecurityContext{
		RunAsNonRoot: &yes, FSGroupChangePolicy: &change,
		SeccompProfile: &corev1.SeccompProfile{Type: corev1.SeccompProfileTypeRuntimeDefault},
	}
	if uidPolicy == OperatorAssignsUIDs {
		out.RunAsUser = &runAsUser
		out.RunAsGroup = &runAsGroup
		out.FSGroup = &fsGroup
	}
	if user == nil {
		return out
	}
	overridePointer(&out.RunAsUser, user.RunAsUser)
	overridePointer(&out.RunAsGroup, user.RunAsGroup)
	overridePointer(&out.FSGroup, user.FSGroup)
	overridePointer(&out.FSGroupChangePolicy, user.FSGroupChangePolicy)
	out.SELinuxOptions = user.SELinuxOptions
	return out
}

func overrideInt32(to *int32, with *int32) {
	if with != nil {
		*to = *with
	}
}

func overridePointer[T any](to **T, with *T) {
	if with != nil {
		*to = with
	}
}

func containerSecurityContext() *corev1.SecurityContext {
	yes, no := true, false
	return &corev1.SecurityContext{
		AllowPrivilegeEscalation: &no,
		ReadOnlyRootFilesystem:   &yes,
		RunAsNonRoot:             &yes,
		Capabilities:             &corev1.Capabilities{Drop: []corev1.Capability{"ALL"}},
	}
}
