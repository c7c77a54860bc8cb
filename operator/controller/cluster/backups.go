package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/backup"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/schedule"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// These are the values of the label v1alpha1.LabelPurpose, which says why the operator created a backup.
const (
	backupPurposePreUpdate = "pre-update"
	backupPurposeDeletion  = "deletion"
)

// observeBackups lists the cluster's backups and backup schedules.
func (r *Reconciler) observeBackups(ctx context.Context, o *observedCluster) error {
	backups := &v1alpha1.MetaStoreBackupList{}
	schedules := &v1alpha1.MetaStoreBackupScheduleList{}
	// The namespace may hold thousands of keyspace backups, so the list is read from the cache without deep
	// copies. Only the backups of this cluster are copied below.
	if err := o.reader.List(ctx, backups, client.InNamespace(o.cluster.Namespace), client.UnsafeDisableDeepCopy); err != nil {
		return fmt.Errorf("list backups: %w", err)
	}
	if err := o.reader.List(ctx, schedules, client.InNamespace(o.cluster.Namespace), client.UnsafeDisableDeepCopy); err != nil {
		return fmt.Errorf("list schedules: %w", err)
	}
	for _, b := range backups.Items {
		if b.Spec.ClusterRef.Name == o.cluster.Name {
			o.backups = append(o.backups, *b.DeepCopy())
		}
	}
	for _, s := range schedules.Items {
		if s.Spec.Template.Spec.ClusterRef.Name == o.cluster.Name {
			o.backupSchedules = append(o.backupSchedules, *s.DeepCopy())
		}
	}
	return nil
}

// fillBackupState adds to the planner's input the cluster's deletion policy, and the state of the backups
// that must complete before the cluster is deleted or its image is updated.
func (o *observedCluster) fillBackupState() {
	c := o.cluster
	w := &o.plannerState
	w.HasFinalizer = controllerutil.ContainsFinalizer(c, v1alpha1.FinalizerBackup)
	if !o.isDeletedWithOrphanPolicy() {
		w.Spec.DeleteVolumesWithCluster = c.Spec.DeletionPolicy == v1alpha1.DeletionDelete
		w.Spec.BackupThenDelete = c.Spec.DeletionPolicy == v1alpha1.DeletionBackup && c.Spec.DeletionBackup != nil
	}
	if w.Deleting && w.Spec.BackupThenDelete {
		w.FinalBackup = o.finalBackup()
	}
	if u := c.Spec.Update; u != nil && u.PreUpdateBackup != nil && o.isImageChanging() {
		w.PreUpdateBackup = o.findBackup(fmt.Sprintf("%s-pre-update-%.8s-%s", c.Name, c.UID,
			generationFromImageAnnotation(o.statefulSet.Annotations)), backupPurposePreUpdate)
	}
}

// A cluster can be backed up one final time before it is deleted, and that backup is repeated if clients
// write in the meantime. These constants limit the repetitions.
const (
	maxFinalBackupAttempts = 12
	// maxFinalBackupAttemptsWithoutDelay is how many times the backup before a cluster's deletion is attempted without
	// a delay. Later attempts wait for finalBackupRetryDelay, which gives writes such as lease expirations
	// time to stop.
	maxFinalBackupAttemptsWithoutDelay = 3
	finalBackupRetryDelay              = 10 * time.Minute
)

// finalBackup returns the state of the backup that must complete before the cluster is deleted. If clients
// have written since the last attempt and a retry is due, it reports that the next backup does not exist yet,
// so that the planner creates it.
func (o *observedCluster) finalBackup() *plan.RequiredBackup {
	name := fmt.Sprintf("%s-final-%d", o.cluster.Name, o.cluster.DeletionTimestamp.Unix())
	newest := o.findBackup(name, backupPurposeDeletion)
	for n := 2; n <= maxFinalBackupAttempts; n++ {
		next := o.findBackup(fmt.Sprintf("%s-%d", name, n), backupPurposeDeletion)
		retryAt := newest.CompletedAt.Add(finalBackupRetryDelay)
		mayRetry := n <= maxFinalBackupAttemptsWithoutDelay || !o.plannerState.Now.Before(retryAt)
		needsAnother := !newest.HasAllWrites() && mayRetry
		if next.State != plan.BackupMissing || needsAnother {
			newest = next
			next.IsLastAttempt = n == maxFinalBackupAttempts
		}
	}
	return newest
}

