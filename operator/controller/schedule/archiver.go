package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/inputs"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// observedArchiver is the observed state of a schedule's archiver.
type archiver struct {
	// liveDeployment is the existing Deployment, or nil. desiredDeployment is nil while its inputs are
	// missing.
	live, desired *appsv1.Deployment
	state         backup.ArchiverState
}

// reconcileArchiver executes one step for the archiver, and returns what to write to the status. A failure is
// only reported there, because it must not block the scheduled backups.
//
// The controller does not watch Secrets, the cluster or the Deployment. It has to poll the archiver anyway,
// and reads them on each poll.
func (r *Reconciler) reconcileArchiver(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule) archiveReport {
	if s.Spec.Changes == nil && s.Status.Changes == nil {
		return archiveReport{}
	}
	a, err := r.observeArchiver(ctx, s)
	var action backup.ArchiverAction
	var health backup.ArchiveHealth
	if err == nil {
		action, health = backup.NextForArchiver(a.state)
		err = r.actOnArchiver(ctx, s, a, action, health)
	}
	if err != nil && !kube.IsStale(err) {
		if a.state.Stale && action != backup.StopArchiver { // a stale archiver that cannot be updated has to stop
			a.state.Blocker = &backup.Blocker{Reason: "ActionFailed", Message: err.Error()}
			action, health = backup.NextForArchiver(a.state)
			err = errors.Join(err, r.actOnArchiver(ctx, s, a, action, health))
		}
		health = backup.ArchiveHealth{State: backup.ArchiveDegraded, Reason: "ActionFailed", Message: err.Error()}
	}
	report := newArchiveReport(s, health, a.state.Progress)
	report.requeueAfter = r.archiverPollInterval(action, health, a.state.InStatus)
	return report
}

// archiverPollInterval returns the time until the archiver is polled again, or 0 if there is no archiver.
func (r *Reconciler) archiverPollInterval(action backup.ArchiverAction, v backup.ArchiveHealth, reported bool) time.Duration {
	switch {
	case v.State == backup.ArchiveOff:
		return 0
	case v.State == backup.ArchiveDegraded:
		return r.Requeue.Idle
	case action != "" || !reported:
		return r.Requeue.AfterStep
	case v.State == backup.ArchiveStarting:
		return r.Requeue.Waiting
	}
	return r.Requeue.Idle
}

func (r *Reconciler) observeArchiver(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule) (*archiver, error) {
	a := &archiver{state: backup.ArchiverState{Enabled: s.Spec.Changes != nil, Suspended: s.Spec.Suspend, InStatus: s.Status.Changes != nil}}
	w := &a.state
	d, err := kube.Fetch(ctx, r.Live, s, resources.ArchiverName(s.Name), &appsv1.Deployment{})
	if err != nil {
		return a, err
	}
	if w.Exists = d != nil && belongsTo(d, s); w.Exists {
		a.live, w.Terminating = d, d.DeletionTimestamp != nil
	}
	if !w.Enabled || w.Suspended {
		return a, nil
	}
	w.Stale = w.Exists && !resources.Archiver{Schedule: s}.SameOutput(d) // known even if the inputs cannot be read
	if err := r.observeInputs(ctx, s, a); err != nil {
		return a, err
	}
	if d != nil && !w.Exists && w.Blocker == nil {
		w.Blocker = &backup.Blocker{Reason: "NameTaken", Message: fmt.Sprintf(
			"Deployment %s belongs to another owner; delete it, or rename the schedule", d.Name)}
	}
	if a.desired != nil {
		var conflict string
		if w.NeedsApply, conflict = r.applyBackoff.NeedsApply(client.ObjectKeyFromObject(s), a.desired.Name, a.desired, a.live, r.Now()); conflict != "" {
			w.Blocker = &backup.Blocker{Reason: "Contested", Message: conflict}
		}
	}
	if w.Exists && d.Spec.Paused && d.Status.UpdatedReplicas < d.Status.Replicas { // the pod still runs a previous template
		w.Stale, w.Blocker = true, &backup.Blocker{Reason: "RolloutPaused", Message: fmt.Sprintf("The rollout of Deployment %s is paused", d.Name)}
	}
	if w.Exists {
		err = r.observeProgress(ctx, s, a)
	}
	w.Now = r.Now()
	return a, err
}

// deploymentBelongsToSchedule reports whether a Deployment is the archiver of a schedule. The Deployment has
// no owner if it was orphaned by a previous schedule with this name, or restored from a backup of Kubernetes
// objects.
func belongsTo(d *appsv1.Deployment, s *v1alpha1.MetaStoreBackupSchedule) bool {
	if metav1.GetControllerOf(d) != nil {
		return metav1.IsControlledBy(d, s)
	}
	return d.Labels[kube.LabelComponent] == resources.ComponentArchiver && d.Labels[v1alpha1.LabelSchedule] == s.Name
}

