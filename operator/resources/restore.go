package resources

import (
	"cmp"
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
	// ComponentRestore is the value of the app.kubernetes.io/component label on a restore's Jobs.
	ComponentRestore = "restore"

	// restoreJobBackoffLimit is how many times a failed restore Job is retried.
	restoreJobBackoffLimit = int32(1)

	// firstMemberOrdinal is the ordinal of the first member, to whose volume a backup is restored.
	firstMemberOrdinal = 0
)

// RestoreSource is the backup that a restore reads.
type RestoreSource struct {
	Destination v1alpha1.BackupDestination
	// Path is the path of the artifact or file, relative to the destination.
	Path string
	// IsEtcdSnapshot is true if the source is an etcd snapshot file instead of an artifact.
	IsEtcdSnapshot bool
	Encryption     *v1alpha1.BackupEncryption
	// IsVolumeReadOnly is true if the destination's volume can only be mounted read-only.
	IsVolumeReadOnly bool
	// ExpectedClusterID is the hexadecimal ID of the cluster that the backup must come from. If it is empty,
	// a backup of any cluster is accepted.
	ExpectedClusterID string
	// Keyspace is the name of the keyspace to load from the backup. It defaults to the name of the target
	// keyspace or, if the backup has only one keyspace, to that one.
	Keyspace string
	// RecoveryTarget is the target of a point-in-time recovery, or nil if the source is not a change archive.
	RecoveryTarget *v1alpha1.RestoreUntil
}

// RestoreVolumeOptions configures how the first member's data directory is created from a source.
type RestoreVolumeOptions struct {
	// ClusterToken is the restored cluster's --initial-cluster-token.
	ClusterToken string
	// UsesPeerTLS is true if the member's peer URL uses TLS.
	UsesPeerTLS bool
	// RevisionBump is added to the backup's revision, and all earlier revisions are marked as compacted. A
	// value of 0 preserves the revision and the history.
	RevisionBump int64
}

// RestoreJobBuilder builds the Jobs of one restore.
type RestoreJobBuilder struct {
	Builder
	Restore         *v1alpha1.MetaStoreRestore
	DeadlineSeconds int64
	// UseMemberResourceRequests gives every Job the same resource requests as a member pod. It is set after a
	// LimitRange or an admission policy has rejected a Job's pod with smaller requests.
	UseMemberResourceRequests bool
}

// RestoreID returns the ID that a restore's Jobs store on the volume, so that a retried Job can tell that its
// work is already done.
func RestoreID(r *v1alpha1.MetaStoreRestore) string { return string(r.UID) }

// ManualFinishRestoreCommand returns the command that a user can run in the first member's pod if the Job
// from FinishRestoreJob has failed.
func ManualFinishRestoreCommand(r *v1alpha1.MetaStoreRestore) string {
	return "metastore backup finish " + strings.Join(dataDirArgs(r), " ")
}

// dataDirArgs returns the arguments that identify the first member's data directory and the restore. The
// restore ID makes the commands idempotent.
func dataDirArgs(r *v1alpha1.MetaStoreRestore) []string {
	return []string{"--data-dir=" + dataDir, "--once=" + RestoreID(r)}
}

// RestoreJobName returns the name of one of a restore's Jobs. purpose is the name's suffix, such as "verify".
func RestoreJobName(restore, purpose string) string { return JobName(restore, purpose) }

// VerifySourceJob builds the Job that reads and checks the whole backup without changing anything.
func (b RestoreJobBuilder) VerifySourceJob(name string, s RestoreSource) *batchv1.Job {
	return b.buildJobWithoutMemberVolume(name, []string{"verify", s.escapedPathArg()}, s.podFragment())
}

// RestoreVolumeJob builds the Job that creates the first member's data directory from the backup, and keeps
// the previous directory next to it. A new volume may be provisioned in the zone or on the node of the first
// pod that uses it, so the Job's pod must be scheduled where the first member can run.
func (b RestoreJobBuilder) RestoreVolumeJob(name string, s RestoreSource, f RestoreVolumeOptions) *batchv1.Job {
	seed := PodName(b.cluster.Name, firstMemberOrdinal)
	peer := PeerURL(b.cluster, firstMemberOrdinal, f.UsesPeerTLS)
	args := []string{
		"--name=" + seed, "--initial-cluster=" + seed + "=" + peer, "--initial-advertise-peer-urls=" + peer,
		"--initial-cluster-token=" + f.ClusterToken, "--storage-engine=" + strings.ToLower(string(b.cluster.Spec.Engine)),
	}
	if f.RevisionBump > 0 {
		args = append(args, "--bump-revision="+strconv.FormatInt(f.RevisionBump, 10), "--mark-compacted")
	}
	parts := PodFragment{Args: args}
	if b.Restore.Spec.Mode == v1alpha1.RestoreInPlace {
		// Pass the cluster's current feature level, so that an in-place restore does not raise it: that would
		// finalize an upgrade irreversibly. An unknown level is treated as level 1. Older server images
		// ignore the variable.
		level := max(b.cluster.Status.FeatureLevel, 1)
		parts.Env = []corev1.EnvVar{{Name: "METASTORE_MAX_FEATURE_LEVEL", Value: strconv.Itoa(int(level))}}
	}
	job := b.buildJob(name, []string{"restore", s.escapedPathArg()}, s.podFragment().Merge(b.firstMemberVolumeFragment(), parts))
	if t := b.cluster.Spec.PodTemplate; t != nil && t.Spec != nil {
		affinity := affinityForJob(t.Spec.Affinity, SelectorLabels(b.cluster.Name), job.Spec.Template.Labels)
		job.Spec.Template.Spec.Affinity = withArchitectureAffinity(b.nodeArchitectures, *t.Spec, affinity)
		if t.Spec.TopologySpreadConstraints != nil {
			job.Spec.Template.Spec.TopologySpreadConstraints = *t.Spec.TopologySpreadConstraints
		}
	}
	return job
}

