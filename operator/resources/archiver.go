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
	// ComponentArchiver is the component label of the pod that stores a schedule's changes.
	ComponentArchiver = "archiver"
	// ArchiverPort serves the archiver's progress, health and metrics, without TLS.
	ArchiverPort = 2381
	// archiverPortName differs from the names of the members' ports. Otherwise the PodMonitor would
	// take the archiver for a member.
	archiverPortName = "status"

	// AnnotationArchive, on an archiver's pod, is the location of the archive that it writes.
	AnnotationArchive = "metastore.io/archive"
	// labelClaim, on a pod, stands for a claim that it shares with other pods of its node.
	labelClaim = "metastore.io/claim"

	// lostNodeSeconds is how long an archiver stays on a node that does not answer. Kubernetes would
	// wait five minutes. If the old pod still runs beside the new one, the archive is not harmed.
	lostNodeSeconds = int64(30)
)

// Archiver describes the pod that stores a schedule's changes. It runs like the Jobs of the schedule's
// backups.
type Archiver struct {
	// Schedule has spec.changes.
	Schedule *v1alpha1.MetaStoreBackupSchedule
	// Cluster is nil for a keyspace, whose cluster may be in another namespace.
	Cluster       *v1alpha1.MetaStoreCluster
	Image         string
	Users         Users
	Architectures []string
	Members       Members
	// Claim is the destination's claim; nil for a bucket.
	Claim *corev1.PersistentVolumeClaim
	// Version stands for the Secrets that the archiver reads only at its start. Another one
	// restarts it.
	Version string
	// RecipientsHash identifies the age recipients; empty without encryption, or if their Secret is missing.
	RecipientsHash string
}

// ArchiverName is the name of a schedule's Deployment.
func ArchiverName(schedule string) string { return schedule + "-changes" }

// ArchiverLabels select the pods of a schedule's archiver.
func ArchiverLabels(schedule string) map[string]string {
	return map[string]string{labelName: "metastore", labelComponent: ComponentArchiver, v1alpha1.LabelSchedule: schedule}
}

// ChangesArtifact is the path of a schedule's archive below its destination. It ends with part of the
// schedule's UID, since a cluster with the same names in another Kubernetes cluster may use the same
// destination.
func ChangesArtifact(s *v1alpha1.MetaStoreBackupSchedule) string {
	t := &s.Spec.Template.Spec
	return Artifact(t.Destination, fmt.Sprintf("%s/%s/%s/%.8s", s.Namespace, backedUp(t), ArchiverName(s.Name), s.UID))
}

// ChangesLocation is the full address of a schedule's archive.
func ChangesLocation(s *v1alpha1.MetaStoreBackupSchedule) string {
	return Location(s.Spec.Template.Spec.Destination, ChangesArtifact(s))
}

