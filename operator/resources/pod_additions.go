package resources

import (
	"encoding/json"
	"regexp"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"metastore.io/metastore/api/v1alpha1"
)

const (
	// annotationDefaultContainer selects the container for kubectl exec and kubectl logs.
	annotationDefaultContainer = "kubectl.kubernetes.io/default-container"
	// sidecarPreStopSleepSeconds keeps a sidecar running while the server shuts down, so that a log shipper gets the
	// last lines. It must not exceed the smallest termination grace period that the CRD allows.
	sidecarPreStopSleepSeconds = 5
)

// PodSpecOverlay returns spec.podTemplate.spec, which is empty if it is not set.
func PodSpecOverlay(spec *v1alpha1.MetaStoreClusterSpec) v1alpha1.PodSpecOverlay {
	if t := spec.PodTemplate; t != nil && t.Spec != nil {
		return *t.Spec
	}
	return v1alpha1.PodSpecOverlay{}
}

// UserVolumeNames returns the volumes of a member's pod that are not the operator's own.
func UserVolumeNames(pod *corev1.PodSpec) (names []string) {
	for _, v := range pod.Volumes {
		if v.Name != DataVolumeName && v.Name != configVolumeName && v.Name != tlsVolumeName {
			names = append(names, v.Name)
		}
	}
	return names
}

// addToMemberPod adds the user's environment variables, volumes and sidecars to a member's pod. The sidecars are
// ordinary containers, because one that is an init container would keep the member from starting if it failed.
func addToMemberPod(pod *corev1.PodSpec, user v1alpha1.PodSpecOverlay) {
	server := &pod.Containers[0]
	server.Env = append(server.Env, toEnvVars(user.Env)...)
	server.VolumeMounts = append(server.VolumeMounts, toVolumeMounts(user.VolumeMounts)...)
	for _, v := range user.Volumes {
		source := corev1.VolumeSource{Secret: v.Secret, ConfigMap: v.ConfigMap, EmptyDir: v.EmptyDir, CSI: v.CSI}
		pod.Volumes = append(pod.Volumes, corev1.Volume{Name: v.Name, VolumeSource: source})
	}
	for _, s := range user.Sidecars {
		pod.Containers = append(pod.Containers, sidecarContainer(s))
	}
}

func sidecarContainer(s v1alpha1.Sidecar) corev1.Container {
	c := corev1.Container{
		Name:            s.Name,
		Image:           s.Image,
		ImagePullPolicy: s.ImagePullPolicy,
		Command:         s.Command,
		Args:            s.Args,
		Env:             toEnvVars(s.Env),
		VolumeMounts:    toVolumeMounts(s.VolumeMounts),
		LivenessProbe:   toProbe(s.LivenessProbe),
		ReadinessProbe:  toProbe(s.ReadinessProbe),
		SecurityContext: containerSecurityContext(),
		Lifecycle:       sleepBeforeStop(sidecarPreStopSleepSeconds),
	}
	if r := s.Resources; r != nil {
		c.Resources = corev1.ResourceRequirements{Requests: r.Requests, Limits: r.Limits}
	}
	return c
}

func sleepBeforeStop(seconds int64) *corev1.Lifecycle {
	return &corev1.Lifecycle{PreStop: &corev1.LifecycleHandler{Sleep: &corev1.SleepAction{Seconds: seconds}}}
}

// fipsModePattern matches a valid FIPS mode in GODEBUG. An invalid one would make every Job panic.
var fipsModePattern = regexp.MustCompile(`(?:^|,)(fips140=(?:on|only|off))(?:,|$)`)

// jobEnvVars returns the one part of the members' environment that Jobs get too: the FIPS mode. The other variables
// may hold secrets, which must not reach a tenant's Job.
func jobEnvVars(overlay *v1alpha1.PodTemplateOverlay) []corev1.EnvVar {
	if overlay == nil || overlay.Spec == nil {
		return nil
	}
	for _, v := range overlay.Spec.Env {
		if mode := fipsModePattern.FindStringSubmatch(v.Value); v.Name == "GODEBUG" && mode != nil {
			return []corev1.EnvVar{{Name: v.Name, Value: mode[1]}}
		}
	}
	return nil
}

// describeServerInputs encodes the environment and files that the user gives the server, or returns nil if there are
// none.
func describeServerInputs(user v1alpha1.PodSpecOverlay) []string {
	if len(user.Env)+len(user.VolumeMounts) == 0 {
		return nil
	}
	text, _ := json.Marshal([]any{user.Env, user.Volumes, user.VolumeMounts}) // they were decoded from JSON
	return []string{string(text)}
}

func toProbe(in *v1alpha1.SidecarProbe) *corev1.Probe {
	if in == nil {
		return nil
	}
	out := &corev1.Probe{ProbeHandler: corev1.ProbeHandler{Exec: in.Exec}}
	if h := in.HTTPGet; h != nil {
		out.HTTPGet = &corev1.HTTPGetAction{Path: h.Path, Port: intstr.FromInt32(h.Port)}
	}
	return out
}

func toEnvVars(in []v1alpha1.EnvVar) (out []corev1.EnvVar) {
	for _, v := range in {
		out = append(out, corev1.EnvVar{Name: v.Name, Value: v.Value, ValueFrom: v.ValueFrom})
	}
	return out
}

func toVolumeMounts(in []v1alpha1.VolumeMount) (out []corev1.VolumeMount) {
	for _, m := range in {
		out = append(out, corev1.VolumeMount{Name: m.Name, MountPath: m.MountPath, SubPath: m.SubPath, ReadOnly: m.ReadOnly})
	}
	return out
}
