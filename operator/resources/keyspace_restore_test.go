package resources

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

func TestGoldenKeyspaceRestore(t *testing.T) {
	restore := &v1alpha1.MetaStoreRestore{
		ObjectMeta: metav1.ObjectMeta{Name: "back", Namespace: "apps", UID: "5d0a7c1e-0000-4000-8000-000000000003"},
	}
	jobs := func(c *v1alpha1.MetaStoreCluster) RestoreJobBuilder {
		return RestoreJobBuilder{Builder: builder(t, c), Restore: restore, DeadlineSeconds: 600}
	}
	secret := func(keys ...string) *corev1.Secret {
		s := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: "blue-keyspace"}, Data: map[string][]byte{}}
		for _, key := range keys {
			s.Data[key] = []byte("x")
		}
		return s
	}
	artifact := RestoreSource{
		Destination: toBucket(), Path: "apps/full/nightly", Keyspace: "apps-blue",
		Encryption: &v1alpha1.BackupEncryption{SecretRef: v1alpha1.SecretRef{Name: "age"}},
	}
	golden(t, "keyspacerestore.yaml",
		jobs(full()).KeyspaceRestoreJob("back-load", artifact, secret("endpoint", "ca.crt", "tls.crt", "tls.key")),
		jobs(one()).KeyspaceRestoreJob("back-load",
			RestoreSource{Destination: toVolume(), Path: "snapshot.db", IsEtcdSnapshot: true}, secret("endpoint")))
}

func TestNamesOfKeyspaceSecrets(t *testing.T) {
	for name, want := range map[string]string{"": "blue-keyspace", "etcd": "etcd"} {
		k := &v1alpha1.MetaStoreKeyspace{
			ObjectMeta: metav1.ObjectMeta{Name: "blue"}, Spec: v1alpha1.MetaStoreKeyspaceSpec{SecretName: name},
		}
		if got := KeyspaceSecretName(k); got != want || BootstrapSecretName(k) != "blue-keyspace-restore" {
			t.Errorf("with secretName %q, the Secrets are %s and %s", name, got, BootstrapSecretName(k))
		}
	}
}
