package cluster

import (
	"context"
	"crypto/x509"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/operator/pki"
	"metastore.io/metastore/operator/resources"
)

// observeOperatorCert determines the client certificate that the operator presents to members. Even a
// user-provided certificate is copied to a Secret that the operator owns. When TLS is being disabled, the
// spec no longer references the certificate, but members require it until they have all restarted.
func (r *Reconciler) observeOperatorCert(ctx context.Context, o *observedCluster) error {
	if !o.portUsesTLS(resources.RoleClient) {
		return nil
	}
	s, name, err := r.getManagedSecret(ctx, o, resources.ClientSecretName(o.cluster.Name), &o.tls.firstProblemRecorder)
	if o.tls.clientSecretName = name; name == "" || err != nil {
		return err
	}
	existing := keyPairFromSecret(s)
	next := existing
	switch source := certSource(o.cluster, resources.RoleClient); {
	case source == nil:
	case source.SelfSigned != nil:
		next, err = r.selfSignedClientCert(o, existing)
	case source.CertManager != nil:
		next, err = r.certManagerOperatorCert(ctx, o, existing)
	case o.cluster.Spec.TLS.Client.OperatorSecretRef != nil:
		next, err = r.userProvidedOperatorCert(ctx, o, existing)
	}
	if err != nil {
		return err
	}
	if !next.IsEmpty() && !next.Equal(existing) {
		o.queueSecretForApply(r.newResourceBuilder(o).
			Secret(name, corev1.SecretTypeTLS, keyPairToSecretData(next), secretResourceVersion(s)))
	}
	if existing.IsEmpty() {
		existing = next
	}
	existing.CABundle = pki.MergeBundles(o.tls.extraTrustedCAs, o.tls.mountedCertsByRole[resources.RoleClient].CABundle)
	if existing.IsEmpty() || len(existing.CABundle) == 0 {
		return nil
	}
	if err := pki.ValidateKeyPair(existing, nil, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, o.now); err != nil {
		source := certSource(o.cluster, resources.RoleClient)
		if source != nil && source.SecretRef != nil && o.cluster.Spec.TLS.Client.OperatorSecretRef == nil {
			// Do not report the invalid client certificate. It is left over from an earlier TLS
			// configuration, and members no longer require the operator to present one.
			return nil
		}
		o.tls.reportProblem("Secret %s, which the operator presents to members, %v", name, err)
		return nil
	}
	o.tls.operatorClientCert = existing
	return nil
}

// userProvidedOperatorCert returns the operator certificate that the user provides, or existing if that
// certificate is unusable.
func (r *Reconciler) userProvidedOperatorCert(ctx context.Context, o *observedCluster, existing pki.KeyPair) (pki.KeyPair, error) {
	const field = "spec.tls.client.operatorSecretRef"
	s, err := r.getUserProvidedSecret(ctx, o, o.cluster.Spec.TLS.Client.OperatorSecretRef, field, &o.tls.firstProblemRecorder)
	return o.validOperatorCert(s, field, existing), err
}

// certManagerOperatorCert returns the operator's client certificate as issued by cert-manager, or existing if
// that certificate is unusable.
func (r *Reconciler) certManagerOperatorCert(ctx context.Context, o *observedCluster, existing pki.KeyPair) (pki.KeyPair, error) {
	s, err := r.certManagerOperatorSecret(ctx, o, certSource(o.cluster, resources.RoleClient).CertManager)
	return o.validOperatorCert(s,
		"Certificate "+resources.CertManagerCertificateName(o.cluster.Name, operatorCertificateName), existing), err
}

// validOperatorCert returns the certificate in s if the operator can present it to members, and existing
// otherwise.
func (o *observedCluster) validOperatorCert(s *corev1.Secret, origin string, existing pki.KeyPair) pki.KeyPair {
	p := keyPairFromSecret(s)
	p.CABundle = pki.MergeBundles(o.tls.extraTrustedCAs, o.tls.mountedCertsByRole[resources.RoleClient].CABundle)
	if s == nil || len(p.CABundle) == 0 {
		// Keep the existing certificate until both the new certificate and the members' CA bundle are
		// available.
		return existing
	}
	if err := pki.ValidateKeyPair(p, nil, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, o.now); err != nil {
		o.tls.reportProblem("Secret %s of %s %v", s.Name, origin, err)
		return existing
	}
	return p
}