// checkBackupArtifacts marks a complete final or pre-update backup as failed in the planner's input if the
// PVC that stored it has been deleted.
func (r *Reconciler) checkBackupArtifacts(ctx context.Context, o *observedCluster) error {
	for _, required := range []*plan.RequiredBackup{o.plannerState.FinalBackup, o.plannerState.PreUpdateBackup} {
		if required == nil || required.State != plan.BackupComplete {
			continue
		}
		i := slices.IndexFunc(o.backups, func(b v1alpha1.MetaStoreBackup) bool { return b.Name == required.Name })
		cause, err := kube.ExplainMissingBackupData(ctx, r.APIReader, &o.backups[i])
		if err != nil {
			return err
		}
		if cause != "" {
			required.State = plan.BackupFailed
			required.StatusMessage = cause
		}
	}
	return nil
}

// fillNamespaceState tells the planner whether the namespace is terminating, in which case no backup Job can
// be created. It checks this only while the deletion of the cluster or of a PVC waits for a backup.
func (r *Reconciler) fillNamespaceState(ctx context.Context, o *observedCluster) (err error) {
	w := &o.plannerState
	awaitsKeyspaces := w.Deleting && len(w.KeyspaceBackups.DeletingKeyspaces)+len(w.KeyspaceBackups.LiveKeyspaces) > 0
	waiting := w.FinalBackup != nil || awaitsKeyspaces
	for _, v := range w.VolumesByOrdinal {
		if v.HasFinalizer && v.Terminating {
			waiting = true
		}
	}
	if !waiting {
		return nil
	}
	w.NamespaceDeleting, err = kube.IsNamespaceDeleting(ctx, r.Client, o.cluster)
	return err
}

// findBackup returns the state of the named backup that the operator created for the given purpose.
func (o *observedCluster) findBackup(name, purpose string) *plan.RequiredBackup {
	out := &plan.RequiredBackup{Name: name}
	for i := range o.backups {
		b := &o.backups[i]
		if b.Name != name || b.Labels[v1alpha1.LabelPurpose] != purpose {
			continue
		}
		all := b.Status.Conditions
		if ready := meta.FindStatusCondition(all, v1alpha1.ConditionReady); ready != nil {
			out.StatusMessage = ready.Message
		}
		switch {
		case b.DeletionTimestamp != nil:
			out.State = plan.BackupRunning
			out.StatusMessage = "it is being deleted and will be recreated"
		case meta.IsStatusConditionTrue(all, v1alpha1.ConditionComplete):
			out.State = plan.BackupComplete
			if m := b.Status.Manifest; m != nil {
				out.MissingRevisionCount = max(0, o.highestKnownRevision()-m.Revision)
			}
			out.MayMissKeyspaceOrAuthWrites = o.plannerState.MembershipKnown &&
				b.Annotations[annotationWriteFingerprint] != o.memberResponses.WriteFingerprint()
			if at := b.Status.CompletedAt; at != nil {
				out.CompletedAt = at.Time
			}
		case meta.IsStatusConditionTrue(all, v1alpha1.ConditionFailed):
			out.State = plan.BackupFailed
		default:
			out.State = plan.BackupRunning
		}
	}
	return out
}

// annotationWriteFingerprint is an annotation on the backups that the operator creates. Its value is a
// fingerprint of the cluster's write progress just before the backup. The operator compares it with the
// current fingerprint to detect later writes in any keyspace.
const annotationWriteFingerprint = "metastore.io/written"

// highestKnownRevision returns the highest revision that clients may have seen. Without quorum, it also
// considers the revision last recorded in the cluster's status.
func (o *observedCluster) highestKnownRevision() int64 {
	if o.plannerState.MembershipKnown {
		return o.plannerState.HighestRevision
	}
	return max(o.plannerState.HighestRevision, o.cluster.Status.Revision)
}

