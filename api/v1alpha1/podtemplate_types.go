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

// PodTemplateOverlay is what users may change of the members' pods. What keeps a
// member correct (command, volumes, ports, what its probes ask) and safe (non-root,
// read-only root file system, no capabilities) is not in here.
type PodTemplateOverlay struct {
	// +optional
	Metadata *PodMetadata `json:"metadata,omitempty"`
	// +optional
	Spec *PodSpecOverlay `json:"spec,omitempty"`
	// +optional
	Probes *ProbesOverlay `json:"probes,omitempty"`
}

// ProbesOverlay changes how often the probes ask a member, and how many failures
// they allow.
type ProbesOverlay struct {
	// Startup restarts a member that does not start in time. By default it asks every
	// second and allows 600 failures.
	//
	// +optional
	Startup *ProbeTiming `json:"startup,omitempty"`
	// Liveness restarts a member that hangs. By default it asks every 10 seconds and
	// allows 6 failures.
	//
	// +optional
	Liveness *ProbeTiming `json:"liveness,omitempty"`
	// Readiness takes a member without a quorum out of the Service. By default it asks
	// every 2 seconds and allows 3 failures.
	//
	// +optional
	Readiness *ProbeTiming `json:"readiness,omitempty"`
}

// ProbeTiming replaces the timing of a probe; what is left out keeps its default.
type ProbeTiming struct {
	// PeriodSeconds is the time between two checks.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 300",messageExpression="'periodSeconds is %s; allowed is 1 to 300'.format([self])"
	PeriodSeconds *int32 `json:"periodSeconds,omitempty"`
	// TimeoutSeconds is how long the member may take to answer; 5 when left out, for
	// readiness 3.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 300",messageExpression="'timeoutSeconds is %s; allowed is 1 to 300'.format([self])"
	TimeoutSeconds *int32 `json:"timeoutSeconds,omitempty"`
	// FailureThreshold is how many checks in a row have to fail before Kubernetes acts.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 86400",messageExpression="'failureThreshold is %s; allowed is 1 to 86400'.format([self])"
	FailureThreshold *int32 `json:"failureThreshold,omitempty"`
}

// PodMetadata are labels and annotations added to each pod.
type PodMetadata struct {
	// Labels that are added to each pod, except those of app.kubernetes.io/ and
	// metastore.io/.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	// +kubebuilder:validation:XValidation:rule="self.all(k, !k.startsWith('app.kubernetes.io/') && !k.startsWith('metastore.io/'))",messageExpression="'podTemplate.metadata.labels has %s; labels of app.kubernetes.io/ and metastore.io/ belong to the operator'.format([self.filter(k, k.startsWith('app.kubernetes.io/') || k.startsWith('metastore.io/'))])"
	Labels map[string]string `json:"labels,omitempty"`
	// Annotations that are added to each pod, except those of metastore.io/.
	//
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	// +kubebuilder:validation:XValidation:rule="self.all(k, !k.startsWith('metastore.io/'))",messageExpression="'podTemplate.metadata.annotations has %s; annotations of metastore.io/ belong to the operator'.format([self.filter(k, k.startsWith('metastore.io/'))])"
	Annotations map[string]string `json:"annotations,omitempty"`
}

// PodSpecOverlay has the fields of a pod's spec that users may set.
type PodSpecOverlay struct {
	// NodeSelector has the labels that a node needs to run a member.
	//
	// +optional
	NodeSelector map[string]string `json:"nodeSelector,omitempty"`
	// Tolerations are the taints of nodes that members accept.
	//
	// +optional
	// +listType=atomic
	Tolerations []corev1.Toleration `json:"tolerations,omitempty"`
	// Affinity replaces the operator's default, which prefers nodes without another
	// member.
	//
	// +optional
	Affinity *corev1.Affinity `json:"affinity,omitempty"`
	// TopologySpreadConstraints replace the operator's defaults, which spread members over
	// nodes and zones where possible. An empty list turns those off. Neither affects
	// spec.requiredSpread.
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
	// TerminationGracePeriodSeconds is how long a member may take to stop, which
	// includes handing over the leadership and writing its data out; 30 when left out.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 5 && self <= 3600",messageExpression="'podTemplate.spec.terminationGracePeriodSeconds is %s; allowed is 5 to 3600'.format([self])"
	TerminationGracePeriodSeconds *int64 `json:"terminationGracePeriodSeconds,omitempty"`
	// +optional
	SecurityContext *PodSecurityOverlay `json:"securityContext,omitempty"`
}

// PodSecurityOverlay chooses the user, the groups and the SELinux label of the pods.
// Members cannot run as root.
type PodSecurityOverlay struct {
	// RunAsUser is the user ID of the server; 65532 when left out.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 2147483647",messageExpression="'podTemplate.spec.securityContext.runAsUser is %s; allowed is 1 to 2147483647: members do not run as root'.format([self])"
	RunAsUser *int64 `json:"runAsUser,omitempty"`
	// RunAsGroup is the group ID of the server; 65532 when left out.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 2147483647",messageExpression="'podTemplate.spec.securityContext.runAsGroup is %s; allowed is 1 to 2147483647: members do not run as root'.format([self])"
	RunAsGroup *int64 `json:"runAsGroup,omitempty"`
	// FSGroup is the group that owns the volume's files; 65532 when left out.
	//
	// +optional
	// +kubebuilder:validation:XValidation:rule="self >= 1 && self <= 2147483647",messageExpression="'podTemplate.spec.securityContext.fsGroup is %s; allowed is 1 to 2147483647'.format([self])"
	FSGroup *int64 `json:"fsGroup,omitempty"`
	// FSGroupChangePolicy says when the volume's files are given to fsGroup: at every
	// start (Always), or only if the volume's top folder has another group
	// (OnRootMismatch, the default).
	//
	// +optional
	// +kubebuilder:validation:Enum=OnRootMismatch;Always
	FSGroupChangePolicy *corev1.PodFSGroupChangePolicy `json:"fsGroupChangePolicy,omitempty"`
	// SELinuxOptions are the SELinux label of the pods.
	//
	// +optional
	SELinuxOptions *corev1.SELinuxOptions `json:"seLinuxOptions,omitempty"`
}
