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

// executeAndRecordStep executes the decision's step and emits an event for it.
func (r *Reconciler) act(ctx context.Context, o *observation, d restore.Decision) error {
	if d.Action == restore.Nothing {
		return nil
	}
	if err := r.execute(ctx, o, d); err != nil {
		if !kube.IsStale(err) && !apierrors.IsAlreadyExists(err) {
			r.Events.Eventf(o.restore, nil, corev1.EventTypeWarning, "ActionFailed", string(d.Action), "%s: %v", d.Message, err)
		}
		return fmt.Errorf("%s: %w", d.Action, err)
	}
	ctrl.LoggerFrom(ctx).Info("executed step", "action", d.Action, "task", d.Task, "reason", d.Reason, "message", d.Message)
	r.Events.Eventf(o.restore, nil, corev1.EventTypeNormal, d.Reason, string(d.Action), "%s", d.Message)
	return nil
}

func (r *Reconciler) execute(ctx context.Context, o *observation, d restore.Decision) error {
	switch d.Action {
	case restore.AddFinalizer, restore.RemoveFinalizer:
		return r.setFinalizer(ctx, o, d.Action == restore.AddFinalizer)
	case restore.StartJob:
		return r.startJob(ctx, o, d.Task)
	case restore.StopJob:
		return kube.DeleteObserved(ctx, r.Client, o.jobs[d.Task], client.PropagationPolicy(metav1.DeletePropagationForeground))
	case restore.StartBackup:
		return r.Client.Create(ctx, preRestoreBackup(o), client.FieldOwner(resources.FieldManager))
	case restore.CreatePVC:
		return r.createPVC(ctx, o, d)
	case restore.WriteMarker:
		return r.writeMarker(ctx, o, d)
	case restore.MarkServed:
		return r.markServed(ctx, o)
	case restore.RemoveMarker:
		return r.removeMarker(ctx, o)
	case restore.DeletePVC:
		return kube.DeleteObserved(ctx, r.Client, o.seedPVC)
	case restore.AllowRecovery:
		return r.patch(ctx, o.cluster, kube.AnnotationPatch(v1alpha1.AnnotationRecoverQuorum, cluster.ApprovalForRestore(o.restore)))
	case restore.RevokeRecovery:
		return r.patch(ctx, o.cluster, kube.AnnotationPatch(v1alpha1.AnnotationRecoverQuorum, nil))
	case restore.RecordRestore:
		return r.recordKeyspaceRestore(ctx, o)
	}
	return fmt.Errorf("unknown action: %q", d.Action)
}

