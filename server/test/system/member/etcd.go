package member

import (
	"flag"
	"strings"
	"testing"

	"metastore.io/metastore/hack/test/prereq"
)

var etcdBinary = flag.String("member.etcd", "",
	"etcd binary to use as the source of replicas; the default is the one in KUBEBUILDER_ASSETS")

// NewEtcdCluster configures a cluster of n etcd members without starting them.
func NewEtcdCluster(t *testing.T, n int, flags ...string) []*Member {
	t.Helper()
	binary := *etcdBinary
	if binary == "" {
		binary = prereq.KubeBinary(t, "test-system", "etcd")
	}
	members := NewCluster(t, "", n, append(flags, "--log-level=warn")...)
	for _, m := range members {
		m.Binary = binary
	}
	return members
}

// StartEtcdCluster starts a cluster of n etcd members and waits until they serve requests.
func StartEtcdCluster(t *testing.T, n int, flags ...string) []*Member {
	t.Helper()
	members := NewEtcdCluster(t, n, flags...)
	StartAll(members)
	return members
}

// ClientURLs returns the members' client URLs, separated by commas.
func ClientURLs(members ...*Member) string {
	var urls []string
	for _, m := range members {
		urls = append(urls, m.ClientURL())
	}
	return strings.Join(urls, ",")
}
