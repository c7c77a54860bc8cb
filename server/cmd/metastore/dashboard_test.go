package main

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/test/system/member"
)

// The browser test of the page is in hack/test/install.
func TestDashboardWithTLSAndUsers(t *testing.T) {
	t.Parallel()
	dir := member.WriteCerts(t, "server")
	file := func(name string) string { return filepath.Join(dir, name) }
	m := member.New(t, "guarded", config.EngineMemory)
	m.StartWithArgs(append(m.Args(), "--bcrypt-cost=4", "--cert-file="+file("server.pem"), "--key-file="+file("server.key"),
		"--listen-client-urls=https://"+m.ClientAddr, "--advertise-client-urls=https://"+m.ClientAddr))
	root := member.ConnectWithCert(t, dir, "server", m)
	member.Eventually(t, member.StartTimeout, func() error {
		_, err := root.Get(member.ContextWithTimeout(t, member.StartTimeout), "x")
		return err
	})
	member.EnableAuth(t, root)

	for _, c := range []struct {
		flags []string
		want  string
	}{
		{[]string{"--user=root", "--password-stdin"}, "All members are healthy"},
		{[]string{"--user=root", "--password-stdin"}, "on 1 of 1 members, sampled for"},
		{[]string{"--user=root:top"}, "Keyspace default at"},
		{[]string{"--user=user:secret"}, "Start the dashboard as an administrator"},
		{nil, "The members denied access to the dashboard"},
	} {
		startDashboard(t, append(c.flags, "--endpoints=https://"+m.ClientAddr, "--cacert="+file("ca.pem"))...)(c.want)
	}
}

// The dashboard authenticates at another member after its member has stopped and its token has expired.
func TestSoakDashboardOutlivesItsMember(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	members := member.StartCluster(t, config.EngineMemory, 3, "--bcrypt-cost=4")
	member.EnableAuth(t, member.Connect(t, members...))
	untilShown := startDashboard(t, "--user=root:top", "--endpoints="+members[0].ClientURL())
	untilShown("All members are healthy")
	root := member.ConnectAs(t, "root", "top", members[1])
	members[0].Terminate()
	endTokens := func() {
		member.Eventually(t, member.StartTimeout, func() error {
			_, err := root.UserChangePassword(member.ContextWithTimeout(t, 10*time.Second), "root", "top")
			return err
		})
	}
	endTokens()
	untilShown("2 of 3 members are responding")
	endTokens()
	members[1].Kill()
	untilShown("The cluster has no leader")
}

// startDashboard starts a dashboard, and returns a function that waits until the page contains a text. Root's
// password is passed on standard input.
func startDashboard(t *testing.T, flags ...string) (untilShown func(string)) {
	t.Helper()
	address := freeport.On("127.0.0.1")
	cmd := member.Command(append([]string{"dashboard", "--listen=" + address}, flags...)...)
	cmd.Stdin = strings.NewReader("top\n")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	return func(want string) {
		t.Helper()
		member.Eventually(t, member.StartTimeout, func() error {
			response, err := http.Get("http://" + address)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			if page, _ := io.ReadAll(response.Body); !strings.Contains(string(page), want) {
				return fmt.Errorf("with %v, the page lacks %q:\n%s", flags, want, page)
			}
			return nil
		})
	}
}
