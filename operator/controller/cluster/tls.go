package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/pki"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// annotationChanged, followed by the name of an end, is an annotation of the Secret that
// members mount. Its value is the time at which the certificates of this end were last
// written.
const annotationChanged = "metastore.io/changed-"

// tlsFacts holds the observed facts about TLS, and the resulting Secrets.
//
// Members always mount a single Secret that the operator writes, whatever the source of the
// certificates. So the operator can check certificates from users first, and change authorities
// step by step (pki.Publish).
type tlsFacts struct {
	// published is the Secret that members mount; nil while there is none. mounted is its name, and
	// shown the name of the Secret for clients; empty where they are not known.
	published      *corev1.Secret
	mounted, shown string
	// authority is the Secret with the operator's own authorities; nil while there is none.
	authority *corev1.Secret
	// ends are the certificates that members have for each end.
	ends map[resources.End]pki.Published
	// trusted are authorities that the operator trusts besides those in ends.
	trusted []byte
	// operator is the certificate that the operator shows to members; empty when it has none.
	operator pki.Pair
	// said is what cert-manager's Certificates say about themselves, by name.
	said map[string]string
	// issuingUntil is plan.TLS.IssuingUntil.
	issuingUntil time.Time
	// differ says that the mounted Secret has to be written.
	differ bool
	complaints
}

// wantsTLS says that the cluster has TLS, or is to have it. For other clusters, no call is
// needed.
func (o *observation) wantsTLS() bool {
	if o.cluster.Spec.TLS != nil || o.cluster.Status.TLS != nil {
		return true
	}
	return o.set != nil && resources.Modes(o.set.Spec.Template.Annotations) != resources.Modes(nil)
}

// wantedModes are the TLS modes of the spec; empty where it sets none.
func wantedModes(c *v1alpha1.MetaStoreCluster) v1alpha1.TLSModes {
	var m v1alpha1.TLSModes
	if t := c.Spec.TLS; t != nil && t.Client != nil {
		m.Client = t.Client.Mode
	}
	if t := c.Spec.TLS; t != nil && t.Peer != nil {
		m.Peer = t.Peer.Mode
	}
	return m
}

// sourceOf returns the source of the certificates of an end; nil while its TLS is off. After
// TLS is turned off, members keep their certificates until none of them needs them any more.
func sourceOf(c *v1alpha1.MetaStoreCluster, e resources.End) *v1alpha1.TLSSource {
	t := c.Spec.TLS
	switch {
	case t == nil:
		return nil
	case e == resources.EndClient && t.Client != nil && t.Client.Mode != v1alpha1.TLSDisabled:
		return t.Client.Source
	case e == resources.EndPeer && t.Peer != nil && t.Peer.Mode != v1alpha1.TLSDisabled:
		return t.Peer.Source
	}
	return nil
}

var (
	bothEnds = []resources.End{resources.EndClient, resources.EndPeer}
	// mountedEnds are those with certificates in the Secret that members mount.
	mountedEnds = []resources.End{resources.EndClient, resources.EndPeer, resources.EndAdmin}
)

// observeTLS reads the Secrets and notes those that have to be written.
func (r *Reconciler) observeTLS(ctx context.Context, o *observation) error {
	o.tls.ends, o.tls.said = map[resources.End]pki.Published{}, map[string]string{}
	if !o.wantsTLS() {
		return nil
	}
	t := &o.tls
	var err error
	if t.published, t.mounted, err = r.ownSecret(ctx, o, resources.CertificatesName(o.cluster.Name), &t.complaints); t.mounted == "" || err != nil {
		return err
	}
	for _, e := range mountedEnds {
		p := publishedOf(t.published, e)
		if !p.Empty() && p.Changed.IsZero() { // somebody has changed the annotation; the present time is safe
			p.Changed, t.differ = o.now, true
		}
		t.ends[e] = p
	}
	next := maps.Clone(t.ends)
	for _, e := range mountedEnds {
		source, err := r.observeSource(ctx, o, e)
		if err != nil {
			return err
		}
		if source == nil {
			if !o.uses(e) && !t.ends[e].Empty() {
				// No pod needs it, and nobody renews it.
				t.ends[e], next[e], t.differ = pki.Published{}, pki.Published{}, true
			}
			continue
		}
		if p, changed := pki.Publish(t.ends[e], *source, r.Certificates, o.now); changed {
			next[e] = p
			t.differ = true
		}
		if e == resources.EndClient {
			t.trusted = source.CA
		}
	}
	if err := r.observeOperatorPair(ctx, o); err != nil {
		return err
	}
	if t.differ {
		o.wantSecret(r.publishedSecret(o, next))
	}
	return nil
}

