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

// selfSignedMemberCert returns the certificate for a port, signed by the operator's own CA, or nil if the CA
// does not exist yet. Each port has its own CA, so that a client certificate cannot be used to act as a peer.
func (r *Reconciler) selfSigned(ctx context.Context, o *observation, e resources.CertRole) (*pki.Pair, error) {
	ca, err := r.ensureCA(ctx, o, e)
	if ca.Empty() || err != nil {
		return nil, err // the CA is stored first
	}
	existing := o.tls.certs[e]
	names := r.serverNames(o, e)
	commonName, usage := o.subjectAndUsages(e)
	if pki.SignedBy(existing.Cert, ca.Cert) && !pki.NeedsRenewal(existing.Cert, o.now, names...) && existing.KeyMatches() && pki.HasUsages(existing.Cert, usage) {
		return &pki.Pair{CA: ca.Cert, Cert: existing.Cert, Key: existing.Key}, nil
	}
	issued, err := pki.Issue(ca, pki.Request{
		CommonName: commonName, Names: names, Usages: usage,
	}, r.Certificates.Certificate, o.now)
	if err != nil {
		return nil, fmt.Errorf("issue the %s certificate: %w", e, err)
	}
	return &issued, nil
}

// ensureCA returns the operator's CA for a port, and queues a new CA if it is missing or about to expire. The
// result is empty until the CA is stored, because a CA that could still be lost must not sign anything.
func (r *Reconciler) ensureCA(ctx context.Context, o *observation, e resources.CertRole) (pki.Pair, error) {
	t := &o.tls
	if t.caSecret == nil {
		var actualName string
		var err error
		if t.caSecret, actualName, err = r.managedSecret(ctx, o, resources.CASecretName(o.cluster.Name), &t.firstProblem); actualName == "" || err != nil {
			return pki.Pair{}, err
		}
	}
	var data map[string][]byte
	if t.caSecret != nil {
		data = t.caSecret.Data
	}
	old := pki.Pair{Cert: data[e.CACertKey()], Key: data[string(e)+"-ca.key"]}
	if !old.Empty() && !pki.NeedsRenewal(old.Cert, o.now) && old.KeyMatches() {
		return old, nil
	}
	generated, err := pki.NewCA(fmt.Sprintf("%s %s authority", o.cluster.Name, e), r.Certificates.CA, o.now)
	if err != nil {
		return pki.Pair{}, fmt.Errorf("generate the %s CA: %w", e, err)
	}
	next := maps.Clone(data)
	if next == nil {
		next = map[string][]byte{}
	}
	next[e.CACertKey()], next[string(e)+"-ca.key"] = generated.Cert, generated.Key
	o.queueSecret(r.builder(o).Secret(resources.CASecretName(o.cluster.Name), corev1.SecretTypeOpaque, next, secretVersion(t.caSecret)))
	return pki.Pair{}, nil
}

// updateCASecretOwners makes the cluster and each of its PVCs owners of the CA Secret. The garbage collector
// deletes an object only after all its owners, so the CAs live as long as the data: a cluster that is
// recreated on retained PVCs is still trusted by its clients.
//
// This is not a planner step, because an operator with an older RBAC role may be forbidden to change the
// owners of a Secret, and that must not block anything.
func (r *Reconciler) retainCA(ctx context.Context, o *observation) {
	s := o.tls.caSecret
	if s == nil || o.state.Deleting || o.state.Leftover != "" {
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
	// The patch replaces the whole list, so it must fail if the object has changed since it was read.
	err := kube.PatchObserved(ctx, r.Client, s, map[string]any{"metadata": map[string]any{"ownerReferences": owners, "resourceVersion": s.ResourceVersion}})
	if err != nil && !kube.IsStale(err) {
		r.Events.Eventf(o.cluster, nil, corev1.EventTypeWarning, "CANotRetained", "RetainCA",
			"Secret %s may be deleted before the PVCs, because its owners cannot be set: %v", s.Name, err)
	}
}

// selfSignedClientCert returns the client certificate, signed by the operator's own CA, together with the CA
// bundle that verifies the members. existing is the previous certificate. It is reissued only after the
// members' certificates, when all members trust the new CA.
func (r *Reconciler) selfSignedClientPair(o *observation, existing pki.Pair) (pki.Pair, error) {
	members := o.tls.certs[resources.RoleClient]
	if members.Empty() || o.tls.caSecret == nil {
		return existing, nil
	}
	ca := pki.Pair{Cert: o.tls.caSecret.Data[resources.RoleClient.CACertKey()], Key: o.tls.caSecret.Data["client-ca.key"]}
	next := existing
	next.CA = members.CA
	stale := !pki.SignedBy(existing.Cert, ca.Cert) || pki.NeedsRenewal(existing.Cert, o.now) || !existing.KeyMatches()
	if !stale || !pki.SignedBy(members.Cert, ca.Cert) {
		return next, nil
	}
	issued, err := pki.Issue(ca, pki.Request{
		CommonName: resources.ClientCommonName(o.cluster.Name), Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, r.Certificates.Certificate, o.now)
	if err != nil {
		return existing, fmt.Errorf("issue the client certificate: %w", err)
	}
	next.Cert, next.Key = issued.Cert, issued.Key
	return next, nil
}
