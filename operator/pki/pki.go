// Package pki issues and validates the certificates of a cluster. It defines their lifetimes and renewal
// times, checks user-provided certificates, and plans the steps of a CA rotation.
//
// Everything except key generation is pure: the same inputs and time give the same result. All certificates
// and keys are PEM-encoded. The controllers store the results in Secrets.
package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net"
	"slices"
	"time"

	"k8s.io/client-go/util/cert"
	"k8s.io/client-go/util/keyutil"
)

// Lifetimes holds the validity periods of the certificates that this package issues. Each is renewed when a
// third of its lifetime remains.
type Lifetimes struct {
	CA, Certificate time.Duration
	// PropagationDelay is the maximum time until every pod sees a change to a mounted Secret.
	PropagationDelay time.Duration
}

// DefaultLifetimes returns the lifetimes used in production. The kubelet refreshes mounted Secrets about once
// a minute.
func DefaultLifetimes() Lifetimes {
	return Lifetimes{CA: 10 * 365 * 24 * time.Hour, Certificate: 90 * 24 * time.Hour, PropagationDelay: 3 * time.Minute}
}

// clockSkew is the tolerated difference between the clocks of two machines.
const clockSkew = 5 * time.Minute

// Pair is a certificate with its private key and the CA bundle that verifies it.
type Pair struct{ CA, Cert, Key []byte }

// Empty reports whether the certificate or the key is missing.
func (p Pair) Empty() bool { return len(p.Cert) == 0 || len(p.Key) == 0 }

// KeyMatches reports whether the private key belongs to the certificate.
func (p Pair) KeyMatches() bool {
	_, err := tls.X509KeyPair(p.Cert, p.Key)
	return err == nil
}

// Equal reports whether two pairs are byte-for-byte identical.
func (p Pair) Equal(o Pair) bool {
	return bytes.Equal(p.CA, o.CA) && bytes.Equal(p.Cert, o.Cert) && bytes.Equal(p.Key, o.Key)
}

// NewCA creates a self-signed CA certificate and its key.
func NewCA(name string, lifetime time.Duration, now time.Time) (Pair, error) {
	key, serial, err := newKey()
	if err != nil {
		return Pair{}, err
	}
	t := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: name},
		NotBefore: now.Add(-clockSkew), NotAfter: now.Add(lifetime),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature,
	}
	return encode(t, t, key, key)
}

// Request describes the content of a certificate.
type Request struct {
	CommonName string
	// Names are the subject alternative names: DNS names, and IP addresses in text form.
	Names  []string
	Usages []x509.ExtKeyUsage
}

// Issue creates a certificate signed by ca. The certificate expires no later than the CA.
func Issue(ca Pair, r Request, lifetime time.Duration, now time.Time) (Pair, error) {
	signer, err := tls.X509KeyPair(ca.Cert, ca.Key)
	if err != nil {
		return Pair{}, fmt.Errorf("parse the CA: %w", err)
	}
	key, serial, err := newKey()
	if err != nil {
		return Pair{}, err
	}
	t := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: r.CommonName},
		NotBefore: now.Add(-clockSkew), NotAfter: earlier(now.Add(lifetime), signer.Leaf.NotAfter),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: r.Usages,
	}
	for _, name := range r.Names {
		if ip := net.ParseIP(name); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, name)
		}
	}
	p, err := encode(t, signer.Leaf, key, signer.PrivateKey.(crypto.Signer))
	p.CA = ca.Cert
	return p, err
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// newKey generates the private key and the serial number for a certificate.
func newKey() (*ecdsa.PrivateKey, *big.Int, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	return key, serial, err
}

func encode(t, parent *x509.Certificate, key *ecdsa.PrivateKey, signer crypto.Signer) (Pair, error) {
	der, err := x509.CreateCertificate(rand.Reader, t, parent, &key.PublicKey, signer)
	if err != nil {
		return Pair{}, err
	}
	parsed, err := x509.ParseCertificate(der)
	if err != nil {
		return Pair{}, err
	}
	text, err := cert.EncodeCertificates(parsed)
	if err != nil {
		return Pair{}, err
	}
	keyText, err := keyutil.MarshalPrivateKeyToPEM(key)
	return Pair{Cert: text, Key: keyText}, err
}

// NeedsRenewal reports whether a certificate from this package has to be reissued: it is missing or
// malformed, at most a third of its lifetime remains, or it lacks one of the names.
func NeedsRenewal(certificate []byte, now time.Time, names ...string) bool {
	leaf, err := parseFirstCert(certificate)
	if err != nil {
		return true
	}
	for _, name := range names {
		if !hasName(leaf, name) {
			return true
		}
	}
	return leaf.NotAfter.Sub(now) <= leaf.NotAfter.Sub(leaf.NotBefore)/3
}