func publishedOf(s *corev1.Secret, e resources.End) pki.Published {
	if s == nil {
		return pki.Published{}
	}
	p := pki.Published{Pair: pki.Pair{CA: s.Data[e.AuthorityKey()], Cert: s.Data[e.CertificateKey()], Key: s.Data[e.PrivateKey()]}}
	if at, err := time.Parse(time.RFC3339, s.Annotations[annotationChanged+string(e)]); err == nil {
		p.Changed = at
	}
	return p
}

func (r *Reconciler) publishedSecret(o *observation, ends map[resources.End]pki.Published) *corev1.Secret {
	data, annotations := map[string][]byte{}, map[string]string{}
	for e, p := range ends {
		if p.Empty() {
			continue
		}
		data[e.AuthorityKey()], data[e.CertificateKey()], data[e.PrivateKey()] = p.CA, p.Cert, p.Key
		annotations[annotationChanged+string(e)] = p.Changed.UTC().Format(time.RFC3339)
	}
	s := r.builder(o).Secret(o.tls.mounted, corev1.SecretTypeOpaque, data, versionOf(o.tls.published))
	s.Annotations = annotations
	return s
}

// uses says that an end has TLS in the spec, in the pod template, or in a pod.
func (o *observation) uses(e resources.End) bool {
	of := func(m v1alpha1.TLSModes) bool {
		mode := m.Client
		if e == resources.EndPeer {
			mode = m.Peer
		}
		return mode != "" && mode != v1alpha1.TLSDisabled
	}
	return of(wantedModes(o.cluster)) || slices.ContainsFunc(o.modesInUse(), of)
}

// observeSource gets the certificate for an end from its source; nil while the source has
// none that members can use.
func (r *Reconciler) observeSource(ctx context.Context, o *observation, e resources.End) (*pki.Pair, error) {
	source := sourceOf(o.cluster, e)
	switch {
	case e == resources.EndAdmin && o.hasAdministrators():
		return r.selfSigned(ctx, o, e)
	case source == nil:
		return nil, nil
	case source.SelfSigned != nil:
		return r.selfSigned(ctx, o, e)
	case source.CertManager != nil:
		written, err := r.fromCertManager(ctx, o, e, source.CertManager)
		if written == nil || err != nil {
			return nil, err
		}
		return o.usablePair(written, e, fmt.Sprintf("Certificate %s", written.Name)), nil
	case source.SecretRef != nil:
		field := fmt.Sprintf("spec.tls.%s.source.secretRef", e)
		given, err := r.userSecret(ctx, o, source.SecretRef, field, &o.tls.complaints)
		if given == nil || err != nil {
			return nil, err
		}
		return o.usablePair(given, e, field), nil
	}
	return nil, nil
}

// usablePair is the certificate in a Secret; nil, with a complaint, when the members cannot
// use it at an end.
func (o *observation) usablePair(s *corev1.Secret, e resources.End, field string) *pki.Pair {
	p := pairOf(s)
	var hosts []string
	for ordinal := range int(o.cluster.Spec.Replicas) {
		hosts = append(hosts, resources.MemberHost(o.cluster, ordinal))
	}
	if e == resources.EndClient {
		hosts = append(hosts, resources.ClientHost(o.cluster))
	}
	if err := pki.Judge(p, hosts, usages(e), o.now); err != nil {
		o.tls.complain("Secret %s of %s %v", s.Name, field, err)
		return nil
	}
	return &p
}

