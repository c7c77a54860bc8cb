package resources

import (
	"fmt"
	"net"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

const (
	tlsVolumeName = "tls"
	tlsMountPath  = "/etc/metastore/tls"
)

// CertRole is the purpose of a certificate and its CA: the client port, the peer port, or administration.
type CertRole string

const (
	RoleClient CertRole = "client"
	RolePeer   CertRole = "peer"
	// RoleAdmin is the role of the client certificate that authorizes keyspace management. The operator uses
	// such a certificate.
	RoleAdmin CertRole = "admin"
)

// CACertDataKey, CertDataKey and PrivateKeyDataKey return the keys under which the members' TLS Secret holds
// a role's CA certificate, certificate and private key.
func (e CertRole) CACertDataKey() string     { return string(e) + "-ca.crt" }
func (e CertRole) CertDataKey() string       { return string(e) + ".crt" }
func (e CertRole) PrivateKeyDataKey() string { return string(e) + ".key" }

// ServerCertDNSNames returns the DNS names that the members' certificate for a role must have. They cover all
// current and future members and, for the client port, also the Service and all keyspaces. Each is listed
// with and without the DNS domain of the Kubernetes cluster. The client port's certificate also has the extra
// names in spec.tls.client and spec.keyspaces.defaultHosts, which may be IP addresses.
func ServerCertDNSNames(c *v1alpha1.MetaStoreCluster, e CertRole, domain string) []string {
	if e == RoleAdmin {
		return nil
	}
	names := memberDNSNames(c, e, domain)
	if e != RoleClient {
		return names
	}
	names = append(names, KeyspaceWildcardDNSNames(c, domain)...)
	for _, host := range externalHosts(&c.Spec) {
		if ip := net.ParseIP(host); ip != nil {
			host = ip.String() // the form in which it is read back from the certificate
		}
		if !slices.Contains(names, host) {
			names = append(names, host)
		}
	}
	return names
}

func externalHosts(spec *v1alpha1.MetaStoreClusterSpec) (hosts []string) {
	if k := spec.Keyspaces; k != nil {
		hosts = k.DefaultHosts
	}
	if t := spec.TLS; t != nil && t.Client != nil {
		hosts = slices.Concat(hosts, t.Client.ExtraDNSNames, t.Client.ExtraIPAddresses)
	}
	return hosts
}

// KeyspaceWildcardDNSNames returns the wildcard DNS names with which the client port's certificate covers all
// keyspaces.
func KeyspaceWildcardDNSNames(c *v1alpha1.MetaStoreCluster, domain string) (names []string) {
	for _, d := range KeyspaceDomains(c, domain) {
		names = append(names, "*."+d)
	}
	return names
}

func memberDNSNames(c *v1alpha1.MetaStoreCluster, e CertRole, domain string) []string {
	peers := PeerServiceName(c.Name) + "." + c.Namespace + ".svc"
	names := []string{"*." + peers, "*." + peers + "." + domain}
	if e == RolePeer {
		return names
	}
	service := ClientServiceHost(c)
	return append(names, ClientServiceName(c.Name), ClientServiceName(c.Name)+"."+c.Namespace, service, service+"."+domain, "localhost")
}

// TLSModesFromAnnotations returns the TLS modes that the annotations of a pod or pod template record.
func TLSModesFromAnnotations(annotations map[string]string) v1alpha1.TLSModes {
	client, peer, _ := strings.Cut(annotations[AnnotationTLSModes], ".peer-")
	client = strings.TrimPrefix(client, "client-")
	return withDefaultTLSModes(v1alpha1.TLSModes{Client: v1alpha1.TLSMode(client), Peer: v1alpha1.TLSMode(peer)})
}

// ConfigFileName returns the key of a pod's configuration in the members' ConfigMap, which is also the name of
// the file that its server reads.
func ConfigFileName(pod string, modes v1alpha1.TLSModes) string {
	if modes = withDefaultTLSModes(modes); modes.Client == v1alpha1.TLSDisabled && modes.Peer == v1alpha1.TLSDisabled {
		return pod + ".yaml"
	}
	return pod + "." + strings.ToLower(formatTLSModes(modes)) + ".yaml"
}

func formatTLSModes(m v1alpha1.TLSModes) string {
	return fmt.Sprintf("client-%s.peer-%s", m.Client, m.Peer)
}

// withDefaultTLSModes replaces empty modes with Disabled.
func withDefaultTLSModes(m v1alpha1.TLSModes) v1alpha1.TLSModes {
	for _, mode := range []*v1alpha1.TLSMode{&m.Client, &m.Peer} {
		if *mode == "" {
			*mode = v1alpha1.TLSDisabled
		}
	}
	return m
}

func (b Builder) usesTLS() bool { return b.tlsModes != withDefaultTLSModes(v1alpha1.TLSModes{}) }

// urlsForTLSMode returns a comma-separated list with one URL for each scheme that the mode accepts.
func urlsForTLSMode(m v1alpha1.TLSMode, url func(tls bool) string) string {
	switch m {
	case v1alpha1.TLSPermissive:
		return url(false) + "," + url(true)
	case v1alpha1.TLSRequired:
		return url(true)
	}
	return url(false)
}

// tlsSettings names the certificate files. The server reads them on every handshake, so renewed certificates
// need no restart.
type tlsSettings struct {
	ListenMetricsURLs string `json:"listen-metrics-urls,omitempty"`

	CertFile       string `json:"cert-file,omitempty"`
	KeyFile        string `json:"key-file,omitempty"`
	TrustedCAFile  string `json:"trusted-ca-file,omitempty"`
	ClientCertAuth bool   `json:"client-cert-auth,omitempty"`

	// If AdminTrustedCAFile is set, only clients with a certificate from that CA may manage keyspaces.
	// ClientCertFile is the certificate that CLI commands present inside a member's container.
	AdminTrustedCAFile string `json:"admin-trusted-ca-file,omitempty"`
	ClientCertFile     string `json:"client-cert-file,omitempty"`
	ClientKeyFile      string `json:"client-key-file,omitempty"`

	PeerCertFile       string `json:"peer-cert-file,omitempty"`
	PeerKeyFile        string `json:"peer-key-file,omitempty"`
	PeerTrustedCAFile  string `json:"peer-trusted-ca-file,omitempty"`
	PeerClientCertAuth bool   `json:"peer-client-cert-auth,omitempty"`
	// PeerSkipClientSANVerify is needed because a new pod's address is not in DNS yet when it first dials its
	// peers. The peer CA still admits only this cluster's members.
	PeerSkipClientSANVerify bool `json:"peer-skip-client-san-verification,omitempty"`
}

// requiresAdminCert reports whether members should require the admin client certificate for keyspace
// management requests. Keyspaces must be configured, because older server versions do not know this setting.
// Client TLS must be Required, because in other modes the operator connects in plaintext and cannot present a
// certificate.
func (b Builder) requiresAdminCert() bool {
	return b.hasAdminCA && len(b.keyspaceDomains) > 0 && b.tlsModes.Client == v1alpha1.TLSRequired
}

func (b Builder) buildTLSSettings() tlsSettings {
	var s tlsSettings
	file := func(key string) string { return tlsMountPath + "/" + key }
	if b.tlsModes.Client != v1alpha1.TLSDisabled {
		s.ListenMetricsURLs = formatURL("0.0.0.0", HealthPort, false)
		s.CertFile = file(RoleClient.CertDataKey())
		s.KeyFile = file(RoleClient.PrivateKeyDataKey())
		if t := b.cluster.Spec.TLS; t != nil && t.Client != nil && t.Client.ClientCertificates == v1alpha1.ClientCertificatesRequired {
			s.TrustedCAFile = file(RoleClient.CACertDataKey())
			s.ClientCertAuth = true
		}
		if b.requiresAdminCert() {
			s.AdminTrustedCAFile = file(RoleAdmin.CACertDataKey())
			s.ClientCertFile = file(RoleAdmin.CertDataKey())
			s.ClientKeyFile = file(RoleAdmin.PrivateKeyDataKey())
		}
	}
	if b.tlsModes.Peer != v1alpha1.TLSDisabled {
		s.PeerCertFile = file(RolePeer.CertDataKey())
		s.PeerKeyFile = file(RolePeer.PrivateKeyDataKey())
		s.PeerTrustedCAFile = file(RolePeer.CACertDataKey())
		s.PeerClientCertAuth = true
		s.PeerSkipClientSANVerify = true
	}
	return s
}

func (b Builder) memberVolumes() []corev1.Volume {
	volumes := []corev1.Volume{b.configVolume()}
	if !b.usesTLS() {
		return volumes
	}
	mode := int32(0o440)
	return append(volumes, corev1.Volume{Name: tlsVolumeName, VolumeSource: corev1.VolumeSource{
		Secret: &corev1.SecretVolumeSource{SecretName: b.tlsSecretName, DefaultMode: &mode},
	}})
}

func (b Builder) memberVolumeMounts() []corev1.VolumeMount {
	mounts := []corev1.VolumeMount{
		{Name: DataVolumeName, MountPath: dataVolumeMountPath},
		{Name: configVolumeName, MountPath: configMountPath, ReadOnly: true},
	}
	if b.usesTLS() {
		mounts = append(mounts, corev1.VolumeMount{Name: tlsVolumeName, MountPath: tlsMountPath, ReadOnly: true})
	}
	return mounts
}

// probePortName returns the name of the port for probes. With client TLS, that is the plaintext health port,
// because the kubelet cannot present a client certificate and does not verify the server's.
func (b Builder) probePortName() string {
	if b.tlsModes.Client != v1alpha1.TLSDisabled {
		return "health"
	}
	return "client"
}

func (b Builder) containerPorts() []corev1.ContainerPort {
	ports := []corev1.ContainerPort{
		{Name: "client", ContainerPort: ClientPort, Protocol: corev1.ProtocolTCP},
		{Name: "peer", ContainerPort: PeerPort, Protocol: corev1.ProtocolTCP},
	}
	if b.tlsModes.Client != v1alpha1.TLSDisabled {
		ports = append(ports, corev1.ContainerPort{Name: "health", ContainerPort: HealthPort, Protocol: corev1.ProtocolTCP})
	}
	return ports
}
