package backup

import (
	"context"
	"fmt"
	"strconv"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// act executes the decision's step and emits an event for it.
func (r *Reconciler) act(ctx context.Context, o *observation, d backup.Decision) error {
	if d.Action == backup.Nothing {
		return nil
	}
	if d.Action == backup.DropTake && o.backup.Status.StartedAt == nil {
		return nil // write StartedAt first: once the Job is gone, nothing else shows that it has run
	}
	err := r.take(ctx, o, d.Action)
	if d.Action == backup.CreateDelete && apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		d.Warning, d.Reason = true, "ArtifactLeft"
		d.Message = "Keeping the artifact, because the namespace is being deleted and no Job can be created in it"
		err = r.take(ctx, o, backup.DropFinalizer)
	}
	if err != nil {
		if !kube.IsOutdated(err) {
			r.Events.Eventf(o.backup, nil, corev1.EventTypeWarning, "ActionFailed", string(d.Action), "%s: %v", d.Message, err)
		}
		return fmt.Errorf("%s: %w", d.Action, err)
	}
	message := d.Message
	if d.Reason == "ArtifactLeft" {
		message = fmt.Sprintf("%s (%s)", d.Message, o.backup.Status.Location)
	}
	ctrl.LoggerFrom(ctx).Info("executed step", "step", string(d.Action), "reason", d.Reason, "message", message)
	if bookkeeping := d.Action == backup.AddFinalizer || d.Action == backup.DropTake && o.world.Outcome != ""; !bookkeeping {
		r.Events.Eventf(o.backup, nil, eventType(d.Warning), d.Reason, string(d.Action), "%s", message)
	}
	return nil
}

func eventType(warning bool) string {
	if warning {
		return corev1.EventTypeWarning
	}
	return corev1.EventTypeNormal
}

func (r *Reconciler) take(ctx context.Context, o *observation, a backup.Action) error {
	b := o.backup
	switch a {
	case backup.AddFinalizer, backup.DropFinalizer:
		return kube.SetFinalizer(ctx, r.Client, b, v1alpha1.FinalizerArtifact, a == backup.AddFinalizer)
	case backup.CreateClaim:
		return r.create(ctx, resources.DestinationClaim(b.Namespace, b.Spec.Destination.PVC))
	case backup.CreateTake:
		if err := r.checkCurrent(ctx, b); err != nil {
			return err
		}
		left := int64(o.world.CreatedAt.Add(o.world.Deadline).Sub(o.world.Now) / time.Second)
		job := resources.TakeJob(b, o.cluster, o.image, r.Users, resources.ArchitecturesBeside(o.cluster, r.Architectures), o.members, max(1, left))
		if b.Status.StartedAt == nil && o.cluster != nil { // a recreated Job may find the first Job's artifact
			job.Annotations = map[string]string{annotationApplied: strconv.FormatInt(applied(o.cluster), 10)}
		}
		if err := r.createJob(ctx, job); err != nil {
			return err
		}
		o.take = job
		return nil
	case backup.CreateDelete:
		return r.createJob(ctx, resources.DeleteJob(b, o.cluster, o.image, r.Users, resources.ArchitecturesBeside(o.cluster, r.Architectures), o.world.Leftovers))
	case backup.DropTake:
		return kube.DeleteObserved(ctx, r.Client, o.take, client.PropagationPolicy(metav1.DeletePropagationForeground))
	case backup.DeleteBackup:
		return kube.DeleteObserved(ctx, r.Client, b)
	}
	return fmt.Errorf("unknown action: %s", a)
}

// checkCacheFresh returns kube.ErrStale if the cached backup is out of date. Right after a leader election,
// the cache may not show yet that the backup has finished, although its Job is already gone.
func (r *Reconciler) checkCurrent(ctx context.Context, b *v1alpha1.MetaStoreBackup) error {
	now, err := kube.Fetch(ctx, r.Live, b, b.Name, &v1alpha1.MetaStoreBackup{})
	if err == nil && (now == nil || now.ResourceVersion != b.ResourceVersion) {
		return kube.ErrOutdated
	}
	return err
}

// annotationAppliedIndex stores State.AppliedIndexAtStart on the backup Job.
const annotationApplied = "metastore.io/applied-index"

// maxAppliedIndex returns the highest applied index of any member.
func applied(c *v1alpha1.MetaStoreCluster) (index int64) {
	for _, m := range c.Status.Members {
		index = max(index, m.AppliedIndex)
	}
	return index
}

func (r *Reconciler) createJob(ctx context.Context, job *batchv1.Job) error {
	if err := kube.PlaceBesideArchiver(ctx, r.Live, job); err != nil {
		return err
	}
	return r.create(ctx, job)
}

// create creates an object. It returns kube.ErrStale if the object exists, because an earlier reconcile has
// then created it and the cache has not caught up.
func (r *Reconciler) create(ctx context.Context, o client.Object) error {
	if err := r.Client.Create(ctx, o, client.FieldOwner(resources.FieldManager)); err != nil {
		if apierrors.IsAlreadyExists(err) && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
			return kube.ErrOutdated
		}
		return fmt.Errorf("create %s: %w", o.GetName(), err)
	}
	return nil
}

// startedAt returns when the first attempt started, or nil if unknown. The time comes from the API server's
// clock, so that kube.LostArtifact can compare it with the creation time of a PVC.
func (o *observation) startedAt() *metav1.Time {
	switch {
	case o.backup.Status.StartedAt != nil:
		return o.backup.Status.StartedAt.DeepCopy()
	case o.take != nil:
		return o.take.CreationTimestamp.DeepCopy()
	}
	return nil
}

// jobImage returns the image of a Job's container, or "" if there is no Job.
func jobImage(j *batchv1.Job) string {
	if j == nil || len(j.Spec.Template.Spec.Containers) == 0 {
		return ""
	}
	return j.Spec.Template.Spec.Containers[0].Image
}
