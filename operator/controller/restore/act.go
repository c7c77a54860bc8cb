package restore

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/cluster"
	"metastore.io/metastore/operator/controller/kube"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// act executes the decision's step and emits an event for it.
func (r *Reconciler) act(ctx context.Context, o *observation, d restore.Decision) error {
	if d.Action == restore.Nothing {
		return nil
	}
	if err := r.take(ctx, o, d); err != nil {
		if !kube.IsOutdated(err) && !apierrors.IsAlreadyExists(err) {
			r.Events.Eventf(o.restore, nil, corev1.EventTypeWarning, "ActionFailed", string(d.Action), "%s: %v", d.Message, err)
		}
		return fmt.Errorf("%s: %w", d.Action, err)
	}
	ctrl.LoggerFrom(ctx).Info("executed step", "action", d.Action, "task", d.Task, "reason", d.Reason, "message", d.Message)
	r.Events.Eventf(o.restore, nil, corev1.EventTypeNormal, d.Reason, string(d.Action), "%s", d.Message)
	return nil
}

func (r *Reconciler) take(ctx context.Context, o *observation, d restore.Decision) error {
	switch d.Action {
	case restore.Hold, restore.Release:
		return r.hold(ctx, o, d.Action == restore.Hold)
	case restore.StartJob:
		return r.startJob(ctx, o, d.Task)
	case restore.StopJob:
		return kube.DeleteObserved(ctx, r.Client, o.jobs[d.Task], client.PropagationPolicy(metav1.DeletePropagationForeground))
	case restore.StartBackup:
		return r.Client.Create(ctx, preRestoreBackup(o), client.FieldOwner(resources.FieldManager))
	case restore.MakeClaim:
		return r.makeClaim(ctx, o, d)
	case restore.MarkClaim:
		return r.markClaim(ctx, o, d)
	case restore.MarkServed:
		return r.markServed(ctx, o)
	case restore.EndMark:
		return r.endMark(ctx, o)
	case restore.DropClaim:
		return kube.DeleteObserved(ctx, r.Client, o.claim)
	case restore.Allow:
		return r.patch(ctx, o.cluster, kube.AnnotationPatch(v1alpha1.AnnotationRecoverQuorum, cluster.PermissionOf(o.restore)))
	case restore.Disallow:
		return r.patch(ctx, o.cluster, kube.AnnotationPatch(v1alpha1.AnnotationRecoverQuorum, nil))
	case restore.NoteDone:
		return r.noteDone(ctx, o)
	}
	return fmt.Errorf("unknown action: %q", d.Action)
}

// setFinalizer adds or removes the restore's finalizer.
func (r *Reconciler) hold(ctx context.Context, o *observation, on bool) error {
	changed := o.restore.DeepCopy()
	if on {
		controllerutil.AddFinalizer(changed, v1alpha1.FinalizerRestore)
	} else {
		controllerutil.RemoveFinalizer(changed, v1alpha1.FinalizerRestore)
	}
	// A merge patch replaces the whole list, so use optimistic locking.
	patch := map[string]any{"metadata": map[string]any{"finalizers": changed.Finalizers, "resourceVersion": o.restore.ResourceVersion}}
	return client.IgnoreNotFound(r.patch(ctx, o.restore, patch))
}

// annotationImage records the image with which the operator created a Job.
const annotationImage = "metastore.io/image"

// jobBuilder returns the builder for a restore's Jobs.
func (r *Reconciler) jobs(o *observation) resources.RestoreJobs {
	return resources.RestoreJobs{Builder: r.builder(o), Restore: o.restore, DeadlineSeconds: int64(r.Limits.JobTimeout.Seconds())}
}

func (r *Reconciler) builder(o *observation) resources.Builder {
	return resources.For(o.cluster, r.image(o.cluster), v1alpha1.EffectiveTuning{}).WithUsers(r.Users).
		WithArchitectures(resources.ArchitecturesBeside(o.cluster, r.Architectures))
}

// image returns the image of the cluster's members, which Jobs use too.
func (r *Reconciler) image(c *v1alpha1.MetaStoreCluster) string {
	return cluster.Image(c, r.ServerImage)
}