// affinityForJob returns the members' affinity, adapted for a Job's pod. It removes the required pod affinity
// terms that match member pods but not the Job's pod. With such a term, the Job's pod would stay Pending
// whenever no member is running.
func affinityForJob(user *corev1.Affinity, member, other labels.Set) *corev1.Affinity {
	if user == nil || user.PodAffinity == nil {
		return user
	}
	out := user.DeepCopy()
	out.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution = slices.DeleteFunc(
		out.PodAffinity.RequiredDuringSchedulingIgnoredDuringExecution, func(t corev1.PodAffinityTerm) bool {
			s, err := metav1.LabelSelectorAsSelector(t.LabelSelector)
			return err == nil && s.Matches(member) && !s.Matches(other)
		})
	return out
}

// UndoRestoreJob builds the Job that moves the pre-restore data directory back into place. The Job can use a
// member's full resource requests, because all members are stopped while it runs.
func (b RestoreJobBuilder) UndoRestoreJob(name string) *batchv1.Job {
	return b.buildJob(name, []string{"undo"}, b.firstMemberVolumeFragment())
}

// FinishRestoreJob builds the Job that deletes the pre-restore data directory while the first member is
// running. Its pod runs on the member's node, because other nodes may be unable to mount the volume. seed is
// the security context of the first member's pod.
func (b RestoreJobBuilder) FinishRestoreJob(name string, memberSecurityContext *corev1.PodSecurityContext) *batchv1.Job {
	job := b.withReducedRequests(b.buildJob(name, []string{"finish"}, b.firstMemberVolumeFragment()))
	matchVolumeSecurityContext(job.Spec.Template.Spec.SecurityContext, memberSecurityContext)
	job.Spec.Template.Spec.Affinity = &corev1.Affinity{PodAffinity: &corev1.PodAffinity{
		RequiredDuringSchedulingIgnoredDuringExecution: []corev1.PodAffinityTerm{{
			TopologyKey: corev1.LabelHostname,
			LabelSelector: &metav1.LabelSelector{MatchLabels: mergeMaps(SelectorLabels(b.cluster.Name), map[string]string{
				"statefulset.kubernetes.io/pod-name": PodName(b.cluster.Name, firstMemberOrdinal),
			})},
		}},
	}}
	return job
}

// matchVolumeSecurityContext copies the user and group IDs and the SELinux label from a running pod's
// security context to pod, so that both can use the same volume. If the running pod has no explicit label,
// pod gets sharedSELinuxLabel.
func matchVolumeSecurityContext(pod, running *corev1.PodSecurityContext) {
	if running != nil {
		pod.RunAsUser = running.RunAsUser
		pod.RunAsGroup = running.RunAsGroup
		pod.FSGroup = running.FSGroup
	}
	if running != nil && running.SELinuxOptions != nil {
		pod.SELinuxOptions = running.SELinuxOptions
		pod.SELinuxChangePolicy = running.SELinuxChangePolicy
		return
	}
	// Relabel the files, because an SELinux mount option would conflict with the running pod's mount.
	recursive := corev1.SELinuxChangePolicyRecursive
	pod.SELinuxOptions = sharedSELinuxLabel()
	pod.SELinuxChangePolicy = &recursive
}

// FirstMemberPVC builds the first member's PVC for a restore, as the StatefulSet controller would create it.
// The PVC gets the given annotations and no cluster token annotation, because the restore assigns a new
// token.
func (b Builder) FirstMemberPVC(annotations map[string]string) *corev1.PersistentVolumeClaim {
	pvc := b.pvcTemplate()
	pvc.Name = PVCName(b.cluster.Name, firstMemberOrdinal)
	pvc.Namespace = b.cluster.Namespace
	pvc.Annotations = mergeMaps(MissingArgoCDAnnotations(nil), annotations)
	Inherit(&pvc, b.cluster.Spec.InheritedMetadata)
	return &pvc
}

