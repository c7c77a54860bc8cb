package listen

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

// caBundle holds the CA certificates from a file. It reloads the file whenever a certificate must be
// verified, so that CAs can be rotated without a restart. If the file is unreadable or contains no
// certificate, the previous CAs stay in effect: a bad update must not disconnect members that trust each
// other.
type caBundle struct {
	filePath string
	log      *slog.Logger
	// verifyAllowedNames, if not nil, rejects certificates whose names are not allowed.
	verifyAllowedNames func(raw [][]byte, chains [][]*x509.Certificate) error

	mu        sync.Mutex
	loadedPEM []byte
	certPool  *x509.CertPool
}

// loadCABundle loads a CA bundle for the first time. It returns nil if file is empty.
func loadCABundle(file string, log *slog.Logger) (*caBundle, error) {
	if file == "" {
		return nil, nil
	}
	a := &caBundle{filePath: file, log: log}
	return a, a.reload()
}

func (a *caBundle) reload() error {
	text, err := os.ReadFile(a.filePath)
	if err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.certPool != nil && bytes.Equal(text, a.loadedPEM) {
		return nil
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return fmt.Errorf("%s: %w", a.filePath, errors.New("no PEM certificate found"))
	}
	a.loadedPEM = text
	a.certPool = pool
	return nil
}

// currentPool reloads the file and returns the current CAs.
func (a *caBundle) currentPool() *x509.CertPool {
	if err := a.reload(); err != nil {
		a.log.Warn("failed to reload the CA bundle; keeping the previously loaded CAs", "file", a.filePath, "error", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.certPool
}

// contains reports whether the bundle currently contains the given CA certificate.
func (a *caBundle) contains(ca *x509.Certificate) bool {
	return a != nil && certPoolContains(a.currentPool(), ca)
}

// isTrustedClientCert reports whether a client certificate chains to one of the current CAs. certs holds the leaf
// certificate followed by its intermediates.
func (a *caBundle) isTrustedClientCert(certs []*x509.Certificate) bool {
	if a == nil || len(certs) == 0 {
		return false
	}
	o := x509.VerifyOptions{
		Roots: a.currentPool(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	for _, c := range certs[1:] {
		o.Intermediates.AddCert(c)
	}
	chains, err := certs[0].Verify(o)
	if err != nil {
		return false
	}
	return a.verifyAllowedNames == nil || a.verifyAllowedNames(nil, chains) == nil
}

// appendToCertPool returns a copy of pool with the bundle's current CAs added. If the bundle is nil, it returns pool
// itself.
func (a *caBundle) appendToCertPool(pool *x509.CertPool) *x509.CertPool {
	if a == nil {
		return pool
	}
	a.currentPool()
	a.mu.Lock()
	defer a.mu.Unlock()
	all := pool.Clone()
	all.AppendCertsFromPEM(a.loadedPEM)
	return all
}

func certPoolContains(pool *x509.CertPool, c *x509.Certificate) bool {
	with := pool.Clone()
	with.AddCert(c)
	return with.Equal(pool)
}

// newServerTLSConfig returns the configuration for accepting connections. The certificate and the CA bundle are
// reloaded on every handshake. adminCAs, if not nil, holds additional client CAs.
func newServerTLSConfig(
	info *transport.TLSInfo, adminCAs *caBundle, protos []string, checkCRL func(tls.ConnectionState) error, log *slog.Logger,
) (*tls.Config, error) {
	c, err := info.ServerConfig()
	if err != nil {
		return nil, err
	}
	c.NextProtos = protos
	c.VerifyConnection = checkCRL
	trusted, err := loadCABundle(info.TrustedCAFile, log)
	hasCAs := trusted != nil || adminCAs != nil
	if err != nil || !hasCAs {
		return c, err
	}
	fallbackCAs := x509.NewCertPool() // These CAs are trusted if no CA file is configured.
	if c.ClientAuth == tls.NoClientCert {
		// Client certificates are optional here: only administrators need one, and IsAdministrator verifies
		// it later. So the handshake requests a certificate but must not verify it, or it would reject
		// ordinary clients that present a certificate from another CA.
		adminCAs.verifyAllowedNames = c.VerifyPeerCertificate
		c.ClientAuth = tls.RequestClientCert
		c.VerifyPeerCertificate = nil
		// Disable session resumption, because a resumed session would reuse the client certificate of the original
		// session.
		c.SessionTicketsDisabled = true
	} else if trusted == nil {
		if fallbackCAs, err = x509.SystemCertPool(); err != nil {
			return nil, err
		}
	}
	c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		current := c.Clone()
		pool := fallbackCAs
		if trusted != nil {
			pool = trusted.currentPool()
		}
		current.GetConfigForClient = nil
		current.ClientCAs = adminCAs.appendToCertPool(pool)
		return current, nil
	}
	return c, nil
}

// newPeerDialTLSConfigFunc returns a function that builds the configuration for connecting to a peer.
func newPeerDialTLSConfigFunc(info *transport.TLSInfo, log *slog.Logger) (func() *tls.Config, error) {
	c, err := info.ClientConfig()
	if err != nil {
		return nil, err
	}
	trusted, err := loadCABundle(info.TrustedCAFile, log)
	if err != nil {
		return nil, err
	}
	return func() *tls.Config {
		current := c.Clone()
		if trusted != nil {
			current.RootCAs = trusted.currentPool()
		}
		return current
	}, nil
}
