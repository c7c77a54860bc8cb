package pki

import (
	"bytes"
	"crypto/x509"
	"slices"
	"time"

	"k8s.io/client-go/util/cert"
)

// DeployedKeyPair is the certificate and CA bundle that the members currently have for one port.
type DeployedKeyPair struct {
	KeyPair
	// ChangedAt is when the KeyPair was last written to the members' Secret.
	ChangedAt time.Time
}

// NextRotationStep returns the next content of the members' TLS Secret during a rotation from the current
// certificate p to the desired one, source. changed is false if nothing has to be written now.
//
// Members see a Secret update at different times, so a CA is rotated in three steps, SecretPropagationDelay
// apart: all members trust both CAs, then all present the new certificate, then all drop the old CA. A new
// certificate from a CA that is already trusted is used immediately.
func NextRotationStep(p DeployedKeyPair, source KeyPair, l Lifetimes, now time.Time) (next DeployedKeyPair, changed bool) {
	next = DeployedKeyPair{KeyPair: p.KeyPair, ChangedAt: now}
	missing := subtractBundle(source.CABundle, p.CABundle)
	extra := subtractBundle(p.CABundle, source.CABundle)
	propagated := !now.Before(p.ChangedAt.Add(l.SecretPropagationDelay))
	switch {
	case p.IsEmpty():
		next.KeyPair = source
	case len(missing) > 0:
		next.CABundle = MergeBundles(p.CABundle, missing)
	case !bytes.Equal(p.Cert, source.Cert) || !bytes.Equal(p.Key, source.Key):
		if len(extra) > 0 && !propagated {
			return p, false
		}
		next.Cert = source.Cert
		next.Key = source.Key
	case len(extra) > 0:
		if !propagated {
			return p, false
		}
		next.CABundle = source.CABundle
	default:
		return p, false
	}
	return next, true
}

// subtractBundle returns the certificates of bundle that are not in other. Each is re-encoded, because a
// handwritten bundle may lack the final newline.
func subtractBundle(bundle, other []byte) []byte {
	have, err := cert.ParseCertsPEM(other)
	if err != nil {
		have = nil
	}
	all, err := cert.ParseCertsPEM(bundle)
	if err != nil {
		return nil
	}
	var out []byte
	for _, c := range all {
		if slices.ContainsFunc(have, c.Equal) {
			continue
		}
		text, err := cert.EncodeCertificates(c)
		if err != nil {
			continue // cannot happen: c was parsed from PEM
		}
		out = append(out, text...)
	}
	return out
}

// MergeBundles concatenates bundles and drops duplicates.
func MergeBundles(bundles ...[]byte) []byte {
	var out []byte
	for _, b := range bundles {
		out = append(out, subtractBundle(b, out)...)
	}
	return out
}

// FirstCert returns the first certificate of a bundle, or nil if there is none.
func FirstCert(bundle []byte) []byte {
	leaf, err := parseFirstCert(bundle)
	if err != nil {
		return nil
	}
	text, err := cert.EncodeCertificates(leaf)
	if err != nil {
		return nil // cannot happen: leaf was parsed from PEM
	}
	return text
}

// DropExpiredCerts returns the certificates of a bundle that have not expired.
func DropExpiredCerts(bundle []byte, now time.Time) []byte {
	all, err := cert.ParseCertsPEM(bundle)
	if err != nil {
		return nil
	}
	text, err := cert.EncodeCertificates(slices.DeleteFunc(all, func(c *x509.Certificate) bool { return now.After(c.NotAfter) })...)
	if err != nil {
		return nil // cannot happen: all were parsed from PEM
	}
	return text
}

// IsSignedBy reports whether a CA in the bundle has signed a certificate.
func IsSignedBy(certificate, bundle []byte) bool {
	leaf, err := parseFirstCert(certificate)
	if err != nil {
		return false
	}
	all, err := cert.ParseCertsPEM(bundle)
	return err == nil && slices.ContainsFunc(all, func(ca *x509.Certificate) bool { return leaf.CheckSignatureFrom(ca) == nil })
}
