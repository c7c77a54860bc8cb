package v1alpha1

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// TLSMode determines which connections a port accepts: only plaintext (Disabled), only TLS (Required), or
// both (Permissive).
//
// +kubebuilder:validation:Enum=Disabled;Permissive;Required
type TLSMode string

const (
	// TLSDisabled accepts only plaintext connections.
	TLSDisabled TLSMode = "Disabled"
	// TLSPermissive accepts both TLS and plaintext connections.
	TLSPermissive TLSMode = "Permissive"
	// TLSRequired accepts only TLS connections.
	TLSRequired TLSMode = "Required"
)

// TLSModes holds the modes of both ports. Empty means Disabled.
type TLSModes struct {
	// Client is the mode of the client port.
	//
	// +optional
	Client TLSMode `json:"client,omitempty"`
	// Peer is the mode of the peer port.
	//
	// +optional
	Peer TLSMode `json:"peer,omitempty"`
}

// TLSSpec specifies which connections are encrypted.
type TLSSpec struct {
	// Client configures TLS for client connections. If unset, they are not encrypted.
	//
	// +optional
	Client *ClientTLS `json:"client,omitempty"`

	// Peer configures mutual TLS between members. If unset, peer connections are not encrypted, and any pod
	// that can reach port 2380 can act as a member, even with spec.auth, unless spec.networkPolicy blocks it.
	//
	// +optional
	Peer *PeerTLS `json:"peer,omitempty"`
}

// ClientCertificates determines whether clients must present a certificate.
//
// +kubebuilder:validation:Enum=Ignored;Required
type ClientCertificates string

const (
	ClientCertificatesIgnored  ClientCertificates = "Ignored"
	ClientCertificatesRequired ClientCertificates = "Required"
)

// ClientTLS configures TLS on the client port.
//
// +kubebuilder:validation:XValidation:rule="self.mode == 'Disabled' || has(self.source)",messageExpression="'tls.client.mode is %s but tls.client.source is not set; set one of selfSigned, secretRef and certManager'.format([self.mode])"
// +kubebuilder:validation:XValidation:rule="!has(self.operatorSecretRef) || has(self.source) && has(self.source.secretRef)",message="tls.client.operatorSecretRef is set but tls.client.source.secretRef is not; with another source the operator provides its own certificate"
// +kubebuilder:validation:XValidation:rule="!has(self.clientCertificates) || self.clientCertificates != 'Required' || !has(self.source) || !has(self.source.secretRef) || has(self.operatorSecretRef)",message="tls.client.clientCertificates is Required with source.secretRef but tls.client.operatorSecretRef is not set; the operator is a client too and needs a certificate signed by the ca.crt of source.secretRef"
// +kubebuilder:validation:XValidation:rule="!has(self.extraDNSNames) && !has(self.extraIPAddresses) || !has(self.source) || !has(self.source.secretRef)",message="tls.client.extraDNSNames or extraIPAddresses is set with source.secretRef; the operator does not issue that certificate, so add the names to it yourself"
type ClientTLS struct {
	// Mode is Disabled (plaintext only), Required (TLS only) or Permissive (both). It can be changed at any
	// time; members pass through Permissive automatically. To avoid client errors, set Permissive first, then
	// migrate all clients, and only then set the final mode.
	Mode TLSMode `json:"mode"`

	// Source of the members' certificate. Required unless mode is Disabled.
	//
	// +optional
	Source *TLSSource `json:"source,omitempty"`

	// ClientCertificates determines whether clients must present a certificate signed by the source's CA:
	// Ignored (default) or Required. It does not apply to plaintext clients in mode Permissive. With
	// authentication enabled, a client without a password is authenticated as its certificate's common name;
	// the name root has full access.
	//
	// +optional
	ClientCertificates ClientCertificates `json:"clientCertificates,omitempty"`

	// ExtraDNSNames are added to the members' certificate, for clients outside the Kubernetes cluster. Adding one
	// restarts no member. Not allowed with source.secretRef.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=253
	// +kubebuilder:validation:items:XValidation:rule="self.matches('^([*][.])?([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?[.])*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$')",messageExpression="'tls.client.extraDNSNames has %s; must be a lower-case DNS name such as store.example.org; use extraIPAddresses for addresses'.format([self])"
	ExtraDNSNames []string `json:"extraDNSNames,omitempty"`

	// ExtraIPAddresses are IPv4 or IPv6 addresses to add, like extraDNSNames.
	//
	// +optional
	// +listType=set
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=45
	// +kubebuilder:validation:items:XValidation:rule="isIP(self)",messageExpression="'tls.client.extraIPAddresses has %s; must be an IP address such as 192.0.2.1 or 2001:db8::1'.format([self])"
	ExtraIPAddresses []string `json:"extraIPAddresses,omitempty"`

	// OperatorSecretRef references a Secret with the operator's client certificate (tls.crt and tls.key).
	// Allowed only with source.secretRef, and then required if clientCertificates is Required.
	//
	// +optional
	OperatorSecretRef *SecretRef `json:"operatorSecretRef,omitempty"`
}

