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

// observedArchiver is the observed state of a schedule's archiver, the Deployment that continuously stores
// changes for point-in-time recovery.
type observedArchiver struct {
	// liveDeployment is the archiver's existing Deployment, or nil. desiredDeployment is nil while the
	// archiver cannot run, for example because a Secret is missing.
	liveDeployment, desiredDeployment *appsv1.Deployment
	plannerState                      backup.ArchiverState
}

// reconcileArchiver creates, updates or stops the change archiver's Deployment, and returns what to write to
// the schedule's status. Errors are reported only in the status, so that they do not block scheduled backups.
//
// The controller needs no watches on Secrets, the cluster or the Deployment, because it rereads them each
// time it polls the archiver.
func (r *Reconciler) reconcileArchiver(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule) archiveStatusReport {
	if s.Spec.Changes == nil && s.Status.Changes == nil {
		return archiveStatusReport{}
	}
	a, err := r.observeArchiver(ctx, s)
	var action backup.ArchiverAction
	var health backup.ArchiveHealth
	if err == nil {
		action, health = backup.NextForArchiver(a.plannerState)
		err = r.executeArchiverAction(ctx, s, a, action, health)
	}
	if err != nil && !kube.IsStaleReadError(err) {
		// The archiver's Deployment could not be updated. If the archiver still uses an outdated destination
		// or encryption key, stop it instead.
		if a.plannerState.OutputConfigOutdated && action != backup.StopArchiver {
			a.plannerState.WaitReason = &backup.WaitReason{Reason: v1alpha1.ReasonActionFailed, Message: err.Error()}
			action, health = backup.NextForArchiver(a.plannerState)
			err = errors.Join(err, r.executeArchiverAction(ctx, s, a, action, health))
		}
		health = backup.ArchiveHealth{State: backup.ArchiveDegraded, Reason: v1alpha1.ReasonActionFailed, Message: err.Error()}
	}
	report := newArchiveStatusReport(s, health, a.plannerState.Progress)
	report.requeueAfter = r.archiverPollInterval(action, health, a.plannerState.ArchiveRecordedInStatus)
	return report
}

// archiverPollInterval returns the time until the archiver is polled again, or 0 if there is no archiver.
func (r *Reconciler) archiverPollInterval(action backup.ArchiverAction, v backup.ArchiveHealth, reported bool) time.Duration {
	switch {
	case v.State == backup.ArchiveOff:
		return 0
	case v.State == backup.ArchiveDegraded:
		return r.RequeueIntervals.IdlePollInterval
	case action != "" || !reported:
		return r.RequeueIntervals.DelayAfterChange
	case v.State == backup.ArchiveStarting:
		return r.RequeueIntervals.WaitingPollInterval
	}
	return r.RequeueIntervals.IdlePollInterval
}

func (r *Reconciler) observeArchiver(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule) (*observedArchiver, error) {
	a := &observedArchiver{
		plannerState: backup.ArchiverState{
			ArchivingEnabled: s.Spec.Changes != nil, ScheduleSuspended: s.Spec.Suspend, ArchiveRecordedInStatus: s.Status.Changes != nil,
		},
	}
	w := &a.plannerState
	d, err := kube.GetOrNil(ctx, r.APIReader, s, resources.ArchiverDeploymentName(s.Name), &appsv1.Deployment{})
	if err != nil {
		return a, err
	}
	if w.DeploymentExists = d != nil && deploymentBelongsToSchedule(d, s); w.DeploymentExists {
		a.liveDeployment = d
		w.DeploymentTerminating = d.DeletionTimestamp != nil
	}
	if !w.ArchivingEnabled || w.ScheduleSuspended {
		return a, nil
	}
	// Check whether the archiver writes to an outdated destination before looking up its Secrets and PVC, so
	// that this is detected even if the lookup fails.
	w.OutputConfigOutdated = w.DeploymentExists && !resources.ArchiverBuilder{Schedule: s}.WritesSameArchiveAs(d)
	if err := r.observeArchiverInputs(ctx, s, a); err != nil {
		return a, err
	}
	if d != nil && !w.DeploymentExists && w.WaitReason == nil {
		w.WaitReason = &backup.WaitReason{Reason: v1alpha1.ReasonArchiverNameConflict, Message: fmt.Sprintf(
			"Deployment %s belongs to another owner; delete it, or rename the schedule", d.Name)}
	}
	if a.desiredDeployment != nil {
		var conflict string
		if w.DeploymentNeedsApply, conflict = r.applyBackoff.NeedsApply(client.ObjectKeyFromObject(s),
			a.desiredDeployment.Name, a.desiredDeployment, a.liveDeployment, r.Now()); conflict != "" {
			w.WaitReason = &backup.WaitReason{Reason: v1alpha1.ReasonArchiverContested, Message: conflict}
		}
	}
	// Someone has paused the Deployment's rollout, so the archiver pod still runs with an outdated pod
	// template.
	if w.DeploymentExists && d.Spec.Paused && d.Status.UpdatedReplicas < d.Status.Replicas {
		w.OutputConfigOutdated = true
		w.WaitReason = &backup.WaitReason{
			Reason: v1alpha1.ReasonArchiverRolloutPaused, Message: fmt.Sprintf("The rollout of Deployment %s is paused", d.Name),
		}
	}
	if w.DeploymentExists {
		err = r.observeArchiverProgress(ctx, s, a)
	}
	w.Now = r.Now()
	return a, err
}

