package resources

import (
	"crypto/sha256"
	"fmt"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"metastore.io/metastore/api/v1alpha1"
)

const (
	// ComponentArchiver is the value of the app.kubernetes.io/component label on an archiver, the pod that
	// writes a backup schedule's change archive.
	ComponentArchiver = "archiver"
	// ArchiverStatusPort serves the archiver's progress, health and metrics, without TLS.
	ArchiverStatusPort = 2381
	// archiverPortName differs from the members' port names, so that the PodMonitor does not scrape the
	// archiver as a member.
	archiverPortName = "status"

	// AnnotationArchiveURL is an annotation on an archiver pod with the URL of the change archive that the
	// pod writes.
	AnnotationArchiveURL = "metastore.io/archive"
	// labelSharedPVC is a pod label with a hash of the name of a PVC. Pod affinity on this label schedules
	// all pods that mount the PVC onto the same node.
	labelSharedPVC = "metastore.io/claim"

	// lostNodeTolerationSeconds is how long an archiver pod stays on an unreachable node before it is
	// evicted, instead of the Kubernetes default of five minutes. Early eviction is safe, because the archive
	// stays intact even if the old pod keeps running concurrently with the new one.
	lostNodeTolerationSeconds = int64(30)
)

// ArchiverBuilder builds the Deployment of the archiver, the pod that writes a backup schedule's change
// archive. The pod has the same settings as the schedule's backup Jobs.
type ArchiverBuilder struct {
	// Schedule is the backup schedule that the archiver belongs to. Its spec.changes must be set.
	Schedule *v1alpha1.MetaStoreBackupSchedule
	// Cluster is the cluster to archive. It is nil if the schedule backs up a keyspace, whose cluster may be
	// in another namespace.
	Cluster           *v1alpha1.MetaStoreCluster
	Image             string
	UIDPolicy         UIDPolicy
	NodeArchitectures []string
	MemberConnection  MemberConnection
	// DestinationPVC is the PVC that the archive is written to, or nil if it is written to an object store.
	DestinationPVC *corev1.PersistentVolumeClaim
	// SecretsHash is a hash of the Secrets that the archiver reads only at startup. It is put into the pod
	// template, so that a change to those Secrets restarts the pod.
	SecretsHash string
	// AgeRecipientsHash is a hash of the public keys (age recipients) that the archive is encrypted for. It
	// is empty if encryption is disabled or the Secret with the keys is missing.
	AgeRecipientsHash string
}

// ArchiverDeploymentName returns the name of a schedule's archiver Deployment.
func ArchiverDeploymentName(schedule string) string { return schedule + "-changes" }

// ArchiverLabels returns the selector labels for the pods of a schedule's archiver.
func ArchiverLabels(schedule string) map[string]string {
	return map[string]string{labelName: "metastore", labelComponent: ComponentArchiver, v1alpha1.LabelSchedule: schedule}
}

// ArchivePath returns the path of a schedule's change archive, relative to its destination. The path ends
// with a prefix of the schedule's UID, because another Kubernetes cluster may use the same names and the same
// destination.
func ArchivePath(s *v1alpha1.MetaStoreBackupSchedule) string {
	t := &s.Spec.Template.Spec
	return PathInDestination(t.Destination,
		fmt.Sprintf("%s/%s/%s/%.8s", s.Namespace, backupSourceName(t), ArchiverDeploymentName(s.Name), s.UID))
}

// ArchiveURL returns the URL of a schedule's change archive.
func ArchiveURL(s *v1alpha1.MetaStoreBackupSchedule) string {
	return ArtifactURL(s.Spec.Template.Spec.Destination, ArchivePath(s))
}

// Deployment builds the archiver's Deployment. It uses the Recreate strategy, because the old and the new pod
// may need the same volume.
func (a ArchiverBuilder) Deployment() *appsv1.Deployment {
	s := a.Schedule
	yes := true
	one := int32(1)
	labels := mergeMaps(CommonLabels(backupInstanceLabel(s.Namespace, &s.Spec.Template.Spec)), ArchiverLabels(s.Name))
	j := a.toJobBuilder()
	pod := corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{
			Labels: mergeMaps(j.podMetadata().Labels, labels),
			Annotations: mergeMaps(j.podMetadata().Annotations,
				map[string]string{AnnotationArchiveURL: ArchiveURL(s), AnnotationConfigHash: a.SecretsHash}),
		},
		Spec: longRunningPodSpec(j),
	}
	if IsSingleNodePVC(a.DestinationPVC) {
		ColocateByPVC(&pod, a.DestinationPVC.Name)
	}
	var annotations map[string]string
	if a.AgeRecipientsHash != "" {
		annotations = map[string]string{annotationRecipientsHash: a.AgeRecipientsHash}
	}
	return &appsv1.Deployment{
		TypeMeta: metav1.TypeMeta{APIVersion: "apps/v1", Kind: "Deployment"},
		ObjectMeta: metav1.ObjectMeta{
			Name: ArchiverDeploymentName(s.Name), Namespace: s.Namespace, Labels: labels, Annotations: annotations,
			OwnerReferences: []metav1.OwnerReference{{
				APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.KindMetaStoreBackupSchedule,
				Name: s.Name, UID: s.UID, Controller: &yes, BlockOwnerDeletion: &yes,
			}},
		},
		Spec: appsv1.DeploymentSpec{
			Replicas: &one, RevisionHistoryLimit: &one,
			Selector: &metav1.LabelSelector{MatchLabels: ArchiverLabels(s.Name)},
			Strategy: appsv1.DeploymentStrategy{Type: appsv1.RecreateDeploymentStrategyType},
			Template: pod,
		},
	}
}

