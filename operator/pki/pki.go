// Package pki makes and checks the certificates of one cluster. It decides how long
// they are valid, when they are renewed, which certificates from users are unusable,
// and in which steps members move from one authority to another.
//
// Everything except generating keys is pure: the same pairs and the same time give the
// same answer. All certificates and keys are PEM. The controller calls this package,
// and keeps what it returns in Secrets.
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

// Lifetimes say how long certificates made here are valid. Each is renewed when a
// third of its time is left.
type Lifetimes struct {
	Authority, Certificate time.Duration
	// Spread is the longest time until every pod sees a change of a Secret that it mounts.
	Spread time.Duration
}

// DefaultLifetimes are used in production. A kubelet updates mounted Secrets about once
// a minute.
func DefaultLifetimes() Lifetimes {
	return Lifetimes{Authority: 10 * 365 * 24 * time.Hour, Certificate: 90 * 24 * time.Hour, Spread: 3 * time.Minute}
}

// skew is how far the clocks of two machines may differ.
const skew = 5 * time.Minute

// Pair is a certificate with its key and the authorities that signed it.
type Pair struct{ CA, Cert, Key []byte }

// Empty says that the certificate or the key is missing.
func (p Pair) Empty() bool { return len(p.Cert) == 0 || len(p.Key) == 0 }

// Matches says that the key belongs to the certificate.
func (p Pair) Matches() bool {
	_, err := tls.X509KeyPair(p.Cert, p.Key)
	return err == nil
}

// Equal says that two pairs have the same bytes.
func (p Pair) Equal(o Pair) bool {
	return bytes.Equal(p.CA, o.CA) && bytes.Equal(p.Cert, o.Cert) && bytes.Equal(p.Key, o.Key)
}

// NewAuthority makes a certificate that signs others, and its key.
func NewAuthority(name string, lifetime time.Duration, now time.Time) (Pair, error) {
	key, serial, err := newKey()
	if err != nil {
		return Pair{}, err
	}
	t := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: name},
		NotBefore: now.Add(-skew), NotAfter: now.Add(lifetime),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign | x509.KeyUsageDigitalSignature,
	}
	return encode(t, t, key, key)
}

// Request describes the content of a certificate.
type Request struct {
	CommonName string
	// Names are DNS names, and IP addresses as text.
	Names  []string
	Usages []x509.ExtKeyUsage
}

// Issue makes a certificate that the authority signs.
func Issue(authority Pair, r Request, lifetime time.Duration, now time.Time) (Pair, error) {
	signer, err := tls.X509KeyPair(authority.Cert, authority.Key)
	if err != nil {
		return Pair{}, fmt.Errorf("read the authority: %w", err)
	}
	key, serial, err := newKey()
	if err != nil {
		return Pair{}, err
	}
	t := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: r.CommonName},
		NotBefore: now.Add(-skew), NotAfter: earlier(now.Add(lifetime), signer.Leaf.NotAfter),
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
	p.CA = authority.Cert
	return p, err
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

// newKey makes the key and the serial number of a certificate.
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
	made, err := x509.ParseCertificate(der)
	if err != nil {
		return Pair{}, err
	}
	text, err := cert.EncodeCertificates(made)
	if err != nil {
		return Pair{}, err
	}
	keyText, err := keyutil.MarshalPrivateKeyToPEM(key)
	return Pair{Cert: text, Key: keyText}, err
}

// Due says that a certificate made here has to be renewed: it is missing or broken,
// at most a third of its time is left, or it lacks a name.
func Due(certificate []byte, now time.Time, names ...string) bool {
	leaf, err := first(certificate)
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

// GoodFor says that a certificate made here has all of these usages.
func GoodFor(certificate []byte, usages []x509.ExtKeyUsage) bool {
	leaf, err := first(certificate)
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

// Lacks returns the names that a certificate does not have. A name may begin with a wildcard.
func Lacks(certificate []byte, names ...string) []string {
	leaf, err := first(certificate)
	if err != nil {
		return names
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return leaf.VerifyHostname(name) == nil })
}

// NotAfter is when a certificate expires; the zero time if there is none.
func NotAfter(certificate []byte) time.Time {
	leaf, err := first(certificate)
	if err != nil {
		return time.Time{}
	}
	return leaf.NotAfter
}

// mostWarning is the longest time before its expiry at which a certificate is reported
// as ending.
const mostWarning = 14 * 24 * time.Hour

// Ending says that a certificate is about to expire and should have been renewed
// already. Regular renewals happen when a third of its time is left, so with a quarter
// left it is late.
func Ending(certificate []byte, now time.Time) bool {
	leaf, err := first(certificate)
	if err != nil {
		return false
	}
	return leaf.NotAfter.Sub(now) < min(mostWarning, leaf.NotAfter.Sub(leaf.NotBefore)/4)
}

func first(text []byte) (*x509.Certificate, error) {
	all, err := cert.ParseCertsPEM(text)
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// Judge says why a pair cannot be used, in words that follow "Secret x". It checks
// the pair for each of the usages and under each of the hosts. It returns nil if the
// pair is good.
func Judge(p Pair, hosts []string, usages []x509.ExtKeyUsage, now time.Time) error {
	switch {
	case len(p.CA) == 0:
		return errors.New("has no ca.crt; add the certificate of the authority that signed tls.crt")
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
		return fmt.Errorf("has a tls.crt that is no certificate; replace it: %w", err)
	}
	roots, between := x509.NewCertPool(), x509.NewCertPool()
	if !roots.AppendCertsFromPEM(p.CA) {
		return errors.New("has a ca.crt without a certificate in PEM; replace it")
	}
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	leaf := chain[0]
	if now.After(leaf.NotAfter) {
		return fmt.Errorf("has a tls.crt that expired at %s; renew it", leaf.NotAfter.UTC().Format(time.RFC3339))
	}
	if now.Before(leaf.NotBefore.Add(-skew)) {
		return fmt.Errorf("has a tls.crt that is not valid before %s; check the clocks", leaf.NotBefore.UTC().Format(time.RFC3339))
	}
	for _, usage := range usages {
		o := x509.VerifyOptions{Roots: roots, Intermediates: between, CurrentTime: later(now, leaf.NotBefore), KeyUsages: []x509.ExtKeyUsage{usage}}
		_, err := leaf.Verify(o)
		if e := (x509.CertificateInvalidError{}); errors.As(err, &e) && e.Reason == x509.Expired { // x509's text has the present time in it
			return fmt.Errorf("has an authority %q that is valid only from %s to %s; renew it, or check the clocks", e.Cert.Subject.CommonName,
				e.Cert.NotBefore.UTC().Format(time.RFC3339), e.Cert.NotAfter.UTC().Format(time.RFC3339))
		}
		if err != nil {
			return fmt.Errorf("has a tls.crt that its ca.crt does not verify as %s; renew one of them: %w", usageName(usage), err)
		}
	}
	for _, host := range hosts {
		if err := leaf.VerifyHostname(host); err != nil {
			return fmt.Errorf("has a tls.crt that does not name %s; renew it with that DNS name", host)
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
		return "a client's (usage client auth)"
	}
	return "a server's (usage server auth)"
}