// deploymentBelongsToSchedule reports whether a Deployment runs the change archiver of schedule s. A
// Deployment without an owner can qualify too, such as one that was orphaned or was restored from a backup of
// Kubernetes objects.
func deploymentBelongsToSchedule(d *appsv1.Deployment, s *v1alpha1.MetaStoreBackupSchedule) bool {
	if metav1.GetControllerOf(d) != nil {
		return metav1.IsControlledBy(d, s)
	}
	return d.Labels[kube.LabelComponent] == resources.ComponentArchiver && d.Labels[v1alpha1.LabelSchedule] == s.Name
}

// observeArchiverInputs looks up the PVC, the Secrets and the member endpoints that the change archiver
// needs, and builds its desired Deployment.
func (r *Reconciler) observeArchiverInputs(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, a *observedArchiver) (err error) {
	w := &a.plannerState
	spec := &s.Spec.Template.Spec
	search := inputs.BackupPodInputsRequest{
		CachedReader: r.Client, APIReader: r.APIReader, Owner: s, Spec: spec, SpecFieldPath: "spec.template.spec", ForArchiver: true,
	}
	if spec.KeyspaceRef == nil {
		if search.Cluster, err = kube.GetOrNil(ctx, r.Client, s, spec.ClusterRef.Name, &v1alpha1.MetaStoreCluster{}); err != nil {
			return err
		}
	}
	found, err := search.ResolveInputs(ctx)
	if err != nil {
		return err
	}
	w.WaitReason = found.WaitReason
	w.DestinationPVCMissing = found.PVCNeedsCreation
	w.OutputConfigOutdated = w.DeploymentExists && !resources.ArchiverBuilder{
		Schedule: s, AgeRecipientsHash: found.AgeRecipientsHash,
	}.WritesSameArchiveAs(a.liveDeployment)
	w.MustStopArchiver = w.WaitReason != nil && slices.Contains(archiverStopReasons, w.WaitReason.Reason)
	if pvc := found.DestinationPVC; pvc != nil && slices.Contains(pvc.Spec.AccessModes, corev1.ReadWriteOncePod) {
		w.MustStopArchiver = true
		w.WaitReason = &backup.WaitReason{Reason: v1alpha1.ReasonArchiverPVCExclusive, Message: fmt.Sprintf(
			"PersistentVolumeClaim %s is ReadWriteOncePod, "+
				"so backups and restores could not share it with the archiver pod; use another PVC", pvc.Name)}
	}
	w.ClusterHibernated = r.isSourceClusterHibernated(ctx, s, search.Cluster, found)
	if clusterKey := sourceClusterKey(s, found.Keyspace); clusterKey.Namespace == s.Namespace &&
		resources.IsSingleNodePVC(found.DestinationPVC) {
		if w.ActiveRestoreName, err = r.activeInPlaceRestoreName(ctx, clusterKey); err != nil {
			return err
		}
	}
	if w.WaitReason == nil {
		deployment := resources.ArchiverBuilder{
			Schedule: s, Cluster: search.Cluster, Image: resources.BackupImage(search.Cluster, r.DefaultServerImage),
			UIDPolicy:         r.UIDPolicy,
			NodeArchitectures: resources.JobNodeArchitectures(search.Cluster, r.ImageArchitectures),
			MemberConnection:  found.MemberConnection, DestinationPVC: found.DestinationPVC, SecretsHash: found.SecretsHash,
			AgeRecipientsHash: found.AgeRecipientsHash,
		}.Deployment()
		if search.Cluster != nil {
			resources.Inherit(deployment, search.Cluster.Spec.InheritedMetadata)
		} else if err := kube.InheritFromKeyspace(ctx, r.APIReader, deployment, found.Keyspace); err != nil {
			return err
		}
		a.desiredDeployment = kube.WithContentHashAnnotation(deployment)
	}
	return nil
}

