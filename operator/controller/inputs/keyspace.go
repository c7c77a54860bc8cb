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

// findKeyspace reads the endpoint and certificates of a keyspace from the keyspace's own Secret. The cluster
// may be in another namespace, where the backup's owner has no permissions.
func (f *finder) findKeyspace(ctx context.Context, name string) error {
	k, err := kube.Fetch(ctx, f.Live, f.Owner, name, &v1alpha1.MetaStoreKeyspace{})
	if err != nil {
		return err
	}
	if k == nil {
		f.hinder(true, "KeyspaceMissing", "MetaStoreKeyspace %s does not exist; create it, or reference another one in %s.keyspaceRef", name, f.Path)
		return nil
	}
	f.Keyspace = k
	if why := unusable(k); why != "" {
		f.hinder(false, "KeyspaceNotReady", "Keyspace %s cannot be backed up now: %s", name, why)
		return nil
	}
	s, err := f.secret(ctx, k.Status.SecretName)
	if err != nil {
		return err
	}
	gone := k.DeletionTimestamp != nil // the Secret will not be recreated
	if s != nil && !kube.IsSecretOf(s, k) {
		f.hinder(gone, "KeyspaceNotReady", "Keyspace %s cannot be backed up now: Secret %s does not belong to it", name, s.Name)
		return nil
	}
	if s == nil || len(s.Data[resources.KeyspaceKeyEndpoint]) == 0 {
		f.hinder(gone, "KeyspaceNotReady", "Keyspace %s cannot be backed up now: Secret %s has no endpoint", name, k.Status.SecretName)
		return nil
	}
	f.Members = resources.Members{Endpoints: []string{string(s.Data[resources.KeyspaceKeyEndpoint])}}
	if len(s.Data[corev1.TLSCertKey]) > 0 {
		f.Members.AuthoritySecret, f.Members.AuthorityKey, f.Members.ClientSecret = s.Name, resources.KeyspaceKeyAuthorities, s.Name
		f.notePublic(s.Data[resources.KeyspaceKeyAuthorities])
	}
	return nil
}

// readableReasons are the Ready=False reasons with which a keyspace can still be read: it is over its quota,
// or waiting for its final backup.
var readable = []string{"Full", "LastBackup", "LastBackupFailed"}

// whyUnreadable returns why clients cannot read a keyspace, or "" if they can.
func unusable(k *v1alpha1.MetaStoreKeyspace) string {
	ready := meta.FindStatusCondition(k.Status.Conditions, v1alpha1.ConditionReady)
	switch {
	case ready == nil || k.Status.SecretName == "":
		return "it has not become ready yet"
	case ready.Status == metav1.ConditionTrue, slices.Contains(readable, ready.Reason):
		return ""
	}
	return ready.Message
}
