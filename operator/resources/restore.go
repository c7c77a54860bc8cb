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

	// restoreBackoffLimit is how often a Job of a restore is tried again.
	restoreBackoffLimit = int32(1)

	// seedOrdinal is the member whose volume a restore fills.
	seedOrdinal = 0
)

// Source is the backup that a restore reads.
type Source struct {
	Destination v1alpha1.BackupDestination
	// Name is the path of the artifact or the file below the destination.
	Name string
	// EtcdSnapshot says that the source is a snapshot file and no artifact.
	EtcdSnapshot bool
	Encryption   *v1alpha1.BackupEncryption
	// ReadOnly says that the destination's volume can only be mounted read-only.
	ReadOnly bool
	// ClusterID is the cluster that the backup must come from, in hexadecimal; empty for any.
	ClusterID string
	// Keyspace is the keyspace of the backup that is loaded into another one; empty for the one of the
	// same name, or the only one.
	Keyspace string
	// Until is the moment to restore if the source is an archive of changes; nil for other sources.
	Until *v1alpha1.RestoreUntil
}

// Filling says how the first member's data dir is made from a source.
type Filling struct {
	// Token is the restored cluster's token, and PeerTLS says whether the member's peer
	// URL has TLS.
	Token   string
	PeerTLS bool
	// Bump is added to the revision; 0 keeps revision and history.
	Bump int64
}

// RestoreJobs builds the Jobs of one restore.
type RestoreJobs struct {
	Builder
	Restore         *v1alpha1.MetaStoreRestore
	DeadlineSeconds int64
	// LikeMember gives every Job the requests of a member: a LimitRange or a policy refuses
	// smaller ones.
	LikeMember bool
}

// RestoreWord identifies a restore on the volume that it fills.
func RestoreWord(r *v1alpha1.MetaStoreRestore) string { return string(r.UID) }

// FinishCommand is the command that a person can run in the first member's pod if the Job of Finish
// has failed.
func FinishCommand(r *v1alpha1.MetaStoreRestore) string {
	return "metastore backup finish " + strings.Join(onVolume(r), " ")
}

// onVolume returns the arguments that name the first member's data dir and the restore. With the
// restore's name, a repeated command does not do its work twice.
func onVolume(r *v1alpha1.MetaStoreRestore) []string {
	return []string{"--data-dir=" + dataDir, "--once=" + RestoreWord(r)}
}

// RestoreJobName is the name of a restore's Job for a purpose.
func RestoreJobName(restore, purpose string) string { return JobName(restore, purpose) }

// Verify reads the whole source and changes nothing.
func (b RestoreJobs) Verify(name string, s Source) *batchv1.Job {
	return b.light(b.job(name, []string{"verify", s.nameArg()}, s.parts()))
}

// Fill makes the first member's data dir from the source. The old one stays beside
// it. A new volume may be created near the pod that uses it first, so this pod has
// to run where the first member can run.
func (b RestoreJobs) Fill(name string, s Source, f Filling) *batchv1.Job {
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
		// A restore in place must not finish an upgrade, which cannot be undone. So an unknown level
		// counts as the first one. Older images ignore the variable.
		level := max(b.cluster.Status.FeatureLevel, 1)
		parts.Env = []corev1.EnvVar{{Name: "METASTORE_MAX_FEATURE_LEVEL", Value: strconv.Itoa(int(level))}}
	}
	job := b.job(name, []string{"restore", s.nameArg()}, s.parts().And(b.seed(), parts))
	if t := b.cluster.Spec.PodTemplate; t != nil && t.Spec != nil {
		affinity := affinityBeside(t.Spec.Affinity, SelectorLabels(b.cluster.Name), job.Spec.Template.Labels)
		job.Spec.Template.Spec.Affinity = onArchitectures(b.architectures, *t.Spec, affinity)
		if t.Spec.TopologySpreadConstraints != nil {
			job.Spec.Template.Spec.TopologySpreadConstraints = *t.Spec.TopologySpreadConstraints
		}
	}
	return job
}

// affinityBeside adapts a member's affinity to a pod with other labels. It removes
// terms that require a member nearby: the first member fulfils such a term itself,
// but no other pod could.
func affinityBeside(user *corev1.Affinity, member, other labels.Set) *corev1.Affinity {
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

// Undo puts the old data dir back. All members have stopped, so there is room for a Job as large as
// a member.
func (b RestoreJobs) Undo(name string) *batchv1.Job {
	return b.job(name, []string{"undo"}, b.seed())
}

// Finish deletes the old data dir while the first member runs. Its pod runs on the
// same node, since the volume may not be reachable from another one. seed is the
// security context of the member's pod.
func (b RestoreJobs) Finish(name string, seed *corev1.PodSecurityContext) *batchv1.Job {
	job := b.light(b.job(name, []string{"finish"}, b.seed()))
	shareVolume(job.Spec.Template.Spec.SecurityContext, seed)
	job.Spec.Template.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{
			TopologyKey: corev1.LabelHostname,
			LabelSelector: &metav1.LabelSelector{MatchLabels: merged(SelectorLabels(b.cluster.Name), map[string]string{
				"statefulset.kubernetes.io/pod-name": PodName(b.cluster.Name, seedOrdinal),
			})},
		}},
	}}
	return job
}

