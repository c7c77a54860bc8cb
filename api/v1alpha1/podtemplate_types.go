package v1alpha1

import corev1 "k8s.io/api/core/v1"

// Spread is the kind of failure domain that members must be spread over.
//
// +kubebuilder:validation:Enum=Nodes;Zones
type Spread string

const (
	// SpreadNodes spreads members by the node label kubernetes.io/hostname.
	SpreadNodes Spread = "Nodes"
	// SpreadZones spreads members by the node label topology.kubernetes.io/zone.
	SpreadZones Spread = "Zones"
)

// PodTemplateOverlay is the customizable part of the members' pods. It excludes what correctness (command,
// data volume, ports, probe endpoints) and security (non-root, read-only root file system, no capabilities)
// depend on.
type PodTemplateOverlay struct {
	// +optional
	Metadata *PodMetadata `json:"metadata,omitempty"`
	// +optional
	Spec *PodSpecOverlay `json:"spec,omitempty"`
	// +optional
	Probes *ProbesOverlay `json:"probes,omitempty"`
}

// ProbesOverlay overrides the timing and failure thresholds of the probes.
type ProbesOverlay struct {
	// Startup restarts a member that does not start in time. Defaults to a period of 1 second and 600
	// failures.
	//
	// +optional
	Startup *ProbeTiming `json:"startup,omitempty"`
	// Liveness restarts a member that hangs. Defaults to a period of 10 seconds and 6 failures.
	//
	// +optional
	Liveness *ProbeTiming `json:"liveness,omitempty"`
	// Readiness removes a member without quorum from the Service. Defaults to a period of 2 seconds and 3
	// failures.
	//
	// +optional
	Readiness *ProbeTiming `json:"readiness,omitempty"`
}

// ProbeTiming overrides the timing of a probe. Unset fields keep their defaults.
type ProbeTiming struct {
	// PeriodSeconds is the interval between probes.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 300",messageExpression="'periodSeconds is %s; must be between 1 and 300'.format([self])"
	PeriodSeconds *int32 `json:"periodSeconds,omitempty"`
	// TimeoutSeconds is the probe timeout. Defaults to 5, or 3 for readiness.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 300",messageExpression="'timeoutSeconds is %s; must be between 1 and 300'.format([self])"
	TimeoutSeconds *int32 `json:"timeoutSeconds,omitempty"`
	// FailureThreshold is the number of consecutive failures before the probe fails.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 86400",messageExpression="'failureThreshold is %s; must be between 1 and 86400'.format([self])"
	FailureThreshold *int32 `json:"failureThreshold,omitempty"`
}

// PodMetadata holds labels and annotations to add to each pod.
type PodMetadata struct {
	// Labels to add to each pod. The prefixes app.kubernetes.io/ and metastore.io/ are reserved.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	// +kubebuilder:validation:XValidation:rule="self.all(k, !k.startsWith('app.kubernetes.io/') && !k.startsWith('metastore.io/'))",messageExpression="'podTemplate.metadata.labels has %s; the prefixes app.kubernetes.io/ and metastore.io/ are reserved for the operator'.format([self.filter(k, k.startsWith('app.kubernetes.io/') || k.startsWith('metastore.io/'))])"
	Labels map[string]string `json:"labels,omitempty"`
	// Annotations to add to each pod. The prefix metastore.io/ is reserved.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	// +kubebuilder:validation:XValidation:rule="self.all(k, !k.startsWith('metastore.io/'))",messageExpression="'podTemplate.metadata.annotations has %s; the prefix metastore.io/ is reserved for the operator'.format([self.filter(k, k.startsWith('metastore.io/'))])"
	Annotations map[string]string `json:"annotations,omitempty"`
}

