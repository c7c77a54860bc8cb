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

// ResolveMemberConnection returns the information needed to connect to the members of a cluster. It contacts
// no member and changes nothing.
func (r *Reconciler) ResolveMemberConnection(ctx context.Context, c *v1alpha1.MetaStoreCluster) (*member.ClusterConnection, error) {
	o := r.newObservedCluster(r.Client, c)
	o.clusterWithExpandedStorage = c
	var err error
	if o.statefulSet, err = fetchManagedObject(ctx, r, o, "StatefulSet", resources.StatefulSetName(c.Name),
		&appsv1.StatefulSet{}); err != nil {
		return nil, err
	}
	for _, observeFn := range []func(context.Context, *observedCluster) error{r.observePods, r.observeTLS, r.observeAuth} {
		if err := observeFn(ctx, o); err != nil {
			return nil, err
		}
	}
	out := &member.ClusterConnection{Endpoints: o.lastKnownVoterURLs(), ClientTLSMode: o.weakestClientTLSMode()}
	if out.Credentials, err = o.memberCredentials(); err != nil {
		return nil, err
	}
	if out.ClientTLSMode != v1alpha1.TLSDisabled {
		out.CABundle = pki.MergeBundles(o.tls.extraTrustedCAs, o.tls.mountedCertsByRole[resources.RoleClient].CABundle)
	}
	return out, nil
}

// lastKnownVoterURLs returns the client URLs of the voters that were ready when the status was written, or of
// all voters if none was. Ready voters are preferred because an isolated member still responds but cannot
// serve requests.
func (o *observedCluster) lastKnownVoterURLs() []string {
	var ready, all []string
	for _, m := range o.cluster.Status.Members {
		ordinal, ok := resources.ParsePodOrdinal(o.cluster.Name, m.Name)
		isVoter := m.Role == v1alpha1.RoleLeader || m.Role == v1alpha1.RoleFollower
		if ok && o.podsByOrdinal[ordinal] != nil && isVoter {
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

// weakestClientTLSMode returns the least strict client TLS mode that any member uses. Disabled is less strict
// than Permissive, which is less strict than Required.
func (o *observedCluster) weakestClientTLSMode() v1alpha1.TLSMode {
	modes := o.tlsModesInUse()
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
