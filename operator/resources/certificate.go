package resources

import (
	"net"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"metastore.io/metastore/api/v1alpha1"
)

// CertManagerCertificateGVK is the GroupVersionKind of cert-manager's Certificate. The operator builds
// Certificates as unstructured objects to avoid a dependency on cert-manager's Go types.
var CertManagerCertificateGVK = schema.GroupVersionKind{Group: "cert-manager.io", Version: "v1", Kind: "Certificate"}

// CertManagerCertificateName returns the name of a cluster's cert-manager Certificate, which is also the name
// of the resulting Secret. purpose distinguishes the certificates for the client port, the peer port and the
// operator.
func CertManagerCertificateName(cluster, purpose string) string {
	return cluster + "-" + purpose + "-cert"
}

// CertManagerCertificate builds a cert-manager Certificate. names are DNS names or IP addresses; a
// client-only certificate needs none.
func (b Builder) CertManagerCertificate(
	purpose, commonName string, names []string, server, client bool, issuer v1alpha1.CertManagerIssuer,
) *unstructured.Unstructured {
	usages := []any{"digital signature"}
	if server {
		usages = append(usages, "server auth")
	}
	if client {
		usages = append(usages, "client auth")
	}
	ref := map[string]any{"name": issuer.Name}
	for key, text := range map[string]string{"kind": issuer.Kind, "group": issuer.Group} {
		if text != "" {
			ref[key] = text
		}
	}
	spec := map[string]any{
		"secretName": CertManagerCertificateName(b.cluster.Name, purpose), "commonName": commonName, "usages": usages, "issuerRef": ref,
		"privateKey": map[string]any{"algorithm": "ECDSA", "size": int64(256), "rotationPolicy": "Always"},
	}
	for _, name := range names {
		field := "dnsNames"
		if net.ParseIP(name) != nil {
			field = "ipAddresses"
		}
		list, _ := spec[field].([]any)
		spec[field] = append(list, name)
	}
	if labels, annotations := inheritedMaps(b.cluster.Spec.InheritedMetadata); annotations != nil {
		// Setting a map cannot fail, because secretTemplate is not set yet.
		_ = unstructured.SetNestedStringMap(spec, labels, "secretTemplate", "labels")
		_ = unstructured.SetNestedStringMap(spec, annotations, "secretTemplate", "annotations")
	}
	o := &unstructured.Unstructured{Object: map[string]any{"spec": spec}}
	o.SetGroupVersionKind(CertManagerCertificateGVK)
	meta := b.objectMeta(CertManagerCertificateName(b.cluster.Name, purpose))
	o.SetName(meta.Name)
	o.SetNamespace(meta.Namespace)
	o.SetLabels(meta.Labels)
	o.SetAnnotations(meta.Annotations)
	o.SetOwnerReferences(meta.OwnerReferences)
	return o
}
