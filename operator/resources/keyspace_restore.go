package resources

import (
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// The keys of a keyspace's Secret that Jobs read.
const (
	KeyspaceSecretEndpointKey = "endpoint"
	KeyspaceSecretCABundleKey = "ca.crt"

	keyspaceEndpointEnvVar = "KEYSPACE"
)

// KeyspaceSecretName returns the name of the Secret with a keyspace's client credentials.
func KeyspaceSecretName(k *v1alpha1.MetaStoreKeyspace) string {
	if k.Spec.SecretName != "" {
		return k.Spec.SecretName
	}
	return k.Name + "-keyspace"
}

// BootstrapSecretName returns the name of the Secret with which the restore in a keyspace's spec.bootstrap
// connects to the keyspace. The Secret for clients is created only after that restore.
func BootstrapSecretName(k *v1alpha1.MetaStoreKeyspace) string { return k.Name + "-keyspace-restore" }

// KeyspaceRestoreJob builds the Job that replaces the contents of a keyspace with those of a backup. The Job
// has no admin access to the cluster: it connects with the keyspace's Secret, like any client.
func (b RestoreJobBuilder) KeyspaceRestoreJob(name string, s RestoreSource, secret *corev1.Secret) *batchv1.Job {
	parts := s.podFragment()
	if s.Keyspace != "" {
		parts.Args = append(parts.Args, "--keyspace="+s.Keyspace)
	}
	return b.buildJobWithoutMemberVolume(name, []string{"load", s.escapedPathArg()},
		parts.Merge(keyspaceConnectionFragment(secret)))
}

// keyspaceConnectionFragment returns the settings with which a container connects to a keyspace.
func keyspaceConnectionFragment(secret *corev1.Secret) PodFragment {
	m := MemberConnection{Endpoints: []string{"$(" + keyspaceEndpointEnvVar + ")"}}
	if len(secret.Data[corev1.TLSCertKey]) > 0 { // client TLS is enabled
		m.CASecretName = secret.Name
		m.CACertDataKey = KeyspaceSecretCABundleKey
		m.ClientCertSecretName = secret.Name
	}
	return m.PodFragment("").
		Merge(PodFragment{Env: []corev1.EnvVar{envVarFromSecret(keyspaceEndpointEnvVar, secret.Name, KeyspaceSecretEndpointKey, false)}})
}
