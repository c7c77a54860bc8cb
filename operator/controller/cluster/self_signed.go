package cluster

import (
	"context"
	"crypto/x509"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/pki"
	"metastore.io/metastore/operator/resources"
)

// selfSignedMemberCert returns the members' certificate for the client or peer port, signed by a CA that the
// operator generated, or nil if that CA does not exist yet. Each port has its own CA, so that a client
// certificate cannot be used to act as a peer.
func (r *Reconciler) selfSignedMemberCert(ctx context.Context, o *observedCluster, e resources.CertRole) (*pki.KeyPair, error) {
	ca, err := r.ensureCA(ctx, o, e)
	if ca.IsEmpty() || err != nil {
		return nil, err // no certificate is issued until the new CA has been stored in its Secret
	}
	existing := o.tls.mountedCertsByRole[e]
	names := r.certificateDNSNames(o, e)
	commonName, usage := o.certSubjectAndKeyUsages(e)
	if pki.IsSignedBy(existing.Cert, ca.Cert) && !pki.NeedsRenewal(existing.Cert, o.now, names...) &&
		existing.KeyMatchesCert() && pki.HasUsages(existing.Cert, usage) {
		return &pki.KeyPair{CABundle: ca.Cert, Cert: existing.Cert, Key: existing.Key}, nil
	}
	issued, err := pki.IssueCertificate(ca, pki.CertRequest{
		CommonName: commonName, SubjectAltNames: names, Usages: usage,
	}, r.CertificateLifetimes.LeafCertificate, o.now)
	if err != nil {
		return nil, fmt.Errorf("issue the %s certificate: %w", e, err)
	}
	return &issued, nil
}

// ensureCA returns the operator-generated CA for a certificate role (client, peer or admin). If the CA is
// missing or about to expire, it queues a new one to be stored and returns an empty key pair: a CA that is
// not stored yet could be lost, so it must not sign anything.
func (r *Reconciler) ensureCA(ctx context.Context, o *observedCluster, e resources.CertRole) (pki.KeyPair, error) {
	t := &o.tls
	if t.caSecret == nil {
		var actualName string
		var err error
		if t.caSecret, actualName, err = r.getManagedSecret(ctx, o, resources.CASecretName(o.cluster.Name),
			&t.firstProblemRecorder); actualName == "" || err != nil {
			return pki.KeyPair{}, err
		}
	}
	var data map[string][]byte
	if t.caSecret != nil {
		data = t.caSecret.Data
	}
	old := pki.KeyPair{Cert: data[e.CACertDataKey()], Key: data[string(e)+"-ca.key"]}
	if !old.IsEmpty() && !pki.NeedsRenewal(old.Cert, o.now) && old.KeyMatchesCert() {
		return old, nil
	}
	generated, err := pki.NewCA(fmt.Sprintf("%s %s authority", o.cluster.Name, e), r.CertificateLifetimes.CA, o.now)
	if err != nil {
		return pki.KeyPair{}, fmt.Errorf("generate the %s CA: %w", e, err)
	}
	next := maps.Clone(data)
	if next == nil {
		next = map[string][]byte{}
	}
	next[e.CACertDataKey()] = generated.Cert
	next[string(e)+"-ca.key"] = generated.Key
	o.queueSecretForApply(r.newResourceBuilder(o).
		Secret(resources.CASecretName(o.cluster.Name), corev1.SecretTypeOpaque, next, secretResourceVersion(t.caSecret)))
	return pki.KeyPair{}, nil
}

// updateCASecretOwners makes the cluster and each of its PVCs owners of the CA Secret. The garbage collector
// deletes an object only after all its owners, so the CAs live as long as the data: a cluster that is
// recreated on retained PVCs is still trusted by its clients.
//
// This runs outside the planner, so that a failure does not block other steps. An operator with an older RBAC
// role may be forbidden to change the owners of a Secret.
func (r *Reconciler) updateCASecretOwners(ctx context.Context, o *observedCluster) {
	s := o.tls.caSecret
	if s == nil || o.plannerState.Deleting || o.plannerState.PreviousClusterObjectName != "" {
		return
	}
	owners := slices.Clone(s.OwnerReferences)
	add := func(ref metav1.OwnerReference) {
		if !slices.ContainsFunc(owners, func(r metav1.OwnerReference) bool { return r.UID == ref.UID }) {
			owners = append(owners, ref)
		}
	}
	add(*metav1.NewControllerRef(o.cluster, v1alpha1.GroupVersion.WithKind(v1alpha1.KindMetaStoreCluster)))
	for _, pvc := range o.sortedPVCs() {
		if pvc.DeletionTimestamp == nil {
			add(metav1.OwnerReference{APIVersion: "v1", Kind: "PersistentVolumeClaim", Name: pvc.Name, UID: pvc.UID})
		}
	}
	if len(owners) == len(s.OwnerReferences) {
		return
	}
	// A merge patch replaces the whole list, so it must fail if the object has changed since it was read.
	// Otherwise it could undo another client's change to the list.
	err := kube.PatchIfUIDMatches(ctx, r.Client, s,
		map[string]any{"metadata": map[string]any{"ownerReferences": owners, "resourceVersion": s.ResourceVersion}})
	if err != nil && !kube.IsStaleReadError(err) {
		r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeWarning, "CANotRetained", "RetainCA",
			"Secret %s may be deleted before the PVCs, because its owners cannot be set: %v", s.Name, err)
	}
}

// selfSignedClientCert returns a client certificate signed by the operator-generated CA, with the CA bundle
// that verifies the members. existing is the current client certificate. During a CA rotation, the client
// certificate is reissued after the members' certificates, so that all members already trust the new CA.
func (r *Reconciler) selfSignedClientCert(o *observedCluster, existing pki.KeyPair) (pki.KeyPair, error) {
	members := o.tls.mountedCertsByRole[resources.RoleClient]
	if members.IsEmpty() || o.tls.caSecret == nil {
		return existing, nil
	}
	ca := pki.KeyPair{Cert: o.tls.caSecret.Data[resources.RoleClient.CACertDataKey()], Key: o.tls.caSecret.Data["client-ca.key"]}
	next := existing
	next.CABundle = members.CABundle
	stale := !pki.IsSignedBy(existing.Cert, ca.Cert) || pki.NeedsRenewal(existing.Cert, o.now) || !existing.KeyMatchesCert()
	if !stale || !pki.IsSignedBy(members.Cert, ca.Cert) {
		return next, nil
	}
	issued, err := pki.IssueCertificate(ca, pki.CertRequest{
		CommonName: resources.ClientCommonName(o.cluster.Name), Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, r.CertificateLifetimes.LeafCertificate, o.now)
	if err != nil {
		return existing, fmt.Errorf("issue the client certificate: %w", err)
	}
	next.Cert = issued.Cert
	next.Key = issued.Key
	return next, nil
}
