package listen

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/url"
	"path"
	"slices"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/tlsutil"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/sys/crl"
)

// TLSConfigs holds the server configurations for the client, metrics and peer listeners; each is nil if TLS
// is not used there. PeerDialer connects to peers. Certificates and CA bundles are reloaded on every
// handshake.
type TLSConfigs struct {
	clientListenerConfig, metricsListenerConfig, peerListenerConfig *tls.Config
	PeerDialer                                                      peer.Dialer
	// adminCAs holds the CAs that issue administrator certificates, or is nil.
	adminCAs *caBundle
}

// NewTLSConfigs loads the configured certificates. With auto TLS, it generates self-signed certificates and adds
// them to c.
func NewTLSConfigs(c *config.Config) (TLSConfigs, error) {
	var t TLSConfigs
	if err := populateTLSConfig(c); err != nil {
		return t, err
	}
	var err error
	if t.adminCAs, err = loadCABundle(c.AdminCAFile, c.Logger); err != nil {
		return t, fmt.Errorf("--admin-trusted-ca-file=%s: %w", c.AdminCAFile, err)
	}
	for _, listener := range []struct {
		urls   []url.URL
		prefix string
		info   *transport.TLSInfo
		admins *caBundle
		into   **tls.Config
		protos []string
	}{
		{
			slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs), "", &c.ClientTLS, t.adminCAs,
			&t.clientListenerConfig, []string{protoHTTP2, protoHTTP1},
		},
		{c.ListenMetricsURLs, "", &c.ClientTLS, t.adminCAs, &t.metricsListenerConfig, []string{protoHTTP1}},
		{c.ListenPeerURLs, "peer-", &c.PeerTLS, nil, &t.peerListenerConfig, []string{protoHTTP1}},
	} {
		if !slices.ContainsFunc(listener.urls, config.IsTLS) {
			continue
		}
		checkCRL, err := crl.NewVerifier(listener.info.CRLFile)
		if err != nil {
			return t, fmt.Errorf("--%scrl-file=%s: %w", cmp.Or(listener.prefix, "client-"), listener.info.CRLFile, err)
		}
		if *listener.into, err = newServerTLSConfig(listener.info, listener.admins, listener.protos, checkCRL, c.Logger); err != nil {
			return t, tlsFilesError(listener.prefix, listener.info, err)
		}
	}
	if !c.PeerTLS.Empty() || c.PeerTLS.TrustedCAFile != "" {
		if t.PeerDialer.GetTLSConfig, err = newPeerDialTLSConfigFunc(&c.PeerTLS, c.Logger); err != nil {
			return t, tlsFilesError("peer-", &c.PeerTLS, err)
		}
	}
	return t, nil
}

// populateTLSConfig generates missing certificates and copies the shared TLS settings into the client and peer
// configurations.
func populateTLSConfig(c *config.Config) error {
	if err := generateSelfSignedCert(c, "auto-tls", &c.ClientTLS, c.ClientAutoTLS,
		slices.Concat(c.ListenClientURLs, c.ListenClientHTTPURLs), "client"); err != nil {
		return err
	}
	if err := generateSelfSignedCert(c, "peer-auto-tls", &c.PeerTLS, c.PeerAutoTLS, c.ListenPeerURLs, "peer"); err != nil {
		return err
	}
	if c.Discovery.SRVDomain != "" && c.PeerTLS.TrustedCAFile == "" {
		c.PeerTLS.ServerName = c.Discovery.SRVDomain // The peers' certificates must be valid for the discovery domain.
	}
	suites, err1 := tlsutil.GetCipherSuites(c.CipherSuites)
	minVersion, err2 := tlsutil.GetTLSVersion(c.TLSMinVersion)
	maxVersion, err3 := tlsutil.GetTLSVersion(c.TLSMaxVersion)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err // This cannot happen, because Config.Validate has checked these values.
	}
	for kind, info := range map[string]*transport.TLSInfo{"client": &c.ClientTLS, "peer": &c.PeerTLS} {
		info.CipherSuites = suites
		info.MinVersion = minVersion
		info.MaxVersion = maxVersion
		info.HandshakeFailure = newHandshakeFailureLogger(c.Logger, kind)
	}
	return nil
}

func tlsFilesError(prefix string, info *transport.TLSInfo, err error) error {
	s := fmt.Sprintf("--%scert-file=%s, --%skey-file=%s", prefix, info.CertFile, prefix, info.KeyFile)
	if info.TrustedCAFile != "" {
		s += fmt.Sprintf(", --%strusted-ca-file=%s", prefix, info.TrustedCAFile)
	}
	if info.ClientCertFile != "" || info.ClientKeyFile != "" {
		s += fmt.Sprintf(", --%sclient-cert-file=%s, --%sclient-key-file=%s", prefix, info.ClientCertFile, prefix, info.ClientKeyFile)
	}
	return fmt.Errorf("%s: %w", s, err)
}

// generateSelfSignedCert generates a certificate if auto TLS is enabled and no certificate is configured.
func generateSelfSignedCert(c *config.Config, flag string, info *transport.TLSInfo, auto bool, urls []url.URL, dir string) error {
	if !auto {
		return nil
	}
	if !info.Empty() {
		c.Logger.Warn("ignoring auto TLS because certificates are configured", "flag", flag)
		return nil
	}
	hosts := make([]string, len(urls))
	for i, u := range urls {
		hosts[i] = u.Host
	}
	lg := info.Logger
	if lg == nil {
		lg = zap.NewNop()
	}
	generated, err := transport.SelfCert(lg, path.Join(c.DataDir, datadir.AutoTLSDirName, dir), hosts, c.SelfSignedCertValidityYears)
	if err != nil {
		return fmt.Errorf("--%s: %w", flag, err)
	}
	*info = generated
	return nil
}

// plaintextWarningInterval is the minimum interval between warnings about plaintext clients.
const plaintextWarningInterval = time.Hour

// newHandshakeFailureLogger returns a function that logs a failed TLS handshake with the client's address and
// certificate. Health probes may connect every few seconds and must not flood the log. So a client that
// disconnects without a handshake is logged at debug level, and plaintext clients cause at most one warning
// per hour.
func newHandshakeFailureLogger(log *slog.Logger, kind string) func(*tls.Conn, error) {
	plain := rate.Sometimes{Interval: plaintextWarningInterval}
	return func(conn *tls.Conn, err error) {
		logf := log.Warn
		var noTLS tls.RecordHeaderError
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
			logf = log.Debug
		case errors.As(err, &noTLS) && noTLS.Conn != nil: // The client sent plaintext instead of a TLS handshake.
			logf = log.Debug
			plain.Do(func() { logf = log.Warn })
		}
		st := conn.ConnectionState()
		attrs := []any{"remote-addr", conn.RemoteAddr().String(), "server-name", st.ServerName}
		if len(st.PeerCertificates) > 0 {
			cert := st.PeerCertificates[0]
			ips := make([]string, len(cert.IPAddresses))
			for i, ip := range cert.IPAddresses {
				ips[i] = ip.String()
			}
			attrs = append(attrs, "ip-addresses", ips, "dns-names", cert.DNSNames)
		}
		logf("rejected connection on "+kind+" endpoint", append(attrs, "error", err)...)
	}
}
