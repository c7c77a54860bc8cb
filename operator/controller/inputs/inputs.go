// Package inputs looks up everything that a pod needs to back up a cluster or a keyspace: the destination
// PVC, the referenced Secrets, and the members' endpoints and credentials. Without this check, a pod with a
// missing input would stay pending, with the cause visible only in its events.
//
// The package only reads. Package backup uses it for backup Jobs, and package schedule for the archiver, the
// pod that continuously stores changes for point-in-time recovery.
package inputs

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// BackupPodInputsRequest is a request to look up what a backup Job or a change archiver needs to run: the destination
// PVC, the Secrets and the member endpoints.
type BackupPodInputsRequest struct {
	// CachedReader reads from the cache, and APIReader directly from the API server.
	CachedReader, APIReader client.Reader
	// Owner is the MetaStoreBackup or MetaStoreBackupSchedule that contains Spec.
	Owner client.Object
	Spec  *v1alpha1.MetaStoreBackupSpec
	// SpecFieldPath is the field path of Spec within Owner, for use in messages.
	SpecFieldPath string
	// Cluster is the cluster to back up. It is nil if the cluster does not exist, or if the backup is of a
	// single keyspace.
	Cluster *v1alpha1.MetaStoreCluster
	// ForArchiver is true if the pod is the long-running change archiver instead of a backup Job. The
	// archiver gets member endpoints that rarely change, and needs no age identity (decryption key).
	ForArchiver bool
}

// BackupPodInputs holds the PVC, Secrets and member endpoints that a backup Job or a change archiver needs.
type BackupPodInputs struct {
	// WaitReason is the first reason found why the backup Job or archiver cannot run now, or nil if it can.
	WaitReason *backup.WaitReason
	// MemberConnection holds the endpoints and credentials with which the pod connects to the members. It may
	// be incomplete if the pod cannot start yet.
	MemberConnection resources.MemberConnection
	// Keyspace is the keyspace to back up. It is nil if the keyspace does not exist, or if the backup is of a
	// whole cluster.
	Keyspace *v1alpha1.MetaStoreKeyspace
	// DestinationPVC is the PVC that stores the backup. It is nil if the PVC does not exist or the
	// destination is a bucket.
	DestinationPVC *corev1.PersistentVolumeClaim
	// PVCNeedsCreation is true if the destination PVC does not exist and the operator should create it.
	// PVCDeleted is true if the PVC does not exist and the operator is not supposed to create it.
	PVCNeedsCreation, PVCDeleted bool
	// SecretsHash changes whenever one of the pod's passwords, keys or CAs changes. The pod reads them only
	// at startup, so a new hash is used to restart it.
	SecretsHash string
	// AgeRecipientsHash is a hash of the age recipients, the public keys for which backups are encrypted. It
	// is set whenever their Secret exists, even if WaitReason is set.
	AgeRecipientsHash string
}

// ResolveInputs looks up the destination PVC, the referenced Secrets, and the members' endpoints and
// credentials.
func (s BackupPodInputsRequest) ResolveInputs(ctx context.Context) (BackupPodInputs, error) {
	f := &inputResolver{BackupPodInputsRequest: s}
	err := f.resolveAllInputs(ctx)
	return f.BackupPodInputs, err
}

// ResolveDestinationPVC looks up only the PVC that stores the backup.
func (s BackupPodInputsRequest) ResolveDestinationPVC(ctx context.Context) (BackupPodInputs, error) {
	f := &inputResolver{BackupPodInputsRequest: s}
	err := f.resolveDestinationPVC(ctx)
	return f.BackupPodInputs, err
}

// inputResolver looks up the PVC, Secrets and member endpoints for one backup Job or change archiver, and
// collects the results.
type inputResolver struct {
	BackupPodInputsRequest
	BackupPodInputs
}

func (f *inputResolver) resolveAllInputs(ctx context.Context) error {
	keyspace := f.Spec.KeyspaceRef
	if f.Cluster == nil && keyspace == nil {
		f.recordCannotStartReason(true, v1alpha1.ReasonSourceClusterMissing,
			"MetaStoreCluster %s does not exist; create it, or reference another one in %s.clusterRef",
			f.Spec.ClusterRef.Name, f.SpecFieldPath)
	}
	if err := f.resolveDestinationPVC(ctx); err != nil {
		return err
	}
	if err := f.resolveSecrets(ctx); err != nil || f.WaitReason != nil {
		return err
	}
	if keyspace != nil {
		return f.resolveKeyspaceConnection(ctx, keyspace.Name)
	}
	if c := meta.FindStatusCondition(f.Cluster.Status.Conditions, v1alpha1.ConditionAvailable); c == nil ||
		c.Status == metav1.ConditionFalse {
		why := "it has not started serving yet"
		if c != nil {
			why = c.Message
		}
		f.recordCannotStartReason(false, v1alpha1.ReasonSourceClusterNotAvailable,
			"Cluster %s cannot be backed up now: %s", f.Cluster.Name, why)
		return nil
	}
	return f.resolveMemberEndpoints(ctx)
}

