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

// archiver is the observed state of a schedule's archiver.
type archiver struct {
	// live is the existing Deployment, or nil. desired is nil while its inputs are missing.
	live, wanted *appsv1.Deployment
	world        backup.ChangesWorld
}

// reconcileArchiver executes one step for the archiver, and returns what to write to the status. A failure is
// only reported there, because it must not block the scheduled backups.
//
// The controller does not watch Secrets, the cluster or the Deployment. It has to poll the archiver anyway,
// and reads them on each poll.
func (r *Reconciler) keepChanges(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule) changesReport {
	if s.Spec.Changes == nil && s.Status.Changes == nil {
		return changesReport{}
	}
	a, err := r.observeArchiver(ctx, s)
	var action backup.ChangesAction
	var verdict backup.ChangesVerdict
	if err == nil {
		action, verdict = backup.NextOfChanges(a.world)
		err = r.actOnArchiver(ctx, s, a, action, verdict)
	}
	if err != nil && !kube.IsOutdated(err) {
		if a.world.Stale && action != backup.StopArchiver { // a stale archiver that cannot be updated has to stop
			a.world.Hindrance = &backup.Hindrance{Reason: "ActionFailed", Message: err.Error()}
			action, verdict = backup.NextOfChanges(a.world)
			err = errors.Join(err, r.actOnArchiver(ctx, s, a, action, verdict))
		}
		verdict = backup.ChangesVerdict{State: backup.ChangesHindered, Reason: "ActionFailed", Message: err.Error()}
	}
	report := newChangesReport(s, verdict, a.world.Progress)
	report.again = r.pauseAfter(action, verdict, a.world.Reported)
	return report
}

// archiverPollInterval returns the time until the archiver is polled again, or 0 if there is no archiver.
func (r *Reconciler) pauseAfter(action backup.ChangesAction, v backup.ChangesVerdict, reported bool) time.Duration {
	switch {
	case v.State == backup.ChangesOff:
		return 0
	case v.State == backup.ChangesHindered:
		return r.Pace.Steady
	case action != "" || !reported:
		return r.Pace.Step
	case v.State == backup.ChangesStarting:
		return r.Pace.Busy
	}
	return r.Pace.Steady
}

func (r *Reconciler) observeArchiver(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule) (*archiver, error) {
	a := &archiver{world: backup.ChangesWorld{Wanted: s.Spec.Changes != nil, Suspended: s.Spec.Suspend, Reported: s.Status.Changes != nil}}
	w := &a.world
	d, err := kube.Fetch(ctx, r.Live, s, resources.ArchiverName(s.Name), &appsv1.Deployment{})
	if err != nil {
		return a, err
	}
	if w.Exists = d != nil && belongsTo(d, s); w.Exists {
		a.live, w.Ending = d, d.DeletionTimestamp != nil
	}
	if !w.Wanted || w.Suspended {
		return a, nil
	}
	w.Stale = w.Exists && !resources.Archiver{Schedule: s}.SameOutput(d) // known even if the inputs cannot be read
	if err := r.observeInputs(ctx, s, a); err != nil {
		return a, err
	}
	if d != nil && !w.Exists && w.Hindrance == nil {
		w.Hindrance = &backup.Hindrance{Reason: "NameTaken", Message: fmt.Sprintf(
			"Deployment %s belongs to another owner; delete it, or rename the schedule", d.Name)}
	}
	if a.wanted != nil {
		var contest string
		if w.Differs, contest = r.contests.Differs(client.ObjectKeyFromObject(s), a.wanted.Name, a.wanted, a.live, r.Now()); contest != "" {
			w.Hindrance = &backup.Hindrance{Reason: "Contested", Message: contest}
		}
	}
	if w.Exists && d.Spec.Paused && d.Status.UpdatedReplicas < d.Status.Replicas { // the pod still runs a previous template
		w.Stale, w.Hindrance = true, &backup.Hindrance{Reason: "RolloutPaused", Message: fmt.Sprintf("The rollout of Deployment %s is paused", d.Name)}
	}
	if w.Exists {
		err = r.observeProgress(ctx, s, a)
	}
	w.Now = r.Now()
	return a, err
}

// belongsTo reports whether a Deployment is the archiver of a schedule. The Deployment has no owner if it was
// orphaned by a previous schedule with this name, or restored from a backup of Kubernetes objects.
func belongsTo(d *appsv1.Deployment, s *v1alpha1.MetaStoreBackupSchedule) bool {
	if metav1.GetControllerOf(d) != nil {
		return metav1.IsControlledBy(d, s)
	}
	return d.Labels[kube.LabelComponent] == resources.ComponentArchiver && d.Labels[v1alpha1.LabelSchedule] == s.Name
}

