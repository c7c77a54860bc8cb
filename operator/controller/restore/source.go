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

// observeBackupSource resolves the artifact to restore, and checks that everything needed to read it exists.
func (r *Reconciler) observeSource(ctx context.Context, o *observation) error {
	s := &o.restore.Spec
	if s.Source == nil {
		return nil
	}
	o.source.Encryption, o.source.Keyspace, o.source.Until = s.Encryption, s.SourceKeyspace, s.Until
	switch from := s.Source; {
	case from.BackupRef != nil:
		if err := r.resolveBackupRef(ctx, o, from.BackupRef.Name); err != nil || o.state.MissingInput != nil {
			return err
		}
	case from.ScheduleRef != nil:
		if err := r.resolveScheduleRef(ctx, o, from.ScheduleRef.Name); err != nil || o.state.MissingInput != nil {
			return err
		}
	case from.Artifact != nil:
		o.source.Destination = from.Artifact.Destination
		o.source.Name = resources.Artifact(from.Artifact.Destination, from.Artifact.Name)
	case from.EtcdSnapshot != nil:
		o.source.Destination, o.source.EtcdSnapshot = from.EtcdSnapshot.Destination, true
		o.source.Name = resources.Artifact(from.EtcdSnapshot.Destination, from.EtcdSnapshot.File)
	}
	if s.Mode == v1alpha1.RestoreInPlace && !ptr.Deref(s.AllowForeignCluster, false) && !o.source.EtcdSnapshot && o.cluster != nil {
		o.source.ClusterID = cmp.Or(o.cluster.Status.ClusterID, o.recordedClusterID())
	}
	return r.checkInputs(ctx, o)
}

func (r *Reconciler) resolveBackupRef(ctx context.Context, o *observation, name string) error {
	b, err := kube.Fetch(ctx, r.Live, o.restore, name, &v1alpha1.MetaStoreBackup{})
	switch {
	case err != nil:
		return err
	case b == nil:
		o.state.MissingInput = &restore.Failure{Reason: "BackupMissing", Message: fmt.Sprintf("MetaStoreBackup %s does not exist", name)}
		return nil
	}
	if c := meta.FindStatusCondition(b.Status.Conditions, v1alpha1.ConditionFailed); c != nil && c.Status == "True" {
		o.state.MissingInput = &restore.Failure{Reason: "BackupFailed", Message: fmt.Sprintf("MetaStoreBackup %s failed and has no artifact; "+
			"restore from another backup", name)}
		return nil
	}
	if !meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionComplete) {
		o.state.MissingInput = &restore.Failure{Reason: "BackupIncomplete", Message: fmt.Sprintf("Waiting for MetaStoreBackup %s to complete", name)}
		return nil
	}
	o.setSource(resources.BackupArtifact(b), &b.Spec)
	return nil
}

func (r *Reconciler) resolveScheduleRef(ctx context.Context, o *observation, name string) error {
	s, err := kube.Fetch(ctx, r.Live, o.restore, name, &v1alpha1.MetaStoreBackupSchedule{})
	switch {
	case err != nil:
		return err
	case s == nil:
		o.state.MissingInput = &restore.Failure{Reason: "ScheduleMissing", Message: fmt.Sprintf(
			"MetaStoreBackupSchedule %s does not exist; to restore from the archive of a deleted schedule, use source.artifact", name)}
	case s.Spec.Changes == nil:
		o.state.MissingInput = &restore.Failure{Reason: "ChangesMissing", Message: fmt.Sprintf(
			"MetaStoreBackupSchedule %s has no spec.changes; restore one of its backups with source.backupRef", name)}
	default:
		o.setSource(resources.ArchivePath(s), &s.Spec.Template.Spec)
		o.source.Until = cmp.Or(o.source.Until, &v1alpha1.RestoreUntil{Time: v1alpha1.UntilLatest})
		if c := s.Status.Changes; c != nil && c.Location == resources.ArchiveLocation(s) && o.source.Until.Time == v1alpha1.UntilLatest {
			o.archivedUntil = c.Until
		}
	}
	return nil
}

// annotationRecoveryWindowEnd records observedRestore.recoveryWindowEnd on a verification Job when the Job is
// created.
const annotationArchivedUntil = "metastore.io/archived-until"