// createBackup creates the backup that the planner requested. The backup has no owner, because it must
// outlive the cluster.
func (r *Reconciler) createBackup(ctx context.Context, o *observedCluster, name string) error {
	purpose := backupPurposeDeletion
	settings := o.cluster.Spec.DeletionBackup
	if o.cluster.DeletionTimestamp == nil {
		purpose = backupPurposePreUpdate
		settings = o.cluster.Spec.Update.PreUpdateBackup
	}
	b := &v1alpha1.MetaStoreBackup{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: o.cluster.Namespace, Name: name,
			Labels:      map[string]string{v1alpha1.LabelPurpose: purpose},
			Annotations: map[string]string{annotationWriteFingerprint: o.memberResponses.WriteFingerprint()},
		},
		Spec: v1alpha1.MetaStoreBackupSpec{ClusterRef: v1alpha1.ClusterRef{Name: o.cluster.Name}, BackupSettings: *settings.DeepCopy()},
	}
	err := kube.CreateForBackup(ctx, r.Client, r.APIReader, b, &b.Spec)
	if apierrors.IsAlreadyExists(err) {
		// Either the cache does not show the backup from an earlier reconcile yet, or someone else has taken
		// its name.
		return fmt.Errorf("%w: %w", kube.ErrStaleObservation, err)
	}
	return err
}

// setClusterFinalizer adds or removes the finalizer that makes cluster deletion wait for the operator.
func (r *Reconciler) setClusterFinalizer(ctx context.Context, o *observedCluster, hold bool) error {
	updated := o.cluster.DeepCopy()
	if hold {
		controllerutil.AddFinalizer(updated, v1alpha1.FinalizerBackup)
	} else {
		controllerutil.RemoveFinalizer(updated, v1alpha1.FinalizerBackup)
	}
	// A merge patch replaces the whole list, so it must fail if the object has changed since it was read.
	// Otherwise it could undo another client's change to the list.
	patch := client.MergeFromWithOptions(o.cluster, client.MergeFromWithOptimisticLock{})
	return client.IgnoreNotFound(r.Client.Patch(ctx, updated, patch, client.FieldOwner(resources.FieldManager)))
}

// lastBackupStatus returns status.lastBackup, which describes the latest complete backup even after its
// MetaStoreBackup is deleted. A completion time in the future comes from a wrong clock and is ignored,
// because it would hide all later backups.
func (o *observedCluster) lastBackupStatus() *v1alpha1.LastBackupStatus {
	last := o.cluster.Status.LastBackup.DeepCopy()
	if last != nil && last.CompletedAt.After(o.now) {
		last = nil
	}
	for i := range o.backups {
		b := &o.backups[i]
		at := b.Status.CompletedAt
		m := b.Status.Manifest
		complete := meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionComplete)
		if !complete || at == nil || m == nil || at.After(o.now) {
			continue
		}
		if last != nil && !last.CompletedAt.Before(at) {
			continue
		}
		last = &v1alpha1.LastBackupStatus{
			Name: b.Name, CompletedAt: *at.DeepCopy(), Location: b.Status.Location, Revision: m.Revision, StoredBytes: m.StoredBytes,
		}
	}
	return last
}

// backupCurrentCondition returns the BackupCurrent condition, which says whether the cluster's scheduled
// backups are up to date. ok is false if no schedule expects a backup yet.
func (o *observedCluster) backupCurrentCondition() (c metav1.Condition, ok bool) {
	for i := range o.backupSchedules {
		s := &o.backupSchedules[i]
		current, hasResult, err := schedule.ComputeBackupCurrentCondition(s, o.backups, o.now)
		switch {
		case err != nil:
			return kube.FalseCondition(v1alpha1.ReasonScheduleInvalid,
				fmt.Sprintf("MetaStoreBackupSchedule %s is not creating backups: %v", s.Name, err)), true
		case hasResult && current.Status != metav1.ConditionTrue:
			return current, true
		case hasResult:
			c = current
			ok = true
		}
	}
	return c, ok
}

// setBackupMetrics sets the gauges for the latest backup and initializes the backup counters.
func (o *observedCluster) setBackupMetrics(s *v1alpha1.MetaStoreClusterStatus) {
	backup.InitMetrics(o.cluster.Namespace, o.cluster.Name)
	if last := s.LastBackup; last != nil {
		lastBackupTimeGauge.WithLabelValues(o.cluster.Namespace, o.cluster.Name).Set(float64(last.CompletedAt.Unix()))
		lastBackupSizeGauge.WithLabelValues(o.cluster.Namespace, o.cluster.Name).Set(float64(last.StoredBytes))
	}
}
