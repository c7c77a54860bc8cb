package system

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/test/system/member"
)

// keyspaceNames lists the keyspaces in these tests.
var keyspaceNames = []string{"tenant-a", "tenant-b"}

// readKeyspaceName returns the name of the keyspace that a client is connected to, as stored by
// putKeyspaceNames.
func readKeyspaceName(ctx context.Context, c *clientv3.Client) (string, error) {
	r, err := c.Get(ctx, "name")
	if err != nil || len(r.Kvs) != 1 {
		return "", fmt.Errorf("%v, %w", r, err)
	}
	return string(r.Kvs[0].Value), nil
}

// putKeyspaceNames stores each keyspace's name in that keyspace, under the key "name".
func putKeyspaceNames(t *testing.T, m *member.Member) {
	t.Helper()
	ctx := member.ContextWithTimeout(t, member.RequestTimeout)
	if _, err := member.Connect(t, m).Put(ctx, "name", "default"); err != nil {
		t.Fatal(err)
	}
	for _, name := range keyspaceNames {
		if _, err := connectVia(t, keyspaceURL(t, m, name), m.ClientAddr).Put(ctx, "name", name); err != nil {
			t.Fatal(err)
		}
	}
}

// The gRPC proxy serves the keyspace of its endpoints, regardless of the host name that clients use. The
// gateway forwards traffic unchanged, so the client's host name selects the keyspace.
func TestKeyspacesThroughProxies(t *testing.T) {
	t.Parallel()
	m := startWithKeyspaces(t, member.StorageEngines()[0], keyspaceNames...)
	putKeyspaceNames(t, m)
	_, port, _ := net.SplitHostPort(m.ClientAddr)
	for _, c := range []struct {
		proxy []string
		// stores has the keyspace that a client reaches through each of the three host names below.
		stores [3]string
	}{
		{[]string{"grpc-proxy", "start", "--endpoints=" + keyspaceURL(t, m, "tenant-a")}, [3]string{"tenant-a", "tenant-a", "tenant-a"}},
		{[]string{"grpc-proxy", "start", "--endpoints=" + m.ClientURL()}, [3]string{"default", "default", "default"}},
		{[]string{"gateway", "start", "--endpoints=tenant-a." + keyspaceDomain + ":" + port}, [3]string{"default", "tenant-a", "tenant-b"}},
	} {
		t.Run(c.proxy[0]+" "+c.stores[0], func(t *testing.T) {
			listen := freeport.On("127.0.0.1")
			ended := startWithHostsFile(t, keyspaceNames, member.Binary, append(c.proxy, "--listen-addr="+listen)...)
			for i, host := range []string{"localhost", "tenant-a." + keyspaceDomain, "tenant-b." + keyspaceDomain} {
				client := connectVia(t, "http://"+host+":1", listen)
				var store string
				member.Eventually(t, member.StartTimeout, func() (err error) {
					failIfExited(t, ended)
					ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
					defer cancel()
					store, err = readKeyspaceName(ctx, client)
					return err
				})
				if store != c.stores[i] {
					t.Errorf("a client of %s gets %s, want %s", host, store, c.stores[i])
				}
			}
		})
	}
}
