package differential

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

// testCA is a certificate authority for tests.
type testCA struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// issue issues a certificate for 127.0.0.1, after applying change to its template. The certificate is
// self-signed if the CA has none yet.
func (a *testCA) issue(change func(*x509.Certificate)) tls.Certificate {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	c := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: "someone"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	change(c)
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = c, key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, &key.PublicKey, signer)
	if err != nil {
		a.t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
}

func newTestCA(t *testing.T) *testCA {
	t.Helper()
	a := &testCA{t: t}
	own := a.issue(func(c *x509.Certificate) {
		c.IsCA, c.BasicConstraintsValid, c.Subject.CommonName, c.ExtKeyUsage = true, true, "authority", nil
	})
	a.cert, a.key = own.Leaf, own.PrivateKey.(*ecdsa.PrivateKey)
	return a
}

// writeKeyPair writes a certificate and its key to files, and returns their paths.
func writeKeyPair(t *testing.T, c tls.Certificate) (cert, key string) {
	t.Helper()
	dir := t.TempDir()
	cert, key = filepath.Join(dir, "crt"), filepath.Join(dir, "key")
	der, err := x509.MarshalECPrivateKey(c.PrivateKey.(*ecdsa.PrivateKey))
	if err != nil {
		t.Fatal(err)
	}
	for name, block := range map[string]*pem.Block{
		cert: {Type: "CERTIFICATE", Bytes: c.Certificate[0]}, key: {Type: "EC PRIVATE KEY", Bytes: der},
	} {
		if err := os.WriteFile(name, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cert, key
}

// probeTLS performs a TLS handshake and, if sendRequest is set, requests /version. It does not report the
// negotiated protocol, because a member confirms HTTP/1 to a client that offers only that, and etcd does not.
func probeTLS(t *testing.T, addr string, c *tls.Config, sendRequest bool) string {
	t.Helper()
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: callTimeout}, "tcp", addr, c)
	if err != nil {
		return "handshake: " + err.Error()
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(callTimeout)); err != nil {
		t.Fatal(err)
	}
	if sendRequest {
		if _, err := fmt.Fprint(conn, "GET /version HTTP/1.0\r\n\r\n"); err != nil {
			return "write: " + err.Error()
		}
	}
	b := make([]byte, 12)
	n, err := conn.Read(b)
	return fmt.Sprintf("%q, %v", b[:n], err)
}

// A port that requires client certificates treats invalid certificates and plaintext connections as etcd
// does.
func TestTLSMatchesEtcd(t *testing.T) {
	t.Parallel()
	a, stranger := newTestCA(t), newTestCA(t)
	same := func(*x509.Certificate) {}
	cert, key := writeKeyPair(t, a.issue(same))
	ca, _ := writeKeyPair(t, tls.Certificate{Certificate: [][]byte{a.cert.Raw}, PrivateKey: a.key})
	servers := startServersWithoutDial(t,
		serverOptions{tls: transport.TLSInfo{CertFile: cert, KeyFile: key, TrustedCAFile: ca, ClientCertAuth: true}})
	pool := x509.NewCertPool()
	pool.AddCert(a.cert)
	compare := func(name string, do func(addr string) string) {
		t.Helper()
		want := do(servers[0].addr)
		t.Logf("%s: %s", name, want)
		for _, s := range servers[1:] {
			if got := do(s.addr); got != want {
				t.Errorf("%s:\n%s: %s\netcd: %s", name, s.name, got, want)
			}
		}
	}
	for name, client := range map[string]tls.Certificate{
		"none":           {},
		"expired":        a.issue(func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }),
		"not yet valid":  a.issue(func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Minute) }),
		"of a stranger":  stranger.issue(same),
		"for servers":    a.issue(func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }),
		"of another key": {Certificate: [][]byte{a.issue(same).Certificate[0]}, PrivateKey: stranger.key},
	} {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			c := &tls.Config{RootCAs: pool, MinVersion: version, MaxVersion: version}
			c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &client, nil }
			// With TLS 1.3, the server rejects a certificate only after the handshake. A request that is sent
			// meanwhile may cause a reset, which hides the rejection.
			compare(fmt.Sprintf("%s, %s", name, tls.VersionName(version)), func(addr string) string { return probeTLS(t, addr, c, false) })
		}
	}
	good := a.issue(same)
	for _, c := range []*tls.Config{
		{NextProtos: nil}, {NextProtos: []string{"http/1.1"}}, {NextProtos: []string{"nonsense"}},
		{MaxVersion: tls.VersionTLS11, MinVersion: tls.VersionTLS10},
		{CipherSuites: []uint16{tls.TLS_RSA_WITH_AES_128_CBC_SHA}, MaxVersion: tls.VersionTLS12},
	} {
		c.RootCAs = pool
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &good, nil }
		compare(fmt.Sprintf("good, %v, %v", c.NextProtos, c.CipherSuites), func(addr string) string { return probeTLS(t, addr, c, true) })
	}
	for _, text := range []string{
		"GET /version HTTP/1.1\r\nHost: x\r\n\r\n", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "\x16\x03\x01\x00\x02\x01\x00",
		"\x16\x03\x01\xff\xff",
		"\x15\x03\x01\x00\x02\x02\x28", "\x00\x00\x00\x00\x00\x00", strings.Repeat("\xff", 100),
	} {
		compareRawResponses(t, servers, text, time.Second)
	}
}

// startServersWithoutDial is like startServers, but does not connect to the servers.
func startServersWithoutDial(t *testing.T, l serverOptions) []*server {
	t.Helper()
	servers := []*server{startEtcd(t, l)}
	for _, engine := range engines() {
		servers = append(servers, startMember(t, engine, l))
	}
	return servers
}
