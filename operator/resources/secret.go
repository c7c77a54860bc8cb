package resources

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Secret builds a Secret that the cluster owns. resourceVersion is the version of the
// Secret that it replaces.
func (b Builder) Secret(name string, kind corev1.SecretType, data map[string][]byte, resourceVersion string) *corev1.Secret {
	meta := b.objectMeta(name)
	meta.ResourceVersion = resourceVersion
	return &corev1.Secret{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "Secret"},
		ObjectMeta: meta, Type: kind, Data: data,
	}
}

// MemberCommonName returns the common name of the members' certificate for a role.
func MemberCommonName(cluster string, e CertRole) string { return cluster + "-" + string(e) }

// ClientCommonName returns the common name of the client certificate. No user has this name by default.
func ClientCommonName(cluster string) string { return cluster + "-client-tls" }