// PeerTLS configures TLS on the peer port.
//
// +kubebuilder:validation:XValidation:rule="self.mode == 'Disabled' || has(self.source)",messageExpression="'tls.peer.mode is %s but tls.peer.source is not set; set one of selfSigned, secretRef and certManager'.format([self.mode])"
type PeerTLS struct {
	// Mode is Disabled (plaintext only), Required (TLS only) or Permissive (both). It can be changed at any
	// time; members pass through Permissive automatically. Only Required demands a certificate from every
	// peer.
	Mode TLSMode `json:"mode"`

	// Source of the members' certificate. Anyone with a certificate from the same CA can act as a member, so
	// use a dedicated CA that is separate from the client CA. Required unless mode is Disabled.
	//
	// +optional
	Source *TLSSource `json:"source,omitempty"`
}

// TLSSource is where certificates come from. It can be changed at any time; during the change, members trust
// the CAs of both sources.
//
// +kubebuilder:validation:XValidation:rule="[has(self.selfSigned), has(self.secretRef), has(self.certManager)].filter(x, x).size() == 1",message="source must have exactly one of selfSigned, secretRef and certManager"
type TLSSource struct {
	// SelfSigned makes the operator generate a CA for this cluster, and issue and renew the certificates.
	//
	// +optional
	SelfSigned *SelfSigned `json:"selfSigned,omitempty"`

	// SecretRef references a Secret with tls.crt, tls.key and ca.crt that you renew, for example with
	// cert-manager.
	//
	// +optional
	SecretRef *SecretRef `json:"secretRef,omitempty"`

	// CertManager uses cert-manager to issue the certificates. The operator creates the Certificates with the
	// required DNS names.
	//
	// +optional
	CertManager *CertManagerSource `json:"certManager,omitempty"`
}

// CertManagerSource references a cert-manager issuer.
type CertManagerSource struct {
	IssuerRef CertManagerIssuer `json:"issuerRef"`
}

// CertManagerIssuer is a cert-manager issuer. It must write its CA to the Secret's ca.crt.
type CertManagerIssuer struct {
	// Name of the issuer.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// Kind of the issuer, such as ClusterIssuer. Defaults to Issuer.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Kind string `json:"kind,omitempty"`
	// Group of the issuer. Defaults to cert-manager.io.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Group string `json:"group,omitempty"`
}

// SelfSigned selects an operator-generated CA. It has no fields.
type SelfSigned struct{}

// SecretRef references a Secret in the same namespace.
type SecretRef struct {
	// Name of the Secret.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
}

// TLSStatus holds the modes and certificates in use.
type TLSStatus struct {
	// Modes are the TLS modes of the current pod template.
	//
	// +optional
	Modes TLSModes `json:"modes,omitempty"`

	// Certificates in use, by name.
	//
	// +optional
	// +listType=map
	// +listMapKey=name
	Certificates []CertificateStatus `json:"certificates,omitempty"`

	// Administrators is true if managing keyspaces requires the admin certificate (admin.crt in the members'
	// Secret) or the root role.
	//
	// +optional
	Administrators bool `json:"administrators,omitempty"`
}

// CertificateStatus is one certificate in use.
type CertificateStatus struct {
	// Name is client or peer for the members' certificates on those ports, operator for the operator's client
	// certificate, and client-ca or peer-ca for CAs that the operator generated.
	Name string `json:"name"`
	// NotAfter is when the certificate expires.
	NotAfter metav1.Time `json:"notAfter"`
}
