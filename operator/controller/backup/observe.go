package backup

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/inputs"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// observedBackup holds a backup and its related objects, as read at the start of a reconcile.
type observedBackup struct {
	backup *v1alpha1.MetaStoreBackup
	// origin is nil unless the backup is a copy.
	origin *resources.Origin
	// cluster is the cluster to back up. It is nil if the cluster does not exist, or if the backup is of a
	// single keyspace.
	cluster  *v1alpha1.MetaStoreCluster
	jobImage string
	// memberConnection holds the endpoints and credentials with which the backup Job connects to the members.
	// It is empty unless that Job is about to be created.
	memberConnection             resources.MemberConnection
	backupJob, artifactDeleteJob *batchv1.Job
	plannerState                 backup.State
}

func (r *Reconciler) observe(ctx context.Context, b *v1alpha1.MetaStoreBackup) (*observedBackup, error) {
	o := &observedBackup{backup: b, plannerState: backup.State{
		Now: r.Now(), Timeouts: r.Timeouts, CreatedAt: b.CreationTimestamp.Time,
		ActiveDeadline:       time.Duration(resources.BackupDeadlineSeconds(&b.Spec.BackupSettings)) * time.Second,
		Outcome:              kube.BackupOutcome(b),
		Deleting:             b.DeletionTimestamp != nil,
		ShouldDeleteArtifact: b.Spec.DeletionPolicy == v1alpha1.ArtifactDelete,
		HasFinalizer:         controllerutil.ContainsFinalizer(b, v1alpha1.FinalizerArtifact),
	}}
	w := &o.plannerState
	o.observeOrigin()
	if w.Deleting {
		w.DeletionRequestedAt = b.DeletionTimestamp.Time
	}
	if b.Status.CompletedAt != nil {
		w.FinishedAt = b.Status.CompletedAt.Time
	}
	if ttl := b.Spec.TTLSecondsAfterFinished; ttl != nil {
		w.TTLAfterFinished = ptr.To(time.Duration(*ttl) * time.Second)
	}
	if err := r.observeJobs(ctx, o); err != nil {
		return nil, err
	}
	if w.Outcome != "" && !w.Deleting && w.TTLAfterFinished != nil {
		used, err := kube.BackupsNeededByRestores(ctx, r.APIReader, b.Namespace)
		if err != nil {
			return nil, err
		}
		w.NeededByRestore = used[b.Name]
	}
	w.MayHavePartialOutput = w.Outcome != backup.OutcomeComplete && w.BackupJob == nil && b.Status.StartedAt != nil &&
		resources.HasUniqueArtifactPath(b)
	starting := w.BackupJob == nil && w.Outcome == "" && !w.Deleting
	if !starting && !(w.Deleting && w.HasFinalizer) {
		return o, nil
	}
	if b.Spec.KeyspaceRef == nil {
		from := client.Reader(r.Client)
		if w.Deleting { // bypass the cache, which may still hold a deleted cluster that had the same name
			from = r.APIReader
		}
		var err error
		if o.cluster, err = kube.GetOrNil(ctx, from, b, b.Spec.ClusterRef.Name, &v1alpha1.MetaStoreCluster{}); err != nil {
			return nil, err
		}
	}
	o.jobImage = r.imageForJob(o)
	if starting && o.origin != nil { // a copy only reads the destination, so it does not wait for the cluster
		return o, r.observeDestinationPVC(ctx, o)
	}
	if starting {
		return o, r.observeJobDependencies(ctx, o)
	}
	if w.ArtifactDeleteJob == nil {
		if err := r.observeOtherBackups(ctx, o); err != nil {
			return nil, err
		}
	}
	return o, r.observeDestinationPVC(ctx, o)
}

// observeJobDependencies looks up the destination PVC, the Secrets and the member endpoints that the backup Job needs.
func (r *Reconciler) observeJobDependencies(ctx context.Context, o *observedBackup) error {
	found, err := r.newBackupPodQuery(o).ResolveInputs(ctx)
	o.memberConnection = found.MemberConnection
	o.plannerState.WaitReason = found.WaitReason
	o.plannerState.DestinationPVCMissing = found.PVCNeedsCreation
	o.plannerState.DestinationPVCDeleted = found.PVCDeleted
	return err
}

// observeDestinationPVC looks up the PVC that stores the backup's artifact, which a Job must mount to delete
// the artifact.
func (r *Reconciler) observeDestinationPVC(ctx context.Context, o *observedBackup) error {
	found, err := r.newBackupPodQuery(o).ResolveDestinationPVC(ctx)
	o.plannerState.WaitReason = found.WaitReason
	o.plannerState.DestinationPVCDeleted = found.PVCDeleted
	return err
}

func (r *Reconciler) newBackupPodQuery(o *observedBackup) inputs.BackupPodInputsRequest {
	return inputs.BackupPodInputsRequest{
		CachedReader: r.Client, APIReader: r.APIReader, Owner: o.backup, Spec: &o.backup.Spec, SpecFieldPath: "spec", Cluster: o.cluster,
	}
}

