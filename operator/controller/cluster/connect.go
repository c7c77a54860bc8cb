package cluster

import (
	"context"
	"slices"

	appsv1 "k8s.io/api/apps/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/pki"
	"metastore.io/metastore/operator/resources"
)

// MemberConnection tells other controllers how to connect to the members of a cluster.
type Connection struct {
	// Endpoints holds the client URLs of the voters that were ready at the last reconcile, or of all voters
	// if none was. Learners are excluded, because they reject most RPCs.
	Endpoints   []string
	Credentials member.Credentials
	// ClientTLSMode is the weakest client TLS mode among the members: Disabled if any member has no TLS, and
	// Required only if every member requires it.
	ClientTLS v1alpha1.TLSMode
	// CABundle holds the PEM-encoded CAs that verify the members' server certificates. It is empty without
	// TLS.
	CABundle []byte
}

// ResolveMemberConnection returns the information needed to connect to the members of a cluster. It contacts
// no member and changes nothing.
func (r *Reconciler) Connect(ctx context.Context, c *v1alpha1.MetaStoreCluster) (*Connection, error) {
	o := r.newObservation(r.Client, c)
	o.expanded = c
	var err error
	if o.statefulSet, err = fetchManaged(ctx, r, o, "StatefulSet", resources.StatefulSetName(c.Name), &appsv1.StatefulSet{}); err != nil {
		return nil, err
	}
	for _, observeFn := range []func(context.Context, *observation) error{r.observePods, r.observeTLS, r.observeAuth} {
		if err := observeFn(ctx, o); err != nil {
			return nil, err
		}
	}
	out := &Connection{Endpoints: o.lastKnownVoterURLs(), ClientTLS: o.commonClientTLS()}
	if out.Credentials, err = o.credentials(); err != nil {
		return nil, err
	}
	if out.ClientTLS != v1alpha1.TLSDisabled {
		out.CABundle = pki.Bundle(o.tls.extraCAs, o.tls.certs[resources.RoleClient].CA)
	}
	return out, nil
}

// lastKnownVoterURLs returns the client URLs of the voters that were ready when the status was written, or of
// all voters if none was. Ready voters are preferred because an isolated member still responds but cannot
// serve requests.
func (o *observation) lastKnownVoterURLs() []string {
	var ready, all []string
	for _, m := range o.cluster.Status.Members {
		ordinal, ok := resources.Ordinal(o.cluster.Name, m.Name)
		if ok && o.pods[ordinal] != nil && (m.Role == v1alpha1.RoleLeader || m.Role == v1alpha1.RoleFollower) {
			url := o.clientURL(ordinal)
			if all = append(all, url); m.Ready {
				ready = append(ready, url)
			}
		}
	}
	if len(ready) > 0 {
		return ready
	}
	return all
}

// weakestClientTLSMode returns the weakest client TLS mode among the members.
func (o *observation) commonClientTLS() v1alpha1.TLSMode {
	modes := o.modesInUse()
	has := func(mode v1alpha1.TLSMode) bool {
		return slices.ContainsFunc(modes, func(m v1alpha1.TLSModes) bool { return m.Client == mode })
	}
	switch {
	case len(modes) == 0 || has(v1alpha1.TLSDisabled):
		return v1alpha1.TLSDisabled
	case has(v1alpha1.TLSPermissive):
		return v1alpha1.TLSPermissive
	}
	return v1alpha1.TLSRequired
}
