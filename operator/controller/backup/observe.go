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
type observation struct {
	backup *v1alpha1.MetaStoreBackup
	// cluster is nil if the cluster does not exist, and for a keyspace backup.
	cluster *v1alpha1.MetaStoreCluster
	image   string
	// memberConnection describes how the Job connects to the members. It is empty if the Job does not
	// connect.
	members              resources.MemberConnection
	backupJob, deleteJob *batchv1.Job
	state                backup.State
}

func (r *Reconciler) observe(ctx context.Context, b *v1alpha1.MetaStoreBackup) (*observation, error) {
	o := &observation{backup: b, state: backup.State{
		Now: r.Now(), Limits: r.Limits, CreatedAt: b.CreationTimestamp.Time,
		Deadline:       time.Duration(resources.BackupDeadlineSeconds(&b.Spec.BackupSettings)) * time.Second,
		Outcome:        kube.BackupOutcome(b),
		Deleting:       b.DeletionTimestamp != nil,
		DeleteArtifact: b.Spec.DeletionPolicy == v1alpha1.ArtifactDelete,
		HasFinalizer:   controllerutil.ContainsFinalizer(b, v1alpha1.FinalizerArtifact),
	}}
	w := &o.state
	if w.Deleting {
		w.DeletingAt = b.DeletionTimestamp.Time
	}
	if b.Status.CompletedAt != nil {
		w.FinishedAt = b.Status.CompletedAt.Time
	}
	if ttl := b.Spec.TTLSecondsAfterFinished; ttl != nil {
		w.TTL = ptr.To(time.Duration(*ttl) * time.Second)
	}
	if err := r.observeJobs(ctx, o); err != nil {
		return nil, err
	}
	if w.Outcome != "" && !w.Deleting && w.TTL != nil {
		used, err := kube.BackupsInUse(ctx, r.Live, b.Namespace)
		if err != nil {
			return nil, err
		}
		w.InUse = used[b.Name]
	}
	w.MayHavePartialOutput = w.Outcome != backup.Complete && w.BackupJob == nil && b.Status.StartedAt != nil && resources.HasUniquePath(b)
	starting := w.BackupJob == nil && w.Outcome == "" && !w.Deleting
	if !starting && !(w.Deleting && w.HasFinalizer) {
		return o, nil
	}
	if b.Spec.KeyspaceRef == nil {
		from := client.Reader(r.Client)
		if w.Deleting { // the cache may still hold a previous cluster with this name
			from = r.Live
		}
		var err error
		if o.cluster, err = kube.Fetch(ctx, from, b, b.Spec.ClusterRef.Name, &v1alpha1.MetaStoreCluster{}); err != nil {
			return nil, err
		}
	}
	o.image = r.imageForJob(o)
	if starting {
		return o, r.observeInputs(ctx, o)
	}
	if w.DeleteJob == nil {
		if err := r.observeOtherBackups(ctx, o); err != nil {
			return nil, err
		}
	}
	return o, r.observePVC(ctx, o)
}

// observeInputs resolves everything that the backup Job needs.
func (r *Reconciler) observeInputs(ctx context.Context, o *observation) error {
	found, err := r.inputQuery(o).Find(ctx)
	o.members, o.state.Blocker = found.Members, found.Blocker
	o.state.PVCMissing, o.state.PVCGone = found.PVCMissing, found.PVCGone
	return err
}

// observeDestinationPVC looks up the PVC from which the artifact is deleted.
func (r *Reconciler) observePVC(ctx context.Context, o *observation) error {
	found, err := r.inputQuery(o).FindPVC(ctx)
	o.state.Blocker, o.state.PVCGone = found.Blocker, found.PVCGone
	return err
}

func (r *Reconciler) inputQuery(o *observation) inputs.Query {
	return inputs.Query{Cached: r.Client, Live: r.Live, Owner: o.backup, Spec: &o.backup.Spec, Path: "spec", Cluster: o.cluster}
}

