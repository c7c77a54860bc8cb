package crl

import "testing"

// Version 1 CRLs must be accepted, because "openssl ca -gencrl" writes them unless crlnumber is configured.
func TestVersion1(t *testing.T) {
	revoked, err := readRevokedSerials("testdata/v1.pem")
	if err != nil || len(revoked) != 1 || !revoked["\x12\x34"] {
		t.Errorf("got %v, %v; want serial 1234", revoked, err)
	}
}
