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
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/pki"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// certUpdatedAtAnnotationPrefix, followed by a certificate role such as "client" or "peer", names an annotation
// on the members' TLS Secret. Its value is the time at which that role's certificates were last written.
const certUpdatedAtAnnotationPrefix = "metastore.io/changed-"

// tlsState is the observed state of a cluster's TLS certificates and their Secrets.
//
// Members always mount a single Secret that the operator writes, regardless of the certificate source. This
// lets the operator validate user-provided certificates first, and rotate CAs in stages (see
// pki.NextRotationStep).
type tlsState struct {
	// mountedSecret is the TLS Secret that members mount, or nil if it does not exist.
	mountedSecret *corev1.Secret
	// mountedSecretName is the name of mountedSecret, and clientSecretName is the name of the Secret with the
	// certificate for clients. Each is empty if it is unknown.
	mountedSecretName, clientSecretName string
	// caSecret is the Secret with the operator's own CAs, or nil if it does not exist.
	caSecret *corev1.Secret
	// mountedCertsByRole holds the certificates and CA bundles that are currently in the members' TLS
	// Secret, by role (client, peer or admin).
	mountedCertsByRole map[resources.CertRole]pki.DeployedKeyPair
	// extraTrustedCAs holds the PEM-encoded CAs that the spec configures for the client port. The operator
	// trusts them in addition to the CAs that are already in the members' TLS Secret.
	extraTrustedCAs []byte
	// operatorClientCert is the client certificate that the operator presents to members. It is empty if
	// there is none.
	operatorClientCert pki.KeyPair
	// statusMessageByCertName holds the status messages of the cert-manager Certificates, by name.
	statusMessageByCertName map[string]string
	// certIssuanceDeadline is the time by which cert-manager should have issued a pending certificate. It is
	// set only while the reported TLS problem is such a pending certificate.
	certIssuanceDeadline time.Time
	// mountedSecretNeedsUpdate is true if the TLS Secret that members mount must be rewritten.
	mountedSecretNeedsUpdate bool
	firstProblemRecorder
}

// needsTLS reports whether the cluster uses TLS or its spec requests TLS. If neither is the case, the
// operator does not read the TLS Secrets.
func (o *observedCluster) needsTLS() bool {
	if o.cluster.Spec.TLS != nil || o.cluster.Status.TLS != nil {
		return true
	}
	return o.statefulSet != nil &&
		resources.TLSModesFromAnnotations(o.statefulSet.Spec.Template.Annotations) != resources.TLSModesFromAnnotations(nil)
}

// desiredTLSModes returns the TLS modes from the spec. A mode that the spec does not set is empty.
func desiredTLSModes(c *v1alpha1.MetaStoreCluster) v1alpha1.TLSModes {
	var m v1alpha1.TLSModes
	if t := c.Spec.TLS; t != nil && t.Client != nil {
		m.Client = t.Client.Mode
	}
	if t := c.Spec.TLS; t != nil && t.Peer != nil {
		m.Peer = t.Peer.Mode
	}
	return m
}

// certSource returns the spec's certificate source for the client or peer port, or nil if the spec disables
// TLS on that port. After TLS is disabled, the old certificates stay in the members' TLS Secret until no
// member needs them.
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
	clientAndPeerCertRoles = []resources.CertRole{resources.RoleClient, resources.RolePeer}
	// mountedCertRoles lists the roles that can have a certificate in the TLS Secret that members mount.
	mountedCertRoles = []resources.CertRole{resources.RoleClient, resources.RolePeer, resources.RoleAdmin}
)

// observeTLS reads the TLS Secrets and queues those that must be written.
func (r *Reconciler) observeTLS(ctx context.Context, o *observedCluster) error {
	o.tls.mountedCertsByRole = map[resources.CertRole]pki.DeployedKeyPair{}
	o.tls.statusMessageByCertName = map[string]string{}
	if !o.needsTLS() {
		return nil
	}
	t := &o.tls
	var err error
	if t.mountedSecret, t.mountedSecretName, err = r.getManagedSecret(ctx, o,
		resources.MemberTLSSecretName(o.cluster.Name), &t.firstProblemRecorder); t.mountedSecretName == "" || err != nil {
		return err
	}
	for _, e := range mountedCertRoles {
		p := mountedCertsFromSecret(t.mountedSecret, e)
		// If the time of the last certificate change is unknown, assume that it is now. At worst, this delays
		// the next stage of a CA rotation.
		if !p.IsEmpty() && p.ChangedAt.IsZero() {
			p.ChangedAt = o.now
			t.mountedSecretNeedsUpdate = true
		}
		t.mountedCertsByRole[e] = p
	}
	next := maps.Clone(t.mountedCertsByRole)
	for _, e := range mountedCertRoles {
		source, err := r.observeCertificateSource(ctx, o, e)
		if err != nil {
			return err
		}
		if source == nil {
			if !o.portUsesTLS(e) && !t.mountedCertsByRole[e].IsEmpty() {
				// No pod uses TLS on this port anymore, so remove the port's certificate from the Secret
				// instead of letting it expire there.
				t.mountedCertsByRole[e] = pki.DeployedKeyPair{}
				next[e] = pki.DeployedKeyPair{}
				t.mountedSecretNeedsUpdate = true
			}
			continue
		}
		if p, changed := pki.NextRotationStep(t.mountedCertsByRole[e], *source, r.CertificateLifetimes, o.now); changed {
			next[e] = p
			t.mountedSecretNeedsUpdate = true
		}
		if e == resources.RoleClient {
			t.extraTrustedCAs = source.CABundle
		}
	}
	if err := r.observeOperatorCert(ctx, o); err != nil {
		return err
	}
	if t.mountedSecretNeedsUpdate {
		o.queueSecretForApply(r.buildMountedTLSSecret(o, next))
	}
	return nil
}

