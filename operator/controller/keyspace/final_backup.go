package keyspace

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/completed"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/keyspace"
)

// A keyspace can be backed up one final time before it is deleted, and that backup is repeated if clients
// write in the meantime. These constants limit the number of attempts, and set the delay between the later
// ones.
const (
	maxFinalBackupAttempts             = 12
	maxFinalBackupAttemptsWithoutDelay = 3
	finalBackupRetryDelay              = 10 * time.Minute
)

const (
	// backupPurposeDeletion is the value of v1alpha1.LabelPurpose on a backup that is taken before a keyspace
	// is deleted.
	backupPurposeDeletion = "deletion"
	// annotationAuthRevision is an annotation on the backup taken before a keyspace is deleted. It holds the
	// keyspace's auth revision just before the backup, so that the operator can detect later changes to users
	// or roles.
	annotationAuthRevision = "metastore.io/users-revision"
)

func wantsFinalBackup(k *v1alpha1.MetaStoreKeyspace) bool {
	return k.Spec.DeletionPolicy == v1alpha1.KeyspaceBackup && k.Spec.DeletionBackup != nil
}

// observeFinalBackup finds the backup that must complete before the keyspace is deleted. If the keyspace has
// changed since the last attempt and a retry is due, it reports that the next backup does not exist yet, so
// that the planner creates it.
func (r *Reconciler) observeFinalBackup(ctx context.Context, o *observedKeyspace) error {
	w := &o.plannerState
	if !w.Deleting || w.ObservedKeyspace == nil || !wantsFinalBackup(o.keyspaceObject) {
		return nil
	}
	bootstrapped := completed.IsKeyspaceBootstrapped(o.keyspaceObject)
	// Skip the backup before deletion, because the keyspace is empty and clients never got credentials for
	// it.
	if !bootstrapped && w.ObservedKeyspace.Revision != 0 && w.ObservedKeyspace.KeyCount == 0 {
		return nil
	}
	secret, err := kube.GetOrNil(ctx, r.APIReader, o.keyspaceObject, w.SecretName, &corev1.Secret{})
	if err != nil {
		return err
	}
	w.SecretNameConflict = secret != nil && !kube.IsKeyspaceSecret(secret, o.keyspaceObject)
	w.CredentialsMissing = !bootstrapped || secret == nil || w.SecretNameConflict
	list := &v1alpha1.MetaStoreBackupList{}
	if err := r.APIReader.List(ctx, list, client.InNamespace(o.keyspaceObject.Namespace),
		client.MatchingLabels{v1alpha1.LabelPurpose: backupPurposeDeletion}); err != nil {
		return fmt.Errorf("list backups: %w", err)
	}
	name := fmt.Sprintf("%s-final-%d", w.Name, o.keyspaceObject.DeletionTimestamp.Unix())
	newest, err := r.findFinalBackup(ctx, o, list.Items, name)
	for n := 2; err == nil && n <= maxFinalBackupAttempts; n++ {
		var next *keyspace.FinalBackup
		if next, err = r.findFinalBackup(ctx, o, list.Items, fmt.Sprintf("%s-%d", name, n)); err != nil {
			break
		}
		retryAt := newest.CompletedAt.Add(finalBackupRetryDelay)
		mayRetry := n <= maxFinalBackupAttemptsWithoutDelay || !o.now.Before(retryAt)
		due := newest.KeyspaceChangedSinceBackup && mayRetry
		if next.State != keyspace.BackupMissing || due {
			newest = next
			next.IsLastAttempt = n == maxFinalBackupAttempts
		}
	}
	if err != nil {
		return err
	}
	if w.FinalBackup = newest; newest.State != keyspace.BackupComplete || newest.KeyspaceChangedSinceBackup {
		w.NamespaceDeleting, err = kube.IsNamespaceDeleting(ctx, r.Client, o.keyspaceObject)
	}
	return err
}

// findFinalBackup returns the state of the final backup with the given name.
func (r *Reconciler) findFinalBackup(
	ctx context.Context, o *observedKeyspace, all []v1alpha1.MetaStoreBackup, name string,
) (*keyspace.FinalBackup, error) {
	out := &keyspace.FinalBackup{Name: name}
	i := slices.IndexFunc(all, func(b v1alpha1.MetaStoreBackup) bool {
		return b.Name == name && b.Spec.KeyspaceRef != nil && b.Spec.KeyspaceRef.Name == o.keyspaceObject.Name
	})
	if i < 0 {
		return out, nil
	}
	b := &all[i]
	out.State = keyspace.BackupRunning
	out.StatusMessage = "the backup is starting"
	if ready := meta.FindStatusCondition(b.Status.Conditions, v1alpha1.ConditionReady); ready != nil {
		out.StatusMessage = ready.Message
	}
	switch {
	case b.DeletionTimestamp != nil:
		out.StatusMessage = "the backup is being deleted and will be recreated"
	case meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionFailed):
		out.State = keyspace.BackupFailed
	case meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionComplete):
		lost, err := kube.ExplainMissingBackupData(ctx, r.APIReader, b)
		if err != nil {
			return nil, err
		}
		if lost != "" {
			out.State = keyspace.BackupFailed
			out.StatusMessage = lost
			break
		}
		out.State = keyspace.BackupComplete
		m := b.Status.Manifest
		out.KeyspaceChangedSinceBackup = m == nil || m.Revision < o.plannerState.ObservedKeyspace.Revision ||
			b.Annotations[annotationAuthRevision] != o.authRevision()
		if at := b.Status.CompletedAt; at != nil {
			out.CompletedAt = at.Time
		}
	}
	return out, nil
}

func (o *observedKeyspace) authRevision() string {
	return strconv.FormatUint(o.plannerState.ObservedKeyspace.AuthRevision, 10)
}

// createFinalBackup creates the MetaStoreBackup that is taken before the keyspace is deleted. The backup has
// no owner, because it must outlive the keyspace.
func (r *Reconciler) createFinalBackup(ctx context.Context, o *observedKeyspace) error {
	b := &v1alpha1.MetaStoreBackup{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: o.keyspaceObject.Namespace, Name: o.plannerState.FinalBackup.Name,
			Labels:      map[string]string{v1alpha1.LabelPurpose: backupPurposeDeletion},
			Annotations: map[string]string{annotationAuthRevision: o.authRevision()},
		},
		Spec: v1alpha1.MetaStoreBackupSpec{
			KeyspaceRef:    &v1alpha1.KeyspaceRef{Name: o.keyspaceObject.Name},
			BackupSettings: *o.keyspaceObject.Spec.DeletionBackup.DeepCopy(),
		},
	}
	err := kube.CreateForBackup(ctx, r.Client, r.APIReader, b, &b.Spec)
	if apierrors.IsAlreadyExists(err) && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		return kube.ErrStaleObservation
	}
	return err
}