// jobImage returns the image for a task's Job, which is normally the members' image.
//
// The check of a new cluster for writes uses the operator's default image, because the first release's
// command would delete those writes. A keyspace is also loaded with the default image, because its namespace
// may be unable to pull the cluster's image, or that image may lack the command. The exception is a newer
// cluster in the same namespace, whose backups the default image may be unable to read.
func (r *Reconciler) jobImage(o *observation, t restore.Task) string {
	if s := &o.cluster.Status; t == restore.Load && s.Image != "" && resources.AtLeast(r.ServerImage, s.Version) != r.ServerImage {
		return s.Image
	}
	if t == restore.Load || t == restore.Undo && o.restore.Spec.Mode == v1alpha1.RestoreNewCluster {
		return r.ServerImage
	}
	return r.image(o.cluster)
}

func (r *Reconciler) startJob(ctx context.Context, o *observation, task restore.Task) error {
	jobs, name := r.jobs(o), resources.RestoreJobName(o.restore.Name, string(task))
	var err error
	if jobs.LikeMember, err = r.refusesSmall(ctx, o, name); err != nil {
		return err
	}
	var job *batchv1.Job
	switch task {
	case restore.Verify:
		job = jobs.Verify(name, o.source)
		if o.archivedUntil != nil {
			metav1.SetMetaDataAnnotation(&job.ObjectMeta, annotationArchivedUntil, o.archivedUntil.UTC().Format(time.RFC3339))
		}
	case restore.Fill:
		job = jobs.Fill(name, o.verifiedSource(r.jobImage(o, task)), resources.Filling{Token: o.world.Mark.Token, PeerTLS: peersWantTLS(o.cluster), Bump: max(o.world.Bump, o.world.Mark.Bump)})
	case restore.Undo:
		job = jobs.Undo(name)
		job.Spec.Template.Spec.Containers[0].Image = r.jobImage(o, task)
	case restore.Finish:
		pod, err := kube.Fetch(ctx, r.Live, o.restore, resources.PodName(o.cluster.Name, cluster.Seed), &corev1.Pod{})
		if err != nil {
			return err
		}
		if pod == nil {
			return kube.ErrOutdated
		}
		job = jobs.Finish(name, pod.Spec.SecurityContext)
	case restore.Load:
		job = r.loadJob(o, jobs, name)
	default:
		return fmt.Errorf("unknown task: %q", task)
	}
	if task == restore.Fill || task == restore.Undo {
		if err := r.checkNoMemberRuns(ctx, o); err != nil {
			return err
		}
	}
	if err := kube.PlaceBesideArchiver(ctx, r.Live, job); err != nil {
		return err
	}
	// A webhook may change the image in the Job's template.
	metav1.SetMetaDataAnnotation(&job.ObjectMeta, annotationImage, r.jobImage(o, task))
	return r.Client.Create(ctx, job, client.FieldOwner(resources.FieldManager))
}

// rejectedForSmallRequests reports whether admission control has rejected the Job's pod, possibly because its
// resource requests are too small. An exceeded quota does not count, because a larger pod would not fit
// either. Neither does a webhook that did not respond.
func (r *Reconciler) refusesSmall(ctx context.Context, o *observation, job string) (bool, error) {
	why, err := kube.RefusedPod(ctx, r.Live, o.restore.Namespace, "Job", job, "its pod", func(string) bool { return true })
	refused := strings.Contains(why, "forbidden") || strings.Contains(why, "denied the request")
	return refused && !strings.Contains(why, "exceeded quota"), err
}

// checkNoMemberRuns returns kube.ErrStale while any member pod exists. The cluster's reconciler has reported
// that the members have stopped, but it reads pods from a cache.
func (r *Reconciler) checkNoMemberRuns(ctx context.Context, o *observation) error {
	list := &corev1.PodList{}
	err := r.Live.List(ctx, list, client.InNamespace(o.restore.Namespace), client.MatchingLabels(resources.SelectorLabels(o.restore.Spec.ClusterName)))
	switch {
	case err != nil:
		return fmt.Errorf("list the members' pods: %w", err)
	case len(list.Items) > 0:
		return kube.ErrOutdated
	}
	return nil
}

func peersWantTLS(c *v1alpha1.MetaStoreCluster) bool {
	t := c.Spec.TLS
	return t != nil && t.Peer != nil && t.Peer.Mode != "" && t.Peer.Mode != v1alpha1.TLSDisabled
}

