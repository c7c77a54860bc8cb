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

// annotationCertChangedPrefix is the prefix of an annotation on the Secret that members mount, followed by
// the name of a port. Its value is when that port's certificates were last written.
const annotationChanged = "metastore.io/changed-"

// tlsState is the observed state of TLS and its Secrets.
//
// Members always mount a single Secret that the operator writes, regardless of the certificate source. This
// lets the operator validate user-provided certificates first, and rotate CAs in stages (see pki.Publish).
type tlsState struct {
	// mountedSecret is the Secret that members mount, or nil if it does not exist. mountedSecretName is its
	// name, and clientSecretName is the name of the Secret for clients. Each name is empty if it is unknown.
	published                     *corev1.Secret
	mountedName, clientSecretName string
	// caSecret is the Secret with the operator's own CAs, or nil if it does not exist.
	caSecret *corev1.Secret
	// publishedCertsByRole holds the certificates that are published to the members, by port.
	certs map[resources.CertRole]pki.Published
	// extraTrustedCAs holds the CAs that the operator trusts in addition to those in publishedCertsByRole.
	extraCAs []byte
	// operatorClientCert is the client certificate that the operator presents to members. It is empty if
	// there is none.
	operator pki.Pair
	// statusMessageByCertName holds the status messages of the cert-manager Certificates, by name.
	certMessages map[string]string
	// certIssuanceDeadline is passed to the planner as plan.TLSState.CertIssuanceDeadline.
	issuingUntil time.Time
	// mountedSecretNeedsUpdate is true if the mounted Secret must be rewritten.
	needsUpdate bool
	firstProblem
}

// needsTLS reports whether the cluster uses TLS or the spec requests it. Otherwise no Secrets need to be
// read.
func (o *observation) needsTLS() bool {
	if o.cluster.Spec.TLS != nil || o.cluster.Status.TLS != nil {
		return true
	}
	return o.statefulSet != nil && resources.TLSModesFromAnnotations(o.statefulSet.Spec.Template.Annotations) != resources.TLSModesFromAnnotations(nil)
}

