package inputs

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// resolveKeyspaceConnection reads the endpoint and certificates of a keyspace from the keyspace's own Secret.
// The cluster's Secrets cannot be used, because the cluster may be in another namespace, where the backup's
// owner has no permissions.
func (f *inputResolver) resolveKeyspaceConnection(ctx context.Context, name string) error {
	k, err := kube.GetOrNil(ctx, f.APIReader, f.Owner, name, &v1alpha1.MetaStoreKeyspace{})
	if err != nil {
		return err
	}
	if k == nil {
		f.recordCannotStartReason(true, v1alpha1.ReasonSourceKeyspaceMissing,
			"MetaStoreKeyspace %s does not exist; create it, or reference another one in %s.keyspaceRef", name, f.SpecFieldPath)
		return nil
	}
	f.Keyspace = k
	if why := keyspaceUnreadableReason(k); why != "" {
		f.recordCannotStartReason(false, v1alpha1.ReasonSourceKeyspaceNotReady, "Keyspace %s cannot be backed up now: %s", name, why)
		return nil
	}
	s, err := f.getSecret(ctx, k.Status.SecretName)
	if err != nil {
		return err
	}
	// The operator does not recreate the Secret of a terminating keyspace, so only the user can fix a missing
	// or invalid Secret.
	deleting := k.DeletionTimestamp != nil
	if s != nil && !kube.IsKeyspaceSecret(s, k) {
		f.recordCannotStartReason(deleting, v1alpha1.ReasonSourceKeyspaceNotReady,
			"Keyspace %s cannot be backed up now: Secret %s does not belong to it", name, s.Name)
		return nil
	}
	if s == nil || len(s.Data[resources.KeyspaceSecretEndpointKey]) == 0 {
		f.recordCannotStartReason(deleting, v1alpha1.ReasonSourceKeyspaceNotReady,
			"Keyspace %s cannot be backed up now: Secret %s has no endpoint", name, k.Status.SecretName)
		return nil
	}
	f.MemberConnection = resources.MemberConnection{Endpoints: []string{string(s.Data[resources.KeyspaceSecretEndpointKey])}}
	if len(s.Data[corev1.TLSCertKey]) > 0 {
		f.MemberConnection.CASecretName = s.Name
		f.MemberConnection.CACertDataKey = resources.KeyspaceSecretCABundleKey
		f.MemberConnection.ClientCertSecretName = s.Name
		f.addToSecretsHash(s.Data[resources.KeyspaceSecretCABundleKey])
	}
	return nil
}

// notReadyReasonsAllowingBackup are the reasons of a MetaStoreKeyspace's Ready=False condition that still allow a
// backup: the keyspace is over its quota, is waiting to be backed up before its deletion, or has a problem only
// with replication.
var notReadyReasonsAllowingBackup = []string{
	v1alpha1.ReasonKeyspaceFull, v1alpha1.ReasonKeyspaceAwaitingFinalBackup, v1alpha1.ReasonKeyspaceFinalBackupFailed,
	v1alpha1.ReasonReplicaFailing, v1alpha1.ReasonReplicaPromoting, v1alpha1.ReasonReplicaPromotionRefused,
	v1alpha1.ReasonReplicaRejected, v1alpha1.ReasonReplicaFenced, v1alpha1.ReasonReplicaDiverged,
}

// keyspaceUnreadableReason returns why clients cannot read a keyspace, or "" if they can.
func keyspaceUnreadableReason(k *v1alpha1.MetaStoreKeyspace) string {
	ready := meta.FindStatusCondition(k.Status.Conditions, v1alpha1.ConditionReady)
	switch {
	case ready == nil || k.Status.SecretName == "":
		return "it has not become ready yet"
	case ready.Status == metav1.ConditionTrue, slices.Contains(notReadyReasonsAllowingBackup, ready.Reason):
		return ""
	}
	return ready.Message
}
