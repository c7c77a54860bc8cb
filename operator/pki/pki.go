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
	CA, LeafCertificate time.Duration
	// SecretPropagationDelay is the maximum time until every pod sees a change to a mounted Secret.
	SecretPropagationDelay time.Duration
}

// DefaultLifetimes returns the lifetimes used in production. The kubelet refreshes mounted Secrets about once
// a minute.
func DefaultLifetimes() Lifetimes {
	return Lifetimes{CA: 10 * 365 * 24 * time.Hour, LeafCertificate: 90 * 24 * time.Hour, SecretPropagationDelay: 3 * time.Minute}
}

// maxClockSkew is the tolerated difference between the clocks of two machines.
const maxClockSkew = 5 * time.Minute

// KeyPair is a certificate with its private key and the CA bundle that verifies it.
type KeyPair struct{ CABundle, Cert, Key []byte }

// IsEmpty reports whether the certificate or the key is missing.
func (p KeyPair) IsEmpty() bool { return len(p.Cert) == 0 || len(p.Key) == 0 }

// KeyMatchesCert reports whether the private key belongs to the certificate.
func (p KeyPair) KeyMatchesCert() bool {
	_, err := tls.X509KeyPair(p.Cert, p.Key)
	return err == nil
}

// Equal reports whether two pairs are byte-for-byte identical.
func (p KeyPair) Equal(o KeyPair) bool {
	return bytes.Equal(p.CABundle, o.CABundle) && bytes.Equal(p.Cert, o.Cert) && bytes.Equal(p.Key, o.Key)
}

// NewCA creates a self-signed CA certificate and its key.
func NewCA(name string, lifetime time.Duration, now time.Time) (KeyPair, error) {
	key, serial, err := newKeyAndSerial()
	if err != nil {
		return KeyPair{}, err
	}
	t := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: name},
		NotBefore: now.Add(-maxClockSkew), NotAfter: now.Add(lifetime),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature,
	}
	return signAndEncode(t, t, key, key)
}

// CertRequest describes the content of a certificate.
type CertRequest struct {
	CommonName string
	// SubjectAltNames are the subject alternative names: DNS names, and IP addresses in text form.
	SubjectAltNames []string
	Usages          []x509.ExtKeyUsage
}

// IssueCertificate creates a certificate signed by ca. The certificate expires no later than the CA.
func IssueCertificate(ca KeyPair, r CertRequest, lifetime time.Duration, now time.Time) (KeyPair, error) {
	signer, err := tls.X509KeyPair(ca.Cert, ca.Key)
	if err != nil {
		return KeyPair{}, fmt.Errorf("parse the CA: %w", err)
	}
	key, serial, err := newKeyAndSerial()
	if err != nil {
		return KeyPair{}, err
	}
	t := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: r.CommonName},
		NotBefore: now.Add(-maxClockSkew), NotAfter: minTime(now.Add(lifetime), signer.Leaf.NotAfter),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: r.Usages,
	}
	for _, name := range r.SubjectAltNames {
		if ip := net.ParseIP(name); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, name)
		}
	}
	p, err := signAndEncode(t, signer.Leaf, key, signer.PrivateKey.(crypto.Signer))
	p.CABundle = ca.Cert
	return p, err
}

