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
func (r *Reconciler) observeOperatorPair(ctx context.Context, o *observation) error {
	if !o.uses(resources.EndClient) {
		return nil
	}
	s, name, err := r.ownSecret(ctx, o, resources.ClientSecretName(o.cluster.Name), &o.tls.complaints)
	if o.tls.shown = name; name == "" || err != nil {
		return err
	}
	have := pairOf(s)
	next := have
	switch source := sourceOf(o.cluster, resources.EndClient); {
	case source == nil:
	case source.SelfSigned != nil:
		next, err = r.clientPair(o, have)
	case source.CertManager != nil:
		next, err = r.issuedToOperator(ctx, o, have)
	case o.cluster.Spec.TLS.Client.OperatorSecretRef != nil:
		next, err = r.givenToOperator(ctx, o, have)
	}
	if err != nil {
		return err
	}
	if !next.Empty() && !next.Equal(have) {
		o.wantSecret(r.builder(o).Secret(name, corev1.SecretTypeTLS, secretData(next), versionOf(s)))
	}
	if have.Empty() {
		have = next
	}
	have.CA = pki.Bundle(o.tls.trusted, o.tls.ends[resources.EndClient].CA)
	if have.Empty() || len(have.CA) == 0 {
		return nil
	}
	if err := pki.Judge(have, nil, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, o.now); err != nil {
		source := sourceOf(o.cluster, resources.EndClient)
		if source != nil && source.SecretRef != nil && o.cluster.Spec.TLS.Client.OperatorSecretRef == nil {
			return nil // left over from another source, and members do not require a client certificate
		}
		o.tls.complain("Secret %s, which the operator presents to members, %v", name, err)
		return nil
	}
	o.tls.operator = have
	return nil
}

// userProvidedOperatorCert returns the operator certificate that the user provides, or existing if that
// certificate is unusable.
func (r *Reconciler) givenToOperator(ctx context.Context, o *observation, have pki.Pair) (pki.Pair, error) {
	const field = "spec.tls.client.operatorSecretRef"
	s, err := r.userSecret(ctx, o, o.cluster.Spec.TLS.Client.OperatorSecretRef, field, &o.tls.complaints)
	return o.forOperator(s, field, have), err
}

// certManagerOperatorCert is like userProvidedOperatorCert, for a certificate issued by cert-manager.
func (r *Reconciler) issuedToOperator(ctx context.Context, o *observation, have pki.Pair) (pki.Pair, error) {
	s, err := r.operatorFromCertManager(ctx, o, sourceOf(o.cluster, resources.EndClient).CertManager)
	return o.forOperator(s, "Certificate "+resources.CertificateName(o.cluster.Name, operatorCertificate), have), err
}

// validOperatorCert returns the certificate in s if the operator can present it to members, and existing
// otherwise.
func (o *observation) forOperator(s *corev1.Secret, of string, have pki.Pair) pki.Pair {
	p := pairOf(s)
	p.CA = pki.Bundle(o.tls.trusted, o.tls.ends[resources.EndClient].CA)
	if s == nil || len(p.CA) == 0 {
		return have // the members' certificates must exist first
	}
	if err := pki.Judge(p, nil, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, o.now); err != nil {
		o.tls.complain("Secret %s of %s %v", s.Name, of, err)
		return have
	}
	return p
}
