package keyspace

import (
	"bytes"
	"crypto/x509"
	"testing"
	"time"

	"metastore.io/metastore/operator/pki"
)

var (
	start     = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	lifetimes = pki.Lifetimes{CA: 900 * time.Hour, LeafCertificate: 90 * time.Hour}
	forClient = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
)

const url = "https://a.x-keyspaces.ns.svc:2379"

// fixture models a keyspace and its Secret as the operator reconciles them.
type fixture struct {
	t       *testing.T
	members []byte
	secret  map[string][]byte
	// trusted is the CA bundle that the keyspace trusts.
	trusted []byte
}

// reconcile simulates one reconcile, which writes the Secret and then updates the keyspace. Between the two
// writes, the client has the new Secret while the keyspace still has its old settings.
func (o *fixture) reconcile(now time.Time) Credentials {
	o.t.Helper()
	a, err := ReadCredentials(o.secret).RenewIfNeeded("a", url, o.members, o.trusted, lifetimes, now)
	if err != nil {
		o.t.Fatal(err)
	}
	begins := len(o.secret) == 0
	if !a.MatchSecretData(o.secret) {
		o.secret = a.MergeIntoSecretData(nil)
		if !begins && !o.accepts(a.ClientCert, now) {
			o.t.Errorf("after %s, the client has a certificate that the keyspace does not know yet", now.Sub(start))
		}
	}
	o.trusted, _ = a.ClientCABundle(o.trusted)
	return a
}

// accepts reports whether the keyspace accepts a client certificate.
func (o *fixture) accepts(client pki.KeyPair, now time.Time) bool {
	client.CABundle = o.trusted
	return pki.ValidateKeyPair(client, nil, forClient, now) == nil
}

func newCA(t *testing.T, name string) pki.KeyPair {
	t.Helper()
	p, err := pki.NewCA(name, 10000*time.Hour, start)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestTheSecretHasWhatClientsExpect(t *testing.T) {
	members := newCA(t, "members")
	o := &fixture{t: t, members: members.Cert}
	a := o.reconcile(start)
	if !o.accepts(a.ClientCert, start) {
		t.Error("the client's certificate does not open the keyspace")
	}
	s := o.secret
	if string(s["endpoint"]) != url || !bytes.Equal(s["ca.crt"], append(bytes.Clone(a.SigningCA.Cert), members.Cert...)) {
		t.Errorf("endpoint %s, ca.crt\n%s", s["endpoint"], s["ca.crt"])
	}
	// Kamaji reads these two keys as a CA key pair.
	if signer := (pki.KeyPair{Cert: s["ca.crt"], Key: s["ca.key"]}); !signer.KeyMatchesCert() {
		t.Error("ca.key does not belong to the first certificate of ca.crt")
	}
	for key, same := range map[string]string{"etcd-client.crt": "tls.crt", "etcd-client.key": "tls.key", "etcd-client-ca.crt": "ca.crt"} {
		if len(s[key]) == 0 || !bytes.Equal(s[key], s[same]) {
			t.Errorf("%s is not %s", key, same)
		}
	}
	if again := o.reconcile(start.Add(time.Hour)); !again.MatchSecretData(a.MergeIntoSecretData(nil)) {
		t.Error("the Secret changes without a reason")
	}
}

// Three kinds of client must always be accepted: one that reloads the Secret immediately, one with a
// month-old certificate, and one that signs its own certificates.
func TestCertificatesAreRenewedInTime(t *testing.T) {
	o := &fixture{t: t, members: newCA(t, "members").Cert}
	first := o.reconcile(start)
	own, err := pki.IssueCertificate(first.SigningCA, pki.CertRequest{CommonName: "own", Usages: forClient}, lifetimes.CA, start)
	if err != nil {
		t.Fatal(err)
	}
	authorities, previous := map[string]bool{}, first.ClientCert
	for at := time.Duration(0); at < 3*lifetimes.CA; at += 5 * time.Hour {
		now := start.Add(at)
		a := o.reconcile(now)
		if !o.accepts(a.ClientCert, now) {
			t.Fatalf("after %s, the Secret does not open the keyspace", at)
		}
		if !o.accepts(previous, now) {
			t.Fatalf("after %s, the certificate of before does not open the keyspace any more", at)
		}
		if at < lifetimes.CA-5*time.Hour && !o.accepts(own, now) {
			t.Fatalf("after %s, a certificate that the client has signed does not count any more", at)
		}
		if at%(20*time.Hour) == 0 {
			previous = a.ClientCert
		}
		authorities[string(a.SigningCA.Cert)] = true
		if n := bytes.Count(o.trusted, []byte("BEGIN")); n > 3 {
			t.Fatalf("after %s, the keyspace trusts %d authorities", at, n)
		}
	}
	if len(authorities) < 4 {
		t.Errorf("there were only %d authorities", len(authorities))
	}
}

func TestDeletingTheSecretRevokesTheOldCA(t *testing.T) {
	for name, damage := range map[string]func(map[string][]byte){
		"deleted":            func(s map[string][]byte) { clear(s) },
		"without its key":    func(s map[string][]byte) { delete(s, "ca.key") },
		"with another's key": func(s map[string][]byte) { s["ca.key"] = s["tls.key"] },
		"with a certificate that signs nothing": func(s map[string][]byte) {
			s["trusted-ca.crt"], s["ca.key"] = s["tls.crt"], s["tls.key"]
		},
	} {
		o := &fixture{t: t, members: newCA(t, "members").Cert}
		old := o.reconcile(start).ClientCert
		damage(o.secret)
		a, err := ReadCredentials(o.secret).RenewIfNeeded("a", url, o.members, o.trusted, lifetimes, start)
		if err != nil {
			t.Fatal(err)
		}
		o.trusted = a.TrustedCAs
		if o.accepts(old, start) || !o.accepts(a.ClientCert, start) {
			t.Errorf("%s: the old certificate opens the keyspace: %v; the new one: %v", name, o.accepts(old, start),
				o.accepts(a.ClientCert, start))
		}
	}
}

func TestWithoutTLSTheSecretHasTheEndpointOnly(t *testing.T) {
	o := &fixture{t: t, members: newCA(t, "members").Cert}
	o.reconcile(start)
	a, err := ReadCredentials(o.secret).RenewIfNeeded("a", "http://a:2379", nil, o.trusted, lifetimes, start)
	if data := a.MergeIntoSecretData(nil); err != nil || len(data) != 1 ||
		string(data["endpoint"]) != "http://a:2379" || a.MatchSecretData(o.secret) {
		t.Errorf("got %v, %v", data, err)
	}
}