// archiverStopReasons lists the problems for which the operator stops a running change archiver. Otherwise,
// the archiver's pod would keep its PVC mounted and block the PVC's deletion forever.
var archiverStopReasons = []string{v1alpha1.ReasonSourceClusterMissing, v1alpha1.ReasonSourceKeyspaceMissing, v1alpha1.ReasonPVCDeleting}

// sourceClusterKey returns the key of the cluster whose changes a schedule archives. k is nil unless the
// schedule backs up a keyspace.
func sourceClusterKey(s *v1alpha1.MetaStoreBackupSchedule, k *v1alpha1.MetaStoreKeyspace) client.ObjectKey {
	if k == nil {
		return client.ObjectKey{Namespace: s.Namespace, Name: s.Spec.Template.Spec.ClusterRef.Name}
	}
	return client.ObjectKey{Namespace: cmp.Or(k.Spec.ClusterRef.Namespace, k.Namespace), Name: k.Spec.ClusterRef.Name}
}

// isSourceClusterHibernated reports whether the cluster that a schedule backs up is hibernated. It returns
// false if the cluster cannot be read. If the schedule backs up a single keyspace, its cluster is looked up
// only when the archiver cannot run.
func (r *Reconciler) isSourceClusterHibernated(
	ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, c *v1alpha1.MetaStoreCluster, found inputs.BackupPodInputs,
) bool {
	if k := found.Keyspace; k != nil && found.WaitReason != nil {
		c = &v1alpha1.MetaStoreCluster{}
		if r.Client.Get(ctx, sourceClusterKey(s, k), c) != nil {
			return false
		}
	}
	return c != nil && c.Spec.Hibernated
}

// activeInPlaceRestoreName returns the name of an in-place restore that is writing the volume of the cluster's
// first member, or "" if there is none.
func (r *Reconciler) activeInPlaceRestoreName(ctx context.Context, c client.ObjectKey) (string, error) {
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

func (r *Reconciler) executeArchiverAction(
	ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, a *observedArchiver, action backup.ArchiverAction, v backup.ArchiveHealth,
) (err error) {
	message := v.Message
	switch action {
	case "":
		return nil
	case backup.CreateArchivePVC:
		pvc := resources.NewDestinationPVC(s.Namespace, s.Spec.Template.Spec.Destination.PVC)
		message = "Creating the destination PVC"
		err = client.IgnoreAlreadyExists(kube.CreateForBackup(ctx, r.Client, r.APIReader, pvc, &s.Spec.Template.Spec))
	case backup.ApplyArchiver:
		message = "Archiving changes to " + resources.ArchiveURL(s)
		if err = kube.ServerSideApply(ctx, r.Client, r.APIReader, a.desiredDeployment, ""); err == nil {
			r.applyBackoff.RecordApply(client.ObjectKeyFromObject(s), a.desiredDeployment.Name, a.desiredDeployment, r.Now())
		}
	case backup.StopArchiver:
		err = kube.DeleteIfUIDMatches(ctx, r.Client, a.liveDeployment, client.PropagationPolicy(metav1.DeletePropagationBackground))
	}
	if err != nil {
		return fmt.Errorf("%s: %w", action, err)
	}
	ctrl.LoggerFrom(ctx).Info("executed step", "step", string(action), "reason", v.Reason, "message", message)
	r.EventRecorder.Eventf(s, nil, corev1.EventTypeNormal, v.Reason, string(action), "%s", message)
	return nil
}
