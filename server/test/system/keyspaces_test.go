package system

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"metastore.io/metastore/server/test/system/member"
)

// keyspaceDomain is the members' --keyspace-domain.
const keyspaceDomain = "stores.test"

// startWithKeyspaces starts a member and creates keyspaces on it.
func startWithKeyspaces(t *testing.T, engine string, names ...string) *member.Member {
	t.Helper()
	m := member.New(t, "m0", engine)
	m.Flags = []string{"--keyspace-domain=" + keyspaceDomain, "--bcrypt-cost=4"}
	m.Start()
	m.WaitServing()
	for _, name := range names {
		if out, err := member.Command("keyspace", "create", name, "--endpoints="+m.ClientAddr).CombinedOutput(); err != nil {
			t.Fatalf("create the keyspace %s: %v\n%s", name, err, out)
		}
	}
	return m
}

// keyspaceURL returns the client URL of a keyspace on a member.
func keyspaceURL(t *testing.T, m *member.Member, keyspace string) string {
	t.Helper()
	_, port, err := net.SplitHostPort(m.ClientAddr)
	if err != nil {
		t.Fatal(err)
	}
	return "http://" + keyspace + "." + keyspaceDomain + ":" + port
}

// connectVia returns a client for url that dials address instead of resolving the URL's host name.
func connectVia(t *testing.T, url, address string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{url}, Logger: zap.NewNop(), DialOptions: dialOnly(address),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// dialOnly returns options with which a client dials address, whatever its endpoint is.
func dialOnly(address string) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", address)
	})}
}

// startWithHostsFile starts a process with a private /etc/hosts that resolves the keyspaces' host names, and
// kills it when the test ends. The returned channel is closed when the process exits. The test is skipped if
// /etc/hosts cannot be replaced.
func startWithHostsFile(t *testing.T, keyspaces []string, binary string, args ...string) (ended <-chan struct{}) {
	t.Helper()
	hosts := "127.0.0.1 localhost"
	for _, name := range keyspaces {
		hosts += " " + name + "." + keyspaceDomain
	}
	file := filepath.Join(t.TempDir(), "hosts")
	if err := os.WriteFile(file, []byte(hosts+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	through := []string{"--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, file}
	if os.Getuid() != 0 {
		through = append([]string{"--map-root-user"}, through...)
	}
	if out, err := exec.Command("unshare", append(through, "true")...).CombinedOutput(); err != nil {
		t.Skipf("cannot give a process a private /etc/hosts: %v: %s", err, strings.TrimSpace(string(out)))
	}
	cmd := exec.Command("unshare", append(append(through, binary), args...)...)
	out := &member.Output{}
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Env = append(os.Environ(), member.Env...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		_ = cmd.Wait() // The output explains any failure.
		close(done)
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // The process may have already exited.
		<-done
		if t.Failed() {
			t.Logf("output of %s:\n%s", filepath.Base(binary), member.LastLines(out.String(), 40))
		}
	})
	return done
}

// failIfExited fails the test if the process that it is waiting for has exited.
func failIfExited(t *testing.T, ended <-chan struct{}) {
	t.Helper()
	select {
	case <-ended:
		t.Fatal("the program has ended")
	default:
	}
}