// desiredTLSModes returns the TLS modes from the spec. A mode that the spec does not set is empty.
func desiredModes(c *v1alpha1.MetaStoreCluster) v1alpha1.TLSModes {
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
func certSource(c *v1alpha1.MetaStoreCluster, e resources.CertRole) *v1alpha1.TLSSource {
	t := c.Spec.TLS
	switch {
	case t == nil:
		return nil
	case e == resources.RoleClient && t.Client != nil && t.Client.Mode != v1alpha1.TLSDisabled:
		return t.Client.Source
	case e == resources.RolePeer && t.Peer != nil && t.Peer.Mode != v1alpha1.TLSDisabled:
		return t.Peer.Source
	}
	return nil
}

var (
	clientAndPeer = []resources.CertRole{resources.RoleClient, resources.RolePeer}
	// mountedCertRoles lists the certificates in the Secret that members mount.
	mountedCertKinds = []resources.CertRole{resources.RoleClient, resources.RolePeer, resources.RoleAdmin}
)

// observeTLS reads the TLS Secrets and queues those that must be written.
func (r *Reconciler) observeTLS(ctx context.Context, o *observation) error {
	o.tls.certs, o.tls.certMessages = map[resources.CertRole]pki.Published{}, map[string]string{}
	if !o.needsTLS() {
		return nil
	}
	t := &o.tls
	var err error
	if t.published, t.mountedName, err = r.managedSecret(ctx, o, resources.CertificatesName(o.cluster.Name), &t.firstProblem); t.mountedName == "" || err != nil {
		return err
	}
	for _, e := range mountedCertKinds {
		p := publishedFromSecret(t.published, e)
		if !p.Empty() && p.ChangedAt.IsZero() { // someone modified the annotation; assuming the current time is safe
			p.ChangedAt, t.needsUpdate = o.now, true
		}
		t.certs[e] = p
	}
	next := maps.Clone(t.certs)
	for _, e := range mountedCertKinds {
		source, err := r.observeSource(ctx, o, e)
		if err != nil {
			return err
		}
		if source == nil {
			if !o.usesTLS(e) && !t.certs[e].Empty() {
				// No pod needs the certificate, and nothing renews it.
				t.certs[e], next[e], t.needsUpdate = pki.Published{}, pki.Published{}, true
			}
			continue
		}
		if p, changed := pki.Publish(t.certs[e], *source, r.Certificates, o.now); changed {
			next[e] = p
			t.needsUpdate = true
		}
		if e == resources.RoleClient {
			t.extraCAs = source.CA
		}
	}
	if err := r.observeOperatorCert(ctx, o); err != nil {
		return err
	}
	if t.needsUpdate {
		o.queueSecret(r.publishedSecret(o, next))
	}
	return nil
}

func publishedFromSecret(s *corev1.Secret, e resources.CertRole) pki.Published {
	if s == nil {
		return pki.Published{}
	}
	p := pki.Published{Pair: pki.Pair{CA: s.Data[e.CACertKey()], Cert: s.Data[e.CertificateKey()], Key: s.Data[e.PrivateKey()]}}
	if at, err := time.Parse(time.RFC3339, s.Annotations[annotationChanged+string(e)]); err == nil {
		p.ChangedAt = at
	}
	return p
}

func (r *Reconciler) publishedSecret(o *observation, certs map[resources.CertRole]pki.Published) *corev1.Secret {
	data, annotations := map[string][]byte{}, map[string]string{}
	for e, p := range certs {
		if p.Empty() {
			continue
		}
		data[e.CACertKey()], data[e.CertificateKey()], data[e.PrivateKey()] = p.CA, p.Cert, p.Key
		annotations[annotationChanged+string(e)] = p.ChangedAt.UTC().Format(time.RFC3339)
	}
	s := r.builder(o).Secret(o.tls.mountedName, corev1.SecretTypeOpaque, data, secretVersion(o.tls.published))
	s.Annotations = annotations
	return s
}

// portUsesTLS reports whether a port has TLS in the spec, in the pod template, or in any pod.
func (o *observation) usesTLS(e resources.CertRole) bool {
	enabled := func(m v1alpha1.TLSModes) bool {
		mode := m.Client
		if e == resources.RolePeer {
			mode = m.Peer
		}
		return mode != "" && mode != v1alpha1.TLSDisabled
	}
	return enabled(desiredModes(o.cluster)) || slices.ContainsFunc(o.modesInUse(), enabled)
}

// observeCertificateSource gets the certificate for a port from its source. It returns nil if the source has
// no usable certificate yet.
func (r *Reconciler) observeSource(ctx context.Context, o *observation, e resources.CertRole) (*pki.Pair, error) {
	source := certSource(o.cluster, e)
	switch {
	case e == resources.RoleAdmin && o.needsAdminCA():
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
		given, err := r.userSecret(ctx, o, source.SecretRef, field, &o.tls.firstProblem)
		if given == nil || err != nil {
			return nil, err
		}
		return o.usablePair(given, e, field), nil
	}
	return nil, nil
}

// validatedKeyPair returns the certificate in a Secret. If members cannot use it on the given port, it
// reports a problem and returns nil.
func (o *observation) usablePair(s *corev1.Secret, e resources.CertRole, field string) *pki.Pair {
	p := pairFromSecret(s)
	var hosts []string
	for ordinal := range int(o.cluster.Spec.Replicas) {
		hosts = append(hosts, resources.MemberHost(o.cluster, ordinal))
	}
	if e == resources.RoleClient {
		hosts = append(hosts, resources.ClientHost(o.cluster))
	}
	if err := pki.Validate(p, hosts, requiredUsages(e), o.now); err != nil {
		o.tls.reportProblem("Secret %s of %s %v", s.Name, field, err)
		return nil
	}
	return &p
}

// certSubjectAndKeyUsages returns the common name and key usages with which the operator requests the
// members' certificate for a port. If client certificates are required, `metastore ctl` in a member's
// container presents the member's certificate. That certificate then has the clients' common name, so that
// ctl authenticates as the same user as they do.
func (o *observation) subjectAndUsages(e resources.CertRole) (commonName string, usage []x509.ExtKeyUsage) {
	if e == resources.RoleAdmin {
		return resources.ClientCommonName(o.cluster.Name), []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	if t := o.cluster.Spec.TLS; e == resources.RoleClient && t.Client.ClientCertificates == v1alpha1.ClientCertificatesRequired {
		return resources.ClientCommonName(o.cluster.Name), append(requiredUsages(e), x509.ExtKeyUsageClientAuth)
	}
	return resources.MemberCommonName(o.cluster.Name, e), requiredUsages(e)
}

// requiredKeyUsages returns the key usages that the members' certificate for a port must have.
func requiredUsages(e resources.CertRole) []x509.ExtKeyUsage {
	if e == resources.RolePeer {
		return []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	return []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
}

// keyPairFromSecret returns the certificate in a Secret of type kubernetes.io/tls.
func pairFromSecret(s *corev1.Secret) pki.Pair {
	if s == nil {
		return pki.Pair{}
	}
	return pki.Pair{CA: s.Data["ca.crt"], Cert: s.Data[corev1.TLSCertKey], Key: s.Data[corev1.TLSPrivateKeyKey]}
}

// keyPairToSecretData is the inverse of keyPairFromSecret.
func secretData(p pki.Pair) map[string][]byte {
	return map[string][]byte{"ca.crt": p.CA, corev1.TLSCertKey: p.Cert, corev1.TLSPrivateKeyKey: p.Key}
}

// clientTLSConfig returns the TLS configuration for connecting to members, or nil without TLS.
func (t *tlsState) clientConfig(now time.Time) (*tls.Config, error) {
	bundle := pki.Bundle(t.extraCAs, t.certs[resources.RoleClient].CA)
	if len(bundle) == 0 {
		return nil, nil
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
	if !c.RootCAs.AppendCertsFromPEM(bundle) {
		return nil, errors.New("the members' CA bundle contains no valid certificate")
	}
	// Members advertise the CAs that they accept, and are sent the first matching certificate. Members that
	// do not trust the admin CA yet therefore get the second one.
	for _, candidate := range []pki.Pair{t.certs[resources.RoleAdmin].Pair, t.operator} {
		if pki.Validate(candidate, nil, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, now) != nil {
			continue // missing, or about to be replaced
		}
		pair, err := tls.X509KeyPair(candidate.Cert, candidate.Key)
		if err != nil {
			return nil, fmt.Errorf("load the operator's client certificate: %w", err)
		}
		c.Certificates = append(c.Certificates, pair)
	}
	return c, nil
}

// toPlannerTLS converts the observed TLS state to the planner's input.
func (o *observation) planTLS() plan.TLS {
	return plan.TLS{
		Desired: desiredModes(o.cluster), Problem: o.tls.problem, IssuingUntil: o.tls.issuingUntil,
		ClientCertReady: !o.tls.certs[resources.RoleClient].Empty() && (!o.needsAdminCA() || o.adminCAMounted()),
		PeerCertReady:   !o.tls.certs[resources.RolePeer].Empty(),
	}
}

// podTLSModes returns the TLS modes of the pod at ordinal, or of the pod template if the pod does not exist.
func (o *observation) podTLSModes(ordinal int) v1alpha1.TLSModes {
	switch p, ok := o.pods[ordinal]; {
	case ok:
		return resources.TLSModesFromAnnotations(p.Annotations)
	case o.statefulSet != nil:
		return resources.TLSModesFromAnnotations(o.statefulSet.Spec.Template.Annotations)
	}
	return resources.TLSModesFromAnnotations(nil)
}

// clientURL returns the URL at which the operator reaches a member, preferring TLS. A client connects to
// several members, and uses TLS for either all or none of them. So if any member has TLS disabled, Permissive
// members are also reached without TLS.
func (o *observation) clientURL(ordinal int) string {
	mode := o.podTLSModes(ordinal).Client
	secure := mode == v1alpha1.TLSRequired
	if mode == v1alpha1.TLSPermissive {
		secure = true
		for other := range o.pods {
			secure = secure && o.podTLSModes(other).Client != v1alpha1.TLSDisabled
		}
	}
	return resources.ClientURL(o.cluster, ordinal, secure)
}
