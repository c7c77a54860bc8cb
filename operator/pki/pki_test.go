package pki

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"testing"
	"time"
)

var (
	now       = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	lifetimes = Lifetimes{CA: 1000 * time.Hour, LeafCertificate: 90 * time.Hour, SecretPropagationDelay: time.Minute}
	both      = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
)

func newTestCA(t *testing.T, name string) KeyPair {
	t.Helper()
	p, err := NewCA(name, lifetimes.CA, now)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func issue(t *testing.T, ca KeyPair, usages []x509.ExtKeyUsage, names ...string) KeyPair {
	t.Helper()
	p, err := IssueCertificate(ca, CertRequest{CommonName: "x", SubjectAltNames: names, Usages: usages}, lifetimes.LeafCertificate, now)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestIssuedCertificatesAreValid(t *testing.T) {
	p := issue(t, newTestCA(t, "a"), both, "*.x-peers.ns.svc", "localhost", "127.0.0.1")
	if err := ValidateKeyPair(p, []string{"x-0.x-peers.ns.svc", "x-11.x-peers.ns.svc", "localhost", "127.0.0.1"}, both, now); err != nil {
		t.Error(err)
	}
	if NeedsRenewal(p.Cert, now, "localhost", "127.0.0.1") {
		t.Error("a new certificate is due")
	}
	if !NeedsRenewal(p.Cert, now, "other") {
		t.Error("a certificate without a wanted name is not due")
	}
	if at := now.Add(59 * time.Hour); NeedsRenewal(p.Cert, at) || !NeedsRenewal(p.Cert, at.Add(2*time.Hour)) {
		t.Error("it is not due when a third of its time is left")
	}
	if forServers := issue(t, newTestCA(t, "a"), both[:1]).Cert; !HasUsages(p.Cert, both) ||
		!HasUsages(forServers, both[:1]) || HasUsages(forServers, both) || HasUsages(nil, both) {
		t.Error("GoodFor does not tell the usages")
	}
	if !NeedsRenewal(nil, now) || !NeedsRenewal([]byte("none"), now) {
		t.Error("no certificate is not due")
	}
	ca := newTestCA(t, "short")
	long, err := IssueCertificate(ca, CertRequest{}, 2*lifetimes.CA, now)
	if err != nil || NotAfter(long.Cert).After(NotAfter(ca.Cert)) {
		t.Errorf("a certificate outlives its authority: %v", err)
	}
}

func TestBadPairsAreExplained(t *testing.T) {
	a, b := newTestCA(t, "a"), newTestCA(t, "b")
	good, other := issue(t, a, both, "host"), issue(t, b, both, "host")
	late, err := NewCA("late", time.Hour, now.Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		change func(*KeyPair)
		at     time.Duration
		want   string
	}{
		{"good", func(*KeyPair) {}, 0, ""},
		{"no authority", func(p *KeyPair) { p.CABundle = nil }, 0, "has no ca.crt"},
		{"no certificate", func(p *KeyPair) { p.Cert = nil }, 0, "has no tls.crt"},
		{"no key", func(p *KeyPair) { p.Key = nil }, 0, "has no tls.key; add the key"},
		{"another's key", func(p *KeyPair) { p.Key = other.Key }, 0, "do not match"},
		{"text", func(p *KeyPair) { p.Cert = []byte("hello") }, 0, "do not match"},
		{"cut off", func(p *KeyPair) { p.Cert = p.Cert[:len(p.Cert)/2] }, 0, "do not match"},
		{"no authority in it", func(p *KeyPair) { p.CABundle = []byte("hello") }, 0, "has a ca.crt that contains no PEM certificate"},
		{"another's authority", func(p *KeyPair) { p.CABundle = b.Cert }, 0, "does not verify"},
		{"ended", func(*KeyPair) {}, 91 * time.Hour, "expired at 2030-01-05T06:00:00Z; renew it"},
		{"not begun", func(*KeyPair) {}, -time.Hour, "not valid before"},
		{"authority out of its time", func(p *KeyPair) {
			*p = issue(t, late, both, "host")
		}, 0, `has a CA "late" that is valid only from 2030-`},
		{"slow clock", func(*KeyPair) {}, -8 * time.Minute, ""},
		{"for clients only", func(p *KeyPair) { *p = issue(t, a, both[1:], "host") }, 0, "as a server certificate (usage server auth)"},
		{"for servers only", func(p *KeyPair) { *p = issue(t, a, both[:1], "host") }, 0, "as a client certificate (usage client auth)"},
		{"another name", func(p *KeyPair) { *p = issue(t, a, both, "elsewhere") }, 0, "is not valid for host; reissue it"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := good
			c.change(&p)
			err := ValidateKeyPair(p, []string{"host"}, both, now.Add(c.at))
			if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

// rotationSteps calls NextRotationStep until nothing changes, with slightly more than SecretPropagationDelay
// between calls. It returns a description of the members' certificates after each step.
func rotationSteps(t *testing.T, p DeployedKeyPair, source KeyPair, at time.Time, names map[string]string) []string {
	t.Helper()
	var out []string
	for range 10 {
		next, changed := NextRotationStep(p, source, lifetimes, at)
		if !changed {
			return out
		}
		if again, soon := NextRotationStep(next, source, lifetimes, at.Add(time.Second)); soon &&
			!bytes.Equal(again.CABundle, next.CABundle) && len(subtractBundle(next.CABundle, again.CABundle)) > 0 {
			t.Error("an authority is forgotten before all can know")
		}
		p = next
		out = append(out, describe(p, names))
		at = at.Add(lifetimes.SecretPropagationDelay + time.Second)
	}
	t.Fatal("it never ends")
	return nil
}

func describe(p DeployedKeyPair, names map[string]string) string {
	var trusts []string
	for _, text := range strings.SplitAfter(string(p.CABundle), "-----END CERTIFICATE-----\n") {
		if text != "" {
			trusts = append(trusts, names[text])
		}
	}
	return "trusts " + strings.Join(trusts, "+") + ", shows " + names[string(p.Cert)]
}

func TestCARotationTakesThreeSteps(t *testing.T) {
	a, b := newTestCA(t, "a"), newTestCA(t, "b")
	first, renewed, second := issue(t, a, both), issue(t, a, both), issue(t, b, both)
	names := map[string]string{
		string(a.Cert): "a", string(b.Cert): "b",
		string(first.Cert): "a1", string(renewed.Cert): "a2", string(second.Cert): "b1",
	}
	for _, c := range []struct {
		name   string
		from   DeployedKeyPair
		source KeyPair
		want   []string
	}{
		{"at first", DeployedKeyPair{}, first, []string{"trusts a, shows a1"}},
		{"no change", DeployedKeyPair{KeyPair: first}, first, nil},
		{"renewal", DeployedKeyPair{KeyPair: first, ChangedAt: now}, renewed, []string{"trusts a, shows a2"}},
		{
			"another authority", DeployedKeyPair{KeyPair: first}, second,
			[]string{"trusts a+b, shows a1", "trusts a+b, shows b1", "trusts b, shows b1"},
		},
		{
			"and back in the midst of it",
			DeployedKeyPair{KeyPair: KeyPair{CABundle: MergeBundles(a.Cert, b.Cert), Cert: first.Cert, Key: first.Key}}, first,
			[]string{"trusts a, shows a1"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := rotationSteps(t, c.from, c.source, now, names)
			if strings.Join(got, "; ") != strings.Join(c.want, "; ") {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
	// The rotation steps that could lock out a peer must wait for SecretPropagationDelay.
	trusting, _ := NextRotationStep(DeployedKeyPair{KeyPair: first}, second, lifetimes, now)
	if _, changed := NextRotationStep(trusting, second, lifetimes, now.Add(59*time.Second)); changed {
		t.Error("a certificate is shown that not all can trust yet")
	}
	if !IsSignedBy(first.Cert, trusting.CABundle) || !IsSignedBy(second.Cert, trusting.CABundle) || IsSignedBy(second.Cert, a.Cert) {
		t.Error("SignedBy is wrong")
	}
}

// Certificates are renewed with a third of their lifetime remaining. One with a quarter remaining is
// reported, but never earlier than two weeks before it expires.
func TestExpiryWarningScalesWithLifetime(t *testing.T) {
	ca := newTestCA(t, "a")
	short := issue(t, ca, both)
	year, err := NewCA("year", 365*24*time.Hour, now)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		cert []byte
		at   time.Duration
		want bool
	}{
		{short.Cert, 0, false},
		{short.Cert, 61 * time.Hour, false}, // renewal is due, but not yet overdue
		{short.Cert, 67 * time.Hour, false},
		{short.Cert, 68 * time.Hour, true},
		{short.Cert, 91 * time.Hour, true},
		{year.Cert, 350 * 24 * time.Hour, false},
		{year.Cert, 352 * 24 * time.Hour, true},
		{nil, 0, false},
	} {
		if got := ExpiresSoon(c.cert, now.Add(c.at)); got != c.want {
			t.Errorf("after %s: %v", c.at, got)
		}
	}
}

// A handwritten bundle may lack the final newline, or contain no certificate at all.
func TestBundleToleratesMissingNewlines(t *testing.T) {
	a, b := newTestCA(t, "a"), newTestCA(t, "b")
	cut := bytes.TrimSpace(a.Cert)
	want := string(a.Cert) + string(b.Cert)
	if got := string(MergeBundles(cut, b.Cert, cut)); got != want {
		t.Errorf("joined:\n%s", got)
	}
	if got := string(MergeBundles([]byte("damaged"), a.Cert, nil, b.Cert)); got != want {
		t.Errorf("joined with rubbish:\n%s", got)
	}
	first, second := issue(t, a, both), issue(t, b, both)
	first.CABundle = cut
	next, changed := NextRotationStep(DeployedKeyPair{KeyPair: first}, second, lifetimes, now)
	if !changed || string(next.CABundle) != want {
		t.Errorf("members are to trust:\n%s", next.CABundle)
	}
}

// A CA may be signed by another CA. The intermediates are in tls.crt, as cert-manager writes them.
func TestValidateFollowsIntermediates(t *testing.T) {
	root := newChainCA(t, nil)
	between := newChainCA(t, &root)
	leaf := issue(t, between, both, "host")
	chain := KeyPair{CABundle: root.Cert, Cert: append(bytes.Clone(leaf.Cert), between.Cert...), Key: leaf.Key}
	if err := ValidateKeyPair(chain, []string{"host"}, both, now); err != nil {
		t.Error(err)
	}
	chain.Cert = leaf.Cert
	if err := ValidateKeyPair(chain, []string{"host"}, both, now); err == nil {
		t.Error("a link is missing, and nobody minds")
	}
}

// newChainCA creates a CA that may sign other CAs. It is signed by the given CA, or self-signed.
func newChainCA(t *testing.T, by *KeyPair) KeyPair {
	t.Helper()
	key, serial, err := newKeyAndSerial()
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: serial.String()}, NotBefore: now.Add(-maxClockSkew),
		NotAfter: now.Add(lifetimes.CA),
		IsCA:     true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	parent, signer := c, crypto.Signer(key)
	if by != nil {
		pair, err := tls.X509KeyPair(by.Cert, by.Key)
		if err != nil {
			t.Fatal(err)
		}
		parent, signer = pair.Leaf, pair.PrivateKey.(crypto.Signer)
	}
	p, err := signAndEncode(c, parent, key, signer)
	if err != nil {
		t.Fatal(err)
	}
	return p
}
