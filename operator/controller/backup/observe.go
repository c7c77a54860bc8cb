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
	// cluster is nil if the cluster does not exist, and for a keyspace backup.
	cluster  *v1alpha1.MetaStoreCluster
	jobImage string
	// memberConnection describes how the Job connects to the members. It is empty if the Job does not
	// connect.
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
	w.MayHavePartialOutput = w.Outcome != backup.OutcomeComplete && w.BackupJob == nil && b.Status.StartedAt != nil && resources.HasUniqueArtifactPath(b)
	starting := w.BackupJob == nil && w.Outcome == "" && !w.Deleting
	if !starting && !(w.Deleting && w.HasFinalizer) {
		return o, nil
	}
	if b.Spec.KeyspaceRef == nil {
		from := client.Reader(r.Client)
		if w.Deleting { // the cache may still hold a previous cluster with this name
			from = r.APIReader
		}
		var err error
		if o.cluster, err = kube.GetOrNil(ctx, from, b, b.Spec.ClusterRef.Name, &v1alpha1.MetaStoreCluster{}); err != nil {
			return nil, err
		}
	}
	o.jobImage = r.imageForJob(o)
	if starting {
		return o, r.observeInputs(ctx, o)
	}
	if w.ArtifactDeleteJob == nil {
		if err := r.observeOtherBackups(ctx, o); err != nil {
			return nil, err
		}
	}
	return o, r.observeDestinationPVC(ctx, o)
}

// observeInputs resolves everything that the backup Job needs.
func (r *Reconciler) observeInputs(ctx context.Context, o *observedBackup) error {
	found, err := r.newInputsQuery(o).ResolveInputs(ctx)
	o.memberConnection, o.plannerState.StartBlocker = found.MemberConnection, found.StartBlocker
	o.plannerState.DestinationPVCMissing, o.plannerState.DestinationPVCDeleted = found.PVCNeedsCreation, found.PVCDeleted
	return err
}

// observeDestinationPVC looks up the PVC from which the artifact is deleted.
func (r *Reconciler) observeDestinationPVC(ctx context.Context, o *observedBackup) error {
	found, err := r.newInputsQuery(o).ResolveDestinationPVC(ctx)
	o.plannerState.StartBlocker, o.plannerState.DestinationPVCDeleted = found.StartBlocker, found.PVCDeleted
	return err
}

func (r *Reconciler) newInputsQuery(o *observedBackup) inputs.BackupPodQuery {
	return inputs.BackupPodQuery{CachedReader: r.Client, APIReader: r.APIReader, Owner: o.backup, Spec: &o.backup.Spec, SpecFieldPath: "spec", Cluster: o.cluster}
}

// observeOtherBackups determines which cluster the artifact came from, and whether another backup of the same
// cluster or keyspace remains. It bypasses the cache, so that if two backups are deleted concurrently, at
// least one of them sees the other's deletion.
func (r *Reconciler) observeOtherBackups(ctx context.Context, o *observedBackup) error {
	m := o.backup.Status.Manifest
	if m == nil && o.plannerState.BackupJob != nil && o.plannerState.BackupJob.Result != nil {
		m = o.plannerState.BackupJob.Result.Manifest // the Job had completed when the backup was deleted
	}
	if m == nil {
		return nil
	}
	o.plannerState.MayBelongToOtherCluster = !resources.HasUniqueArtifactPath(o.backup) && (o.cluster == nil || o.cluster.Status.ClusterID != m.ClusterID)
	list := &v1alpha1.MetaStoreBackupList{}
	if err := r.APIReader.List(ctx, list, client.InNamespace(o.backup.Namespace)); err != nil {
		return fmt.Errorf("list backups: %w", err)
	}
	o.plannerState.OtherBackupRemains = slices.ContainsFunc(list.Items, func(b v1alpha1.MetaStoreBackup) bool {
		return b.UID != o.backup.UID && b.DeletionTimestamp == nil && kube.BackupOutcome(&b) == backup.OutcomeComplete &&
			resources.SameBackupSource(&b.Spec, &o.backup.Spec)
	})
	return nil
}

// imageForJob returns the image for the next Job. A cluster backup uses the cluster's image, a keyspace
// backup uses the operator's default image, and a deletion uses the image that took the backup. That image
// may be too old to check an artifact's origin or completeness, so a deletion that needs these checks uses
// the default image.
func (r *Reconciler) imageForJob(o *observedBackup) string {
	switch {
	case o.plannerState.Deleting && (o.plannerState.MayHavePartialOutput || !resources.HasUniqueArtifactPath(o.backup)):
		return r.DefaultServerImage
	case o.plannerState.Deleting && o.backup.Status.Image != "":
		return o.backup.Status.Image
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
	if o.plannerState.BackupJob, err = r.observeJobState(ctx, o.backupJob); err != nil {
		return err
	}
	if o.backupJob != nil { // Jobs created by older operators lack the annotation
		o.plannerState.AppliedIndexAtStart, _ = strconv.ParseInt(o.backupJob.Annotations[annotationAppliedIndex], 10, 64)
		o.plannerState.HasUniqueArtifactPath = resources.HasUniqueArtifactPath(o.backup) && resources.ArtifactPathFromJob(o.backupJob) == resources.BackupArtifactPath(o.backup)
	}
	o.plannerState.ArtifactDeleteJob, err = r.observeJobState(ctx, o.artifactDeleteJob)
	return err
}

// observeJobState returns the state of a Job. If the Job has finished without a result, its pods are read
// again from the API server, because the cache may not show their termination yet.
func (r *Reconciler) observeJobState(ctx context.Context, j *batchv1.Job) (*backup.JobState, error) {
	f, err := kube.ObserveJobState(ctx, r.Client, r.APIReader, j)
	if err != nil || f == nil || f.Result != nil || !f.Complete && !f.Failed {
		return f, err
	}
	return kube.ObserveJobState(ctx, r.APIReader, r.APIReader, j)
}

// getOwnedJob returns the named Job if this backup owns it, and otherwise nil. A Job of a previous backup
// with the same name is about to be garbage-collected.
func (r *Reconciler) getOwnedJob(ctx context.Context, o *observedBackup, name string) (*batchv1.Job, error) {
	from := client.Reader(r.Client)
	if o.plannerState.Deleting { // the cache may miss a new Job, which would then not be stopped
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