func minTime(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// newKeyAndSerial generates the private key and the serial number for a certificate.
func newKeyAndSerial() (*ecdsa.PrivateKey, *big.Int, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	return key, serial, err
}

func signAndEncode(t, parent *x509.Certificate, key *ecdsa.PrivateKey, signer crypto.Signer) (KeyPair, error) {
	der, err := x509.CreateCertificate(rand.Reader, t, parent, &key.PublicKey, signer)
	if err != nil {
		return KeyPair{}, err
	}
	parsed, err := x509.ParseCertificate(der)
	if err != nil {
		return KeyPair{}, err
	}
	text, err := cert.EncodeCertificates(parsed)
	if err != nil {
		return KeyPair{}, err
	}
	keyText, err := keyutil.MarshalPrivateKeyToPEM(key)
	return KeyPair{Cert: text, Key: keyText}, err
}

// NeedsRenewal reports whether a certificate from this package has to be reissued: it is missing or
// malformed, at most a third of its lifetime remains, or it lacks one of the names.
func NeedsRenewal(certificate []byte, now time.Time, names ...string) bool {
	leaf, err := parseFirstCert(certificate)
	if err != nil {
		return true
	}
	for _, name := range names {
		if !certCoversName(leaf, name) {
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

func certCoversName(leaf *x509.Certificate, name string) bool {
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

// MissingSubjectAltNames returns the names that a certificate does not cover. A name may start with a wildcard.
func MissingSubjectAltNames(certificate []byte, names ...string) []string {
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

// maxExpiryWarningPeriod is the longest time before its expiry at which a certificate is reported as expiring
// soon.
const maxExpiryWarningPeriod = 14 * 24 * time.Hour

// ExpiresSoon reports whether a certificate is about to expire and its renewal is overdue. Certificates are
// normally renewed when a third of their lifetime remains, so renewal is overdue when only a quarter remains.
func ExpiresSoon(certificate []byte, now time.Time) bool {
	leaf, err := parseFirstCert(certificate)
	if err != nil {
		return false
	}
	return leaf.NotAfter.Sub(now) < min(maxExpiryWarningPeriod, leaf.NotAfter.Sub(leaf.NotBefore)/4)
}

func parseFirstCert(text []byte) (*x509.Certificate, error) {
	all, err := cert.ParseCertsPEM(text)
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// ValidateKeyPair checks that a certificate, its key and its CA bundle are valid for each of the usages and
// hosts. The error text, such as "has no tls.key", is worded so that the caller can prefix it with "Secret
// NAME".
func ValidateKeyPair(p KeyPair, hosts []string, usages []x509.ExtKeyUsage, now time.Time) error {
	switch {
	case len(p.CABundle) == 0:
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
	roots := x509.NewCertPool()
	intermediates := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(p.CABundle) {
		return errors.New("has a ca.crt that contains no PEM certificate; replace it")
	}
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	leaf := chain[0]
	if now.After(leaf.NotAfter) {
		return fmt.Errorf("has a tls.crt that expired at %s; renew it", leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	if now.Before(leaf.NotBefore.Add(-maxClockSkew)) {
		return fmt.Errorf("has a tls.crt that is not valid before %s; check the clocks", leaf.NotBefore.UTC().Format(time.RFC3339))
	}
	for _, usage := range usages {
		o := x509.VerifyOptions{
			Roots: roots, Intermediates: intermediates, CurrentTime: maxTime(now, leaf.NotBefore), KeyUsages: []x509.ExtKeyUsage{usage},
		}
		_, err := leaf.Verify(o)
		// Replace x509's error message, which includes the current time and would change the status on every reconcile.
		if e := (x509.CertificateInvalidError{}); errors.As(err, &e) && e.Reason == x509.Expired {
			return fmt.Errorf("has a CA %q that is valid only from %s to %s; renew it, or check the clocks", e.Cert.Subject.CommonName,
				e.Cert.NotBefore.UTC().Format(time.RFC3339), e.Cert.NotAfter.UTC().Format(time.RFC3339))
		}
		if err != nil {
			return fmt.Errorf("has a tls.crt that its ca.crt does not verify as %s; renew one of them: %w", describeKeyUsage(usage), err)
		}
	}
	for _, host := range hosts {
		if err := leaf.VerifyHostname(host); err != nil {
			return fmt.Errorf("has a tls.crt that is not valid for %s; reissue it with that DNS name", host)
		}
	}
	return nil
}

func maxTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func describeKeyUsage(u x509.ExtKeyUsage) string {
	if u == x509.ExtKeyUsageClientAuth {
		return "a client certificate (usage client auth)"
	}
	return "a server certificate (usage server auth)"
}
