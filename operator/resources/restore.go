package resources

import (
	"slices"
	"strconv"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"metastore.io/metastore/api/v1alpha1"
)

const (
	// ComponentRestore is the component label of a restore's Jobs.
	ComponentRestore = "restore"

	// restoreBackoffLimit is how often a restore Job is retried.
	restoreBackoffLimit = int32(1)

	// seedOrdinal is the ordinal of the first member, to whose volume a backup is restored.
	seedOrdinal = 0
)

// Source is the backup that a restore reads.
type Source struct {
	Destination v1alpha1.BackupDestination
	// Name is the path of the artifact or file, relative to the destination.
	Name string
	// EtcdSnapshot is true if the source is an etcd snapshot file instead of an artifact.
	EtcdSnapshot bool
	Encryption   *v1alpha1.BackupEncryption
	// ReadOnly is true if the destination's volume can only be mounted read-only.
	ReadOnly bool
	// ClusterID is the ID of the cluster that the backup must come from, in hexadecimal, or empty for any.
	ClusterID string
	// Keyspace selects the keyspace to load from the backup. If it is empty, the keyspace with the target's
	// name is used, or else the backup's only keyspace.
	Keyspace string
	// Until is the target of a point-in-time recovery, or nil if the source is not a change archive.
	Until *v1alpha1.RestoreUntil
}

// RestoreOptions configures how the first member's data directory is created from a source.
type RestoreOptions struct {
	// Token is the restored cluster's token. PeerTLS is true if the member's peer URL uses TLS.
	Token   string
	PeerTLS bool
	// Bump is added to the revision. 0 preserves the revision and the history.
	Bump int64
}

// RestoreJobs builds the Jobs of one restore.
type RestoreJobs struct {
	Builder
	Restore         *v1alpha1.MetaStoreRestore
	DeadlineSeconds int64
	// UseMemberRequests gives every Job the resource requests of a member. It is set if a LimitRange or an
	// admission policy rejects smaller ones.
	UseMemberRequests bool
}

// RestoreID identifies a restore on the volume that it writes.
func RestoreID(r *v1alpha1.MetaStoreRestore) string { return string(r.UID) }

// ManualFinishRestoreCommand returns the command that a user can run in the first member's pod if the Job
// from FinishRestoreJob has failed.
func FinishCommand(r *v1alpha1.MetaStoreRestore) string {
	return "metastore backup finish " + strings.Join(dataDirArgs(r), " ")
}

// dataDirArgs returns the arguments that identify the first member's data directory and the restore. The
// restore ID makes the commands idempotent.
func dataDirArgs(r *v1alpha1.MetaStoreRestore) []string {
	return []string{"--data-dir=" + dataDir, "--once=" + RestoreID(r)}
}

// RestoreJobName returns the name of a restore's Job for a purpose.
func RestoreJobName(restore, purpose string) string { return JobName(restore, purpose) }

// Verify builds the Job that reads and checks the whole source without changing anything.
func (b RestoreJobs) Verify(name string, s Source) *batchv1.Job {
	return b.withReducedRequests(b.job(name, []string{"verify", s.nameArg()}, s.parts()))
}

