package resources

import (
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// The keys of a keyspace's Secret that Jobs read.
const (
	KeyspaceKeyEndpoint = "endpoint"
	KeyspaceKeyCABundle = "ca.crt"

	keyspaceEndpointEnv = "KEYSPACE"
)

// KeyspaceSecretName returns the name of the Secret with a keyspace's client credentials.
func KeyspaceSecretName(k *v1alpha1.MetaStoreKeyspace) string {
	if k.Spec.SecretName != "" {
		return k.Spec.SecretName
	}
	return k.Name + "-keyspace"
}

// BootstrapSecretName returns the name of the Secret that a keyspace's bootstrap restore uses. Clients get
// their Secret only after that restore.
func BootstrapSecretName(k *v1alpha1.MetaStoreKeyspace) string { return k.Name + "-keyspace-restore" }

// Load builds the Job that replaces the contents of a keyspace with those of the source. The Job has no admin
// access to the cluster: it connects with the keyspace's Secret, like any client.
func (b RestoreJobs) Load(name string, s Source, secret *corev1.Secret) *batchv1.Job {
	parts := s.parts()
	if s.Keyspace != "" {
		parts.Args = append(parts.Args, "--keyspace="+s.Keyspace)
	}
	return b.withReducedRequests(b.job(name, []string{"load", s.nameArg()}, parts.Merge(keyspaceConnection(secret))))
}

// keyspaceConnection returns the settings with which a container connects to a keyspace.
func keyspaceConnection(secret *corev1.Secret) JobParts {
	m := MemberConnection{Endpoints: []string{"$(" + keyspaceEndpointEnv + ")"}}
	if len(secret.Data[corev1.TLSCertKey]) > 0 { // client TLS is enabled
		m.CASecret, m.CAKey, m.ClientSecret = secret.Name, KeyspaceKeyCABundle, secret.Name
	}
	return m.Parts("").Merge(JobParts{Env: []corev1.EnvVar{secretEnv(keyspaceEndpointEnv, secret.Name, KeyspaceKeyEndpoint, false)}})
}