// observeOtherBackups determines which cluster the artifact came from, and whether another backup of the same
// cluster or keyspace remains. It bypasses the cache, so that if two backups are deleted concurrently, at
// least one of them sees the other's deletion.
func (r *Reconciler) observeOtherBackups(ctx context.Context, o *observation) error {
	m := o.backup.Status.Manifest
	if m == nil && o.state.BackupJob != nil && o.state.BackupJob.Result != nil {
		m = o.state.BackupJob.Result.Manifest // the Job had completed when the backup was deleted
	}
	if m == nil {
		return nil
	}
	o.state.MaybeForeign = !resources.HasUniquePath(o.backup) && (o.cluster == nil || o.cluster.Status.ClusterID != m.ClusterID)
	list := &v1alpha1.MetaStoreBackupList{}
	if err := r.Live.List(ctx, list, client.InNamespace(o.backup.Namespace)); err != nil {
		return fmt.Errorf("list backups: %w", err)
	}
	o.state.OtherBackupRemains = slices.ContainsFunc(list.Items, func(b v1alpha1.MetaStoreBackup) bool {
		return b.UID != o.backup.UID && b.DeletionTimestamp == nil && kube.BackupOutcome(&b) == backup.Complete &&
			resources.SameBackupSource(&b.Spec, &o.backup.Spec)
	})
	return nil
}

// imageForJob returns the image for the next Job. A cluster backup uses the cluster's image, a keyspace
// backup uses the operator's default image, and a deletion uses the image that took the backup. That image
// may be too old to check an artifact's origin or completeness, so a deletion that needs these checks uses
// the default image.
func (r *Reconciler) imageForJob(o *observation) string {
	switch {
	case o.state.Deleting && (o.state.MayHavePartialOutput || !resources.HasUniquePath(o.backup)):
		return r.ServerImage
	case o.state.Deleting && o.backup.Status.Image != "":
		return o.backup.Status.Image
	}
	return resources.BackupImage(o.cluster, r.ServerImage)
}

func (r *Reconciler) observeJobs(ctx context.Context, o *observation) error {
	var err error
	if o.backupJob, err = r.getJob(ctx, o, resources.BackupJobName(o.backup.Name)); err != nil {
		return err
	}
	if o.deleteJob, err = r.getJob(ctx, o, resources.DeleteJobName(o.backup.Name)); err != nil {
		return err
	}
	if o.state.BackupJob, err = r.jobState(ctx, o.backupJob); err != nil {
		return err
	}
	if o.backupJob != nil { // Jobs created by older operators lack the annotation
		o.state.AppliedIndexAtStart, _ = strconv.ParseInt(o.backupJob.Annotations[annotationAppliedIndex], 10, 64)
		o.state.UniquePath = resources.HasUniquePath(o.backup) && resources.ArtifactFromJob(o.backupJob) == resources.BackupArtifact(o.backup)
	}
	o.state.DeleteJob, err = r.jobState(ctx, o.deleteJob)
	return err
}

// observeJobState returns the state of a Job. If the Job has finished without a result, its pods are read
// again from the API server, because the cache may not show their termination yet.
func (r *Reconciler) jobState(ctx context.Context, j *batchv1.Job) (*backup.Job, error) {
	f, err := kube.JobState(ctx, r.Client, r.Live, j)
	if err != nil || f == nil || f.Result != nil || !f.Complete && !f.Failed {
		return f, err
	}
	return kube.JobState(ctx, r.Live, r.Live, j)
}

// getOwnedJob returns the named Job if this backup owns it, and otherwise nil. A Job of a previous backup
// with the same name is about to be garbage-collected.
func (r *Reconciler) getJob(ctx context.Context, o *observation, name string) (*batchv1.Job, error) {
	from := client.Reader(r.Client)
	if o.state.Deleting { // the cache may miss a new Job, which would then not be stopped
		from = r.Live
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
