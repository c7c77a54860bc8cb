package main

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/test/system/member"
)

const (
	// asEtcdctl is the environment variable that makes the test binary run as the real etcdctl.
	asEtcdctl = "METASTORE_TEST_AS_ETCDCTL"
	// inContainerOf is the environment variable with the /proc directory that ctl treats as that of process
	// 1.
	inContainerOf = "METASTORE_TEST_IN_CONTAINER_OF"
)

func TestLocalAccess(t *testing.T) {
	dir := member.WriteCerts(t, "m")
	cert, key := filepath.Join(dir, "m.pem"), filepath.Join(dir, "m.key")
	for _, c := range []struct {
		listen, advertise, want string
		tls                     bool
	}{
		{"http://0.0.0.0:1", "http://m:1", "http://localhost:1", false},
		{"http://[::]:1", "http://m:1", "http://localhost:1", false},
		{"http://10.0.0.1:1", "http://m:1", "http://10.0.0.1:1", false},
		{"https://0.0.0.0:1,http://0.0.0.0:2", "https://m:1", "http://localhost:2", false},
		{"https://0.0.0.0:1", "https://m:1", "https://localhost:1", true},
		// The certificate is not valid for the listen address.
		{"https://10.0.0.1:1", "http://x:1,https://localhost:1", "https://localhost:1", true},
	} {
		conf := config.Default()
		conf.ClientTLS.CertFile, conf.ClientTLS.KeyFile = cert, key
		for list, into := range map[string]*[]url.URL{c.listen: &conf.ListenClientURLs, c.advertise: &conf.AdvertiseClientURLs} {
			var err error
			if *into, err = config.ParseURLs("x", list); err != nil {
				t.Fatal(err)
			}
		}
		want := localMemberConnection{endpoint: c.want}
		if c.tls {
			want = localMemberConnection{endpoint: c.want, caCertFile: cert, certFile: cert, keyFile: key}
		}
		if got, err := localConnectionFromConfig(&conf); err != nil || got != want {
			t.Errorf("%s: got %+v, %v, want %+v", c.listen, got, err, want)
		}
	}
}

// If the member's certificate is not valid for client authentication, ctl warns unless another certificate is
// specified.
func TestCtlWithACertificateForServers(t *testing.T) {
	dir := member.WriteCerts(t, member.ServerOnlyCertName)
	config := config.Default()
	config.ListenClientURLs = []url.URL{{Scheme: "https", Host: "0.0.0.0:1"}}
	config.ClientTLS.CertFile, config.ClientTLS.KeyFile =
		filepath.Join(dir, member.ServerOnlyCertName+".pem"), filepath.Join(dir, member.ServerOnlyCertName+".key")
	if got, err := localConnectionFromConfig(&config); err != nil || got.clientCertWarning != "" {
		t.Errorf("no client has to show a certificate: got %+v, %v", got, err)
	}
	config.ClientTLS.ClientCertAuth = true
	if got, err := localConnectionFromConfig(&config); err != nil ||
		!strings.Contains(got.clientCertWarning, "specify another with --cert and --key") {
		t.Errorf("got %+v, %v", got, err)
	}
	config.ClientTLS.ClientCertFile, config.ClientTLS.ClientKeyFile = "client.pem", "client.key"
	if got, err := localConnectionFromConfig(&config); err != nil || got.clientCertWarning != "" ||
		got.certFile != "client.pem" || got.keyFile != "client.key" {
		t.Errorf("with a certificate for clients: got %+v, %v", got, err)
	}
}

// The configuration may name a client certificate that the running member does not trust yet. ctl then
// presents the previous one.
func TestCtlBeforeTheMemberRestarts(t *testing.T) {
	defer func(usual time.Duration) { tlsProbeTimeout = usual }(tlsProbeTimeout)
	tlsProbeTimeout = member.RequestTimeout // a slow TLS handshake must not time out the probe
	dir := member.WriteCerts(t, "store", "clients", "admin")
	file := func(name string) string { return filepath.Join(dir, name) }
	for authority, want := range map[string]string{"ca.pem": file("admin.pem"), "clients.pem": file("store.pem")} {
		shown, err := tls.LoadX509KeyPair(file("store.pem"), file("store.key"))
		if err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(file(authority))
		if err != nil {
			t.Fatal(err)
		}
		known := x509.NewCertPool()
		known.AppendCertsFromPEM(text)
		server := httptest.NewUnstartedServer(http.NotFoundHandler())
		server.TLS = &tls.Config{Certificates: []tls.Certificate{shown}, ClientAuth: tls.RequestClientCert, ClientCAs: known}
		server.StartTLS()
		t.Cleanup(server.Close)
		conf := config.Default()
		if conf.ListenClientURLs, err = config.ParseURLs("x", server.URL); err != nil {
			t.Fatal(err)
		}
		conf.ClientTLS.CertFile, conf.ClientTLS.KeyFile = file("store.pem"), file("store.key")
		conf.ClientTLS.ClientCertFile, conf.ClientTLS.ClientKeyFile = file("admin.pem"), file("admin.key")
		if got, err := localConnectionFromConfig(&conf); err != nil || got.certFile != want {
			t.Errorf("the member knows %s: got %+v, %v", authority, got, err)
		}
	}
}

// ctl has the commands and the global flags of the etcdctl in go.mod.
func TestCtlHasAllOfEtcdctl(t *testing.T) {
	t.Parallel()
	run := func(mode string, args ...string) string {
		cmd := exec.Command(os.Args[0], args...)
		cmd.Env = append(os.Environ(), mode+"=1")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
		return strings.ReplaceAll(string(out), "etcdctl ", "metastore ctl ")
	}
	own := regexp.MustCompile(`(?m)^ +--(password-stdin|json)\b.*\n`) // these are the only flags that etcdctl lacks
	if got, want := own.ReplaceAllString(run(asServer, "ctl", "options"), ""), run(asEtcdctl, "options"); got != want {
		t.Errorf("the global flags are\n%s\nwant\n%s", got, want)
	}
	got := run(asServer, "ctl", "--help")
	_, commands, _ := strings.Cut(run(asEtcdctl, "--help"), "Key-value commands")
	for _, line := range strings.Split(commands, "\n") {
		// The completion command is omitted, because its script would be for a binary called ctl.
		if strings.HasPrefix(line, "  ") && !strings.HasPrefix(line, "  completion") &&
			!strings.Contains(got, "\n  "+strings.Fields(line)[0]+" ") {
			t.Errorf("there is no %s", line)
		}
	}
}
