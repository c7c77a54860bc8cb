package resources

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Secret builds a Secret that the cluster owns. resourceVersion is that of the existing Secret to replace, so
// that a concurrent change causes a conflict.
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

// ClientCommonName returns the common name of the client certificate that the operator issues for
// applications. With authentication enabled, the common name is taken as the user name, but no such user
// exists by default.
func ClientCommonName(cluster string) string { return cluster + "-client-tls" }
