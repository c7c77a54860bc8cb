package cluster

import (
	"context"
	"crypto/x509"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/operator/pki"
	"metastore.io/metastore/operator/resources"
)

// observeOperatorCert determines the client certificate that the operator presents to members. The
// certificate is copied to a Secret that the operator owns, even if the user provides it: members require it
// until the last one runs without TLS, and by then the spec may no longer reference it.
func (r *Reconciler) observeOperatorCert(ctx context.Context, o *observation) error {
	if !o.usesTLS(resources.RoleClient) {
		return nil
	}
	s, name, err := r.managedSecret(ctx, o, resources.ClientSecretName(o.cluster.Name), &o.tls.firstProblem)
	if o.tls.clientSecretName = name; name == "" || err != nil {
		return err
	}
	existing := pairFromSecret(s)
	next := existing
	switch source := certSource(o.cluster, resources.RoleClient); {
	case source == nil:
	case source.SelfSigned != nil:
		next, err = r.selfSignedClientPair(o, existing)
	case source.CertManager != nil:
		next, err = r.certManagerOperatorCert(ctx, o, existing)
	case o.cluster.Spec.TLS.Client.OperatorSecretRef != nil:
		next, err = r.userProvidedOperatorCert(ctx, o, existing)
	}
	if err != nil {
		return err
	}
	if !next.Empty() && !next.Equal(existing) {
		o.queueSecret(r.builder(o).Secret(name, corev1.SecretTypeTLS, secretData(next), secretVersion(s)))
	}
	if existing.Empty() {
		existing = next
	}
	existing.CA = pki.Bundle(o.tls.extraCAs, o.tls.certs[resources.RoleClient].CA)
	if existing.Empty() || len(existing.CA) == 0 {
		return nil
	}
	if err := pki.Validate(existing, nil, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, o.now); err != nil {
		source := certSource(o.cluster, resources.RoleClient)
		if source != nil && source.SecretRef != nil && o.cluster.Spec.TLS.Client.OperatorSecretRef == nil {
			return nil // left over from another source, and members do not require a client certificate
		}
		o.tls.reportProblem("Secret %s, which the operator presents to members, %v", name, err)
		return nil
	}
	o.tls.operator = existing
	return nil
}

// userProvidedOperatorCert returns the operator certificate that the user provides, or existing if that
// certificate is unusable.
func (r *Reconciler) userProvidedOperatorCert(ctx context.Context, o *observation, existing pki.Pair) (pki.Pair, error) {
	const field = "spec.tls.client.operatorSecretRef"
	s, err := r.userSecret(ctx, o, o.cluster.Spec.TLS.Client.OperatorSecretRef, field, &o.tls.firstProblem)
	return o.validOperatorCert(s, field, existing), err
}

// certManagerOperatorCert is like userProvidedOperatorCert, for a certificate issued by cert-manager.
func (r *Reconciler) certManagerOperatorCert(ctx context.Context, o *observation, existing pki.Pair) (pki.Pair, error) {
	s, err := r.operatorFromCertManager(ctx, o, certSource(o.cluster, resources.RoleClient).CertManager)
	return o.validOperatorCert(s, "Certificate "+resources.CertificateName(o.cluster.Name, operatorCertificate), existing), err
}

// validOperatorCert returns the certificate in s if the operator can present it to members, and existing
// otherwise.
func (o *observation) validOperatorCert(s *corev1.Secret, origin string, existing pki.Pair) pki.Pair {
	p := pairFromSecret(s)
	p.CA = pki.Bundle(o.tls.extraCAs, o.tls.certs[resources.RoleClient].CA)
	if s == nil || len(p.CA) == 0 {
		return existing // the members' certificates must exist first
	}
	if err := pki.Validate(p, nil, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, o.now); err != nil {
		o.tls.reportProblem("Secret %s of %s %v", s.Name, origin, err)
		return existing
	}
	return p
}
