package v1alpha1

import corev1 "k8s.io/api/core/v1"

// The types in this file are subsets of those in k8s.io/api/core/v1, with the same field names. The full schemas
// would make the CRD too large for client-side apply, and would allow pods that the restricted Pod Security
// Standard refuses.

// EnvVar is an environment variable.
//
// +kubebuilder:validation:XValidation:rule="!has(self.value) || !has(self.valueFrom)",messageExpression="'variable %s has value and valueFrom; must have at most one of them'.format([self.name])"
type EnvVar struct {
	// Name of the variable.
	//
	// +kubebuilder:validation:MaxLength=253
	// +kubebuilder:validation:Pattern=`^[-._A-Za-z][-._A-Za-z0-9]*$`
	Name string `json:"name"`
	// Value of the variable.
	//
	// +optional
	Value string `json:"value,omitempty"`
	// ValueFrom reads the value from a Secret, a ConfigMap or the pod.
	//
	// +optional
	ValueFrom *corev1.EnvVarSource `json:"valueFrom,omitempty"`
}

// Volume is an additional volume of the members' pods.
//
// +kubebuilder:validation:XValidation:rule="[has(self.secret), has(self.configMap), has(self.emptyDir), has(self.csi)].filter(x, x).size() == 1",messageExpression="'volume %s must have exactly one of secret, configMap, emptyDir and csi'.format([self.name])"
type Volume struct {
	// Name of the volume. The names data, members and tls are reserved.
	//
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
	// +kubebuilder:validation:XValidation:rule="!(self in ['data', 'members', 'tls'])",messageExpression="'volume name is %s; data, members and tls are reserved for the operator'.format([self])"
	Name string `json:"name"`
	// Secret provides the keys of a Secret as files.
	//
	// +optional
	Secret *corev1.SecretVolumeSource `json:"secret,omitempty"`
	// ConfigMap provides the keys of a ConfigMap as files.
	//
	// +optional
	ConfigMap *corev1.ConfigMapVolumeSource `json:"configMap,omitempty"`
	// EmptyDir is a directory that lasts as long as the pod.
	//
	// +optional
	EmptyDir *corev1.EmptyDirVolumeSource `json:"emptyDir,omitempty"`
	// CSI is an inline volume, such as one of the Secrets Store CSI driver.
	//
	// +optional
	CSI *corev1.CSIVolumeSource `json:"csi,omitempty"`
}

// VolumeMount mounts a volume in a container.
type VolumeMount struct {
	// Name of a volume in podTemplate.spec.volumes.
	//
	// +kubebuilder:validation:MaxLength=63
	Name string `json:"name"`
	// MountPath is the absolute path in the container.
	//
	// +kubebuilder:validation:MaxLength=256
	// +kubebuilder:validation:XValidation:rule="self.matches('^(/[^/:]+)+/?$') && !self.matches('/[.][.]?(/|$)')",messageExpression="'mountPath is %s; must be an absolute path such as /etc/metastore/jwt'.format([self])"
	MountPath string `json:"mountPath"`
	// SubPath mounts only this path of the volume. Such a mount does not follow changes to a Secret or ConfigMap.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=256
	SubPath string `json:"subPath,omitempty"`
	// ReadOnly makes the mount read-only.
	//
	// +optional
	ReadOnly bool `json:"readOnly,omitempty"`
}

// Sidecar is an additional container in the members' pods.
type Sidecar struct {
	// Name of the container. The name metastore is reserved.
	//
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
	// +kubebuilder:validation:XValidation:rule="self != 'metastore'",message="sidecar name is metastore, which is reserved for the server's container"
	Name string `json:"name"`
	// Image of the container.
	//
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:Pattern=`^\S+$`
	Image string `json:"image"`
	// ImagePullPolicy defaults to Kubernetes' choice for the image tag.
	//
	// +optional
	// +kubebuilder:validation:Enum=Always;IfNotPresent;Never
	ImagePullPolicy corev1.PullPolicy `json:"imagePullPolicy,omitempty"`
	// Command replaces the image's entrypoint.
	//
	// +optional
	// +listType=atomic
	Command []string `json:"command,omitempty"`
	// Args replaces the image's arguments.
	//
	// +optional
	// +listType=atomic
	Args []string `json:"args,omitempty"`
	// Env holds the container's environment variables.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MaxItems=64
	Env []EnvVar `json:"env,omitempty"`
	// VolumeMounts mounts volumes from podTemplate.spec.volumes.
	//
	// +optional
	// +listType=map
	// +listMapKey=mountPath
	// +kubebuilder:validation:MaxItems=16
	VolumeMounts []VolumeMount `json:"volumeMounts,omitempty"`
	// Resources are the container's requests and limits.
	//
	// +optional
	Resources *SidecarResources `json:"resources,omitempty"`
	// LivenessProbe restarts a sidecar that hangs.
	//
	// +optional
	LivenessProbe *SidecarProbe `json:"livenessProbe,omitempty"`
	// ReadinessProbe takes the member out of the Service while it fails. Set it only if a policy demands one.
	//
	// +optional
	ReadinessProbe *SidecarProbe `json:"readinessProbe,omitempty"`
}

// SidecarProbe is a probe of a sidecar. The timing has Kubernetes' defaults.
//
// +kubebuilder:validation:XValidation:rule="has(self.exec) != has(self.httpGet)",message="a sidecar's probe must have exactly one of exec and httpGet"
type SidecarProbe struct {
	// Exec runs a command in the container.
	//
	// +optional
	Exec *corev1.ExecAction `json:"exec,omitempty"`
	// HTTPGet sends a request to the container.
	//
	// +optional
	HTTPGet *HTTPProbe `json:"httpGet,omitempty"`
}

// HTTPProbe is the request of a probe.
type HTTPProbe struct {
	// Port to connect to.
	//
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 65535",messageExpression="'httpGet.port is %s; must be between 1 and 65535'.format([self])"
	Port int32 `json:"port"`
	// Path to request. Defaults to /.
	//
	// +optional
	Path string `json:"path,omitempty"`
}

// SidecarResources are the requests and limits of a sidecar.
type SidecarResources struct {
	// Requests are the resources reserved for the container.
	//
	// +optional
	Requests corev1.ResourceList `json:"requests,omitempty"`
	// Limits are the maximum resources that the container may use.
	//
	// +optional
	Limits corev1.ResourceList `json:"limits,omitempty"`
}
