package crl

import "testing"

// openssl ca -gencrl writes version 1 unless crlnumber is configured.
func TestVersion1(t *testing.T) {
	revoked, err := readRevokedSerials("testdata/v1.pem")
	if err != nil || len(revoked) != 1 || !revoked["\x12\x34"] {
		t.Errorf("got %v, %v; want serial 1234", revoked, err)
	}
}