// setFinalizer adds or removes the restore's finalizer.
func (r *Reconciler) setFinalizer(ctx context.Context, o *observation, on bool) error {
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

// newJobBuilder returns the builder for a restore's Jobs.
func (r *Reconciler) jobBuilder(o *observation) resources.RestoreJobs {
	return resources.RestoreJobs{Builder: r.builder(o), Restore: o.restore, DeadlineSeconds: int64(r.Limits.JobTimeout.Seconds())}
}

func (r *Reconciler) builder(o *observation) resources.Builder {
	return resources.NewBuilder(o.cluster, r.image(o.cluster), v1alpha1.EffectiveTuning{}).WithUIDPolicy(r.UIDPolicy).
		WithArchitectures(resources.JobArchitectures(o.cluster, r.Architectures))
}

// memberImage returns the image of the cluster's members, which Jobs use too.
func (r *Reconciler) image(c *v1alpha1.MetaStoreCluster) string {
	return cluster.Image(c, r.ServerImage)
}

// jobImage returns the image for a Job of the given kind, which is normally the members' image.
//
// The check of a new cluster for writes uses the operator's default image, because the first release's
// command would delete those writes. A keyspace is also loaded with the default image, because its namespace
// may be unable to pull the cluster's image, or that image may lack the command. The exception is a newer
// cluster in the same namespace, whose backups the default image may be unable to read.
func (r *Reconciler) jobImage(o *observation, t restore.Task) string {
	if s := &o.cluster.Status; t == restore.Load && s.Image != "" && resources.ImageAtLeast(r.ServerImage, s.Version) != r.ServerImage {
		return s.Image
	}
	if t == restore.Load || t == restore.Undo && o.restore.Spec.Mode == v1alpha1.RestoreNewCluster {
		return r.ServerImage
	}
	return r.image(o.cluster)
}

func (r *Reconciler) startJob(ctx context.Context, o *observation, task restore.Task) error {
	jobs, name := r.jobBuilder(o), resources.RestoreJobName(o.restore.Name, string(task))
	var err error
	if jobs.UseMemberRequests, err = r.rejectedForSmallRequests(ctx, o, name); err != nil {
		return err
	}
	var job *batchv1.Job
	switch task {
	case restore.Verify:
		job = jobs.Verify(name, o.source)
		if o.archivedUntil != nil {
			metav1.SetMetaDataAnnotation(&job.ObjectMeta, annotationArchivedUntil, o.archivedUntil.UTC().Format(time.RFC3339))
		}
	case restore.RestoreVolume:
		job = jobs.RestoreVolume(name, o.verifiedSource(r.jobImage(o, task)), resources.RestoreOptions{Token: o.state.Marker.Token, PeerTLS: peersWantTLS(o.cluster), Bump: max(o.state.Bump, o.state.Marker.Bump)})
	case restore.Undo:
		job = jobs.Undo(name)
		job.Spec.Template.Spec.Containers[0].Image = r.jobImage(o, task)
	case restore.Finish:
		pod, err := kube.Fetch(ctx, r.Live, o.restore, resources.PodName(o.cluster.Name, cluster.SeedOrdinal), &corev1.Pod{})
		if err != nil {
			return err
		}
		if pod == nil {
			return kube.ErrStale
		}
		job = jobs.Finish(name, pod.Spec.SecurityContext)
	case restore.Load:
		job = r.loadJob(o, jobs, name)
	default:
		return fmt.Errorf("unknown task: %q", task)
	}
	if task == restore.RestoreVolume || task == restore.Undo {
		if err := r.checkNoMemberRuns(ctx, o); err != nil {
			return err
		}
	}
	if err := kube.ColocateWithArchiver(ctx, r.Live, job); err != nil {
		return err
	}
	// A webhook may change the image in the Job's template.
	metav1.SetMetaDataAnnotation(&job.ObjectMeta, annotationImage, r.jobImage(o, task))
	return r.Client.Create(ctx, job, client.FieldOwner(resources.FieldManager))
}

// podRejectedForLowResources reports whether admission control has rejected the Job's pod, possibly because
// its resource requests are too small. An exceeded quota does not count, because a larger pod would not fit
// either. Neither does a webhook that did not respond.
func (r *Reconciler) rejectedForSmallRequests(ctx context.Context, o *observation, job string) (bool, error) {
	why, err := kube.PodRejection(ctx, r.Live, o.restore.Namespace, "Job", job, "its pod", func(string) bool { return true })
	refused := strings.Contains(why, "forbidden") || strings.Contains(why, "denied the request")
	return refused && !strings.Contains(why, "exceeded quota"), err
}

// checkNoMemberPodExists returns kube.ErrStaleObservation while any member pod exists. The cluster's
// reconciler has reported that the members have stopped, but it reads pods from a cache.
func (r *Reconciler) checkNoMemberRuns(ctx context.Context, o *observation) error {
	list := &corev1.PodList{}
	err := r.Live.List(ctx, list, client.InNamespace(o.restore.Namespace), client.MatchingLabels(resources.SelectorLabels(o.restore.Spec.ClusterName)))
	switch {
	case err != nil:
		return fmt.Errorf("list the members' pods: %w", err)
	case len(list.Items) > 0:
		return kube.ErrStale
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

// newPreRestoreBackup builds the backup that is taken before the restore. It has no owner, because it must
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

// initialProgressMarker returns the first ProgressMarker that the restore writes to the first member's PVC.
func (o *observation) initialMarker(d restore.Decision) restore.Marker {
	m := restore.Marker{
		Restore: o.restore.Name, UID: string(o.restore.UID), Bump: d.Bump, PinnableImage: o.pinnableImage,
		Token: cluster.RestoredToken(o.cluster, o.restore),
	}
	if o.restore.Spec.Mode == v1alpha1.RestoreInPlace {
		m.RevisionBefore = o.cluster.Status.Revision
	}
	return m
}

func (r *Reconciler) createPVC(ctx context.Context, o *observation, d restore.Decision) error {
	m := o.initialMarker(d)
	m.Phase, m.PhaseAt = d.Phase, o.state.Now
	text, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode the restore marker: %w", err)
	}
	return r.Client.Create(ctx, r.builder(o).SeedPVC(map[string]string{plan.AnnotationRestore: string(text)}), client.FieldOwner(resources.FieldManager))
}

func (r *Reconciler) writeMarker(ctx context.Context, o *observation, d restore.Decision) error {
	m := o.initialMarker(d)
	if o.state.Marker != nil {
		m = *o.state.Marker
	}
	m.Phase, m.PhaseAt, m.Undo, m.Unwritten = d.Phase, o.state.Now, d.Undo, d.Unwritten
	patch, err := cluster.RestoreMarkPatch(o.seedPVC, m)
	if err != nil {
		return err
	}
	if o.state.Marker == nil && o.seedPVC.Annotations[resources.AnnotationToken] == "" {
		// The members' ConfigMap is about to get a new cluster token, and a rollback needs the old one.
		token := string(o.cluster.UID)
		if o.memberConfig != nil {
			token = cluster.ConfigMapToken(o.memberConfig)
		}
		patch["metadata"].(map[string]any)["annotations"].(map[string]any)[resources.AnnotationToken] = token
	}
	return r.patch(ctx, o.seedPVC, patch)
}

func (r *Reconciler) markServed(ctx context.Context, o *observation) error {
	m := *o.state.Marker
	m.Served = true
	patch, err := cluster.RestoreMarkPatch(o.seedPVC, m)
	if err != nil {
		return err
	}
	return r.patch(ctx, o.seedPVC, patch)
}

// removeProgressMarker removes the marker, so that the cluster resumes with the restored data, or with its
// previous data after a rollback.
func (r *Reconciler) removeMarker(ctx context.Context, o *observation) error {
	annotations := map[string]any{plan.AnnotationRestore: nil}
	if o.state.Marker.Undo == nil {
		annotations[resources.AnnotationToken] = o.state.Marker.Token
		cluster.RecordRequests(annotations, append(cluster.CompletedRequests(o.pvcs...), cluster.RestoreRequest(o.restore)))
	}
	return r.patch(ctx, o.seedPVC, map[string]any{"metadata": map[string]any{
		"annotations": annotations, "resourceVersion": o.seedPVC.ResourceVersion,
	}})
}

// patchObservedObject patches the observed object, and never a newer object with the same name.
func (r *Reconciler) patch(ctx context.Context, object client.Object, patch map[string]any) error {
	if err := kube.PatchObserved(ctx, r.Client, object, patch); err != nil {
		return fmt.Errorf("patch %s: %w", object.GetName(), err)
	}
	return nil
}
