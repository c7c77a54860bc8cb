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

// selfSigned returns the certificate for a port, signed by the operator's own CA, or nil if the CA does not
// exist yet. Each port has its own CA, so that a client certificate cannot be used to act as a peer.
func (r *Reconciler) selfSigned(ctx context.Context, o *observation, e resources.End) (*pki.Pair, error) {
	authority, err := r.ownAuthority(ctx, o, e)
	if authority.Empty() || err != nil {
		return nil, err // the CA is stored first
	}
	now := o.tls.ends[e]
	names := r.serverNames(o, e)
	commonName, usage := o.issuedFor(e)
	if pki.SignedBy(now.Cert, authority.Cert) && !pki.Due(now.Cert, o.now, names...) && now.Matches() && pki.GoodFor(now.Cert, usage) {
		return &pki.Pair{CA: authority.Cert, Cert: now.Cert, Key: now.Key}, nil
	}
	made, err := pki.Issue(authority, pki.Request{
		CommonName: commonName, Names: names, Usages: usage,
	}, r.Certificates.Certificate, o.now)
	if err != nil {
		return nil, fmt.Errorf("issue the %s certificate: %w", e, err)
	}
	return &made, nil
}

// ensureCA returns the operator's CA for a port, and queues a new CA if it is missing or about to expire. The
// result is empty until the CA is stored, because a CA that could still be lost must not sign anything.
func (r *Reconciler) ownAuthority(ctx context.Context, o *observation, e resources.End) (pki.Pair, error) {
	t := &o.tls
	if t.authority == nil {
		var used string
		var err error
		if t.authority, used, err = r.ownSecret(ctx, o, resources.AuthorityName(o.cluster.Name), &t.complaints); used == "" || err != nil {
			return pki.Pair{}, err
		}
	}
	var data map[string][]byte
	if t.authority != nil {
		data = t.authority.Data
	}
	old := pki.Pair{Cert: data[e.AuthorityKey()], Key: data[string(e)+"-ca.key"]}
	if !old.Empty() && !pki.Due(old.Cert, o.now) && old.Matches() {
		return old, nil
	}
	made, err := pki.NewAuthority(fmt.Sprintf("%s %s authority", o.cluster.Name, e), r.Certificates.Authority, o.now)
	if err != nil {
		return pki.Pair{}, fmt.Errorf("generate the %s CA: %w", e, err)
	}
	next := maps.Clone(data)
	if next == nil {
		next = map[string][]byte{}
	}
	next[e.AuthorityKey()], next[string(e)+"-ca.key"] = made.Cert, made.Key
	o.wantSecret(r.builder(o).Secret(resources.AuthorityName(o.cluster.Name), corev1.SecretTypeOpaque, next, versionOf(t.authority)))
	return pki.Pair{}, nil
}

// retainCA makes the cluster and each of its PVCs owners of the CA Secret. The garbage collector deletes an
// object only after all its owners, so the CAs live as long as the data: a cluster that is recreated on
// retained PVCs is still trusted by its clients.
//
// This is not a planner step, because an operator with an older RBAC role may be forbidden to change the
// owners of a Secret, and that must not block anything.
func (r *Reconciler) retainAuthority(ctx context.Context, o *observation) {
	s := o.tls.authority
	if s == nil || o.world.Deleting || o.world.Leftover != "" {
		return
	}
	owners := slices.Clone(s.OwnerReferences)
	add := func(ref metav1.OwnerReference) {
		if !slices.ContainsFunc(owners, func(r metav1.OwnerReference) bool { return r.UID == ref.UID }) {
			owners = append(owners, ref)
		}
	}
	add(*metav1.NewControllerRef(o.cluster, v1alpha1.GroupVersion.WithKind(v1alpha1.KindMetaStoreCluster)))
	for _, claim := range o.sortedClaims() {
		if claim.DeletionTimestamp == nil {
			add(metav1.OwnerReference{APIVersion: "v1", Kind: "PersistentVolumeClaim", Name: claim.Name, UID: claim.UID})
		}
	}
	if len(owners) == len(s.OwnerReferences) {
		return
	}
	// The patch replaces the whole list, so it must fail if the object has changed since it was read.
	err := kube.PatchObserved(ctx, r.Client, s, map[string]any{"metadata": map[string]any{"ownerReferences": owners, "resourceVersion": s.ResourceVersion}})
	if err != nil && !kube.IsOutdated(err) {
		r.Events.Eventf(o.cluster, nil, corev1.EventTypeWarning, "CANotRetained", "RetainCA",
			"Secret %s may be deleted before the PVCs, because its owners cannot be set: %v", s.Name, err)
	}
}

// selfSignedClientPair returns the client certificate, signed by the operator's own CA, together with the CA
// bundle that verifies the members. existing is the previous certificate. It is reissued only after the
// members' certificates, when all members trust the new CA.
func (r *Reconciler) clientPair(o *observation, have pki.Pair) (pki.Pair, error) {
	members := o.tls.ends[resources.EndClient]
	if members.Empty() || o.tls.authority == nil {
		return have, nil
	}
	authority := pki.Pair{Cert: o.tls.authority.Data[resources.EndClient.AuthorityKey()], Key: o.tls.authority.Data["client-ca.key"]}
	next := have
	next.CA = members.CA
	stale := !pki.SignedBy(have.Cert, authority.Cert) || pki.Due(have.Cert, o.now) || !have.Matches()
	if !stale || !pki.SignedBy(members.Cert, authority.Cert) {
		return next, nil
	}
	made, err := pki.Issue(authority, pki.Request{
		CommonName: resources.ClientCommonName(o.cluster.Name), Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, r.Certificates.Certificate, o.now)
	if err != nil {
		return have, fmt.Errorf("issue the client certificate: %w", err)
	}
	next.Cert, next.Key = made.Cert, made.Key
	return next, nil
}
