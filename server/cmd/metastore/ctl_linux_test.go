package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/test/system/member"
)

// startPod starts a member the way the operator does, with only a config file on its command line. The
// returned ctl runs as if in that member's container.
func startPod(t *testing.T, settings string) (*member.Member, ctl) {
	t.Helper()
	m := member.New(t, "store-0", config.EngineMemory)
	_, port, _ := strings.Cut(freeport.On("0.0.0.0"), ":")
	m.ClientAddr = "localhost:" + port
	file := filepath.Join(t.TempDir(), "store-0.yaml")
	all := fmt.Sprintf("name: store-0\ndata-dir: %s\nstorage-engine: memory\nbcrypt-cost: 4\n"+
		"listen-peer-urls: http://%s\ninitial-advertise-peer-urls: http://%[2]s\ninitial-cluster: store-0=http://%[2]s\n",
		m.Dir, m.PeerAddr) +
		strings.ReplaceAll(settings, "PORT", port)
	if err := os.WriteFile(file, []byte(all), 0o600); err != nil {
		t.Fatal(err)
	}
	m.StartWithArgs([]string{"--config-file=" + file})
	c := ctl{t: t, environment: []string{fmt.Sprintf("%s=/proc/%d", inContainerOf, m.PID())}}
	member.Eventually(t, 20*time.Second, func() error {
		if out, err := c.command("endpoint", "health").CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	return m, c
}

// Without flags, ctl connects to a member that requires TLS, a client certificate and a password.
func TestCtlInAContainer(t *testing.T) {
	t.Parallel()
	dir := member.WriteCerts(t, "store-client-tls", "root")
	file := func(name string) string { return filepath.Join(dir, name) }
	_, c := startPod(t, "listen-client-urls: https://0.0.0.0:PORT\nadvertise-client-urls: https://store-0.store-peers.default.svc:PORT\n"+
		"client-cert-auth: true\ntrusted-ca-file: "+file("ca.pem")+"\ncert-file: "+file("store-client-tls.pem")+
		"\nkey-file: "+file("store-client-tls.key")+"\n")
	c.want("OK", "put", "a", "1")
	for _, step := range []string{"user add root:top", "user grant-role root root", "auth enable"} {
		c.run(strings.Fields(step)...)
	}
	if got := c.run("member", "list"); !strings.Contains(got, "started, store-0") {
		t.Errorf("member list prints %s", got)
	}
	c.want("a\n1", "--user", "root:top", "get", "a")
	if out, err := c.command("get", "a").CombinedOutput(); err == nil || !strings.Contains(string(out), "permission denied") {
		t.Errorf("the member's certificate is nobody's, and reads: %v\n%s", err, out)
	}
	// Explicit settings override the local member's defaults, whether they come from flags or the
	// environment.
	c.want("a\n1", "--cert="+file("root.pem"), "--key="+file("root.key"), "get", "a")
	c.environment = append(c.environment, "ETCDCTL_CERT="+file("root.pem"), "ETCDCTL_KEY="+file("root.key"))
	c.want("a\n1", "get", "a")
}

func TestCtlGivenEndpointsWin(t *testing.T) {
	t.Parallel()
	_, c := startPod(t, "listen-client-urls: http://0.0.0.0:PORT\nadvertise-client-urls: http://localhost:PORT\n")
	second, other := startPod(t, "listen-client-urls: http://0.0.0.0:PORT\nadvertise-client-urls: http://localhost:PORT\n")
	c.run("put", "who", "first")
	other.run("put", "who", "second")
	c.want("who\nsecond", "--endpoints="+second.ClientAddr, "get", "who")
	c.environment = append(c.environment, "ETCDCTL_ENDPOINTS="+second.ClientAddr)
	c.want("who\nsecond", "get", "who")
}
