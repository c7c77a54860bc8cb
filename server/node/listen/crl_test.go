package listen_test

import (
	"context"
	"encoding/pem"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/listen"
	"metastore.io/metastore/server/tools/proxy"
)

// pemCRL returns a CRL in PEM format that revokes the certificates.
func pemCRL(t *testing.T, a *testCA, certs ...certFiles) string {
	t.Helper()
	der, err := os.ReadFile(a.revoke("der", certs...))
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der}))
}

func crlFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "crl.pem")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Both a member and the gRPC proxy accept a file with several CRLs in PEM format.
func TestCRLInPEM(t *testing.T) {
	t.Parallel()
	a := newTestCA(t, "ca")
	// The proxy's certificate must not have a common name.
	server, good := a.issue("server", "server", nil), a.issue("good", "", nil)
	first, second := a.issue("first", "first", nil), a.issue("second", "second", nil)
	file := crlFile(t, pemCRL(t, a, first)+pemCRL(t, a, second))
	m := startMember(t, func(c *config.Config) {
		tls := &c.ClientTLS
		tls.CertFile, tls.KeyFile, tls.TrustedCAFile, tls.CRLFile = server.cert, server.key, a.file, file
	})

	ctx, stop := context.WithCancel(t.Context())
	serving, exited := make(chan struct{}), make(chan error, 1)
	p := &proxy.GRPCProxy{
		ListenAddr: freeport.On("127.0.0.1"), Endpoints: []string{"https://" + m.client}, MaxConcurrentStreams: 100,
		MemberCAFile: a.file, ClientCertFile: good.cert, ClientKeyFile: good.key, OnServing: func() { close(serving) },
	}
	metrics := freeport.On("127.0.0.1")
	p.AdvertiseClientURL, p.MetricsAddr = p.ListenAddr, "https://"+metrics
	p.ListenTLS.CertFile, p.ListenTLS.KeyFile, p.ListenTLS.TrustedCAFile, p.ListenTLS.CRLFile = server.cert, server.key, a.file, file
	go func() { exited <- p.Run(ctx, zap.NewNop()) }()
	defer func() { stop(); <-exited }()
	select {
	case <-serving:
	case err := <-exited:
		exited <- err
		t.Fatal(err)
	}

	for _, addr := range []string{m.client, p.ListenAddr, metrics} {
		for cert, accepted := range map[*certFiles]bool{&good: true, &first: false, &second: false} {
			client := http.Client{Transport: &http.Transport{TLSClientConfig: a.client(cert), DisableKeepAlives: true}}
			resp, err := client.Get("https://" + addr + "/nothing")
			if err == nil {
				_ = resp.Body.Close()
			}
			if (err == nil) != accepted {
				t.Errorf("%s with %s: %v", addr, filepath.Base(cert.cert), err)
			}
		}
	}
}

func TestInvalidCRLFailsAtStartup(t *testing.T) {
	t.Parallel()
	a := newTestCA(t, "ca")
	server, valid := a.issue("server", "server", nil), pemCRL(t, a)
	for _, file := range []string{filepath.Join(t.TempDir(), "missing"), crlFile(t, ""), a.file, crlFile(t, valid+valid[:len(valid)/2])} {
		c, _ := memberConfig(t)
		c.ListenPeerURLs = []url.URL{mustURL(t, "https://127.0.0.1:0")}
		c.PeerTLS.CertFile, c.PeerTLS.KeyFile, c.PeerTLS.CRLFile = server.cert, server.key, file
		if _, err := listen.NewTLSConfigs(&c); err == nil || !strings.Contains(err.Error(), "--peer-crl-file="+file) {
			t.Errorf("%s: %v", file, err)
		}
	}
}
