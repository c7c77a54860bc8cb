package main

import (
	"strings"
	"testing"

	"metastore.io/metastore/server/test/system/member"
)

// runCommandLine runs a command line, which may start with variables, and returns its standard output.
func runCommandLine(t *testing.T, dir, stdin, line string) string {
	t.Helper()
	variables, args, _ := strings.Cut(line, "metastore ")
	var stderr strings.Builder
	cmd := member.Command(strings.Fields(args)...)
	cmd.Env = append(cmd.Environ(), strings.Fields(variables)...)
	cmd.Dir = dir
	cmd.Stdin = strings.NewReader(stdin)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", line, err, &stderr)
	}
	return string(out)
}

func TestConnectionFromEnvironment(t *testing.T) {
	t.Parallel()
	m := member.StartCluster(t, "memory", 1, "--bcrypt-cost=4")[0]
	endpoints := "METASTORE_ENDPOINTS=" + m.ClientAddr
	for _, command := range []string{
		"user add root --new-user-password=a:b", "user grant-role root root",
		"user add system:backup --new-user-password=top", "user grant-role system:backup root", "auth enable",
	} {
		runCommandLine(t, "", "", endpoints+" metastore ctl "+command)
	}
	commands := []string{"ctl get k", "keyspace list", "backup take b --to=.", "bench put --count=5", "bench put --count=5 --client=grpc"}
	for _, c := range []struct {
		variables, flags, stdin string
	}{
		{variables: "METASTORE_USER=root:a:b"},
		{variables: "METASTORE_USER=root METASTORE_PASSWORD=a:b"},
		{variables: "METASTORE_USER=root METASTORE_PASSWORD=stale", flags: "--password-stdin", stdin: "a:b\n"},
		{variables: "METASTORE_USER=other", flags: "--user=root:a:b"},
		{variables: "METASTORE_USER=system:backup METASTORE_PASSWORD=top"},
		{variables: "METASTORE_ENDPOINTS=127.0.0.1:0", flags: "--user=root:a:b --endpoints=" + m.ClientURL()},
	} {
		for _, command := range commands {
			runCommandLine(t, t.TempDir(), c.stdin, strings.Join([]string{endpoints, c.variables, "metastore", command, c.flags}, " "))
		}
	}
	runCommandLine(t, "", "", "METASTORE_ENDPOINTS=127.0.0.1:0 METASTORE_CACERT=missing ETCDCTL_USER=root:a:b ETCDCTL_ENDPOINTS="+
		m.ClientAddr+" metastore ctl endpoint status")

	// These invocations worked before the commands shared their variables.
	for _, command := range []string{"backup take b --to=. --user=system:backup", "keyspace list --user=root:a:b", "ctl get k --user=root"} {
		runCommandLine(t, t.TempDir(), "a:b\n", endpoints+" METASTORE_PASSWORD=top metastore "+command)
	}
}

func TestPasswordVariableIsNotTrimmed(t *testing.T) {
	t.Setenv("METASTORE_PASSWORD", " top\n")
	c := connectionFlags{user: "root"}
	if err := c.resolveCredentials(nil); err != nil || c.password != " top\n" {
		t.Errorf("got %q, %v", c.password, err)
	}
}
