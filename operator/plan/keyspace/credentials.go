package keyspace

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"maps"
	"time"

	"metastore.io/metastore/operator/pki"
)

// The keys of the keyspace's Secret. Most clients expect the keys of the kubernetes.io/tls type. HyperShift
// reads the same certificate under its own key names.
const (
	keyEndpoint    = "endpoint"
	keyCABundle    = "ca.crt"
	keyCAKey       = "ca.key"
	keyCertificate = "tls.crt"
	keyPrivateKey  = "tls.key"
	// secretKeyTrustedCAs holds the CAs whose client certificates the keyspace accepts, starting with the
	// current CA.
	keyTrustedCAs = "trusted-ca.crt"
	// secretKeyNextCACert and secretKeyNextCAPrivateKey hold the CA that will replace the current one.
	keyNextCACert = "next-ca.crt"
	keyNextCAKey  = "next-ca.key"

	keyHyperShiftCABundle    = "etcd-client-ca.crt"
	keyHyperShiftCertificate = "etcd-client.crt"
	keyHyperShiftPrivateKey  = "etcd-client.key"
)

// clientCertCommonName is the common name of the client certificate. If the tenant enables authentication in
// the keyspace, the certificate authenticates as its root user. No other keyspace accepts the certificate.
const clientName = "root"

// Credentials is the content of the Secret with which clients connect to a keyspace.
type Credentials struct {
	// Endpoint is the URL of the keyspace.
	Endpoint string
	// ServerCAs is the CA bundle for the members' serving certificates. If client TLS is disabled, it is
	// empty, and so are all following fields.
	ServerCAs []byte
	// SigningCA signs client certificates. NextSigningCA replaces it before it expires.
	CA, NextCA pki.Pair
	// TrustedCAs is the PEM bundle of all CAs whose client certificates the keyspace accepts.
	TrustedCAs []byte
	// ClientCert is the client certificate with its key.
	Client pki.Pair
}

// ReadCredentials parses the Secret data that MergeIntoSecretData has written.
func ReadCredentials(data map[string][]byte) Credentials {
	return Credentials{
		Endpoint:   string(data[keyEndpoint]),
		CA:         pki.Pair{Cert: pki.FirstCert(data[keyTrustedCAs]), Key: data[keyCAKey]},
		NextCA:     pki.Pair{Cert: data[keyNextCACert], Key: data[keyNextCAKey]},
		TrustedCAs: data[keyTrustedCAs],
		Client:     pki.Pair{Cert: data[keyCertificate], Key: data[keyPrivateKey]},
	}
}

// MergeIntoSecretData returns a copy of the Secret data with the credentials written into it. Keys that
// others have added are preserved.
//
// ca.crt starts with the CA that ca.key belongs to, because Kamaji signs with the first CA and trusts all of
// them.
func (a Credentials) MergeInto(data map[string][]byte) map[string][]byte {
	all := pki.Bundle(a.CA.Cert, a.ServerCAs)
	out := maps.Clone(data)
	if out == nil {
		out = map[string][]byte{}
	}
	for key, value := range map[string][]byte{
		keyEndpoint: []byte(a.Endpoint), keyCABundle: all, keyCAKey: a.CA.Key, keyTrustedCAs: a.TrustedCAs,
		keyCertificate: a.Client.Cert, keyPrivateKey: a.Client.Key, keyNextCACert: a.NextCA.Cert, keyNextCAKey: a.NextCA.Key,
		keyHyperShiftCABundle: all, keyHyperShiftCertificate: a.Client.Cert, keyHyperShiftPrivateKey: a.Client.Key,
	} {
		if len(value) == 0 {
			delete(out, key)
		} else {
			out[key] = value
		}
	}
	return out
}

// MatchSecretData reports whether the Secret data already contains these credentials.
func (a Credentials) StoredIn(data map[string][]byte) bool {
	return maps.EqualFunc(a.MergeInto(data), data, bytes.Equal)
}

// HoldsTrustedCAKey reports whether the Secret holds the key of a CA in the bundle that a keyspace trusts. A
// certificate alone proves nothing, because every client has a copy.
func (a Credentials) TrustedBy(trusted []byte, now time.Time) bool {
	return canSign(a.CA, now) && pki.SignedBy(a.CA.Cert, trusted)
}

// RenewIfNeeded returns the desired credentials of a keyspace. serverCAs is the CA bundle for the members'
// certificates, and trusted is the bundle that the keyspace currently trusts.
//
// The CA is rotated in two steps, so that no client ever holds a certificate that the keyspace rejects: first
// the keyspace trusts both CAs, then the client certificate is reissued. The old CA stays trusted until it
// expires, because clients may have signed their own certificates with it. If there is no usable CA, the
// Secret was deleted or corrupted, and only the new CA is trusted.
func (a Credentials) Renewed(keyspace, endpoint string, serverCAs, trusted []byte, l pki.Lifetimes, now time.Time) (Credentials, error) {
	a.Endpoint, a.ServerCAs = endpoint, serverCAs
	if len(serverCAs) == 0 {
		return Credentials{Endpoint: endpoint}, nil
	}
	var err error
	switch {
	case !canSign(a.CA, now):
		a.TrustedCAs, a.NextCA = nil, pki.Pair{}
		a.CA, err = pki.NewCA(keyspace, l.CA, now)
	case !canSign(a.NextCA, now) && pki.NeedsRenewal(a.CA.Cert, now):
		a.NextCA, err = pki.NewCA(keyspace, l.CA, now)
	case !canSign(a.NextCA, now):
		a.NextCA = pki.Pair{}
	case pki.SignedBy(a.NextCA.Cert, trusted):
		a.CA, a.NextCA = a.NextCA, pki.Pair{}
	}
	if err != nil {
		return a, fmt.Errorf("create the keyspace's CA: %w", err)
	}
	a.TrustedCAs = pki.Unexpired(pki.Bundle(a.CA.Cert, a.NextCA.Cert, a.TrustedCAs), now)
	if a.Client.KeyMatches() && pki.SignedBy(a.Client.Cert, a.CA.Cert) && !pki.NeedsRenewal(a.Client.Cert, now) {
		return a, nil
	}
	a.Client, err = pki.Issue(a.CA, pki.Request{CommonName: clientName, Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, l.Certificate, now)
	if err != nil {
		return a, fmt.Errorf("issue the keyspace's client certificate: %w", err)
	}
	return a, nil
}

// isValidSigningCA reports whether a pair is a valid CA that can sign certificates.
func canSign(p pki.Pair, now time.Time) bool {
	return len(p.Cert) <= maxCABytes && p.KeyMatches() && pki.SignedBy(p.Cert, p.Cert) && now.Before(pki.NotAfter(p.Cert))
}
