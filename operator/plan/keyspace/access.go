package keyspace

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"maps"
	"time"

	"metastore.io/metastore/operator/pki"
)

// The keys of the Secret. Clients know the keys of the type kubernetes.io/tls. HyperShift reads the
// same certificate under names of its own.
const (
	keyEndpoint    = "endpoint"
	keyAuthorities = "ca.crt"
	keyAuthority   = "ca.key"
	keyCertificate = "tls.crt"
	keyPrivate     = "tls.key"
	// keyTrusted has the authorities whose certificates open the keyspace, the present one first.
	keyTrusted = "trusted-ca.crt"
	// keyNext and keyNextPrivate have the authority that replaces the present one.
	keyNext        = "next-ca.crt"
	keyNextPrivate = "next-ca.key"

	keyHyperShiftAuthorities = "etcd-client-ca.crt"
	keyHyperShiftCertificate = "etcd-client.crt"
	keyHyperShiftPrivate     = "etcd-client.key"
)

// clientName is the common name of the client's certificate. If the tenant switches users on in the
// keyspace, it is the user who may do everything there. No other keyspace accepts the certificate.
const clientName = "root"

// Access is the content of a Secret that opens a keyspace.
type Access struct {
	// Endpoint is the URL of the keyspace.
	Endpoint string
	// Members are the authorities of the members' certificates; empty if they have no TLS for
	// clients. Then all that follows is empty, too.
	Members []byte
	// Authority signs the certificates of clients. Next replaces it before it expires.
	Authority, Next pki.Pair
	// Trusted are all authorities whose certificates open the keyspace, as PEM.
	Trusted []byte
	// Client is the certificate of the client.
	Client pki.Pair
}

// ReadAccess reads back what Into has written.
func ReadAccess(data map[string][]byte) Access {
	return Access{
		Endpoint:  string(data[keyEndpoint]),
		Authority: pki.Pair{Cert: pki.First(data[keyTrusted]), Key: data[keyAuthority]},
		Next:      pki.Pair{Cert: data[keyNext], Key: data[keyNextPrivate]},
		Trusted:   data[keyTrusted],
		Client:    pki.Pair{Cert: data[keyCertificate], Key: data[keyPrivate]},
	}
}

// Into returns the data of a Secret with the access in it. Keys that somebody has added stay.
//
// ca.crt begins with the authority that ca.key belongs to: Kamaji signs with that one, and trusts
// all.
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

// Holds says that the data of a Secret have the access in them.
func (a Access) Holds(data map[string][]byte) bool {
	return maps.EqualFunc(a.Into(data), data, bytes.Equal)
}

// TrustedBy reports whether the Secret holds the key of a CA in the bundle that a keyspace trusts. A
// certificate alone proves nothing, because every client has a copy.
func (a Access) TrustedBy(trusted []byte, now time.Time) bool {
	return usable(a.Authority, now) && pki.SignedBy(a.Authority.Cert, trusted)
}

// Renewed returns what the Secret of a keyspace is to have. members are the authorities of the
// members' certificates, and trusted those that the keyspace trusts at present.
//
// Another authority comes in two steps, so that no client has a certificate that the keyspace does
// not know: first the keyspace trusts both, then the client's certificate changes. The keyspace goes
// on trusting the old authority until that expires, because clients may have signed certificates
// with it. If there is no usable authority, somebody has deleted or damaged the Secret. Then only
// the new authority counts.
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
		return a, fmt.Errorf("make the authority of the keyspace: %w", err)
	}
	a.Trusted = pki.Unexpired(pki.Bundle(a.Authority.Cert, a.Next.Cert, a.Trusted), now)
	if a.Client.Matches() && pki.SignedBy(a.Client.Cert, a.Authority.Cert) && !pki.Due(a.Client.Cert, now) {
		return a, nil
	}
	a.Client, err = pki.Issue(a.Authority, pki.Request{CommonName: clientName, Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, l.Certificate, now)
	if err != nil {
		return a, fmt.Errorf("issue the certificate of the keyspace's clients: %w", err)
	}
	return a, nil
}

// usable says that a pair can sign certificates.
func usable(p pki.Pair, now time.Time) bool {
	return len(p.Cert) <= maxCABytes && p.Matches() && pki.SignedBy(p.Cert, p.Cert) && now.Before(pki.NotAfter(p.Cert))
}
