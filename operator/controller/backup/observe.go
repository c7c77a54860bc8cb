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

// observation holds a backup and its related objects, as read at the start of a reconcile.
type observation struct {
	backup *v1alpha1.MetaStoreBackup
	// cluster is nil if the cluster does not exist, and for a keyspace backup.
	cluster *v1alpha1.MetaStoreCluster
	image   string
	// members describes how the Job connects to the members. It is empty if the Job does not connect.
	members      resources.Members
	take, delete *batchv1.Job
	world        backup.World
}

func (r *Reconciler) observe(ctx context.Context, b *v1alpha1.MetaStoreBackup) (*observation, error) {
	o := &observation{backup: b, world: backup.World{
		Now: r.Now(), Limits: r.Limits, CreatedAt: b.CreationTimestamp.Time,
		Deadline:       time.Duration(resources.BackupDeadlineSeconds(&b.Spec.BackupSettings)) * time.Second,
		Outcome:        kube.BackupOutcome(b),
		Deleting:       b.DeletionTimestamp != nil,
		DeleteArtifact: b.Spec.DeletionPolicy == v1alpha1.ArtifactDelete,
		Finalizer:      controllerutil.ContainsFinalizer(b, v1alpha1.FinalizerArtifact),
	}}
	w := &o.world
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
	w.Leftovers = w.Outcome != backup.Complete && w.Take == nil && b.Status.StartedAt != nil && resources.HasOwnPlace(b)
	starting := w.Take == nil && w.Outcome == "" && !w.Deleting
	if !starting && !(w.Deleting && w.Finalizer) {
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
	o.image = r.imageOf(o)
	if starting {
		return o, r.observeInputs(ctx, o)
	}
	if w.Delete == nil {
		if err := r.observeOthers(ctx, o); err != nil {
			return nil, err
		}
	}
	return o, r.observeClaim(ctx, o)
}

// observeInputs resolves everything that the backup Job needs.
func (r *Reconciler) observeInputs(ctx context.Context, o *observation) error {
	found, err := r.search(o).Find(ctx)
	o.members, o.world.Hindrance = found.Members, found.Hindrance
	o.world.ClaimMissing, o.world.ClaimGone = found.ClaimMissing, found.ClaimGone
	return err
}

// observePVC looks up the PVC from which the artifact is deleted.
func (r *Reconciler) observeClaim(ctx context.Context, o *observation) error {
	found, err := r.search(o).FindClaim(ctx)
	o.world.Hindrance, o.world.ClaimGone = found.Hindrance, found.ClaimGone
	return err
}

func (r *Reconciler) search(o *observation) inputs.Search {
	return inputs.Search{Cached: r.Client, Live: r.Live, Owner: o.backup, Spec: &o.backup.Spec, Path: "spec", Cluster: o.cluster}
}

// observeOtherBackups determines which cluster the artifact came from, and whether another backup of the same
// cluster or keyspace remains. It bypasses the cache, so that if two backups are deleted concurrently, at
// least one of them sees the other's deletion.
func (r *Reconciler) observeOthers(ctx context.Context, o *observation) error {
	m := o.backup.Status.Manifest
	if m == nil && o.world.Take != nil && o.world.Take.Result != nil {
		m = o.world.Take.Result.Manifest // the Job had completed when the backup was deleted
	}
	if m == nil {
		return nil
	}
	o.world.Foreign = !resources.HasOwnPlace(o.backup) && (o.cluster == nil || o.cluster.Status.ClusterID != m.ClusterID)
	list := &v1alpha1.MetaStoreBackupList{}
	if err := r.Live.List(ctx, list, client.InNamespace(o.backup.Namespace)); err != nil {
		return fmt.Errorf("list backups: %w", err)
	}
	o.world.OtherStays = slices.ContainsFunc(list.Items, func(b v1alpha1.MetaStoreBackup) bool {
		return b.UID != o.backup.UID && b.DeletionTimestamp == nil && kube.BackupOutcome(&b) == backup.Complete &&
			resources.BackUpTheSame(&b.Spec, &o.backup.Spec)
	})
	return nil
}

// imageForJob returns the image for the next Job. A cluster backup uses the cluster's image, a keyspace
// backup uses the operator's default image, and a deletion uses the image that took the backup. That image
// may be too old to check an artifact's origin or completeness, so a deletion that needs these checks uses
// the default image.
func (r *Reconciler) imageOf(o *observation) string {
	switch {
	case o.world.Deleting && (o.world.Leftovers || !resources.HasOwnPlace(o.backup)):
		return r.ServerImage
	case o.world.Deleting && o.backup.Status.Image != "":
		return o.backup.Status.Image
	}
	return resources.BackupImage(o.cluster, r.ServerImage)
}

func (r *Reconciler) observeJobs(ctx context.Context, o *observation) error {
	var err error
	if o.take, err = r.job(ctx, o, resources.TakeJobName(o.backup.Name)); err != nil {
		return err
	}
	if o.delete, err = r.job(ctx, o, resources.DeleteJobName(o.backup.Name)); err != nil {
		return err
	}
	if o.world.Take, err = r.facts(ctx, o.take); err != nil {
		return err
	}
	if o.take != nil { // Jobs created by older operators lack the annotation
		o.world.AppliedBefore, _ = strconv.ParseInt(o.take.Annotations[annotationApplied], 10, 64)
		o.world.OwnPlace = resources.HasOwnPlace(o.backup) && resources.TakenArtifact(o.take) == resources.BackupArtifact(o.backup)
	}
	o.world.Delete, err = r.facts(ctx, o.delete)
	return err
}

// jobState returns the state of a Job. If the Job has finished without a result, its pods are read again from
// the API server, because the cache may not show their termination yet.
func (r *Reconciler) facts(ctx context.Context, j *batchv1.Job) (*backup.Job, error) {
	f, err := kube.JobFacts(ctx, r.Client, r.Live, j)
	if err != nil || f == nil || f.Result != nil || !f.Complete && !f.Failed {
		return f, err
	}
	return kube.JobFacts(ctx, r.Live, r.Live, j)
}

// getJob returns the named Job if this backup owns it, and otherwise nil. A Job of a previous backup with the
// same name is about to be garbage-collected.
func (r *Reconciler) job(ctx context.Context, o *observation, name string) (*batchv1.Job, error) {
	from := client.Reader(r.Client)
	if o.world.Deleting { // the cache may miss a new Job, which would then not be stopped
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