// checkLatestRecoveryPoint rejects a "latest" recovery point that is older than what the archiver has already
// stored. An image that is older than the archiver's may see only the part of the archive that uses an
// earlier format.
func checkLatest(job *batchv1.Job, found *v1alpha1.Moment) *restore.Failure {
	stored, err := time.Parse(time.RFC3339, job.Annotations[annotationArchivedUntil])
	if err != nil || !found.Time.Time.Before(stored) {
		return nil
	}
	return &restore.Failure{Reason: "MomentUnreachable", Message: fmt.Sprintf(
		"The schedule has archived changes until %s, but image %s finds none after %s; use a cluster version that is at least the "+
			"archiver's, or set spec.until.time",
		stored.Format(time.RFC3339), job.Annotations[annotationImage], found.Time.UTC().Format(time.RFC3339Nano))}
}

// setBackupSource selects an artifact that was stored with the settings in spec as the source.
func (o *observation) setSource(artifact string, spec *v1alpha1.MetaStoreBackupSpec) {
	o.source.Destination, o.source.Name = spec.Destination, artifact
	o.source.Encryption = cmp.Or(o.source.Encryption, spec.Encryption)
	if o.restore.Spec.Mode == v1alpha1.RestoreKeyspace {
		o.source.Keyspace = sourceKeyspace(o, spec)
	}
}

// sourceAtVerifiedPoint pins the source to the point that was verified, for a Job with the given image. While
// the archive grows, "latest", a time and a revision can all resolve to a later point. Older images reject a
// time together with a revision, so they get only the revision.
func (o *observation) verifiedSource(image string) resources.Source {
	s := o.source
	if s.Until != nil && o.recoveryPoint != nil && (s.Until.Revision == nil || o.state.Marker.PinnableImage == image) {
		s.Until = s.Until.DeepCopy()
		s.Until.Time = o.recoveryPoint.Time.UTC().Format(time.RFC3339Nano)
	}
	return s
}

// checkJobInputsExist checks that the PVC and the Secrets that a Job needs exist. Otherwise its pod would
// stay pending, with the cause visible only in the pod's events.
func (r *Reconciler) checkInputs(ctx context.Context, o *observation) error {
	if p := o.source.Destination.PVC; p != nil {
		pvc, err := kube.Fetch(ctx, r.Live, o.restore, p.ClaimName, &corev1.PersistentVolumeClaim{})
		if err != nil {
			return err
		}
		if pvc == nil {
			o.state.MissingInput = &restore.Failure{Reason: "ClaimMissing", Message: fmt.Sprintf("PersistentVolumeClaim %s does not exist", p.ClaimName)}
			return nil
		}
		o.source.ReadOnly = !slices.ContainsFunc(pvc.Spec.AccessModes, func(m corev1.PersistentVolumeAccessMode) bool { return m != corev1.ReadOnlyMany })
		if err := r.checkSharedNode(ctx, o, pvc); err != nil || o.state.MissingInput != nil {
			return err
		}
	}
	var needs []secretKeys
	if s := o.source.Destination.ObjectStore; s != nil {
		if s.CredentialsSecretRef != nil {
			needs = append(needs, secretKeys{s.CredentialsSecretRef.Name, []string{v1alpha1.StoreKeyAccessKeyID, v1alpha1.StoreKeySecretAccessKey}})
		}
		if s.CASecretRef != nil {
			needs = append(needs, secretKeys{s.CASecretRef.Name, []string{v1alpha1.StoreKeyCA}})
		}
		if p := s.Proxy; p != nil && p.URLSecretRef != nil {
			needs = append(needs, secretKeys{p.URLSecretRef.Name, []string{v1alpha1.StoreKeyProxyURL}})
		}
	}
	if e := o.source.Encryption; e != nil {
		needs = append(needs, secretKeys{e.SecretRef.Name, []string{v1alpha1.EncryptionKeyIdentity}})
		if o.state.BackupFirst {
			needs = append(needs, secretKeys{e.SecretRef.Name, []string{v1alpha1.EncryptionKeyRecipients}})
		}
	}
	for _, need := range needs {
		if err := r.checkSecretKeys(ctx, o, need); err != nil || o.state.MissingInput != nil {
			return err
		}
	}
	return nil
}

type secretKeys struct {
	name string
	keys []string
}

func (r *Reconciler) checkSecretKeys(ctx context.Context, o *observation, need secretKeys) error {
	s, err := kube.Fetch(ctx, r.Live, o.restore, need.name, &corev1.Secret{})
	if err != nil {
		return err
	}
	for _, key := range need.keys {
		if s == nil || len(s.Data[key]) == 0 {
			o.state.MissingInput = &restore.Failure{Reason: "SecretMissing", Message: fmt.Sprintf("Secret %s does not exist or has no key %s", need.name, key)}
			if key == v1alpha1.EncryptionKeyRecipients {
				o.state.MissingInput.Message += "; these recipients are needed to encrypt spec.preRestoreBackup"
			}
			return nil
		}
	}
	return nil
}
