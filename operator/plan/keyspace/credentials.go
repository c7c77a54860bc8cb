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
	secretKeyEndpoint     = "endpoint"
	secretKeyCABundle     = "ca.crt"
	secretKeyCAPrivateKey = "ca.key"
	secretKeyCertificate  = "tls.crt"
	secretKeyPrivateKey   = "tls.key"
	// secretKeyTrustedCAs holds the CAs whose client certificates the keyspace accepts, starting with the
	// current CA.
	secretKeyTrustedCAs = "trusted-ca.crt"
	// secretKeyNextCACert and secretKeyNextCAPrivateKey hold the CA that will replace the current one.
	secretKeyNextCACert       = "next-ca.crt"
	secretKeyNextCAPrivateKey = "next-ca.key"

	secretKeyHyperShiftCABundle   = "etcd-client-ca.crt"
	secretKeyHyperShiftCert       = "etcd-client.crt"
	secretKeyHyperShiftPrivateKey = "etcd-client.key"
)

// clientCertCommonName is the common name of the client certificate. If the tenant enables authentication in
// the keyspace, the certificate authenticates as its root user. No other keyspace accepts the certificate.
const clientCertCommonName = "root"

// Credentials is the content of the Secret with which clients connect to a keyspace.
type Credentials struct {
	// Endpoint is the URL at which clients connect to the keyspace.
	Endpoint string
	// ServerCAs is the CA bundle that verifies the members' serving certificates. If client TLS is disabled,
	// it is empty, and so are all other fields except Endpoint.
	ServerCAs []byte
	// SigningCA signs client certificates. NextSigningCA is its successor, which takes over before SigningCA
	// expires.
	SigningCA, NextSigningCA pki.KeyPair
	// TrustedCAs is the PEM bundle of all CAs whose client certificates the keyspace accepts.
	TrustedCAs []byte
	// ClientCert is the client certificate with its key.
	ClientCert pki.KeyPair
}

// ReadCredentials parses the Secret data that MergeIntoSecretData has written.
func ReadCredentials(data map[string][]byte) Credentials {
	return Credentials{
		Endpoint:      string(data[secretKeyEndpoint]),
		SigningCA:     pki.KeyPair{Cert: pki.FirstCert(data[secretKeyTrustedCAs]), Key: data[secretKeyCAPrivateKey]},
		NextSigningCA: pki.KeyPair{Cert: data[secretKeyNextCACert], Key: data[secretKeyNextCAPrivateKey]},
		TrustedCAs:    data[secretKeyTrustedCAs],
		ClientCert:    pki.KeyPair{Cert: data[secretKeyCertificate], Key: data[secretKeyPrivateKey]},
	}
}

// MergeIntoSecretData returns a copy of the Secret data with the credentials added. Other keys in the Secret
// are preserved. The CA that matches ca.key comes first in ca.crt, because Kamaji signs certificates with the
// first CA in that bundle.
func (a Credentials) MergeIntoSecretData(data map[string][]byte) map[string][]byte {
	all := pki.MergeBundles(a.SigningCA.Cert, a.ServerCAs)
	out := maps.Clone(data)
	if out == nil {
		out = map[string][]byte{}
	}
	for key, value := range map[string][]byte{
		secretKeyEndpoint: []byte(a.Endpoint), secretKeyCABundle: all, secretKeyCAPrivateKey: a.SigningCA.Key,
		secretKeyTrustedCAs:  a.TrustedCAs,
		secretKeyCertificate: a.ClientCert.Cert, secretKeyPrivateKey: a.ClientCert.Key,
		secretKeyNextCACert: a.NextSigningCA.Cert, secretKeyNextCAPrivateKey: a.NextSigningCA.Key,
		secretKeyHyperShiftCABundle: all, secretKeyHyperShiftCert: a.ClientCert.Cert, secretKeyHyperShiftPrivateKey: a.ClientCert.Key,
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
func (a Credentials) MatchSecretData(data map[string][]byte) bool {
	return maps.EqualFunc(a.MergeIntoSecretData(data), data, bytes.Equal)
}

// HoldsTrustedCAKey reports whether the credentials include the private key of a CA in trusted, the
// keyspace's client CA bundle. This proves that the Secret was created for this keyspace. A matching CA
// certificate would prove nothing, because certificates are public.
func (a Credentials) HoldsTrustedCAKey(trusted []byte, now time.Time) bool {
	return isValidSigningCA(a.SigningCA, now) && pki.IsSignedBy(a.SigningCA.Cert, trusted)
}

// RenewIfNeeded returns the desired credentials of a keyspace. serverCAs is the CA bundle for the members'
// certificates, and trusted is the bundle that the keyspace currently trusts.
//
// The CA is rotated in two steps, so that no client ever holds a certificate that the keyspace rejects: first
// the keyspace trusts both CAs, then the client certificate is reissued. The old CA stays trusted until it
// expires, because clients may have signed their own certificates with it. If there is no usable CA, the
// Secret was deleted or corrupted, and only the new CA is trusted.
func (a Credentials) RenewIfNeeded(
	keyspace, endpoint string, serverCAs, trusted []byte, l pki.Lifetimes, now time.Time,
) (Credentials, error) {
	a.Endpoint = endpoint
	a.ServerCAs = serverCAs
	if len(serverCAs) == 0 {
		return Credentials{Endpoint: endpoint}, nil
	}
	var err error
	switch {
	case !isValidSigningCA(a.SigningCA, now):
		a.TrustedCAs = nil
		a.NextSigningCA = pki.KeyPair{}
		a.SigningCA, err = pki.NewCA(keyspace, l.CA, now)
	case !isValidSigningCA(a.NextSigningCA, now) && pki.NeedsRenewal(a.SigningCA.Cert, now):
		a.NextSigningCA, err = pki.NewCA(keyspace, l.CA, now)
	case !isValidSigningCA(a.NextSigningCA, now):
		a.NextSigningCA = pki.KeyPair{}
	case pki.IsSignedBy(a.NextSigningCA.Cert, trusted):
		a.SigningCA = a.NextSigningCA
		a.NextSigningCA = pki.KeyPair{}
	}
	if err != nil {
		return a, fmt.Errorf("create the keyspace's CA: %w", err)
	}
	a.TrustedCAs = pki.DropExpiredCerts(pki.MergeBundles(a.SigningCA.Cert, a.NextSigningCA.Cert, a.TrustedCAs), now)
	if a.ClientCert.KeyMatchesCert() && pki.IsSignedBy(a.ClientCert.Cert, a.SigningCA.Cert) && !pki.NeedsRenewal(a.ClientCert.Cert, now) {
		return a, nil
	}
	a.ClientCert, err = pki.IssueCertificate(a.SigningCA, pki.CertRequest{
		CommonName: clientCertCommonName, Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, l.LeafCertificate, now)
	if err != nil {
		return a, fmt.Errorf("issue the keyspace's client certificate: %w", err)
	}
	return a, nil
}

// isValidSigningCA reports whether a pair is a valid CA that can sign certificates.
func isValidSigningCA(p pki.KeyPair, now time.Time) bool {
	return len(p.Cert) <= maxCACertBytes && p.KeyMatchesCert() && pki.IsSignedBy(p.Cert, p.Cert) && now.Before(pki.NotAfter(p.Cert))
}