// PodSpecOverlay holds the pod spec fields that users may set.
//
// +kubebuilder:validation:XValidation:rule="!has(self.volumeMounts) || self.volumeMounts.all(m, has(self.volumes) && self.volumes.exists(v, v.name == m.name))",messageExpression="'podTemplate.spec.volumeMounts has %s; must name one of podTemplate.spec.volumes'.format([self.volumeMounts.filter(m, !has(self.volumes) || !self.volumes.exists(v, v.name == m.name))[0].name])",fieldPath=".volumeMounts"
// +kubebuilder:validation:XValidation:rule="!has(self.sidecars) || self.sidecars.all(s, !has(s.volumeMounts) || s.volumeMounts.all(m, has(self.volumes) && self.volumes.exists(v, v.name == m.name)))",messageExpression="'sidecar %s has volumeMounts that name none of podTemplate.spec.volumes; it can mount only those'.format([self.sidecars.filter(s, has(s.volumeMounts) && s.volumeMounts.exists(m, !has(self.volumes) || !self.volumes.exists(v, v.name == m.name)))[0].name])",fieldPath=".sidecars"
type PodSpecOverlay struct {
	// NodeSelector restricts members to nodes with these labels.
	//
	// +optional
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`
	// Tolerations of the members' pods.
	//
	// +optional
	// +listType=atomic
	Tolerations []corev1.Toleration `json:"tolerations,omitempty"`
	// Affinity replaces the operator's default, which prefers nodes without another
	// member.
	//
	// +optional
	Affinity *corev1.Affinity `json:"affinity,omitempty"`
	// TopologySpreadConstraints replace the operator's defaults, which spread members over nodes and zones
	// where possible. An empty list disables the defaults. spec.requiredSpread applies regardless.
	//
	// +optional
	// +listType=atomic
	TopologySpreadConstraints *[]corev1.TopologySpreadConstraint `json:"topologySpreadConstraints,omitempty"`
	// PriorityClassName is the priority class of the pods.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=253
	PriorityClassName string `json:"priorityClassName,omitempty"`
	// ServiceAccountName is the service account of the pods. Its token is not mounted.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=253
	ServiceAccountName string `json:"serviceAccountName,omitempty"`
	// ImagePullSecrets are Secrets with credentials for the image's registry.
	//
	// +optional
	// +listType=atomic
	ImagePullSecrets []corev1.LocalObjectReference `json:"imagePullSecrets,omitempty"`
	// TerminationGracePeriodSeconds is the time allowed for graceful shutdown, including leadership transfer
	// and flushing data. Defaults to 30.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 5 && self <= 3600",messageExpression="'podTemplate.spec.terminationGracePeriodSeconds is %s; must be between 5 and 3600'.format([self])"
	TerminationGracePeriodSeconds *int64 `json:"terminationGracePeriodSeconds,omitempty"`
	// +optional
	SecurityContext *PodSecurityOverlay `json:"securityContext,omitempty"`

	// Env adds environment variables to the server's container. Jobs get only the FIPS mode from GODEBUG. Set server
	// flags in spec.server.config instead of ETCD_ or METASTORE_ variables.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:XValidation:rule="!self.name.matches('^((ETCD|METASTORE)_.*|POD_NAME|GOMEMLIMIT)$')",messageExpression="'podTemplate.spec.env has %s; the operator owns POD_NAME, GOMEMLIMIT and the prefixes ETCD_ and METASTORE_; set server flags in spec.server.config'.format([self.name])"
	Env []EnvVar `json:"env,omitempty"`
	// Volumes adds volumes to the members' pods.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MaxItems=16
	Volumes []Volume `json:"volumes,omitempty"`
	// VolumeMounts mounts those volumes in the server's container.
	//
	// +optional
	// +listType=map
	// +listMapKey=mountPath
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:XValidation:rule="!self.mountPath.matches('^/((var/lib/metastore|etc/metastore/(members|tls)|metastore)(/.*)?|var|var/lib|etc|etc/metastore)/?$')",messageExpression="'podTemplate.spec.volumeMounts has mountPath %s; must not be above or below /var/lib/metastore, /etc/metastore/members, /etc/metastore/tls or /metastore'.format([self.mountPath])"
	VolumeMounts []VolumeMount `json:"volumeMounts,omitempty"`
	// Sidecars adds containers to the members' pods, with the same security context as the server. They must keep
	// running, because Services do not route to a pod with a failed container.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	// +kubebuilder:validation:MaxItems=4
	Sidecars []Sidecar `json:"sidecars,omitempty"`
}

// PodSecurityOverlay sets the user, groups and SELinux label of the pods. Members cannot run as root.
type PodSecurityOverlay struct {
	// RunAsUser is the user ID of the server. Defaults to 65532.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 2147483647",messageExpression="'podTemplate.spec.securityContext.runAsUser is %s; must be between 1 and 2147483647: members do not run as root'.format([self])"
	RunAsUser *int64 `json:"runAsUser,omitempty"`
	// RunAsGroup is the group ID of the server. Defaults to 65532.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 2147483647",messageExpression="'podTemplate.spec.securityContext.runAsGroup is %s; must be between 1 and 2147483647: members do not run as root'.format([self])"
	RunAsGroup *int64 `json:"runAsGroup,omitempty"`
	// FSGroup is the group that owns the volume's files. Defaults to 65532.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 2147483647",messageExpression="'podTemplate.spec.securityContext.fsGroup is %s; must be between 1 and 2147483647'.format([self])"
	FSGroup *int64 `json:"fsGroup,omitempty"`
	// FSGroupChangePolicy determines when the volume's ownership is changed to fsGroup: on every start
	// (Always), or only if its root directory has another group (OnRootMismatch, the default).
	//
	// +optional
	// +kubebuilder:validation:Enum=OnRootMismatch;Always
	FSGroupChangePolicy *corev1.PodFSGroupChangePolicy `json:"fsGroupChangePolicy,omitempty"`
	// SELinuxOptions are the SELinux label of the pods.
	//
	// +optional
	SELinuxOptions *corev1.SELinuxOptions `json:"seLinuxOptions,omitempty"`
}
