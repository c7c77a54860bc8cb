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
// The cluster may be in another namespace, where the backup's owner has no permissions.
func (f *finder) findKeyspace(ctx context.Context, name string) error {
	k, err := kube.Fetch(ctx, f.Live, f.Owner, name, &v1alpha1.MetaStoreKeyspace{})
	if err != nil {
		return err
	}
	if k == nil {
		f.block(true, "KeyspaceMissing", "MetaStoreKeyspace %s does not exist; create it, or reference another one in %s.keyspaceRef", name, f.Path)
		return nil
	}
	f.Keyspace = k
	if why := whyUnreadable(k); why != "" {
		f.block(false, "KeyspaceNotReady", "Keyspace %s cannot be backed up now: %s", name, why)
		return nil
	}
	s, err := f.getSecret(ctx, k.Status.SecretName)
	if err != nil {
		return err
	}
	deleting := k.DeletionTimestamp != nil // the Secret will not be recreated
	if s != nil && !kube.IsKeyspaceSecret(s, k) {
		f.block(deleting, "KeyspaceNotReady", "Keyspace %s cannot be backed up now: Secret %s does not belong to it", name, s.Name)
		return nil
	}
	if s == nil || len(s.Data[resources.KeyspaceKeyEndpoint]) == 0 {
		f.block(deleting, "KeyspaceNotReady", "Keyspace %s cannot be backed up now: Secret %s has no endpoint", name, k.Status.SecretName)
		return nil
	}
	f.Members = resources.MemberConnection{Endpoints: []string{string(s.Data[resources.KeyspaceKeyEndpoint])}}
	if len(s.Data[corev1.TLSCertKey]) > 0 {
		f.Members.CASecret, f.Members.CAKey, f.Members.ClientSecret = s.Name, resources.KeyspaceKeyCABundle, s.Name
		f.hashPublicData(s.Data[resources.KeyspaceKeyCABundle])
	}
	return nil
}

// readableKeyspaceReasons are the Ready=False reasons with which a keyspace can still be read: it is over its
// quota, or waiting for its final backup.
var readableReasons = []string{"Full", "LastBackup", "LastBackupFailed"}

// keyspaceUnreadableReason returns why clients cannot read a keyspace, or "" if they can.
func whyUnreadable(k *v1alpha1.MetaStoreKeyspace) string {
	ready := meta.FindStatusCondition(k.Status.Conditions, v1alpha1.ConditionReady)
	switch {
	case ready == nil || k.Status.SecretName == "":
		return "it has not become ready yet"
	case ready.Status == metav1.ConditionTrue, slices.Contains(readableReasons, ready.Reason):
		return ""
	}
	return ready.Message
}