// RestoreVolume builds the Job that creates the first member's data directory from the source, and keeps the
// previous directory next to it. A new volume may be provisioned in the topology of the first pod that uses
// it, so this pod must be scheduled where the first member can run.
func (b RestoreJobs) RestoreVolume(name string, s Source, f RestoreOptions) *batchv1.Job {
	seed := PodName(b.cluster.Name, seedOrdinal)
	peer := PeerURL(b.cluster, seedOrdinal, f.PeerTLS)
	args := []string{
		"--name=" + seed, "--initial-cluster=" + seed + "=" + peer, "--initial-advertise-peer-urls=" + peer,
		"--initial-cluster-token=" + f.Token, "--storage-engine=" + strings.ToLower(string(b.cluster.Spec.Engine)),
	}
	if f.Bump > 0 {
		args = append(args, "--bump-revision="+strconv.FormatInt(f.Bump, 10), "--mark-compacted")
	}
	parts := JobParts{Args: args}
	if b.Restore.Spec.Mode == v1alpha1.RestoreInPlace {
		// An in-place restore must not finish an upgrade, because that is irreversible. So an unknown feature
		// level is treated as level 1. Older images ignore the variable.
		level := max(b.cluster.Status.FeatureLevel, 1)
		parts.Env = []corev1.EnvVar{{Name: "METASTORE_MAX_FEATURE_LEVEL", Value: strconv.Itoa(int(level))}}
	}
	job := b.job(name, []string{"restore", s.nameArg()}, s.parts().Merge(b.seedVolume(), parts))
	if t := b.cluster.Spec.PodTemplate; t != nil && t.Spec != nil {
		affinity := affinityForJob(t.Spec.Affinity, SelectorLabels(b.cluster.Name), job.Spec.Template.Labels)
		job.Spec.Template.Spec.Affinity = requireArchitectures(b.architectures, *t.Spec, affinity)
		if t.Spec.TopologySpreadConstraints != nil {
			job.Spec.Template.Spec.TopologySpreadConstraints = *t.Spec.TopologySpreadConstraints
		}
	}
	return job
}

// affinityForJob adapts a member's affinity to a pod with other labels. It removes terms that require a
// nearby member: the first member satisfies such a term by itself, but no other pod can.
func affinityForJob(user *corev1.Affinity, member, other labels.Set) *corev1.Affinity {
	if user == nil || user.PodAffinity == nil {
		return user
	}
	out := user.DeepCopy()
	out.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution = slices.DeleteFunc(out.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution, func(t corev1.PodAffinityTerm) bool {
		s, err := metav1.LabelSelectorAsSelector(t.LabelSelector)
		return err == nil && s.Matches(member) && !s.Matches(other)
	})
	return out
}

// Undo builds the Job that moves the previous data directory back. All members are stopped, so a Job with a
// member's resource requests can be scheduled.
func (b RestoreJobs) Undo(name string) *batchv1.Job {
	return b.job(name, []string{"undo"}, b.seedVolume())
}

// Finish builds the Job that deletes the previous data directory while the first member is running. Its pod
// runs on the member's node, because other nodes may be unable to mount the volume. seed is the security
// context of the member's pod.
func (b RestoreJobs) Finish(name string, seed *corev1.PodSecurityContext) *batchv1.Job {
	job := b.withReducedRequests(b.job(name, []string{"finish"}, b.seedVolume()))
	shareVolume(job.Spec.Template.Spec.SecurityContext, seed)
	job.Spec.Template.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{
			TopologyKey: corev1.LabelHostname,
			LabelSelector: &metav1.LabelSelector{MatchLabels: mergeMaps(SelectorLabels(b.cluster.Name), map[string]string{
				"statefulset.kubernetes.io/pod-name": PodName(b.cluster.Name, seedOrdinal),
			})},
		}},
	}}
	return job
}

// shareVolume lets a pod use the same volume as a running pod, by giving it the same user and group IDs and
// the same SELinux label. If the running pod's label is unknown, the pod gets a label that works for both.
func shareVolume(pod, running *corev1.PodSecurityContext) {
	if running != nil {
		pod.RunAsUser, pod.RunAsGroup, pod.FSGroup = running.RunAsUser, running.RunAsGroup, running.FSGroup
	}
	if running != nil && running.SELinuxOptions != nil {
		pod.SELinuxOptions, pod.SELinuxChangePolicy = running.SELinuxOptions, running.SELinuxChangePolicy
		return
	}
	recursive := corev1.SELinuxChangePolicyRecursive // a mount option would conflict with the running pod's
	pod.SELinuxOptions, pod.SELinuxChangePolicy = sharedSELinuxLabel(), &recursive
}

// SeedPVC builds the first member's PVC as the StatefulSet would. It has the restore's annotations instead of
// the cluster token, because the restore assigns a new token.
func (b Builder) SeedPVC(annotations map[string]string) *corev1.PersistentVolumeClaim {
	pvc := b.pvcTemplate()
	pvc.Name, pvc.Namespace = PVCName(b.cluster.Name, seedOrdinal), b.cluster.Namespace
	pvc.Annotations = mergeMaps(MissingArgoCDAnnotations(nil), annotations)
	return &pvc
}