// toJobBuilder returns a JobBuilder with the archiver's settings, so that the archiver's pod is built by the
// same code as the pods of backup Jobs.
func (a ArchiverBuilder) toJobBuilder() JobBuilder {
	t := &a.Schedule.Spec.Template.Spec
	changes := a.Schedule.Spec.Changes
	everySeconds := v1alpha1.DefaultChangesEverySeconds
	keepDays := v1alpha1.DefaultChangesKeepDays
	overrideInt32(&everySeconds, changes.EverySeconds)
	overrideInt32(&keepDays, changes.KeepDays)
	options := PodFragment{Args: []string{
		compressionArg(t.Compression), fmt.Sprintf("--every=%ds", everySeconds),
		fmt.Sprintf("--keep=%dh", 24*keepDays), fmt.Sprintf("--listen=:%d", ArchiverStatusPort),
	}}
	members := a.MemberConnection
	members.ClusterID = "" // leave the cluster ID unset, so that archiving continues when a restore changes the ID
	j := JobBuilder{
		Image: a.Image, UIDPolicy: a.UIDPolicy, NodeArchitectures: a.NodeArchitectures, Resources: t.Resources,
		Scheduling: t.Scheduling,
		Command:    []string{"backup", "follow", ArchivePath(a.Schedule)},
		PodFragment: DestinationFragment(t.Destination, "--to", AccessWrite).
			Merge(members.PodFragment(t.ClusterRef.Name), options, EncryptionFragment(t.Encryption, true, false)),
	}
	if a.Cluster != nil {
		j.PullPolicy = a.Cluster.Spec.ImagePullPolicy
		j.PodOverlay = a.Cluster.Spec.PodTemplate
	}
	return j
}

// longRunningPodSpec returns the pod spec of a Job, adapted for a Deployment: the pod runs indefinitely and
// writes no termination message. It has no emptyDir volume, which would keep kubectl drain and autoscalers
// from evicting it.
func longRunningPodSpec(j JobBuilder) corev1.PodSpec {
	pod := j.podSpec()
	pod.RestartPolicy = corev1.RestartPolicyAlways
	pod.Tolerations = withLostNodeTolerations(pod.Tolerations)
	c := &pod.Containers[0]
	c.Args = slices.Concat(j.Command, j.PodFragment.Args)
	pod.Volumes = j.PodFragment.Volumes
	c.VolumeMounts = j.PodFragment.VolumeMounts
	c.Env = slices.DeleteFunc(c.Env, func(e corev1.EnvVar) bool { return e.Value == scratchMountPath })
	c.Ports = []corev1.ContainerPort{{Name: archiverPortName, ContainerPort: ArchiverStatusPort, Protocol: corev1.ProtocolTCP}}
	c.TerminationMessagePath = ""
	c.TerminationMessagePolicy = corev1.TerminationMessageFallbackToLogsOnError
	c.LivenessProbe = archiverProbe()
	c.ReadinessProbe = archiverProbe()
	return pod
}

func archiverProbe() *corev1.Probe {
	return &corev1.Probe{
		ProbeHandler: corev1.ProbeHandler{
			HTTPGet: &corev1.HTTPGetAction{Path: "/livez", Port: intstr.FromString(archiverPortName), Scheme: corev1.URISchemeHTTP},
		},
		PeriodSeconds: 10, TimeoutSeconds: 5, FailureThreshold: 6,
	}
}

// withLostNodeTolerations adds tolerations for the not-ready and unreachable node taints that expire after
// lostNodeTolerationSeconds. It skips a taint that the user's tolerations already cover.
func withLostNodeTolerations(user []corev1.Toleration) []corev1.Toleration {
	out := slices.Clone(user)
	seconds := lostNodeTolerationSeconds
	for _, taint := range []string{corev1.TaintNodeNotReady, corev1.TaintNodeUnreachable} {
		if !slices.ContainsFunc(user, func(t corev1.Toleration) bool { return t.Key == taint || t.Key == "" }) {
			out = append(out, corev1.Toleration{
				Key: taint, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute, TolerationSeconds: &seconds,
			})
		}
	}
	return out
}

// IsSingleNodePVC reports whether only one node at a time can write to a PVC. It returns false for nil.
func IsSingleNodePVC(pvc *corev1.PersistentVolumeClaim) bool {
	return pvc != nil && !slices.Contains(pvc.Spec.AccessModes, corev1.ReadWriteMany)
}

// MountedDestinationPVC returns the name of the destination PVC that a pod mounts, or "".
func MountedDestinationPVC(pod *corev1.PodSpec) string {
	for _, v := range pod.Volumes {
		if v.Name == backupVolumeName && v.PersistentVolumeClaim != nil {
			return v.PersistentVolumeClaim.ClaimName
		}
	}
	return ""
}

// ColocateByPVC adds a label and a pod affinity term that schedule all pods that share a PVC onto the same
// node. On another node, a pod would wait forever for the volume. The term matches the pod's own label, so
// the pod can still be scheduled when no other pod uses the PVC.
func ColocateByPVC(pod *corev1.PodTemplateSpec, pvc string) {
	// The PVC name may be too long for a label value.
	label := map[string]string{labelSharedPVC: fmt.Sprintf("%.8x", sha256.Sum256([]byte(pvc)))}
	pod.Labels = mergeMaps(pod.Labels, label)
	affinity := pod.Spec.Affinity.DeepCopy()
	if affinity == nil {
		affinity = &corev1.Affinity{}
	}
	if affinity.PodAffinity == nil {
		affinity.PodAffinity = &corev1.PodAffinity{}
	}
	terms := &affinity.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	*terms = append(*terms, corev1.PodAffinityTerm{
		TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: label},
	})
	pod.Spec.Affinity = affinity
}
