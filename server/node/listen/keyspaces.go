package listen

import (
	"crypto/tls"
	"crypto/x509"
)

// TrustsClientsOf tells whether the members accept clients' certificates from an authority.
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

// IsAdministrator tells whether the client of a connection has a certificate from the administrators'
// authorities.
func (t TLS) IsAdministrator(client *tls.ConnectionState) bool {
	for _, chain := range client.VerifiedChains {
		if t.admins.has(chain[len(chain)-1]) {
			return true
		}
	}
	return len(client.VerifiedChains) == 0 && t.admins.vouchFor(client.PeerCertificates)
}

// forKeyspaces returns a config for the clients of all keyspaces. If a keyspace has its own
// authorities, its clients must show a certificate from one of them. VerifyConnection stays, so
// that the members' list of revoked certificates applies to them, too. Their TLS sessions are never
// resumed, since a ticket from one keyspace would open another.
//
// Clients of all other keyspaces show a certificate from the members' authorities. It also opens
// the default keyspace, and with it the management of all keyspaces, unless the default keyspace
// has users, or administrators have an authority of their own.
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
		own.VerifyPeerCertificate = nil // it checks names that the members' authority gives
		return own, nil
	}
	return all
}