// observeArchiverInputs resolves everything that the archiver needs, and builds the desired Deployment.
func (r *Reconciler) observeInputs(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, a *archiver) (err error) {
	w, spec := &a.state, &s.Spec.Template.Spec
	search := inputs.Query{Cached: r.Client, Live: r.Live, Owner: s, Spec: spec, Path: "spec.template.spec", LongRunning: true}
	if spec.KeyspaceRef == nil {
		if search.Cluster, err = kube.Fetch(ctx, r.Client, s, spec.ClusterRef.Name, &v1alpha1.MetaStoreCluster{}); err != nil {
			return err
		}
	}
	found, err := search.Find(ctx)
	if err != nil {
		return err
	}
	w.Blocker, w.PVCMissing = found.Blocker, found.PVCMissing
	w.Stale = w.Exists && !resources.Archiver{Schedule: s, RecipientsHash: found.RecipientsHash}.SameOutput(a.live)
	w.MustStop = w.Blocker != nil && slices.Contains(stopReasons, w.Blocker.Reason)
	if pvc := found.PVC; pvc != nil && slices.Contains(pvc.Spec.AccessModes, corev1.ReadWriteOncePod) {
		w.MustStop, w.Blocker = true, &backup.Blocker{Reason: "ClaimExclusive", Message: fmt.Sprintf(
			"PersistentVolumeClaim %s is ReadWriteOncePod, so backups and restores could not share it with the archiver pod; use another PVC", pvc.Name)}
	}
	w.Hibernated = r.isHibernated(ctx, s, search.Cluster, found)
	if clusterKey := sourceCluster(s, found.Keyspace); clusterKey.Namespace == s.Namespace && resources.IsSingleNodePVC(found.PVC) {
		if w.RestoreInProgress, err = r.volumeRestoreInProgress(ctx, clusterKey); err != nil {
			return err
		}
	}
	if w.Blocker == nil {
		a.desired = kube.WithAppliedHash(resources.Archiver{
			Schedule: s, Cluster: search.Cluster, Image: resources.BackupImage(search.Cluster, r.ServerImage), UIDPolicy: r.UIDPolicy,
			Architectures: resources.JobArchitectures(search.Cluster, r.Architectures), Members: found.Members, PVC: found.PVC, SecretsHash: found.SecretsHash,
			RecipientsHash: found.RecipientsHash,
		}.Deployment())
	}
	return nil
}

// archiverStopReasons are the blockers that also stop a running archiver. Its pod would otherwise block the
// deletion of a PVC forever.
var stopReasons = []string{"ClusterMissing", "KeyspaceMissing", "ClaimDeleting"}

// sourceClusterKey returns the key of the cluster whose changes a schedule archives. k is nil unless the
// schedule backs up a keyspace.
func sourceCluster(s *v1alpha1.MetaStoreBackupSchedule, k *v1alpha1.MetaStoreKeyspace) client.ObjectKey {
	if k == nil {
		return client.ObjectKey{Namespace: s.Namespace, Name: s.Spec.Template.Spec.ClusterRef.Name}
	}
	return client.ObjectKey{Namespace: cmp.Or(k.Spec.ClusterRef.Namespace, k.Namespace), Name: k.Spec.ClusterRef.Name}
}

// isSourceClusterHibernated reports whether the source cluster is hibernated. For a keyspace, the cluster is
// checked only if the keyspace is not ready. A cluster that cannot be read counts as not hibernated.
func (r *Reconciler) isHibernated(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, c *v1alpha1.MetaStoreCluster, found inputs.Result) bool {
	if k := found.Keyspace; k != nil && found.Blocker != nil {
		c = &v1alpha1.MetaStoreCluster{}
		if r.Client.Get(ctx, sourceCluster(s, k), c) != nil {
			return false
		}
	}
	return c != nil && c.Spec.Hibernated
}

// activeVolumeRestoreName returns the name of an in-place restore that is writing the volume of the cluster's
// first member, or "" if there is none.
func (r *Reconciler) volumeRestoreInProgress(ctx context.Context, c client.ObjectKey) (string, error) {
	list := &v1alpha1.MetaStoreRestoreList{}
	if err := r.Client.List(ctx, list, client.InNamespace(c.Namespace)); err != nil {
		return "", fmt.Errorf("list restores: %w", err)
	}
	for i := range list.Items {
		restore := &list.Items[i]
		steps := restore.Status.Steps
		if restore.Spec.Mode == v1alpha1.RestoreInPlace && restore.Spec.ClusterName == c.Name && !kube.RestoreFinished(restore) &&
			len(steps) > 0 && steps[len(steps)-1].Name == v1alpha1.RestoreStepFill {
			return restore.Name, nil
		}
	}
	return "", nil
}

func (r *Reconciler) actOnArchiver(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, a *archiver, action backup.ArchiverAction, v backup.ArchiveHealth) (err error) {
	message := v.Message
	switch action {
	case "":
		return nil
	case backup.CreateArchivePVC:
		pvc := resources.DestinationPVC(s.Namespace, s.Spec.Template.Spec.Destination.PVC)
		message = "Creating the destination PVC"
		err = client.IgnoreAlreadyExists(r.Client.Create(ctx, pvc, client.FieldOwner(resources.FieldManager)))
	case backup.ApplyArchiver:
		message = "Archiving changes to " + resources.ArchiveLocation(s)
		if err = kube.Apply(ctx, r.Client, r.Live, a.desired, ""); err == nil {
			r.applyBackoff.RecordApply(client.ObjectKeyFromObject(s), a.desired.Name, a.desired, r.Now())
		}
	case backup.StopArchiver:
		err = kube.DeleteObserved(ctx, r.Client, a.live, client.PropagationPolicy(metav1.DeletePropagationBackground))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", action, err)
	}
	ctrl.LoggerFrom(ctx).Info("executed step", "step", string(action), "reason", v.Reason, "message", message)
	r.Events.Eventf(s, nil, corev1.EventTypeNormal, v.Reason, string(action), "%s", message)
	return nil
}
