package listen

import (
	"crypto/tls"
	"crypto/x509"
)

// TrustsClientCA reports whether the members accept client certificates issued by the given CA.
func (t TLS) TrustsClientsOf(authority *x509.Certificate) bool {
	c := t.client
	if c == nil {
		return false
	}
	now := c
	if c.GetConfigForClient != nil {
		var err error
		if now, err = c.GetConfigForClient(&tls.ClientHelloInfo{}); err != nil || now == nil {
			now = c
		}
	}
	return now.ClientCAs != nil && contains(now.ClientCAs, authority)
}

// IsAdministrator reports whether the client presented a certificate issued by an administrator CA.
func (t TLS) IsAdministrator(client *tls.ConnectionState) bool {
	for _, chain := range client.VerifiedChains {
		if t.admins.has(chain[len(chain)-1]) {
			return true
		}
	}
	return len(client.VerifiedChains) == 0 && t.admins.vouchFor(client.PeerCertificates)
}

// withKeyspaceCAs returns a configuration for the clients of all keyspaces. If a keyspace has its own CA
// bundle, its clients must present a certificate issued by one of those CAs. VerifyConnection is kept, so the
// members' CRL applies to these clients too. Their TLS sessions are never resumed, because a ticket for one
// keyspace would grant access to another.
//
// Clients of all other keyspaces present a certificate from the members' CA. That certificate also grants
// access to the default keyspace, and thus to the management of all keyspaces, unless the default keyspace
// has authentication enabled or administrators have their own CA.
func forKeyspaces(c *tls.Config, authorities func(serverName string) *x509.CertPool) *tls.Config {
	all := c.Clone()
	all.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		now := c
		if c.GetConfigForClient != nil {
			own, err := c.GetConfigForClient(hello)
			if err != nil {
				return nil, err
			}
			if own != nil {
				now = own
			}
		}
		pool := authorities(hello.ServerName)
		if pool == nil {
			return now, nil
		}
		own := now.Clone()
		own.GetConfigForClient = nil
		own.ClientAuth, own.ClientCAs, own.SessionTicketsDisabled = tls.RequireAndVerifyClientCert, pool, true
		own.VerifyPeerCertificate = nil // the allowed names apply only to certificates from the members' CA
		return own, nil
	}
	return all
}
