package main

import (
	"crypto/x509"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

const withoutRoots = "METASTORE_TEST_WITHOUT_ROOTS"

// The container image has no CA certificates other than those built into the binary.
func TestFallbackRootCAs(t *testing.T) {
	if os.Getenv(withoutRoots) == "" {
		nothing := filepath.Join(t.TempDir(), "nothing")
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), withoutRoots+"=1", "SSL_CERT_FILE="+nothing, "SSL_CERT_DIR="+nothing)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%v:\n%s", err, out)
		}
		return
	}
	known := 0
	for root := range bundle.Roots() {
		c, err := x509.ParseCertificate(root.Certificate)
		if err != nil {
			t.Fatal(err)
		}
		if root.Constraint != nil {
			continue // this CA is trusted only under constraints
		}
		if _, err := c.Verify(x509.VerifyOptions{CurrentTime: c.NotBefore.Add(time.Hour)}); err != nil {
			t.Fatalf("%s: %v", c.Subject, err)
		}
		known++
	}
	if known < 50 {
		t.Errorf("%d authorities are known", known)
	}
}