// escapedPathArg returns Path escaped for a container argument, in which the kubelet would expand
// $(VARIABLE).
func (s Source) nameArg() string { return strings.ReplaceAll(s.Name, "$", "$$") }

func (s Source) parts() JobParts {
	access := AccessRead
	if s.ReadOnly {
		access = AccessReadOnlyVolume
	}
	parts := Destination(s.Destination, "--from", access).Merge(Encryption(s.Encryption, false, true))
	if s.EtcdSnapshot {
		parts.Args = append(parts.Args, "--etcd-snapshot")
	}
	if s.ClusterID != "" {
		parts.Args = append(parts.Args, "--cluster-id="+s.ClusterID)
	}
	parts.Args = append(parts.Args, untilArgs(s.Until)...)
	return parts
}

func untilArgs(u *v1alpha1.RestoreUntil) (args []string) {
	if u == nil {
		return nil
	}
	if u.Time != "" {
		args = append(args, "--until="+u.Time)
	}
	if u.Revision != nil {
		args = append(args, "--until-revision="+strconv.FormatInt(*u.Revision, 10))
	}
	if u.Keyspace != "" {
		args = append(args, "--keyspace="+u.Keyspace)
	}
	return args
}

// seedVolume returns the settings that mount the first member's volume in a Job.
func (b RestoreJobs) seedVolume() JobParts {
	return JobParts{
		Args: dataDirArgs(b.Restore),
		Volumes: []corev1.Volume{{Name: DataVolume, VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: PVCName(b.cluster.Name, seedOrdinal)},
		}}},
		Mounts: []corev1.VolumeMount{{Name: DataVolume, MountPath: volumeDir}},
	}
}

func (b RestoreJobs) job(name string, command []string, parts JobParts) *batchv1.Job {
	yes := true
	return Job{
		Name: name, Namespace: b.Restore.Namespace, Cluster: b.cluster.Name, Component: ComponentRestore,
		Image: b.image, PullPolicy: b.cluster.Spec.ImagePullPolicy, Pod: b.cluster.Spec.PodTemplate, UIDPolicy: b.uidPolicy, Architectures: b.architectures,
		Owner: metav1.OwnerReference{
			APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.KindMetaStoreRestore,
			Name: b.Restore.Name, UID: b.Restore.UID, Controller: &yes, BlockOwnerDeletion: &yes,
		},
		Command: append([]string{"backup"}, command...), Parts: parts, Resources: b.cluster.Spec.Resources,
		BackoffLimit: restoreBackoffLimit, DeadlineSeconds: b.DeadlineSeconds,
	}.Object()
}

// AnnotationReducedRequests marks a Job that requests fewer resources than a member.
const AnnotationReducedRequests = "metastore.io/light"

// reducedRequests are the maximum requests of Jobs that run concurrently with the members.
var reducedRequests = corev1.ResourceList{
	corev1.ResourceCPU: resource.MustParse("10m"), corev1.ResourceMemory: resource.MustParse("64Mi"), corev1.ResourceEphemeralStorage: resource.MustParse("1Mi"),
}

// withReducedRequests lowers a Job's resource requests, so that the Job fits next to a member on a node that
// is barely large enough for the member. The Job still requests a little of each resource that members
// request, because a ResourceQuota may require it.
func (b RestoreJobs) withReducedRequests(job *batchv1.Job) *batchv1.Job {
	if b.UseMemberRequests {
		return job
	}
	r := &job.Spec.Template.Spec.Containers[0].Resources
	requests, limits := corev1.ResourceList{}, corev1.ResourceList{}
	for name, maxRequest := range reducedRequests {
		limit, limited := r.Limits[name]
		if limited {
			limits[name] = limit
		}
		request, requested := r.Requests[name]
		if !requested && !limited {
			continue
		}
		if !requested {
			request = limit // Kubernetes uses the same default
		}
		if request.Cmp(maxRequest) > 0 {
			request = maxRequest
		}
		requests[name] = request
	}
	if len(requests) > 0 {
		*r = corev1.ResourceRequirements{Requests: requests, Limits: limits}
		job.Annotations = map[string]string{AnnotationReducedRequests: "true"}
	}
	return job
}
