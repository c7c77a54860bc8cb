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
	"metastore.io/metastore/operator/controller/cluster"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/keyspace"
	"metastore.io/metastore/operator/resources"
)

// Limits for repeating the final backup while clients keep writing. The first few attempts run back to back,
// and the others after a delay.
const (
	maxFinalBackups       = 12
	immediateFinalBackups = 3
	finalBackupRetryDelay = 10 * time.Minute
)

const (
	// backupPurposeDeletion is the value of LabelPurpose on final backups.
	purposeDeletion = "deletion"
	// annotationUsersRevision records, on a final backup, the keyspace's UsersRevision just before the
	// backup.
	annotationUsersRevision = "metastore.io/users-revision"
)

func wantsFinalBackup(k *v1alpha1.MetaStoreKeyspace) bool {
	return k.Spec.DeletionPolicy == v1alpha1.KeyspaceBackup && k.Spec.DeletionBackup != nil
}

// observeFinalBackup finds the newest final backup of a keyspace that is being deleted. If the keyspace has
// changed since that backup, the result is the next attempt, which does not exist yet.
func (r *Reconciler) observeFinalBackup(ctx context.Context, o *observation) error {
	w := &o.state
	if !w.Deleting || w.Current == nil || !wantsFinalBackup(o.object) {
		return nil
	}
	bootstrapped := cluster.IsBootstrapped(o.object)
	if !bootstrapped && w.Current.Revision != 0 && w.Current.Keys == 0 { // the keyspace is empty and has never had clients
		return nil
	}
	secret, err := kube.Fetch(ctx, r.Live, o.object, w.SecretName, &corev1.Secret{})
	if err != nil {
		return err
	}
	w.SecretTaken = secret != nil && !kube.IsKeyspaceSecret(secret, o.object)
	w.NoCredentials = !bootstrapped || secret == nil || w.SecretTaken
	list := &v1alpha1.MetaStoreBackupList{}
	if err := r.Live.List(ctx, list, client.InNamespace(o.object.Namespace), client.MatchingLabels{v1alpha1.LabelPurpose: purposeDeletion}); err != nil {
		return fmt.Errorf("list backups: %w", err)
	}
	name := fmt.Sprintf("%s-final-%d", w.Name, o.object.DeletionTimestamp.Unix())
	newest, err := r.findBackup(ctx, o, list.Items, name)
	for n := 2; err == nil && n <= maxFinalBackups; n++ {
		var next *keyspace.Backup
		if next, err = r.findBackup(ctx, o, list.Items, fmt.Sprintf("%s-%d", name, n)); err != nil {
			break
		}
		due := newest.Outdated && (n <= immediateFinalBackups || !o.now.Before(newest.CompletedAt.Add(finalBackupRetryDelay)))
		if next.State != keyspace.BackupMissing || due {
			newest, next.LastAttempt = next, n == maxFinalBackups
		}
	}
	if err != nil {
		return err
	}
	if w.FinalBackup = newest; newest.State != keyspace.BackupComplete || newest.Outdated {
		w.NamespaceDeleting, err = kube.NamespaceDeleting(ctx, r.Client, o.object)
	}
	return err
}

// findFinalBackup returns the state of the final backup with the given name.
func (r *Reconciler) findBackup(ctx context.Context, o *observation, all []v1alpha1.MetaStoreBackup, name string) (*keyspace.Backup, error) {
	out := &keyspace.Backup{Name: name}
	i := slices.IndexFunc(all, func(b v1alpha1.MetaStoreBackup) bool {
		return b.Name == name && b.Spec.KeyspaceRef != nil && b.Spec.KeyspaceRef.Name == o.object.Name
	})
	if i < 0 {
		return out, nil
	}
	b := &all[i]
	out.State, out.Message = keyspace.BackupRunning, "the backup is starting"
	if ready := meta.FindStatusCondition(b.Status.Conditions, v1alpha1.ConditionReady); ready != nil {
		out.Message = ready.Message
	}
	switch {
	case b.DeletionTimestamp != nil:
		out.Message = "the backup is being deleted and will be recreated"
	case meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionFailed):
		out.State = keyspace.BackupFailed
	case meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionComplete):
		lost, err := kube.LostArtifact(ctx, r.Live, b)
		if err != nil {
			return nil, err
		}
		if lost != "" {
			out.State, out.Message = keyspace.BackupFailed, lost
			break
		}
		out.State = keyspace.BackupComplete
		m := b.Status.Manifest
		out.Outdated = m == nil || m.Revision < o.state.Current.Revision || b.Annotations[annotationUsersRevision] != o.usersRevision()
		if at := b.Status.CompletedAt; at != nil {
			out.CompletedAt = at.Time
		}
	}
	return out, nil
}

func (o *observation) usersRevision() string {
	return strconv.FormatUint(o.state.Current.UsersRevision, 10)
}

// createFinalBackup creates the final backup. It has no owner, because it must outlive the keyspace.
func (r *Reconciler) createFinalBackup(ctx context.Context, o *observation) error {
	err := r.Client.Create(ctx, &v1alpha1.MetaStoreBackup{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: o.object.Namespace, Name: o.state.FinalBackup.Name,
			Labels: map[string]string{v1alpha1.LabelPurpose: purposeDeletion}, Annotations: map[string]string{annotationUsersRevision: o.usersRevision()},
		},
		Spec: v1alpha1.MetaStoreBackupSpec{KeyspaceRef: &v1alpha1.KeyspaceRef{Name: o.object.Name}, BackupSettings: *o.object.Spec.DeletionBackup.DeepCopy()},
	}, client.FieldOwner(resources.FieldManager))
	if apierrors.IsAlreadyExists(err) && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		return kube.ErrStale
	}
	return err
}
