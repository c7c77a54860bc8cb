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

// keyspaceDomain is the members' domain for keyspaces.
const keyspaceDomain = "stores.test"

// startWithKeyspaces starts a member and creates keyspaces on it.
func startWithKeyspaces(t *testing.T, engine string, names ...string) *member.Member {
	t.Helper()
	m := member.New(t, "m0", engine)
	m.Flags = []string{"--keyspace-domain=" + keyspaceDomain}
	m.Start()
	m.WaitServing()
	for _, name := range names {
		if out, err := member.Command("keyspace", "create", name, "--endpoints="+m.ClientAddr).CombinedOutput(); err != nil {
			t.Fatalf("create the keyspace %s: %v\n%s", name, err, out)
		}
	}
	return m
}

// keyspaceURL is where the clients of a keyspace reach the member.
func keyspaceURL(t *testing.T, m *member.Member, keyspace string) string {
	t.Helper()
	_, port, err := net.SplitHostPort(m.ClientAddr)
	if err != nil {
		t.Fatal(err)
	}
	return "http://" + keyspace + "." + keyspaceDomain + ":" + port
}

// connectBy makes a client that was given a URL whose host name leads to an address.
func connectBy(t *testing.T, url, address string) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{url}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", address)
		})},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// startKnowing starts a program that finds host names of keyspaces in its /etc/hosts, and kills
// it at the end of the test. The channel is closed when the program has ended. It skips the
// test where that file cannot be replaced.
func startKnowing(t *testing.T, keyspaces []string, program string, args ...string) (ended <-chan struct{}) {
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
		t.Skipf("a program cannot have an /etc/hosts of its own here: %v: %s", err, strings.TrimSpace(string(out)))
	}
	cmd := exec.Command("unshare", append(append(through, program), args...)...)
	out := &member.Output{}
	cmd.Stdout, cmd.Stderr = out, out
	cmd.Env = append(os.Environ(), member.Env...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		_ = cmd.Wait() // its output says why
		close(done)
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		<-done
		if t.Failed() {
			t.Logf("output of %s:\n%s", filepath.Base(program), member.Tail(out.String(), 40))
		}
	})
	return done
}

// failIfClosed ends a test that waits for a program that has ended.
func failIfClosed(t *testing.T, ended <-chan struct{}) {
	t.Helper()
	select {
	case <-ended:
		t.Fatal("the program has ended")
	default:
	}
}