// observeInputs resolves everything that the archiver needs, and builds the desired Deployment.
func (r *Reconciler) observeInputs(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, a *archiver) (err error) {
	w, spec := &a.world, &s.Spec.Template.Spec
	search := inputs.Search{Cached: r.Client, Live: r.Live, Owner: s, Spec: spec, Path: "spec.template.spec", Lasting: true}
	if spec.KeyspaceRef == nil {
		if search.Cluster, err = kube.Fetch(ctx, r.Client, s, spec.ClusterRef.Name, &v1alpha1.MetaStoreCluster{}); err != nil {
			return err
		}
	}
	found, err := search.Find(ctx)
	if err != nil {
		return err
	}
	w.Hindrance, w.ClaimMissing = found.Hindrance, found.ClaimMissing
	w.Stale = w.Exists && !resources.Archiver{Schedule: s, RecipientsHash: found.RecipientsHash}.SameOutput(a.live)
	w.Useless = w.Hindrance != nil && slices.Contains(useless, w.Hindrance.Reason)
	if claim := found.Claim; claim != nil && slices.Contains(claim.Spec.AccessModes, corev1.ReadWriteOncePod) {
		w.Useless, w.Hindrance = true, &backup.Hindrance{Reason: "ClaimExclusive", Message: fmt.Sprintf(
			"PersistentVolumeClaim %s is ReadWriteOncePod, so backups and restores could not share it with the archiver pod; use another PVC", claim.Name)}
	}
	w.Asleep = r.sleeps(ctx, s, search.Cluster, found)
	if of := clusterOf(s, found.Keyspace); of.Namespace == s.Namespace && resources.OnOneNode(found.Claim) {
		if w.Filling, err = r.filling(ctx, of); err != nil {
			return err
		}
	}
	if w.Hindrance == nil {
		a.wanted = kube.Stamp(resources.Archiver{
			Schedule: s, Cluster: search.Cluster, Image: resources.BackupImage(search.Cluster, r.ServerImage), Users: r.Users,
			Architectures: resources.ArchitecturesBeside(search.Cluster, r.Architectures), Members: found.Members, Claim: found.Claim, Version: found.Version,
			RecipientsHash: found.RecipientsHash,
		}.Deployment())
	}
	return nil
}

// stopReasons are the blockers that also stop a running archiver. Its pod would otherwise block the deletion
// of a PVC forever.
var useless = []string{"ClusterMissing", "KeyspaceMissing", "ClaimDeleting"}

// sourceCluster returns the key of the cluster whose changes a schedule archives. k is nil unless the
// schedule backs up a keyspace.
func clusterOf(s *v1alpha1.MetaStoreBackupSchedule, k *v1alpha1.MetaStoreKeyspace) client.ObjectKey {
	if k == nil {
		return client.ObjectKey{Namespace: s.Namespace, Name: s.Spec.Template.Spec.ClusterRef.Name}
	}
	return client.ObjectKey{Namespace: cmp.Or(k.Spec.ClusterRef.Namespace, k.Namespace), Name: k.Spec.ClusterRef.Name}
}

// isHibernated reports whether the source cluster is hibernated. For a keyspace, the cluster is checked only
// if the keyspace is not ready. A cluster that cannot be read counts as not hibernated.
func (r *Reconciler) sleeps(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, c *v1alpha1.MetaStoreCluster, found inputs.Found) bool {
	if k := found.Keyspace; k != nil && found.Hindrance != nil {
		c = &v1alpha1.MetaStoreCluster{}
		if r.Client.Get(ctx, clusterOf(s, k), c) != nil {
			return false
		}
	}
	return c != nil && c.Spec.Hibernated
}

// volumeRestoreInProgress returns the name of an in-place restore that is writing the volume of the cluster's
// first member, or "" if there is none.
func (r *Reconciler) filling(ctx context.Context, c client.ObjectKey) (string, error) {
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

func (r *Reconciler) actOnArchiver(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, a *archiver, action backup.ChangesAction, v backup.ChangesVerdict) (err error) {
	message := v.Message
	switch action {
	case "":
		return nil
	case backup.MakeClaim:
		claim := resources.DestinationClaim(s.Namespace, s.Spec.Template.Spec.Destination.PVC)
		message = "Creating the destination PVC"
		err = client.IgnoreAlreadyExists(r.Client.Create(ctx, claim, client.FieldOwner(resources.FieldManager)))
	case backup.ApplyArchiver:
		message = "Archiving changes to " + resources.ChangesLocation(s)
		if err = kube.Apply(ctx, r.Client, r.Live, a.wanted, ""); err == nil {
			r.contests.Applied(client.ObjectKeyFromObject(s), a.wanted.Name, a.wanted, r.Now())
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
