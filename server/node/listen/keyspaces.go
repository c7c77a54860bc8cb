package listen

import (
	"crypto/tls"
	"crypto/x509"
)

// TrustsClientCA reports whether the members accept client certificates issued by the given CA.
func (t TLSConfigs) TrustsClientCA(ca *x509.Certificate) bool {
	c := t.clientListenerConfig
	if c == nil {
		return false
	}
	current := c
	if c.GetConfigForClient != nil {
		var err error
		if current, err = c.GetConfigForClient(&tls.ClientHelloInfo{}); err != nil || current == nil {
			current = c
		}
	}
	return current.ClientCAs != nil && certPoolContains(current.ClientCAs, ca)
}

// IsAdministrator reports whether the client presented a certificate issued by an administrator CA.
func (t TLSConfigs) IsAdministrator(client *tls.ConnectionState) bool {
	for _, chain := range client.VerifiedChains {
		if t.adminCAs.contains(chain[len(chain)-1]) {
			return true
		}
	}
	return len(client.VerifiedChains) == 0 && t.adminCAs.isTrustedClientCert(client.PeerCertificates)
}

// withKeyspaceCAs returns a copy of c that selects the trusted client CAs by the keyspace that the TLS server
// name (SNI) refers to. If a keyspace has its own CA bundle, its clients must present a certificate issued by
// one of those CAs. VerifyConnection is kept, so the member's certificate revocation list applies to these
// clients too. Their TLS sessions are never resumed, because a session ticket for one keyspace would grant
// access to another.
//
// Clients of all other keyspaces present a certificate from the member's client CA (--trusted-ca-file). That
// certificate also grants access to the default keyspace, and thus to the management of all keyspaces, unless
// the default keyspace has authentication enabled or administrators have their own CA.
func withKeyspaceCAs(c *tls.Config, keyspaceCAs func(serverName string) *x509.CertPool) *tls.Config {
	all := c.Clone()
	all.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		current := c
		if c.GetConfigForClient != nil {
			own, err := c.GetConfigForClient(hello)
			if err != nil {
				return nil, err
			}
			if own != nil {
				current = own
			}
		}
		pool := keyspaceCAs(hello.ServerName)
		if pool == nil {
			return current, nil
		}
		own := current.Clone()
		own.GetConfigForClient = nil
		own.ClientAuth = tls.RequireAndVerifyClientCert
		own.ClientCAs = pool
		own.SessionTicketsDisabled = true
		// The member's allow list of certificate names does not apply to certificates issued by a keyspace's
		// own CA.
		own.VerifyPeerCertificate = nil
		return own, nil
	}
	return all
}
