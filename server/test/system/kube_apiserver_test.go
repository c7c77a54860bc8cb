package system

import (
	"bytes"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/test/system/member"
)

// Two kube-apiservers store their objects in two keyspaces of one member. They are unaware of keyspaces, and
// isolated from each other.
func TestKubeAPIServersInKeyspaces(t *testing.T) {
	t.Parallel()
	binary := kubeAPIServerBinary(t)
	m := startWithKeyspaces(t, member.StorageEngines()[0], keyspaceNames...)
	servers := map[string]*kubeAPIServer{}
	for _, name := range keyspaceNames {
		servers[name] = startKubeAPIServer(t, binary, keyspaceURL(t, m, name))
	}
	for name, s := range servers {
		member.Eventually(t, 5*time.Minute, func() error { // long enough for a busy machine
			failIfExited(t, s.exited)
			_, err := s.call(http.MethodGet, "/readyz", nil)
			return err
		})
		body := fmt.Sprintf(`{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "of-%s"}}`, name)
		if _, err := s.call(http.MethodPost, "/api/v1/namespaces", []byte(body)); err != nil {
			t.Fatal(err)
		}
	}
	for name, s := range servers {
		namespaces, err := s.namespaces()
		if err != nil {
			t.Fatal(err)
		}
		for _, other := range keyspaceNames {
			if there := slices.Contains(namespaces, "of-"+other); there != (other == name) {
				t.Errorf("the namespaces of %s are %v", name, namespaces)
			}
		}
	}
	// Nothing was written to the default keyspace.
	if r, err := member.Connect(t, m).Get(member.ContextWithTimeout(t, member.RequestTimeout),
		"/registry/namespaces/of-tenant-a"); err != nil || r.Count != 0 {
		t.Errorf("the default keyspace has %v, %v", r, err)
	}
}

// kubeAPIServerBinary returns the path of kube-apiserver.
func kubeAPIServerBinary(t *testing.T) string {
	t.Helper()
	return prereq.KubeBinary(t, "test-system", "kube-apiserver")
}

// kubeAPIServer is a running kube-apiserver.
type kubeAPIServer struct {
	exited <-chan struct{}
	url    string
	client *http.Client
}

// adminToken is the bearer token of a user in system:masters.
const adminToken = "admin"

func startKubeAPIServer(t *testing.T, binary, etcd string, flags ...string) *kubeAPIServer {
	t.Helper()
	dir := t.TempDir()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{
		"accounts.key": pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}),
		"tokens.csv":   []byte(adminToken + ",admin,admin,system:masters\n"),
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	address := freeport.On("127.0.0.1")
	_, port, _ := net.SplitHostPort(address)
	ended := startWithHostsFile(t, append([]string{"events", "leases"}, keyspaceNames...), binary, append(flags,
		"--etcd-servers="+etcd, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port="+port,
		"--cert-dir="+dir, "--token-auth-file="+filepath.Join(dir, "tokens.csv"), "--authorization-mode=RBAC",
		"--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24", "--service-account-issuer=https://kubernetes.test",
		"--service-account-key-file="+filepath.Join(dir, "accounts.key"),
		"--service-account-signing-key-file="+filepath.Join(dir, "accounts.key"))...)
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}} // The certificate is self-signed.
	t.Cleanup(transport.CloseIdleConnections)
	return &kubeAPIServer{
		exited: ended, url: "https://" + address, client: &http.Client{Transport: transport, Timeout: member.RequestTimeout},
	}
}

// call sends a request and returns the response body. A status of 300 or above is an error.
func (s *kubeAPIServer) call(method, path string, body []byte) ([]byte, error) {
	r, err := http.NewRequest(method, s.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+adminToken)
	r.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := s.client.Do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, respBody)
	}
	return respBody, err
}

func (s *kubeAPIServer) namespaces() (names []string, err error) {
	respBody, err := s.call(http.MethodGet, "/api/v1/namespaces", nil)
	if err != nil {
		return nil, err
	}
	var list struct {
		Items []struct{ Metadata struct{ Name string } }
	}
	if err := json.Unmarshal(respBody, &list); err != nil {
		return nil, err
	}
	for _, n := range list.Items {
		names = append(names, n.Metadata.Name)
	}
	return names, nil
}