// observeOtherBackups determines whether it is safe to delete the stored data of a deleted backup. It finds
// out which cluster the data came from, and whether another complete backup of the same cluster or keyspace
// remains. It bypasses the cache, so that concurrent deletions of two backups cannot both assume that the
// other backup remains.
func (r *Reconciler) observeOtherBackups(ctx context.Context, o *observedBackup) error {
	m := o.backup.Status.Manifest
	if m == nil && o.plannerState.BackupJob != nil && o.plannerState.BackupJob.Result != nil {
		// The backup was deleted before its status was written, so take the manifest from the Job's result.
		m = o.plannerState.BackupJob.Result.Manifest
	}
	if m == nil {
		return nil
	}
	sameCluster := o.cluster != nil && o.cluster.Status.ClusterID == m.ClusterID
	o.plannerState.MayBelongToOtherCluster = !resources.HasUniqueArtifactPath(o.backup) && !sameCluster
	list := &v1alpha1.MetaStoreBackupList{}
	if err := r.APIReader.List(ctx, list, client.InNamespace(o.backup.Namespace)); err != nil {
		return fmt.Errorf("list backups: %w", err)
	}
	o.plannerState.HasOtherCompleteBackup = slices.ContainsFunc(list.Items, func(b v1alpha1.MetaStoreBackup) bool {
		return b.UID != o.backup.UID && b.DeletionTimestamp == nil && kube.BackupOutcome(&b) == backup.OutcomeComplete &&
			resources.SameBackupSource(&b.Spec, &o.backup.Spec) && !mayBePruned(&b, m)
	})
	return nil
}

// mayBePruned reports whether b is a copy that is older than the backup with manifest m. Retention may have
// deleted the artifact of such a copy after its original was captured.
func mayBePruned(b *v1alpha1.MetaStoreBackup, m *v1alpha1.BackupManifest) bool {
	if resources.OriginOfBackupCopy(b) == nil {
		return false
	}
	return b.Status.Manifest == nil || b.Status.Manifest.CreatedAt.Before(&m.CreatedAt)
}

// imageForJob returns the container image for the backup's next Job:
//   - A cluster backup uses the cluster's image, and a keyspace backup uses the operator's default image.
//   - A Job that deletes the stored backup normally uses the image that took the backup. If it must first
//     verify the backup's origin or completeness, it uses the default image, because older images may lack
//     these checks.
func (r *Reconciler) imageForJob(o *observedBackup) string {
	if o.plannerState.Deleting {
		mustVerify := o.plannerState.MayHavePartialOutput || !resources.HasUniqueArtifactPath(o.backup)
		if mustVerify {
			return r.DefaultServerImage
		}
		if o.backup.Status.Image != "" {
			return o.backup.Status.Image
		}
	}
	return resources.BackupImage(o.cluster, r.DefaultServerImage)
}

func (r *Reconciler) observeJobs(ctx context.Context, o *observedBackup) error {
	var err error
	if o.backupJob, err = r.getOwnedJob(ctx, o, resources.BackupJobName(o.backup.Name)); err != nil {
		return err
	}
	if o.artifactDeleteJob, err = r.getOwnedJob(ctx, o, resources.BackupDeletionJobName(o.backup.Name)); err != nil {
		return err
	}
	if o.plannerState.BackupJob, err = r.jobs().Sync(ctx, o.backupJob); err != nil {
		return err
	}
	// A parse error is ignored, because Jobs created by older operators lack the applied-index annotation.
	if o.backupJob != nil {
		o.plannerState.AppliedIndexAtStart, _ = strconv.ParseInt(o.backupJob.Annotations[annotationAppliedIndex], 10, 64)
		o.plannerState.HasUniqueArtifactPath = resources.HasUniqueArtifactPath(o.backup) &&
			resources.ArtifactPathFromJob(o.backupJob) == resources.BackupArtifactPath(o.backup)
	}
	o.plannerState.ArtifactDeleteJob, err = r.jobs().Sync(ctx, o.artifactDeleteJob)
	return err
}

func (r *Reconciler) jobs() kube.JobRunner {
	return kube.JobRunner{Client: r.Client, PodReader: r.Client, APIReader: r.APIReader}
}

// getOwnedJob returns the named Job if this backup owns it, and otherwise nil. A Job that belongs to a
// deleted backup with the same name is ignored, because it is about to be garbage-collected.
func (r *Reconciler) getOwnedJob(ctx context.Context, o *observedBackup, name string) (*batchv1.Job, error) {
	from := client.Reader(r.Client)
	// Bypass the cache, which may not have a new Job yet; a missed Job would keep running after the backup is
	// deleted.
	if o.plannerState.Deleting {
		from = r.APIReader
	}
	j := &batchv1.Job{}
	err := from.Get(ctx, client.ObjectKey{Namespace: o.backup.Namespace, Name: name}, j)
	switch {
	case client.IgnoreNotFound(err) != nil:
		return nil, fmt.Errorf("get Job %s: %w", name, err)
	case err != nil || !metav1.IsControlledBy(j, o.backup):
		return nil, nil
	}
	return j, nil
}
