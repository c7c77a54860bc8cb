package cluster

import (
	"crypto/x509"
	"testing"
	"time"

	"metastore.io/metastore/operator/pki"
	"metastore.io/metastore/operator/resources"
)

// The operator presents only valid certificates to members. An invalid one must not block the operator, which
// is responsible for replacing it.
func TestOperatorClientCertificates(t *testing.T) {
	now := time.Now()
	ca, err := pki.NewCA("test", 1000*time.Hour, now)
	if err != nil {
		t.Fatal(err)
	}
	issue := func(lifetime time.Duration) pki.KeyPair {
		p, err := pki.IssueCertificate(ca,
			pki.CertRequest{CommonName: "x", Usages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}, lifetime, now)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	good, other := issue(100*time.Hour), issue(100*time.Hour)
	for name, c := range map[string]struct {
		admin pki.KeyPair
		want  int
	}{
		"both":                   {good, 2},
		"no pair yet":            {pki.KeyPair{}, 1},
		"a garbled key":          {pki.KeyPair{CABundle: good.CABundle, Cert: good.Cert, Key: []byte("garbled")}, 1},
		"a garbled certificate":  {pki.KeyPair{CABundle: good.CABundle, Cert: []byte("garbled"), Key: good.Key}, 1},
		"a key of another":       {pki.KeyPair{CABundle: good.CABundle, Cert: good.Cert, Key: other.Key}, 1},
		"an expired certificate": {issue(time.Hour), 1},
	} {
		facts := tlsState{
			extraTrustedCAs: ca.Cert, operatorClientCert: good,
			mountedCertsByRole: map[resources.CertRole]pki.DeployedKeyPair{resources.RoleAdmin: {KeyPair: c.admin}},
		}
		config, err := facts.clientTLSConfig(now.Add(2 * time.Hour))
		if err != nil || len(config.Certificates) != c.want {
			t.Errorf("%s: got %+v, %v, want %d certificates", name, config, err, c.want)
		}
	}
}
