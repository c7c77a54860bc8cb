package main

import (
	"strings"
)

// With -keyspace, the suites' clients use a host name that routes to a keyspace, while other keyspaces of the
// same cluster are under load:
//
//   - The patched suites read the host name for client URLs from the environment, and each test has its own
//     /etc/hosts that resolves the name.
//   - The suites start this binary under the name etcd. It starts the background clients of neighbors.go, and
//     then execs the server with a keyspace domain.
//
// etcd's test fixtures include a wildcard server certificate for this domain.
const (
	keyspaceDomain = "etcd.local"
	suiteKeyspace  = "suite"
	suiteHost      = suiteKeyspace + "." + keyspaceDomain
	hostsFile      = "127.0.0.1 localhost " + suiteHost + "\n::1 localhost " + suiteHost + "\n"
	// hostVariable is the environment variable that passes the host name to the tests.
	hostVariable = "CONFORMANCE_HOST"
)

// serverName is the name under which the suites start the server. With -keyspace, this binary takes that
// name, and the real server is linked as memberName in the same directory.
const (
	serverName = "etcd"
	memberName = "member"
)

// memberArgs rewrites a member's arguments so that it serves the suite's keyspace, and also listens on a Unix
// socket for the background clients. The host name is replaced because a server listens on addresses rather
// than names, and the certificate is replaced with one that is valid for the host name.
func memberArgs(args []string, socket string) []string {
	names := strings.NewReplacer(suiteHost, "localhost", "fixtures/server.", "fixtures/server-wildcard.")
	var out []string
	for _, a := range args {
		if strings.HasPrefix(a, "--listen-client-urls=") {
			a += ",unix://" + socket
		}
		out = append(out, names.Replace(a))
	}
	return append(out, "--keyspace-domain="+keyspaceDomain)
}

// flagValue returns the value of the flag --name in args, or "" if it is not set.
func flagValue(args []string, name string) string {
	for _, a := range args {
		if value, ok := strings.CutPrefix(a, "--"+name+"="); ok {
			return value
		}
	}
	return ""
}