func preRestoreBackupName(r *v1alpha1.MetaStoreRestore) string {
	return fmt.Sprintf("%s-before-%.8s", r.Name, r.UID)
}

// preRestoreBackup builds the backup that is taken before the restore. It has no owner, because it must
// outlive the restore, and uses the same encryption as the backup that is restored.
func preRestoreBackup(o *observation) *v1alpha1.MetaStoreBackup {
	r := o.restore
	return &v1alpha1.MetaStoreBackup{
		ObjectMeta: metav1.ObjectMeta{Name: preRestoreBackupName(r), Namespace: r.Namespace},
		Spec: v1alpha1.MetaStoreBackupSpec{
			ClusterRef:     v1alpha1.ClusterRef{Name: r.Spec.ClusterName},
			BackupSettings: v1alpha1.BackupSettings{Destination: *r.Spec.PreRestoreBackup, Encryption: o.source.Encryption},
		},
	}
}

// initialMarker returns the first marker that the restore writes.
func (o *observation) firstMark(d restore.Decision) restore.Mark {
	m := restore.Mark{
		Restore: o.restore.Name, UID: string(o.restore.UID), Bump: d.Bump, PinnableImage: o.pinnableImage,
		Token: cluster.RestoredToken(o.cluster, o.restore),
	}
	if o.restore.Spec.Mode == v1alpha1.RestoreInPlace {
		m.RevisionBefore = o.cluster.Status.Revision
	}
	return m
}

func (r *Reconciler) makeClaim(ctx context.Context, o *observation, d restore.Decision) error {
	m := o.firstMark(d)
	m.Phase, m.PhaseAt = d.Phase, o.world.Now
	text, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode the restore marker: %w", err)
	}
	return r.Client.Create(ctx, r.builder(o).SeedClaim(map[string]string{plan.AnnotationRestore: string(text)}), client.FieldOwner(resources.FieldManager))
}

func (r *Reconciler) markClaim(ctx context.Context, o *observation, d restore.Decision) error {
	m := o.firstMark(d)
	if o.world.Mark != nil {
		m = *o.world.Mark
	}
	m.Phase, m.PhaseAt, m.Undo, m.Unwritten = d.Phase, o.world.Now, d.Undo, d.Unwritten
	patch, err := cluster.RestoreMarkPatch(o.claim, m)
	if err != nil {
		return err
	}
	if o.world.Mark == nil && o.claim.Annotations[resources.AnnotationToken] == "" {
		// The members' ConfigMap is about to get a new cluster token, and a rollback needs the old one.
		token := string(o.cluster.UID)
		if o.settings != nil {
			token = cluster.SettingsToken(o.settings)
		}
		patch["metadata"].(map[string]any)["annotations"].(map[string]any)[resources.AnnotationToken] = token
	}
	return r.patch(ctx, o.claim, patch)
}

func (r *Reconciler) markServed(ctx context.Context, o *observation) error {
	m := *o.world.Mark
	m.Served = true
	patch, err := cluster.RestoreMarkPatch(o.claim, m)
	if err != nil {
		return err
	}
	return r.patch(ctx, o.claim, patch)
}

// removeMarker removes the marker, so that the cluster resumes with the restored data, or with its previous
// data after a rollback.
func (r *Reconciler) endMark(ctx context.Context, o *observation) error {
	annotations := map[string]any{plan.AnnotationRestore: nil}
	if o.world.Mark.Undo == nil {
		annotations[resources.AnnotationToken] = o.world.Mark.Token
		cluster.NoteRequests(annotations, append(cluster.Requests(o.claims...), cluster.RestoreRequest(o.restore)))
	}
	return r.patch(ctx, o.claim, map[string]any{"metadata": map[string]any{
		"annotations": annotations, "resourceVersion": o.claim.ResourceVersion,
	}})
}

// patch patches the observed object, and never a newer object with the same name.
func (r *Reconciler) patch(ctx context.Context, object client.Object, patch map[string]any) error {
	if err := kube.PatchObserved(ctx, r.Client, object, patch); err != nil {
		return fmt.Errorf("patch %s: %w", object.GetName(), err)
	}
	return nil
}
