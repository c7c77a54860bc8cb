package resources

import (
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// The keys of the Secret that opens a keyspace, as far as Jobs read them.
const (
	KeyspaceKeyEndpoint    = "endpoint"
	KeyspaceKeyAuthorities = "ca.crt"

	keyspaceEndpointEnv = "KEYSPACE"
)

// KeyspaceSecretName is the Secret with which clients open a keyspace.
func KeyspaceSecretName(k *v1alpha1.MetaStoreKeyspace) string {
	if k.Spec.SecretName != "" {
		return k.Spec.SecretName
	}
	return k.Name + "-keyspace"
}

// BootstrapSecretName is the Secret with which a restore opens a keyspace that begins with it. Clients
// get theirs only afterwards.
func BootstrapSecretName(k *v1alpha1.MetaStoreKeyspace) string { return k.Name + "-keyspace-restore" }

// Load replaces the contents of a keyspace by those of the source. It has no right in the cluster: it
// opens the keyspace with a Secret, as clients do.
func (b RestoreJobs) Load(name string, s Source, secret *corev1.Secret) *batchv1.Job {
	parts := s.parts()
	if s.Keyspace != "" {
		parts.Args = append(parts.Args, "--keyspace="+s.Keyspace)
	}
	return b.light(b.job(name, []string{"load", s.nameArg()}, parts.And(opens(secret))))
}

// opens returns the settings with which a container opens a keyspace.
func opens(secret *corev1.Secret) JobParts {
	m := Members{Endpoints: []string{"$(" + keyspaceEndpointEnv + ")"}}
	if len(secret.Data[corev1.TLSCertKey]) > 0 { // the members have TLS
		m.AuthoritySecret, m.AuthorityKey, m.ClientSecret = secret.Name, KeyspaceKeyAuthorities, secret.Name
	}
	return m.Parts("").And(JobParts{Env: []corev1.EnvVar{secretEnv(keyspaceEndpointEnv, secret.Name, KeyspaceKeyEndpoint, false)}})
}
