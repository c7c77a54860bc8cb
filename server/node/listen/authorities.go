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

// authorities has the certificate authorities in a file. It reads the file again whenever a
// certificate has to be verified, so that authorities can change without a restart. If the file
// cannot be read or has no certificate, the previous authorities stay: a mistake must not cut off
// members that trust each other.
type authorities struct {
	file string
	log  *slog.Logger
	// checkNames returns an error if a certificate has a name that is not allowed; nil: all are.
	checkNames func(raw [][]byte, chains [][]*x509.Certificate) error

	mu   sync.Mutex
	text []byte
	pool *x509.CertPool
}

// openAuthorities reads the file for the first time; nil without a file.
func openAuthorities(file string, log *slog.Logger) (*authorities, error) {
	if file == "" {
		return nil, nil
	}
	a := &authorities{file: file, log: log}
	return a, a.read()
}

func (a *authorities) read() error {
	text, err := os.ReadFile(a.file)
	if err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pool != nil && bytes.Equal(text, a.text) {
		return nil
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		return fmt.Errorf("%s: %w", a.file, errors.New("no certificate in PEM"))
	}
	a.text, a.pool = text, pool
	return nil
}

// now returns the present authorities.
func (a *authorities) now() *x509.CertPool {
	if err := a.read(); err != nil {
		a.log.Warn("certificate authorities not read; those that were read before stay trusted", "file", a.file, "error", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.pool
}

// has tells whether the file has an authority now.
func (a *authorities) has(authority *x509.Certificate) bool {
	return a != nil && contains(a.now(), authority)
}

// vouchFor tells whether the present authorities have signed a client's certificate, which comes first. The
// others lead from it to an authority.
func (a *authorities) vouchFor(certs []*x509.Certificate) bool {
	if a == nil || len(certs) == 0 {
		return false
	}
	o := x509.VerifyOptions{Roots: a.now(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	for _, c := range certs[1:] {
		o.Intermediates.AddCert(c)
	}
	chains, err := certs[0].Verify(o)
	return err == nil && (a.checkNames == nil || a.checkNames(nil, chains) == nil)
}

// addedTo returns a pool that also has the present authorities of the file. Without a file, it is the
// same pool.
func (a *authorities) addedTo(pool *x509.CertPool) *x509.CertPool {
	if a == nil {
		return pool
	}
	a.now()
	a.mu.Lock()
	defer a.mu.Unlock()
	all := pool.Clone()
	all.AppendCertsFromPEM(a.text)
	return all
}

func contains(pool *x509.CertPool, c *x509.Certificate) bool {
	with := pool.Clone()
	with.AddCert(c)
	return with.Equal(pool)
}

// serverTLS returns the config for accepting connections. It reads the certificate and the
// authorities again at each handshake. admins has more authorities for clients; nil: there are none.
func serverTLS(info *transport.TLSInfo, admins *authorities, protos []string, checkCRL func(tls.ConnectionState) error, log *slog.Logger) (*tls.Config, error) {
	c, err := info.ServerConfig()
	if err != nil {
		return nil, err
	}
	c.NextProtos = protos
	c.VerifyConnection = checkCRL
	trusted, err := openAuthorities(info.TrustedCAFile, log)
	if err != nil || trusted == nil && admins == nil {
		return c, err
	}
	others := x509.NewCertPool() // whose certificates count if trusted is nil
	if c.ClientAuth == tls.NoClientCert {
		// Only administrators need a certificate, and IsAdministrator checks it. The handshake must not, or it
		// would refuse clients that show one of another authority.
		admins.checkNames = c.VerifyPeerCertificate
		c.ClientAuth, c.VerifyPeerCertificate = tls.RequestClientCert, nil
		c.SessionTicketsDisabled = true // a resumed session would show the certificate of the first one
	} else if trusted == nil {
		if others, err = x509.SystemCertPool(); err != nil {
			return nil, err
		}
	}
	c.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
		now, pool := c.Clone(), others
		if trusted != nil {
			pool = trusted.now()
		}
		now.GetConfigForClient, now.ClientCAs = nil, admins.addedTo(pool)
		return now, nil
	}
	return c, nil
}

// clientTLS returns a function that makes the config for connecting to a peer.
func clientTLS(info *transport.TLSInfo, log *slog.Logger) (func() *tls.Config, error) {
	c, err := info.ClientConfig()
	if err != nil {
		return nil, err
	}
	trusted, err := openAuthorities(info.TrustedCAFile, log)
	if err != nil {
		return nil, err
	}
	return func() *tls.Config {
		now := c.Clone()
		if trusted != nil {
			now.RootCAs = trusted.now()
		}
		return now
	}, nil
}
