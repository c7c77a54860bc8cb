package main

import (
	"strings"
)

// With -keyspace, the suites' clients use a host name that leads to a keyspace, while other
// keyspaces of the same cluster are busy:
//
//   - The suites' copies take the host name of client URLs from the environment, and every
//     test has an /etc/hosts of its own with that name.
//   - The suites start this program under the name etcd. It becomes the server, with a
//     keyspace domain, and starts the clients of neighbors.go beside it.
//
// etcd's tests have a server certificate for this domain.
const (
	keyspaceDomain = "etcd.local"
	suiteKeyspace  = "suite"
	suiteHost      = suiteKeyspace + "." + keyspaceDomain
	hostsFile      = "127.0.0.1 localhost " + suiteHost + "\n::1 localhost " + suiteHost + "\n"
	// hostVariable tells the tests the host name.
	hostVariable = "CONFORMANCE_HOST"
)

// serverName is the server's name for the suites. If this program takes that name, the
// server beside it is called memberName.
const (
	serverName = "etcd"
	memberName = "member"
)

// memberArgs returns the arguments of a member that serves the suite's host name, and the
// busy neighbors on a socket. A server only listens on addresses, not on names, and its
// certificate has to contain the host name.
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

// flagOf returns the value of a flag; empty if it is not given.
func flagOf(args []string, name string) string {
	for _, a := range args {
		if value, ok := strings.CutPrefix(a, "--"+name+"="); ok {
			return value
		}
	}
	return ""
}