// recordCannotStartReason records why the backup Job or archiver cannot run, unless a reason is already recorded.
// needsUser is true if only the user can fix the cause.
func (f *inputResolver) recordCannotStartReason(needsUser bool, reason, format string, args ...any) {
	if f.WaitReason == nil {
		f.WaitReason = &backup.WaitReason{Reason: reason, Message: fmt.Sprintf(format, args...), NeedsUserAction: needsUser}
	}
}

func (f *inputResolver) resolveDestinationPVC(ctx context.Context) (err error) {
	d := f.Spec.Destination.PVC
	if d == nil {
		return nil
	}
	f.DestinationPVC, err = kube.GetOrNil(ctx, f.APIReader, f.Owner, d.ClaimName, &corev1.PersistentVolumeClaim{})
	switch pvc := f.DestinationPVC; {
	case err != nil:
		return err
	case pvc != nil && pvc.DeletionTimestamp != nil:
		f.recordCannotStartReason(true, v1alpha1.ReasonPVCDeleting,
			"PersistentVolumeClaim %s is being deleted; reference another one in %s.destination.pvc", d.ClaimName, f.SpecFieldPath)
	case pvc != nil && pvc.Status.Phase == corev1.ClaimLost:
		f.recordCannotStartReason(true, v1alpha1.ReasonPVCLost,
			"PersistentVolumeClaim %s has lost its volume; reference another one in %s.destination.pvc", d.ClaimName, f.SpecFieldPath)
	case pvc != nil:
	case d.Create != nil && f.Owner.GetDeletionTimestamp() == nil:
		f.PVCNeedsCreation = true
	default:
		f.PVCDeleted = true
		f.recordCannotStartReason(true, v1alpha1.ReasonPVCMissing,
			"PersistentVolumeClaim %s does not exist; create it, reference another one in "+
				"%s.destination.pvc, or set that field's create option", d.ClaimName, f.SpecFieldPath)
	}
	return nil
}

func (f *inputResolver) requiredSecrets() []resources.RequiredSecret {
	out := resources.DestinationSecrets(f.Spec.Destination, f.SpecFieldPath+".destination")
	if e := f.Spec.Encryption; e != nil {
		keys := []string{v1alpha1.EncryptionKeyRecipients}
		if f.Spec.Verify == v1alpha1.VerifyRestoreTest && !f.ForArchiver {
			keys = append(keys, v1alpha1.EncryptionKeyIdentity)
		}
		out = append(out,
			resources.NewRequiredSecret(f.SpecFieldPath+".encryption.secretRef", e.SecretRef.Name, keys...))
	}
	return out
}

func (f *inputResolver) resolveSecrets(ctx context.Context) error {
	for _, required := range f.requiredSecrets() {
		s, err := f.getSecret(ctx, required.Name)
		if err != nil {
			return err
		}
		if s == nil {
			f.recordCannotStartReason(true, v1alpha1.ReasonSecretMissing,
				"%s references Secret %s, which does not exist; create it, or reference another one",
				required.FieldPath, required.Name)
			continue
		}
		f.hashSecretVersion(s)
		if slices.Contains(required.KeySets[0], v1alpha1.EncryptionKeyRecipients) {
			f.AgeRecipientsHash = fmt.Sprintf("%.8x", sha256.Sum256(s.Data[v1alpha1.EncryptionKeyRecipients]))
		}
		if key := required.MissingKey(s); key != "" {
			f.recordCannotStartReason(true, v1alpha1.ReasonSecretInvalid,
				"Secret %s, referenced by %s, has no key %s; add it", required.Name, required.FieldPath, key)
		}
	}
	return nil
}

// getSecret reads a Secret from the API server, because Secret data is never cached. It returns nil if the
// Secret does not exist.
func (f *inputResolver) getSecret(ctx context.Context, name string) (*corev1.Secret, error) {
	return kube.GetOrNil(ctx, f.APIReader, f.Owner, name, &corev1.Secret{})
}

// hashSecretVersion mixes a Secret's resource version into SecretsHash. The content is not hashed, because
// anyone who can read pods sees the hash and could guess a password from it.
func (f *inputResolver) hashSecretVersion(s *corev1.Secret) {
	f.addToSecretsHash([]byte(s.ResourceVersion))
}

// addToSecretsHash adds content to the hash that triggers a pod restart when a Secret changes. The content
// must not be confidential, because anyone who can read pods sees the hash.
func (f *inputResolver) addToSecretsHash(content []byte) {
	f.SecretsHash = fmt.Sprintf("%.8x", sha256.Sum256(append([]byte(f.SecretsHash), content...)))
}
