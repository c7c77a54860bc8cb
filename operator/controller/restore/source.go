package restore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/utils/ptr"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// observeBackupSource determines which stored backup, change archive or etcd snapshot to restore, and checks
// that the PVC and the Secrets needed to read it exist.
func (r *Reconciler) observeBackupSource(ctx context.Context, o *observedRestore) error {
	s := &o.restore.Spec
	if s.Source == nil {
		return nil
	}
	o.backupSource.Encryption = s.Encryption
	o.backupSource.Keyspace = s.SourceKeyspace
	o.backupSource.RecoveryTarget = s.Until
	switch from := s.Source; {
	case from.BackupRef != nil:
		if err := r.resolveBackupRef(ctx, o, from.BackupRef.Name); err != nil || o.plannerState.MissingObject != nil {
			return err
		}
	case from.ScheduleRef != nil:
		if err := r.resolveScheduleRef(ctx, o, from.ScheduleRef.Name); err != nil || o.plannerState.MissingObject != nil {
			return err
		}
	case from.Artifact != nil:
		o.backupSource.Destination = from.Artifact.Destination
		o.backupSource.Path = resources.PathInDestination(from.Artifact.Destination, from.Artifact.Name)
	case from.EtcdSnapshot != nil:
		o.backupSource.Destination = from.EtcdSnapshot.Destination
		o.backupSource.IsEtcdSnapshot = true
		o.backupSource.Path = resources.PathInDestination(from.EtcdSnapshot.Destination, from.EtcdSnapshot.File)
	}
	if s.Mode == v1alpha1.RestoreInPlace && !ptr.Deref(s.AllowForeignCluster, false) && !o.backupSource.IsEtcdSnapshot && o.cluster != nil {
		o.backupSource.ExpectedClusterID = cmp.Or(o.cluster.Status.ClusterID, o.clusterIDFromPVCs())
	}
	return r.checkJobInputsExist(ctx, o)
}

func (r *Reconciler) resolveBackupRef(ctx context.Context, o *observedRestore, name string) error {
	b, err := kube.GetOrNil(ctx, r.APIReader, o.restore, name, &v1alpha1.MetaStoreBackup{})
	switch {
	case err != nil:
		return err
	case b == nil:
		o.plannerState.MissingObject = &restore.Failure{
			Reason: v1alpha1.ReasonRestoreBackupMissing, Message: fmt.Sprintf("MetaStoreBackup %s does not exist", name),
		}
		return nil
	}
	if c := meta.FindStatusCondition(b.Status.Conditions, v1alpha1.ConditionFailed); c != nil && c.Status == "True" {
		o.plannerState.MissingObject = &restore.Failure{Reason: v1alpha1.ReasonRestoreBackupFailed,
			Message: fmt.Sprintf("MetaStoreBackup %s failed and has no artifact; "+
				"restore from another backup", name)}
		return nil
	}
	if !meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionComplete) {
		o.plannerState.MissingObject = &restore.Failure{
			Reason: v1alpha1.ReasonRestoreBackupIncomplete, Message: fmt.Sprintf("Waiting for MetaStoreBackup %s to complete", name),
		}
		return nil
	}
	o.setBackupSource(resources.BackupArtifactPath(b), &b.Spec)
	return nil
}

func (r *Reconciler) resolveScheduleRef(ctx context.Context, o *observedRestore, name string) error {
	s, err := kube.GetOrNil(ctx, r.APIReader, o.restore, name, &v1alpha1.MetaStoreBackupSchedule{})
	switch {
	case err != nil:
		return err
	case s == nil:
		o.plannerState.MissingObject = &restore.Failure{Reason: v1alpha1.ReasonRestoreScheduleMissing, Message: fmt.Sprintf(
			"MetaStoreBackupSchedule %s does not exist; to restore from the archive of a deleted schedule, use source.artifact", name)}
	case s.Spec.Changes == nil:
		o.plannerState.MissingObject = &restore.Failure{Reason: v1alpha1.ReasonRestoreChangesMissing, Message: fmt.Sprintf(
			"MetaStoreBackupSchedule %s has no spec.changes; restore one of its backups with source.backupRef", name)}
	default:
		o.setBackupSource(resources.ArchivePath(s), &s.Spec.Template.Spec)
		o.backupSource.RecoveryTarget = cmp.Or(o.backupSource.RecoveryTarget, &v1alpha1.RestoreUntil{Time: v1alpha1.UntilLatest})
		if c := s.Status.Changes; c != nil && c.Location == resources.ArchiveURL(s) &&
			o.backupSource.RecoveryTarget.Time == v1alpha1.UntilLatest {
			o.recoveryWindowEnd = c.Until
		}
	}
	return nil
}

// annotationRecoveryWindowEnd records on a verification Job the latest restorable time that the backup
// schedule reported when the Job was created.
const annotationRecoveryWindowEnd = "metastore.io/archived-until"