// issuedFor returns the common name and the usages for the members' certificate of an end, if
// the operator requests this certificate. If clients need a certificate, `metastore ctl` in a
// member's container uses the certificate of the member. It then has the common name of clients,
// so that ctl acts as the same user as they do.
func (o *observation) issuedFor(e resources.End) (commonName string, usage []x509.ExtKeyUsage) {
	if e == resources.EndAdmin {
		return resources.ClientCommonName(o.cluster.Name), []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	if t := o.cluster.Spec.TLS; e == resources.EndClient && t.Client.ClientCertificates == v1alpha1.ClientCertificatesRequired {
		return resources.ClientCommonName(o.cluster.Name), append(usages(e), x509.ExtKeyUsageClientAuth)
	}
	return resources.MemberCommonName(o.cluster.Name, e), usages(e)
}

// usages returns the required usages for the members' certificate of an end.
func usages(e resources.End) []x509.ExtKeyUsage {
	if e == resources.EndPeer {
		return []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	return []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
}

// pairOf is the certificate in a Secret of the type kubernetes.io/tls.
func pairOf(s *corev1.Secret) pki.Pair {
	if s == nil {
		return pki.Pair{}
	}
	return pki.Pair{CA: s.Data["ca.crt"], Cert: s.Data[corev1.TLSCertKey], Key: s.Data[corev1.TLSPrivateKeyKey]}
}

// secretData is the inverse of pairOf.
func secretData(p pki.Pair) map[string][]byte {
	return map[string][]byte{"ca.crt": p.CA, corev1.TLSCertKey: p.Cert, corev1.TLSPrivateKeyKey: p.Key}
}

// clientConfig is the TLS configuration with which the operator calls members; nil without
// TLS.
func (t *tlsFacts) clientConfig(now time.Time) (*tls.Config, error) {
	bundle := pki.Bundle(t.trusted, t.ends[resources.EndClient].CA)
	if len(bundle) == 0 {
		return nil, nil
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
	if !c.RootCAs.AppendCertsFromPEM(bundle) {
		return nil, errors.New("the members' certificates come without an authority")
	}
	// Members say which authorities they accept, and get the first certificate that fits. So members that do
	// not know administrators yet get the second one.
	for _, shown := range []pki.Pair{t.ends[resources.EndAdmin].Pair, t.operator} {
		if pki.Judge(shown, nil, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, now) != nil {
			continue // there is none, or it is about to be replaced
		}
		pair, err := tls.X509KeyPair(shown.Cert, shown.Key)
		if err != nil {
			return nil, fmt.Errorf("read the certificate that the operator shows to members: %w", err)
		}
		c.Certificates = append(c.Certificates, pair)
	}
	return c, nil
}

// planTLS reduces all this to what the planner judges by.
func (o *observation) planTLS() plan.TLS {
	return plan.TLS{
		Wanted: wantedModes(o.cluster), Trouble: o.tls.trouble, IssuingUntil: o.tls.issuingUntil,
		Client: !o.tls.ends[resources.EndClient].Empty() && (!o.hasAdministrators() || o.administratorsMounted()),
		Peer:   !o.tls.ends[resources.EndPeer].Empty(),
	}
}

// modesOf returns the TLS modes of the pod at an ordinal, or of the next pod if there is none.
func (o *observation) modesOf(ordinal int) v1alpha1.TLSModes {
	switch p, ok := o.pods[ordinal]; {
	case ok:
		return resources.Modes(p.Annotations)
	case o.set != nil:
		return resources.Modes(o.set.Spec.Template.Annotations)
	}
	return resources.Modes(nil)
}

// clientURL returns the URL at which the operator reaches a member, with TLS if possible. A
// client calls several members, and uses TLS for all of them or for none. So if a member does
// not have TLS, members that accept both are called without it, too.
func (o *observation) clientURL(ordinal int) string {
	mode := o.modesOf(ordinal).Client
	secure := mode == v1alpha1.TLSRequired
	if mode == v1alpha1.TLSPermissive {
		secure = true
		for other := range o.pods {
			secure = secure && o.modesOf(other).Client != v1alpha1.TLSDisabled
		}
	}
	return resources.ClientURL(o.cluster, ordinal, secure)
}