func mountedCertsFromSecret(s *corev1.Secret, e resources.CertRole) pki.DeployedKeyPair {
	if s == nil {
		return pki.DeployedKeyPair{}
	}
	p := pki.DeployedKeyPair{
		KeyPair: pki.KeyPair{CABundle: s.Data[e.CACertDataKey()], Cert: s.Data[e.CertDataKey()], Key: s.Data[e.PrivateKeyDataKey()]},
	}
	if at, err := time.Parse(time.RFC3339, s.Annotations[certUpdatedAtAnnotationPrefix+string(e)]); err == nil {
		p.ChangedAt = at
	}
	return p
}

func (r *Reconciler) buildMountedTLSSecret(o *observedCluster, certs map[resources.CertRole]pki.DeployedKeyPair) *corev1.Secret {
	data := map[string][]byte{}
	annotations := map[string]string{}
	for e, p := range certs {
		if p.IsEmpty() {
			continue
		}
		data[e.CACertDataKey()] = p.CABundle
		data[e.CertDataKey()] = p.Cert
		data[e.PrivateKeyDataKey()] = p.Key
		annotations[certUpdatedAtAnnotationPrefix+string(e)] = p.ChangedAt.UTC().Format(time.RFC3339)
	}
	s := r.newResourceBuilder(o).Secret(o.tls.mountedSecretName, corev1.SecretTypeOpaque, data, secretResourceVersion(o.tls.mountedSecret))
	for name, value := range annotations {
		metav1.SetMetaDataAnnotation(&s.ObjectMeta, name, value)
	}
	return s
}

// portUsesTLS reports whether TLS is enabled on the client or peer port in the spec, in the pod template, or
// in any pod.
func (o *observedCluster) portUsesTLS(e resources.CertRole) bool {
	enabled := func(m v1alpha1.TLSModes) bool {
		mode := m.Client
		if e == resources.RolePeer {
			mode = m.Peer
		}
		return mode != "" && mode != v1alpha1.TLSDisabled
	}
	return enabled(desiredTLSModes(o.cluster)) || slices.ContainsFunc(o.tlsModesInUse(), enabled)
}

// observeCertificateSource gets the members' certificate for a role from its configured source: the
// operator's own CA, cert-manager, or a user-provided Secret. It returns nil if the source has no usable
// certificate yet.
func (r *Reconciler) observeCertificateSource(ctx context.Context, o *observedCluster, e resources.CertRole) (*pki.KeyPair, error) {
	source := certSource(o.cluster, e)
	switch {
	case e == resources.RoleAdmin && o.needsAdminCA():
		return r.selfSignedMemberCert(ctx, o, e)
	case source == nil:
		return nil, nil
	case source.SelfSigned != nil:
		return r.selfSignedMemberCert(ctx, o, e)
	case source.CertManager != nil:
		written, err := r.certManagerSecretForPort(ctx, o, e, source.CertManager)
		if written == nil || err != nil {
			return nil, err
		}
		return o.validatedKeyPair(written, e, fmt.Sprintf("Certificate %s", written.Name)), nil
	case source.SecretRef != nil:
		field := fmt.Sprintf("spec.tls.%s.source.secretRef", e)
		given, err := r.getUserProvidedSecret(ctx, o, source.SecretRef, field, &o.tls.firstProblemRecorder)
		if given == nil || err != nil {
			return nil, err
		}
		return o.validatedKeyPair(given, e, field), nil
	}
	return nil, nil
}

// validatedKeyPair returns the certificate in a Secret. If members cannot use it on the given port, it
// reports a problem and returns nil.
func (o *observedCluster) validatedKeyPair(s *corev1.Secret, e resources.CertRole, field string) *pki.KeyPair {
	p := keyPairFromSecret(s)
	var hosts []string
	for ordinal := range int(o.cluster.Spec.Replicas) {
		hosts = append(hosts, resources.MemberHost(o.cluster, ordinal))
	}
	if e == resources.RoleClient {
		hosts = append(hosts, resources.ClientServiceHost(o.cluster))
	}
	if err := pki.ValidateKeyPair(p, hosts, requiredKeyUsages(e), o.now); err != nil {
		o.tls.reportProblem("Secret %s of %s %v", s.Name, field, err)
		return nil
	}
	return &p
}

