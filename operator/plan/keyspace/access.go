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
	keyAuthorities = "ca.crt"
	keyAuthority   = "ca.key"
	keyCertificate = "tls.crt"
	keyPrivate     = "tls.key"
	// keyTrustedCAs holds the CAs whose client certificates the keyspace accepts, starting with the current
	// CA.
	keyTrusted = "trusted-ca.crt"
	// keyNextCACert and keyNextCAKey hold the CA that will replace the current one.
	keyNext        = "next-ca.crt"
	keyNextPrivate = "next-ca.key"

	keyHyperShiftAuthorities = "etcd-client-ca.crt"
	keyHyperShiftCertificate = "etcd-client.crt"
	keyHyperShiftPrivate     = "etcd-client.key"
)

// clientName is the common name of the client certificate. If the tenant enables authentication in the
// keyspace, the certificate authenticates as its root user. No other keyspace accepts the certificate.
const clientName = "root"

// Credentials is the content of the Secret with which clients connect to a keyspace.
type Access struct {
	// Endpoint is the URL of the keyspace.
	Endpoint string
	// ServerCAs is the CA bundle for the members' serving certificates. If client TLS is disabled, it is
	// empty, and so are all following fields.
	Members []byte
	// CA signs client certificates. NextCA replaces it before it expires.
	Authority, Next pki.Pair
	// TrustedCAs is the PEM bundle of all CAs whose client certificates the keyspace accepts.
	Trusted []byte
	// Client is the client certificate with its key.
	Client pki.Pair
}

// ReadCredentials parses the Secret data that MergeInto has written.
func ReadAccess(data map[string][]byte) Access {
	return Access{
		Endpoint:  string(data[keyEndpoint]),
		Authority: pki.Pair{Cert: pki.First(data[keyTrusted]), Key: data[keyAuthority]},
		Next:      pki.Pair{Cert: data[keyNext], Key: data[keyNextPrivate]},
		Trusted:   data[keyTrusted],
		Client:    pki.Pair{Cert: data[keyCertificate], Key: data[keyPrivate]},
	}
}

// MergeInto returns a copy of the Secret data with the credentials written into it. Keys that others have
// added are preserved.
//
// ca.crt starts with the CA that ca.key belongs to, because Kamaji signs with the first CA and trusts all of
// them.
func (a Access) Into(data map[string][]byte) map[string][]byte {
	all := pki.Bundle(a.Authority.Cert, a.Members)
	out := maps.Clone(data)
	if out == nil {
		out = map[string][]byte{}
	}
	for key, value := range map[string][]byte{
		keyEndpoint: []byte(a.Endpoint), keyAuthorities: all, keyAuthority: a.Authority.Key, keyTrusted: a.Trusted,
		keyCertificate: a.Client.Cert, keyPrivate: a.Client.Key, keyNext: a.Next.Cert, keyNextPrivate: a.Next.Key,
		keyHyperShiftAuthorities: all, keyHyperShiftCertificate: a.Client.Cert, keyHyperShiftPrivate: a.Client.Key,
	} {
		if len(value) == 0 {
			delete(out, key)
		} else {
			out[key] = value
		}
	}
	return out
}

// StoredIn reports whether the Secret data already contains these credentials.
func (a Access) Holds(data map[string][]byte) bool {
	return maps.EqualFunc(a.Into(data), data, bytes.Equal)
}

// TrustedBy reports whether the Secret holds the key of a CA in the bundle that a keyspace trusts. A
// certificate alone proves nothing, because every client has a copy.
func (a Access) TrustedBy(trusted []byte, now time.Time) bool {
	return usable(a.Authority, now) && pki.SignedBy(a.Authority.Cert, trusted)
}

// Renewed returns the desired credentials of a keyspace. serverCAs is the CA bundle for the members'
// certificates, and trusted is the bundle that the keyspace currently trusts.
//
// The CA is rotated in two steps, so that no client ever holds a certificate that the keyspace rejects: first
// the keyspace trusts both CAs, then the client certificate is reissued. The old CA stays trusted until it
// expires, because clients may have signed their own certificates with it. If there is no usable CA, the
// Secret was deleted or corrupted, and only the new CA is trusted.
func (a Access) Renewed(keyspace, endpoint string, members, trusted []byte, l pki.Lifetimes, now time.Time) (Access, error) {
	a.Endpoint, a.Members = endpoint, members
	if len(members) == 0 {
		return Access{Endpoint: endpoint}, nil
	}
	var err error
	switch {
	case !usable(a.Authority, now):
		a.Trusted, a.Next = nil, pki.Pair{}
		a.Authority, err = pki.NewAuthority(keyspace, l.Authority, now)
	case !usable(a.Next, now) && pki.Due(a.Authority.Cert, now):
		a.Next, err = pki.NewAuthority(keyspace, l.Authority, now)
	case !usable(a.Next, now):
		a.Next = pki.Pair{}
	case pki.SignedBy(a.Next.Cert, trusted):
		a.Authority, a.Next = a.Next, pki.Pair{}
	}
	if err != nil {
		return a, fmt.Errorf("create the keyspace's CA: %w", err)
	}
	a.Trusted = pki.Unexpired(pki.Bundle(a.Authority.Cert, a.Next.Cert, a.Trusted), now)
	if a.Client.Matches() && pki.SignedBy(a.Client.Cert, a.Authority.Cert) && !pki.Due(a.Client.Cert, now) {
		return a, nil
	}
	a.Client, err = pki.Issue(a.Authority, pki.Request{CommonName: clientName, Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, l.Certificate, now)
	if err != nil {
		return a, fmt.Errorf("issue the keyspace's client certificate: %w", err)
	}
	return a, nil
}

// canSign reports whether a pair is a valid CA that can sign certificates.
func usable(p pki.Pair, now time.Time) bool {
	return len(p.Cert) <= maxCABytes && p.Matches() && pki.SignedBy(p.Cert, p.Cert) && now.Before(pki.NotAfter(p.Cert))
}