// escapedPathArg returns Path escaped for a container argument, in which the kubelet would expand
// $(VARIABLE).
func (s RestoreSource) escapedPathArg() string { return strings.ReplaceAll(s.Path, "$", "$$") }

func (s RestoreSource) podFragment() PodFragment {
	access := AccessRead
	if s.IsVolumeReadOnly {
		access = AccessReadOnlyVolume
	}
	parts := DestinationFragment(s.Destination, "--from", access).Merge(EncryptionFragment(s.Encryption, false, true))
	if s.IsEtcdSnapshot {
		parts.Args = append(parts.Args, "--etcd-snapshot")
	}
	if s.ExpectedClusterID != "" {
		parts.Args = append(parts.Args, "--cluster-id="+s.ExpectedClusterID)
	}
	parts.Args = append(parts.Args, recoveryTargetArgs(s.RecoveryTarget)...)
	return parts
}

func recoveryTargetArgs(u *v1alpha1.RestoreUntil) (args []string) {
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

// firstMemberVolumeFragment returns the settings that mount the first member's volume in a Job.
func (b RestoreJobBuilder) firstMemberVolumeFragment() PodFragment {
	return PodFragment{
		Args: dataDirArgs(b.Restore),
		Volumes: []corev1.Volume{{Name: DataVolumeName, VolumeSource: corev1.VolumeSource{
			PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: PVCName(b.cluster.Name, firstMemberOrdinal)},
		}}},
		VolumeMounts: []corev1.VolumeMount{{Name: DataVolumeName, MountPath: dataVolumeMountPath}},
	}
}

func (b RestoreJobBuilder) buildJob(name string, command []string, parts PodFragment) *batchv1.Job {
	return b.jobBuilder(name, command, parts).Build()
}

// buildJobWithoutMemberVolume builds a Job that runs concurrently with the members and is not tied to their
// nodes, so that the restore's spec.scheduling applies.
func (b RestoreJobBuilder) buildJobWithoutMemberVolume(name string, command []string, parts PodFragment) *batchv1.Job {
	j := b.jobBuilder(name, command, parts)
	j.Scheduling = b.Restore.Spec.Scheduling
	if b.Restore.Spec.Resources != nil {
		return j.Build()
	}
	return b.withReducedRequests(j.Build())
}

func (b RestoreJobBuilder) jobBuilder(name string, command []string, parts PodFragment) JobBuilder {
	yes := true
	return JobBuilder{
		Name: name, Namespace: b.Restore.Namespace, InstanceLabel: b.cluster.Name, ComponentLabel: ComponentRestore,
		Image: b.memberImage, PullPolicy: b.cluster.Spec.ImagePullPolicy, PodOverlay: b.cluster.Spec.PodTemplate,
		UIDPolicy: b.uidPolicy, NodeArchitectures: b.nodeArchitectures,
		Owner: metav1.OwnerReference{
			APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.KindMetaStoreRestore,
			Name: b.Restore.Name, UID: b.Restore.UID, Controller: &yes, BlockOwnerDeletion: &yes,
		},
		Command: append([]string{"backup"}, command...), PodFragment: parts,
		Resources:    cmp.Or(b.Restore.Spec.Resources, b.cluster.Spec.Resources),
		BackoffLimit: restoreJobBackoffLimit, DeadlineSeconds: b.DeadlineSeconds,
	}
}

// AnnotationReducedRequests marks a Job that requests fewer resources than a member.
const AnnotationReducedRequests = "metastore.io/light"

// reducedResourceRequests caps the resource requests of restore Jobs that run concurrently with the members.
var reducedResourceRequests = corev1.ResourceList{
	corev1.ResourceCPU: resource.MustParse("10m"), corev1.ResourceMemory: resource.MustParse("64Mi"),
	corev1.ResourceEphemeralStorage: resource.MustParse("1Mi"),
}

// withReducedRequests lowers a Job's resource requests, so that the Job fits next to a member on a node that
// is barely large enough for the member. The Job still requests a little of each resource that members
// request, because a ResourceQuota may require it.
func (b RestoreJobBuilder) withReducedRequests(job *batchv1.Job) *batchv1.Job {
	if b.UseMemberResourceRequests {
		return job
	}
	r := &job.Spec.Template.Spec.Containers[0].Resources
	requests := corev1.ResourceList{}
	limits := corev1.ResourceList{}
	for name, maxRequest := range reducedResourceRequests {
		limit, limited := r.Limits[name]
		if limited {
			limits[name] = limit
		}
		request, requested := r.Requests[name]
		if !requested && !limited {
			continue
		}
		if !requested {
			request = limit // Kubernetes defaults a missing request to the limit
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