// certSubjectAndKeyUsages returns the common name and key usages to request for the members' certificate of
// the given role.
//
// If client certificates are required, `metastore ctl` in a member's container presents the member's server
// certificate as its client certificate. The server certificate then gets the common name of the clients'
// certificate, so that ctl authenticates as the same user as they do.
func (o *observedCluster) certSubjectAndKeyUsages(e resources.CertRole) (commonName string, usage []x509.ExtKeyUsage) {
	if e == resources.RoleAdmin {
		return resources.ClientCommonName(o.cluster.Name), []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	if t := o.cluster.Spec.TLS; e == resources.RoleClient && t.Client.ClientCertificates == v1alpha1.ClientCertificatesRequired {
		return resources.ClientCommonName(o.cluster.Name), append(requiredKeyUsages(e), x509.ExtKeyUsageClientAuth)
	}
	return resources.MemberCommonName(o.cluster.Name, e), requiredKeyUsages(e)
}

// requiredKeyUsages returns the extended key usages that the members' client-port or peer-port certificate
// must have.
func requiredKeyUsages(e resources.CertRole) []x509.ExtKeyUsage {
	if e == resources.RolePeer {
		return []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	return []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
}

// keyPairFromSecret returns the certificate in a Secret of type kubernetes.io/tls.
func keyPairFromSecret(s *corev1.Secret) pki.KeyPair {
	if s == nil {
		return pki.KeyPair{}
	}
	return pki.KeyPair{CABundle: s.Data["ca.crt"], Cert: s.Data[corev1.TLSCertKey], Key: s.Data[corev1.TLSPrivateKeyKey]}
}

// keyPairToSecretData is the inverse of keyPairFromSecret.
func keyPairToSecretData(p pki.KeyPair) map[string][]byte {
	return map[string][]byte{"ca.crt": p.CABundle, corev1.TLSCertKey: p.Cert, corev1.TLSPrivateKeyKey: p.Key}
}

// clientTLSConfig returns the TLS configuration for connecting to members, or nil without TLS.
func (t *tlsState) clientTLSConfig(now time.Time) (*tls.Config, error) {
	bundle := pki.MergeBundles(t.extraTrustedCAs, t.mountedCertsByRole[resources.RoleClient].CABundle)
	if len(bundle) == 0 {
		return nil, nil
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
	if !c.RootCAs.AppendCertsFromPEM(bundle) {
		return nil, errors.New("the members' CA bundle contains no valid certificate")
	}
	// Offer the admin certificate first and the ordinary client certificate second. In the TLS handshake, a
	// member lists the CAs that it accepts and gets the first matching certificate, so a member that does not
	// trust the admin CA yet gets the ordinary one.
	for _, candidate := range []pki.KeyPair{t.mountedCertsByRole[resources.RoleAdmin].KeyPair, t.operatorClientCert} {
		if pki.ValidateKeyPair(candidate, nil, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, now) != nil {
			continue // skip a certificate that is missing, or is invalid and about to be replaced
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
func (o *observedCluster) toPlannerTLS() plan.TLSState {
	adminCAReady := !o.needsAdminCA() || o.adminCAMounted()
	return plan.TLSState{
		DesiredModes: desiredTLSModes(o.cluster), CertificateProblem: o.tls.problemMessage,
		CertIssuanceDeadline: o.tls.certIssuanceDeadline,
		ClientCertReady:      !o.tls.mountedCertsByRole[resources.RoleClient].IsEmpty() && adminCAReady,
		PeerCertReady:        !o.tls.mountedCertsByRole[resources.RolePeer].IsEmpty(),
	}
}

// podTLSModes returns the TLS modes of the pod at ordinal, or of the pod template if the pod does not exist.
func (o *observedCluster) podTLSModes(ordinal int) v1alpha1.TLSModes {
	switch p, ok := o.podsByOrdinal[ordinal]; {
	case ok:
		return resources.TLSModesFromAnnotations(p.Annotations)
	case o.statefulSet != nil:
		return resources.TLSModesFromAnnotations(o.statefulSet.Spec.Template.Annotations)
	}
	return resources.TLSModesFromAnnotations(nil)
}

// clientURL returns the URL at which the operator reaches a member, preferring TLS. One etcd client connects
// to several members, and uses TLS for either all or none of them. So if any member has TLS disabled, the
// members in Permissive mode, which accept both TLS and plaintext, are also reached without TLS.
func (o *observedCluster) clientURL(ordinal int) string {
	mode := o.podTLSModes(ordinal).Client
	secure := mode == v1alpha1.TLSRequired
	if mode == v1alpha1.TLSPermissive {
		secure = true
		for other := range o.podsByOrdinal {
			secure = secure && o.podTLSModes(other).Client != v1alpha1.TLSDisabled
		}
	}
	return resources.ClientURL(o.cluster, ordinal, secure)
}