// HasUsages reports whether a certificate lists all of the extended key usages.
func HasUsages(certificate []byte, usages []x509.ExtKeyUsage) bool {
	leaf, err := parseFirstCert(certificate)
	if err != nil {
		return false
	}
	for _, usage := range usages {
		if !slices.Contains(leaf.ExtKeyUsage, usage) {
			return false
		}
	}
	return true
}

func hasName(leaf *x509.Certificate, name string) bool {
	for _, dns := range leaf.DNSNames {
		if dns == name {
			return true
		}
	}
	for _, ip := range leaf.IPAddresses {
		if ip.String() == name {
			return true
		}
	}
	return false
}

// MissingNames returns the names that a certificate does not cover. A name may start with a wildcard.
func MissingNames(certificate []byte, names ...string) []string {
	leaf, err := parseFirstCert(certificate)
	if err != nil {
		return names
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return leaf.VerifyHostname(name) == nil })
}

// NotAfter returns when a certificate expires, or the zero time if it cannot be parsed.
func NotAfter(certificate []byte) time.Time {
	leaf, err := parseFirstCert(certificate)
	if err != nil {
		return time.Time{}
	}
	return leaf.NotAfter
}

// maxExpiryWarning is the earliest time before its expiry at which a certificate is reported as expiring.
const maxExpiryWarning = 14 * 24 * time.Hour

// ExpiresSoon reports whether a certificate is about to expire and its renewal is overdue. Renewal normally
// happens with a third of the lifetime remaining, so it is overdue with a quarter.
func ExpiresSoon(certificate []byte, now time.Time) bool {
	leaf, err := parseFirstCert(certificate)
	if err != nil {
		return false
	}
	return leaf.NotAfter.Sub(now) < min(maxExpiryWarning, leaf.NotAfter.Sub(leaf.NotBefore)/4)
}

func parseFirstCert(text []byte) (*x509.Certificate, error) {
	all, err := cert.ParseCertsPEM(text)
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// Validate checks that a pair is valid for each of the usages and hosts. The error's text is worded to follow
// "Secret NAME".
func Validate(p Pair, hosts []string, usages []x509.ExtKeyUsage, now time.Time) error {
	switch {
	case len(p.CA) == 0:
		return errors.New("has no ca.crt; add the certificate of the CA that signed tls.crt")
	case len(p.Cert) == 0:
		return errors.New("has no tls.crt; add the certificate")
	case len(p.Key) == 0:
		return errors.New("has no tls.key; add the key that belongs to its tls.crt")
	}
	if _, err := tls.X509KeyPair(p.Cert, p.Key); err != nil {
		return fmt.Errorf("has a tls.crt and a tls.key that do not match; replace both: %w", err)
	}
	chain, err := cert.ParseCertsPEM(p.Cert)
	if err != nil {
		return fmt.Errorf("has a tls.crt that is not a valid certificate; replace it: %w", err)
	}
	roots, intermediates := x509.NewCertPool(), x509.NewCertPool()
	if !roots.AppendCertsFromPEM(p.CA) {
		return errors.New("has a ca.crt that contains no PEM certificate; replace it")
	}
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	leaf := chain[0]
	if now.After(leaf.NotAfter) {
		return fmt.Errorf("has a tls.crt that expired at %s; renew it", leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	if now.Before(leaf.NotBefore.Add(-clockSkew)) {
		return fmt.Errorf("has a tls.crt that is not valid before %s; check the clocks", leaf.NotBefore.UTC().Format(time.RFC3339))
	}
	for _, usage := range usages {
		o := x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: later(now, leaf.NotBefore), KeyUsages: []x509.ExtKeyUsage{usage}}
		_, err := leaf.Verify(o)
		if e := (x509.CertificateInvalidError{}); errors.As(err, &e) && e.Reason == x509.Expired { // x509's message contains the current time, so it would change on every reconcile
			return fmt.Errorf("has a CA %q that is valid only from %s to %s; renew it, or check the clocks", e.Cert.Subject.CommonName,
				e.Cert.NotBefore.UTC().Format(time.RFC3339), e.Cert.NotAfter.UTC().Format(time.RFC3339))
		}
		if err != nil {
			return fmt.Errorf("has a tls.crt that its ca.crt does not verify as %s; renew one of them: %w", usageName(usage), err)
		}
	}
	for _, host := range hosts {
		if err := leaf.VerifyHostname(host); err != nil {
			return fmt.Errorf("has a tls.crt that is not valid for %s; reissue it with that DNS name", host)
		}
	}
	return nil
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func usageName(u x509.ExtKeyUsage) string {
	if u == x509.ExtKeyUsageClientAuth {
		return "a client certificate (usage client auth)"
	}
	return "a server certificate (usage server auth)"
}
