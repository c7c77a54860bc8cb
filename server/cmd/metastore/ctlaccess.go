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

// access is how a client on the same machine reaches a member.
type access struct {
	endpoint          string
	cacert, cert, key string
	// warning says why the member will not let this client in.
	warning string
}

// answerTimeout is how long a member on the same machine may take to say which certificates it accepts.
// Tests change it.
var answerTimeout = 2 * time.Second

// firstProcess is the process that the container has started.
var firstProcess = "/proc/1"

// ownAccess returns the access to the member that runs in this container. It reads the
// member's command line, environment and config file. Without such a member, it returns
// etcd's usual port.
func ownAccess() (access, error) {
	a := access{endpoint: "127.0.0.1:2379"}
	line, err := os.ReadFile(filepath.Join(firstProcess, "cmdline"))
	args := strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")
	if err != nil || filepath.Base(args[0]) != "metastore" || len(args) > 1 && !strings.HasPrefix(args[1], "-") {
		return a, nil // no server runs here as a container's first process
	}
	c, err := serverflags.Inspect(args[1:])
	if err != nil {
		return a, err
	}
	return accessTo(&c)
}

// accessTo prefers a port without TLS, which needs no certificate: nothing leaves
// the machine.
func accessTo(c *config.Config) (access, error) {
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
		return access{endpoint: u.String()}, nil
	}
	shown, err := tls.LoadX509KeyPair(info.CertFile, info.KeyFile)
	if err != nil {
		return access{endpoint: u.String()}, err
	}
	// If the certificate is for other names, take an advertised URL: clients use that,
	// too.
	for _, advertised := range c.AdvertiseClientURLs {
		if shown.Leaf.VerifyHostname(u.Hostname()) != nil && secure(advertised) {
			u = advertised
		}
	}
	// The member's certificate vouches for itself: no setting names the authority
	// of a server, and this trusts nobody else.
	a := access{endpoint: u.String(), cacert: info.CertFile, cert: info.ClientCertFile, key: info.ClientKeyFile}
	if a.cert == "" || !a.fits(u) {
		a.cert, a.key = info.CertFile, info.KeyFile
		if usages := shown.Leaf.ExtKeyUsage; info.ClientCertAuth && len(usages) > 0 && !slices.Contains(usages, x509.ExtKeyUsageClientAuth) {
			a.warning = fmt.Sprintf("clients have to show a certificate, and this member's own (%s) is for servers only: name another with --cert and --key", a.cert)
		}
	}
	return a, nil
}

// fits says that the member knows the authority of the certificate for clients. One that was started with
// earlier settings may not know it. If the member does not answer, the command says why.
func (a *access) fits(u url.URL) bool {
	own, err := tls.LoadX509KeyPair(a.cert, a.key)
	trusted, readErr := os.ReadFile(a.cacert)
	if err != nil || readErr != nil || u.Scheme != "https" {
		return true
	}
	known, roots := true, x509.NewCertPool()
	roots.AppendCertsFromPEM(trusted)
	c, err := tls.DialWithDialer(&net.Dialer{Timeout: answerTimeout}, "tcp", u.Host, &tls.Config{
		MinVersion: tls.VersionTLS12, RootCAs: roots,
		GetClientCertificate: func(r *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if known = r.SupportsCertificate(&own) == nil; !known {
				return &tls.Certificate{}, nil
			}
			return &own, nil
		},
	})
	if err == nil {
		_ = c.Close() // nothing was sent
	}
	return known
}