// shareVolume lets a pod use a volume that a running pod uses, too. It gets the same users and the
// same SELinux label. If the running pod's label is not known, it gets one that works for both.
func shareVolume(pod, running *corev1.PodSecurityContext) {
	if running != nil {
		pod.RunAsUser, pod.RunAsGroup, pod.FSGroup = running.RunAsUser, running.RunAsGroup, running.FSGroup
	}
	if running != nil && running.SELinuxOptions != nil {
		pod.SELinuxOptions, pod.SELinuxChangePolicy = running.SELinuxOptions, running.SELinuxChangePolicy
		return
	}
	recursive := corev1.SELinuxChangePolicyRecursive // a mount option would differ from the one of the running pod
	pod.SELinuxOptions, pod.SELinuxChangePolicy = sharedLabel(), &recursive
}

// SeedClaim is the first member's claim, as the StatefulSet would make it. Instead of the
// cluster's token it has the annotations of the restore, which brings another token.
func (b Builder) SeedClaim(annotations map[string]string) *corev1.PersistentVolumeClaim {
	claim := b.claim()
	claim.Name, claim.Namespace = ClaimName(b.cluster.Name, seedOrdinal), b.cluster.Namespace
	claim.Annotations = merged(KeepFromArgoCD(nil), annotations)
	return &claim
}

// nameArg is Name as a container argument, in which the kubelet would expand $(VARIABLE).
func (s Source) nameArg() string { return strings.ReplaceAll(s.Name, "$", "$$") }

func (s Source) parts() JobParts {
	access := Reads
	if s.ReadOnly {
		access = ReadsOnly
	}
	parts := Destination(s.Destination, "--from", access).And(Encryption(s.Encryption, false, true))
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

// seed gives a Job the first member's volume.
func (b RestoreJobs) seed() JobParts {
	return JobParts{
		Args: onVolume(b.Restore),
		Volumes: []corev1.Volume{{Name: DataVolume, VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: ClaimName(b.cluster.Name, seedOrdinal)},
		}}},
		Mounts: []corev1.VolumeMount{{Name: DataVolume, MountPath: volumeDir}},
	}
}

func (b RestoreJobs) job(name string, command []string, parts JobParts) *batchv1.Job {
	yes := true
	return Job{
		Name: name, Namespace: b.Restore.Namespace, Cluster: b.cluster.Name, Component: ComponentRestore,
		Image: b.image, PullPolicy: b.cluster.Spec.ImagePullPolicy, Pod: b.cluster.Spec.PodTemplate, Users: b.users, Architectures: b.architectures,
		Owner: metav1.OwnerReference{
			APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.KindMetaStoreRestore,
			Name: b.Restore.Name, UID: b.Restore.UID, Controller: &yes, BlockOwnerDeletion: &yes,
		},
		Command: append([]string{"backup"}, command...), Parts: parts, Resources: b.cluster.Spec.Resources,
		BackoffLimit: restoreBackoffLimit, DeadlineSeconds: b.DeadlineSeconds,
	}.Object()
}

// AnnotationLight, on a Job, says that it requests less than a member.
const AnnotationLight = "metastore.io/light"

// lightRequests are the largest requests of Jobs that run beside the members.
var lightRequests = corev1.ResourceList{
	corev1.ResourceCPU: resource.MustParse("10m"), corev1.ResourceMemory: resource.MustParse("64Mi"), corev1.ResourceEphemeralStorage: resource.MustParse("1Mi"),
}

// light lowers a Job's resource requests. So the Job fits beside a member on a node that is just
// large enough for the member. It still requests a little of each resource that members request,
// because a quota may require this.
func (b RestoreJobs) light(job *batchv1.Job) *batchv1.Job {
	if b.LikeMember {
		return job
	}
	r := &job.Spec.Template.Spec.Containers[0].Resources
	requests, limits := corev1.ResourceList{}, corev1.ResourceList{}
	for name, most := range lightRequests {
		limit, limited := r.Limits[name]
		if limited {
			limits[name] = limit
		}
		request, requested := r.Requests[name]
		if !requested && !limited {
			continue
		}
		if !requested {
			request = limit // Kubernetes does the same
		}
		if request.Cmp(most) > 0 {
			request = most
		}
		requests[name] = request
	}
	if len(requests) > 0 {
		*r = corev1.ResourceRequirements{Requests: requests, Limits: limits}
		job.Annotations = map[string]string{AnnotationLight: "true"}
	}
	return job
}