// checkLatestRecoveryPoint returns a failure if a restore to the latest point would miss changes that the
// backup schedule reports as archived. This can happen if the Job runs an older image than the archiver and
// cannot read the newest archive format.
func checkLatestRecoveryPoint(job *batchv1.Job, found *v1alpha1.Moment) *restore.Failure {
	stored, err := time.Parse(time.RFC3339, job.Annotations[annotationRecoveryWindowEnd])
	if err != nil || !found.Time.Time.Before(stored) {
		return nil
	}
	return &restore.Failure{Reason: v1alpha1.ReasonCommandNoRecoveryPoint, Message: fmt.Sprintf(
		"The schedule has archived changes until %s, but image %s finds none after %s; use a cluster version that is at least the "+
			"archiver's, or set spec.until.time",
		stored.Format(time.RFC3339), job.Annotations[annotationImage], found.Time.UTC().Format(time.RFC3339Nano))}
}

// setBackupSource sets the restore's source to the given artifact path, with the destination and encryption
// settings from the spec that created the artifact.
func (o *observedRestore) setBackupSource(artifact string, spec *v1alpha1.MetaStoreBackupSpec) {
	o.backupSource.Destination = spec.Destination
	o.backupSource.Path = artifact
	o.backupSource.Encryption = cmp.Or(o.backupSource.Encryption, spec.Encryption)
	if o.restore.Spec.Mode == v1alpha1.RestoreKeyspace {
		o.backupSource.Keyspace = sourceKeyspaceName(o, spec)
	}
}

// sourcePinnedToVerifiedTime returns the restore's source, pinned to the point in time that the verification Job
// checked. Without pinning, a target such as "latest" could move, because the change archive keeps growing. A
// target revision is pinned only if image, which runs the restore Job, supports specifying both a time and a
// revision.
func (o *observedRestore) sourcePinnedToVerifiedTime(image string) resources.RestoreSource {
	s := o.backupSource
	if s.RecoveryTarget == nil || o.recoveryPoint == nil {
		return s
	}
	if s.RecoveryTarget.Revision == nil || o.plannerState.ProgressMarker.ImageSupportingTimeAndRevisionTarget == image {
		s.RecoveryTarget = s.RecoveryTarget.DeepCopy()
		s.RecoveryTarget.Time = o.recoveryPoint.Time.UTC().Format(time.RFC3339Nano)
	}
	return s
}

// checkJobInputsExist checks that the PVC and the Secrets that a Job needs exist. Otherwise its pod would
// stay pending, with the cause visible only in the pod's events.
func (r *Reconciler) checkJobInputsExist(ctx context.Context, o *observedRestore) error {
	if p := o.backupSource.Destination.PVC; p != nil {
		pvc, err := kube.GetOrNil(ctx, r.APIReader, o.restore, p.ClaimName, &corev1.PersistentVolumeClaim{})
		if err != nil {
			return err
		}
		if pvc == nil {
			o.plannerState.MissingObject = &restore.Failure{
				Reason:  v1alpha1.ReasonRestoreSourcePVCMissing,
				Message: fmt.Sprintf("PersistentVolumeClaim %s does not exist", p.ClaimName),
			}
			return nil
		}
		o.backupSource.IsVolumeReadOnly = !slices.ContainsFunc(pvc.Spec.AccessModes, func(m corev1.PersistentVolumeAccessMode) bool {
			return m != corev1.ReadOnlyMany
		})
		if err := r.checkVolumesMountableOnSameNode(ctx, o, pvc); err != nil || o.plannerState.MissingObject != nil {
			return err
		}
	}
	needs := resources.DestinationSecrets(o.backupSource.Destination, "")
	if e := o.backupSource.Encryption; e != nil {
		needs = append(needs, resources.NewRequiredSecret("", e.SecretRef.Name, v1alpha1.EncryptionKeyIdentity))
		if o.plannerState.PreRestoreBackupRequested {
			needs = append(needs, resources.NewRequiredSecret("", e.SecretRef.Name, v1alpha1.EncryptionKeyRecipients))
		}
	}
	for _, need := range needs {
		if err := r.checkSecretKeys(ctx, o, need); err != nil || o.plannerState.MissingObject != nil {
			return err
		}
	}
	return nil
}

func (r *Reconciler) checkSecretKeys(ctx context.Context, o *observedRestore, need resources.RequiredSecret) error {
	s, err := kube.GetOrNil(ctx, r.APIReader, o.restore, need.Name, &corev1.Secret{})
	if err != nil {
		return err
	}
	key := need.MissingKey(s)
	if key == "" {
		return nil
	}
	o.plannerState.MissingObject = &restore.Failure{
		Reason:  v1alpha1.ReasonRestoreSecretMissing,
		Message: fmt.Sprintf("Secret %s does not exist or has no key %s", need.Name, key),
	}
	if key == v1alpha1.EncryptionKeyRecipients {
		o.plannerState.MissingObject.Message += "; these recipients are needed to encrypt spec.preRestoreBackup"
	}
	return nil
}
