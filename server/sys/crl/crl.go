// Package crl rejects TLS certificates that a certificate revocation list names. etcd's transport
// package does the same, but reads only DER and finds a bad file only at the first handshake.
package crl

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
)

// NewVerifier returns a function for tls.Config.VerifyConnection that rejects revoked certificates, or nil if
// path is empty. The file at path holds one CRL in DER format or any number in PEM format. NewVerifier fails
// if it cannot parse the file.
//
// The returned function reads the file at every handshake, and rejects all certificates while the file is
// invalid. As in etcd, it compares only serial numbers.
func NewVerifier(path string) (func(tls.ConnectionState) error, error) {
	if path == "" {
		return nil, nil
	}
	if _, err := readRevokedSerials(path); err != nil {
		return nil, err
	}
	return func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return nil
		}
		revoked, err := readRevokedSerials(path)
		if err != nil {
			return fmt.Errorf("read the CRL: %w", err)
		}
		for _, c := range s.PeerCertificates {
			if revoked[string(c.SerialNumber.Bytes())] {
				return fmt.Errorf("certificate serial %x revoked", c.SerialNumber)
			}
		}
		return nil
	}, nil
}

func readRevokedSerials(path string) (map[string]bool, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var lists [][]byte
	for block, rest := pem.Decode(content); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "X509 CRL" {
			lists = append(lists, block.Bytes)
		}
	}
	// Reject a damaged PEM block. pem.Decode would silently skip it, and the certificates that it revokes
	// would be accepted.
	if n := bytes.Count(content, []byte("-----BEGIN X509 CRL")); n > len(lists) {
		return nil, fmt.Errorf("%s has %d CRLs in PEM format, but only %d are intact", path, n, len(lists))
	}
	if lists == nil {
		lists = [][]byte{content}
	}
	revoked := map[string]bool{}
	for _, der := range lists {
		list, err := x509.ParseDERCRL(der) //nolint:staticcheck // ParseRevocationList rejects version 1, which etcd accepts
		if err != nil {
			return nil, fmt.Errorf("%s is not a CRL in PEM or DER format: %w", path, err)
		}
		for _, e := range list.TBSCertList.RevokedCertificates {
			revoked[string(e.SerialNumber.Bytes())] = true
		}
	}
	return revoked, nil
}
