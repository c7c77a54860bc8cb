package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"metastore.io/metastore/server/cmd/metastore/serverflags"
	"metastore.io/metastore/server/node/config"
)

// localMemberConnection holds the endpoint and TLS files for connecting to a member on the same machine.
type localMemberConnection struct {
	endpoint                      string
	caCertFile, certFile, keyFile string
	// clientCertWarning, if not empty, explains why the member will reject the client certificate in
	// certFile.
	clientCertWarning string
}

// tlsProbeTimeout limits the TLS handshake that finds out which CAs the local member accepts. Tests override
// it.
var tlsProbeTimeout = 2 * time.Second

// initProcessDir is the /proc directory of the container's main process. Tests override it.
var initProcessDir = "/proc/1"

// discoverLocalConnection returns the connection settings for the member running in this container, based on its
// command line, environment and config file. If there is no such member, it returns etcd's default endpoint.
func discoverLocalConnection() (localMemberConnection, error) {
	a := localMemberConnection{endpoint: defaultEndpoint}
	line, err := os.ReadFile(filepath.Join(initProcessDir, "cmdline"))
	args := strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
	hasSubcommand := len(args) > 1 && !strings.HasPrefix(args[1], "-")
	if err != nil || !runsMember(args[0]) || hasSubcommand {
		return a, nil // the container's main process is not a MetaStore member
	}
	c, err := serverflags.ParseWithoutValidation(args[1:])
	if err != nil {
		return a, err
	}
	return localConnectionFromConfig(&c)
}

// localConnectionFromConfig derives the connection settings from a member's configuration. It prefers a listener
// without TLS, which needs no certificate and is safe because the traffic stays on the machine.
func localConnectionFromConfig(c *config.Config) (localMemberConnection, error) {
	secure := func(u url.URL) bool { return u.Scheme == "https" || u.Scheme == "unixs" }
	u := c.ListenClientURLs[0]
	if i := slices.IndexFunc(c.ListenClientURLs, func(u url.URL) bool { return !secure(u) }); i >= 0 {
		u = c.ListenClientURLs[i]
	}
	if ip := net.ParseIP(u.Hostname()); ip != nil && ip.IsUnspecified() {
		u.Host = net.JoinHostPort("localhost", u.Port())
	}
	info := c.ClientTLS
	if !secure(u) || info.CertFile == "" {
		return localMemberConnection{endpoint: u.String()}, nil
	}
	serverCert, err := tls.LoadX509KeyPair(info.CertFile, info.KeyFile)
	if err != nil {
		return localMemberConnection{endpoint: u.String()}, err
	}
	// If the certificate is not valid for the listen address, use an advertised URL, as other clients do.
	for _, advertised := range c.AdvertiseClientURLs {
		if serverCert.Leaf.VerifyHostname(u.Hostname()) != nil && secure(advertised) {
			u = advertised
		}
	}
	// Trust the member's own server certificate in place of a CA, because the member's configuration does not
	// say which CA issued that certificate. As a result, no other server is trusted.
	a := localMemberConnection{endpoint: u.String(), caCertFile: info.CertFile, certFile: info.ClientCertFile, keyFile: info.ClientKeyFile}
	if a.certFile == "" || !a.isClientCertAccepted(u) {
		a.certFile, a.keyFile = info.CertFile, info.KeyFile
		if usages := serverCert.Leaf.ExtKeyUsage; info.ClientCertAuth && len(usages) > 0 &&
			!slices.Contains(usages, x509.ExtKeyUsageClientAuth) {
			a.clientCertWarning = fmt.Sprintf(
				"the member requires client certificates, but its own certificate (%s) is valid only for servers: "+
					"specify another with --cert and --key", a.certFile)
		}
	}
	return a, nil
}

// isClientCertAccepted reports whether the running member trusts the CA that issued the client certificate.
// The two can disagree if the member's configuration has changed since it started. If the member is
// unreachable, it returns true and leaves the connection error for the command to report.
func (a *localMemberConnection) isClientCertAccepted(u url.URL) bool {
	clientCert, err := tls.LoadX509KeyPair(a.certFile, a.keyFile)
	trusted, readErr := os.ReadFile(a.caCertFile)
	if err != nil || readErr != nil || u.Scheme != "https" {
		return true
	}
	accepted := true
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(trusted)
	c, err := tls.DialWithDialer(&net.Dialer{Timeout: tlsProbeTimeout}, "tcp", u.Host, &tls.Config{
		MinVersion: tls.VersionTLS12, RootCAs: roots,
		GetClientCertificate: func(r *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if accepted = r.SupportsCertificate(&clientCert) == nil; !accepted {
				return &tls.Certificate{}, nil
			}
			return &clientCert, nil
		},
	})
	if err == nil {
		_ = c.Close() // the connection was opened only to test the TLS handshake
	}
	return accepted
}