// Deployment returns the archiver's Deployment. A new pod starts only when the old one is gone, since
// it may need the same volume.
func (a Archiver) Deployment() *appsv1.Deployment {
	s, yes, one := a.Schedule, true, int32(1)
	labels := merged(Labels(instanceOf(s.Namespace, &s.Spec.Template.Spec)), ArchiverLabels(s.Name))
	j := a.asJob()
	pod := corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{
			Labels:      merged(j.metadata().Labels, labels),
			Annotations: merged(j.metadata().Annotations, map[string]string{AnnotationArchive: ChangesLocation(s), AnnotationConfigHash: a.Version}),
		},
		Spec: lasting(j),
	}
	if OnOneNode(a.Claim) {
		ShareNode(&pod, a.Claim.Name)
	}
	var annotations map[string]string
	if a.RecipientsHash != "" {
		annotations = map[string]string{annotationRecipients: a.RecipientsHash}
	}
	return &appsv1.Deployment{
		TypeMeta: metav1.TypeMeta{APIVersion: "apps/v1", Kind: "Deployment"},
		ObjectMeta: metav1.ObjectMeta{
			Name: ArchiverName(s.Name), Namespace: s.Namespace, Labels: labels, Annotations: annotations,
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

// asJob describes the archiver's pod like a Job's pod, so that both obey the same rules.
func (a Archiver) asJob() Job {
	t, changes := &a.Schedule.Spec.Template.Spec, a.Schedule.Spec.Changes
	everySeconds, keepDays := v1alpha1.DefaultChangesEverySeconds, v1alpha1.DefaultChangesKeepDays
	set(&everySeconds, changes.EverySeconds)
	set(&keepDays, changes.KeepDays)
	options := JobParts{Args: []string{
		compressionArg(t.Compression), fmt.Sprintf("--every=%ds", everySeconds), fmt.Sprintf("--keep=%dh", 24*keepDays), fmt.Sprintf("--listen=:%d", ArchiverPort),
	}}
	members := a.Members
	members.ClusterID = "" // a restore gives the cluster another ID, and the archive goes on
	j := Job{
		Image: a.Image, Users: a.Users, Architectures: a.Architectures, Resources: t.Resources,
		Command: []string{"backup", "follow", ChangesArtifact(a.Schedule)},
		Parts:   Destination(t.Destination, "--to", Writes).And(members.Parts(t.ClusterRef.Name), options, Encryption(t.Encryption, true, false)),
	}
	if a.Cluster != nil {
		j.PullPolicy, j.Pod = a.Cluster.Spec.ImagePullPolicy, a.Cluster.Spec.PodTemplate
	}
	return j
}

// lasting turns the pod of a Job into one that runs all the time and leaves no result. It has no
// folder for temporary files: an emptyDir would keep kubectl drain and autoscalers from evicting it.
func lasting(j Job) corev1.PodSpec {
	pod := j.podSpec()
	pod.RestartPolicy = corev1.RestartPolicyAlways
	pod.Tolerations = leavingLostNodes(pod.Tolerations)
	c := &pod.Containers[0]
	c.Args = slices.Concat(j.Command, j.Parts.Args)
	pod.Volumes, c.VolumeMounts = j.Parts.Volumes, j.Parts.Mounts
	c.Env = slices.DeleteFunc(c.Env, func(e corev1.EnvVar) bool { return e.Value == scratchDir })
	c.Ports = []corev1.ContainerPort{{Name: archiverPortName, ContainerPort: ArchiverPort, Protocol: corev1.ProtocolTCP}}
	c.TerminationMessagePath, c.TerminationMessagePolicy = "", corev1.TerminationMessageFallbackToLogsOnError
	c.LivenessProbe, c.ReadinessProbe = archiverProbe(), archiverProbe()
	return pod
}

func archiverProbe() *corev1.Probe {
	return &corev1.Probe{
		ProbeHandler:  corev1.ProbeHandler{HTTPGet: &corev1.HTTPGetAction{Path: "/livez", Port: intstr.FromString(archiverPortName), Scheme: corev1.URISchemeHTTP}},
		PeriodSeconds: 10, TimeoutSeconds: 5, FailureThreshold: 6,
	}
}

// leavingLostNodes adds tolerations of lostNodeSeconds, unless the user has some for the same taints.
func leavingLostNodes(user []corev1.Toleration) []corev1.Toleration {
	out, seconds := slices.Clone(user), lostNodeSeconds
	for _, taint := range []string{corev1.TaintNodeNotReady, corev1.TaintNodeUnreachable} {
		if !slices.ContainsFunc(user, func(t corev1.Toleration) bool { return t.Key == taint || t.Key == "" }) {
			out = append(out, corev1.Toleration{Key: taint, Operator: corev1.TolerationOpExists, Effect: corev1.TaintEffectNoExecute, TolerationSeconds: &seconds})
		}
	}
	return out
}

// OnOneNode says that only one node at a time can write to a claim. It is false for nil.
func OnOneNode(claim *corev1.PersistentVolumeClaim) bool {
	return claim != nil && !slices.Contains(claim.Spec.AccessModes, corev1.ReadWriteMany)
}

// DestinationClaimOf is the name of the destination's claim that a pod mounts; empty for none.
func DestinationClaimOf(pod *corev1.PodSpec) string {
	for _, v := range pod.Volumes {
		if v.Name == backupVolume && v.PersistentVolumeClaim != nil {
			return v.PersistentVolumeClaim.ClaimName
		}
	}
	return ""
}

// ShareNode puts a pod on the same node as the other pods that share a claim in this way. The
// scheduler does not do that by itself, and on another node the pod would wait for the volume.
//
// Each pod has the label that it asks for. So the first one may run on any node, and a Job does not
// wait for an archiver that is gone.
func ShareNode(pod *corev1.PodTemplateSpec, claim string) {
	label := map[string]string{labelClaim: fmt.Sprintf("%.8x", sha256.Sum256([]byte(claim)))} // its name may be too long for a label
	pod.Labels = merged(pod.Labels, label)
	affinity := pod.Spec.Affinity.DeepCopy()
	if affinity == nil {
		affinity = &corev1.Affinity{}
	}
	if affinity.PodAffinity == nil {
		affinity.PodAffinity = &corev1.PodAffinity{}
	}
	terms := &affinity.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution
	*terms = append(*terms, corev1.PodAffinityTerm{TopologyKey: corev1.LabelHostname, LabelSelector: &metav1.LabelSelector{MatchLabels: label}})
	pod.Spec.Affinity = affinity
}
