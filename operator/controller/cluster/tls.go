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

// annotationChanged is the prefix of an annotation on the Secret that members mount, followed by the name of
// a port. Its value is when that port's certificates were last written.
const annotationChanged = "metastore.io/changed-"

// tlsState is the observed state of TLS and its Secrets.
//
// Members always mount a single Secret that the operator writes, regardless of the certificate source. This
// lets the operator validate user-provided certificates first, and rotate CAs in stages (see pki.Publish).
type tlsFacts struct {
	// published is the Secret that members mount, or nil if it does not exist. mountedName is its name, and
	// clientSecretName is the name of the Secret for clients. Each name is empty if it is unknown.
	published      *corev1.Secret
	mounted, shown string
	// caSecret is the Secret with the operator's own CAs, or nil if it does not exist.
	authority *corev1.Secret
	// certs holds the certificates that are published to the members, by port.
	ends map[resources.End]pki.Published
	// extraCAs holds the CAs that the operator trusts in addition to those in certs.
	trusted []byte
	// operator is the client certificate that the operator presents to members. It is empty if there is none.
	operator pki.Pair
	// certMessages holds the status messages of the cert-manager Certificates, by name.
	said map[string]string
	// issuingUntil is passed to the planner as plan.TLS.IssuingUntil.
	issuingUntil time.Time
	// needsUpdate is true if the mounted Secret must be rewritten.
	differ bool
	complaints
}

// needsTLS reports whether the cluster uses TLS or the spec requests it. Otherwise no Secrets need to be
// read.
func (o *observation) wantsTLS() bool {
	if o.cluster.Spec.TLS != nil || o.cluster.Status.TLS != nil {
		return true
	}
	return o.set != nil && resources.Modes(o.set.Spec.Template.Annotations) != resources.Modes(nil)
}

// desiredModes returns the TLS modes from the spec. A mode that the spec does not set is empty.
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

// certSource returns the certificate source for a port, or nil if TLS is disabled on it. After TLS is
// disabled, the certificates stay published until no member needs them.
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
	// mountedCertKinds lists the certificates in the Secret that members mount.
	mountedEnds = []resources.End{resources.EndClient, resources.EndPeer, resources.EndAdmin}
)

// observeTLS reads the TLS Secrets and queues those that must be written.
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
		if !p.Empty() && p.Changed.IsZero() { // someone modified the annotation; assuming the current time is safe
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
				// No pod needs the certificate, and nothing renews it.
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

// usesTLS reports whether a port has TLS in the spec, in the pod template, or in any pod.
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

// observeSource gets the certificate for a port from its source. It returns nil if the source has no usable
// certificate yet.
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

// usablePair returns the certificate in a Secret. If members cannot use it on the given port, it reports a
// problem and returns nil.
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

// subjectAndUsages returns the common name and key usages with which the operator requests the members'
// certificate for a port. If client certificates are required, `metastore ctl` in a member's container
// presents the member's certificate. That certificate then has the clients' common name, so that ctl
// authenticates as the same user as they do.
func (o *observation) issuedFor(e resources.End) (commonName string, usage []x509.ExtKeyUsage) {
	if e == resources.EndAdmin {
		return resources.ClientCommonName(o.cluster.Name), []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	if t := o.cluster.Spec.TLS; e == resources.EndClient && t.Client.ClientCertificates == v1alpha1.ClientCertificatesRequired {
		return resources.ClientCommonName(o.cluster.Name), append(usages(e), x509.ExtKeyUsageClientAuth)
	}
	return resources.MemberCommonName(o.cluster.Name, e), usages(e)
}

// requiredUsages returns the key usages that the members' certificate for a port must have.
func usages(e resources.End) []x509.ExtKeyUsage {
	if e == resources.EndPeer {
		return []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	return []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
}

// pairFromSecret returns the certificate in a Secret of type kubernetes.io/tls.
func pairOf(s *corev1.Secret) pki.Pair {
	if s == nil {
		return pki.Pair{}
	}
	return pki.Pair{CA: s.Data["ca.crt"], Cert: s.Data[corev1.TLSCertKey], Key: s.Data[corev1.TLSPrivateKeyKey]}
}

// secretData is the inverse of pairFromSecret.
func secretData(p pki.Pair) map[string][]byte {
	return map[string][]byte{"ca.crt": p.CA, corev1.TLSCertKey: p.Cert, corev1.TLSPrivateKeyKey: p.Key}
}

// clientConfig returns the TLS configuration for connecting to members, or nil without TLS.
func (t *tlsFacts) clientConfig(now time.Time) (*tls.Config, error) {
	bundle := pki.Bundle(t.trusted, t.ends[resources.EndClient].CA)
	if len(bundle) == 0 {
		return nil, nil
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
	if !c.RootCAs.AppendCertsFromPEM(bundle) {
		return nil, errors.New("the members' CA bundle contains no valid certificate")
	}
	// Members advertise the CAs that they accept, and are sent the first matching certificate. Members that
	// do not trust the admin CA yet therefore get the second one.
	for _, shown := range []pki.Pair{t.ends[resources.EndAdmin].Pair, t.operator} {
		if pki.Judge(shown, nil, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, now) != nil {
			continue // missing, or about to be replaced
		}
		pair, err := tls.X509KeyPair(shown.Cert, shown.Key)
		if err != nil {
			return nil, fmt.Errorf("load the operator's client certificate: %w", err)
		}
		c.Certificates = append(c.Certificates, pair)
	}
	return c, nil
}

// planTLS converts the observed TLS state to the planner's input.
func (o *observation) planTLS() plan.TLS {
	return plan.TLS{
		Wanted: wantedModes(o.cluster), Trouble: o.tls.trouble, IssuingUntil: o.tls.issuingUntil,
		Client: !o.tls.ends[resources.EndClient].Empty() && (!o.hasAdministrators() || o.administratorsMounted()),
		Peer:   !o.tls.ends[resources.EndPeer].Empty(),
	}
}

// podTLSModes returns the TLS modes of the pod at ordinal, or of the pod template if the pod does not exist.
func (o *observation) modesOf(ordinal int) v1alpha1.TLSModes {
	switch p, ok := o.pods[ordinal]; {
	case ok:
		return resources.Modes(p.Annotations)
	case o.set != nil:
		return resources.Modes(o.set.Spec.Template.Annotations)
	}
	return resources.Modes(nil)
}

// clientURL returns the URL at which the operator reaches a member, preferring TLS. A client connects to
// several members, and uses TLS for either all or none of them. So if any member has TLS disabled, Permissive
// members are also reached without TLS.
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
