package backup

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/test/system/member"
)

// multiTenantCluster is a cluster that requires client certificates. Only administrators can manage its
// keyspaces.
type multiTenantCluster struct {
	nodes     []*node.Node
	endpoints []string
	// owner and tenant are directories with the certificates of one CA each. The owner's CA signs members and
	// administrators; the tenant's CA grants access to the keyspace "tenant".
	owner, tenant string
}

func startMultiTenantCluster(t *testing.T, engine string, members int) *multiTenantCluster {
	t.Helper()
	l := &multiTenantCluster{owner: member.WriteCerts(t, "server", "root"), tenant: member.WriteCerts(t, "root", "writer")}
	var clients, peers, cluster []string
	for i := range members {
		clients, peers = append(clients, freeport.On("127.0.0.1")), append(peers, freeport.On("127.0.0.1"))
		cluster = append(cluster, fmt.Sprintf("m%d=http://%s", i, peers[i]))
		l.endpoints = append(l.endpoints, "https://"+clients[i])
	}
	l.nodes = make([]*node.Node, members)
	var starting sync.WaitGroup // members must start concurrently to form a quorum
	for i := range members {
		c := config.Default()
		c.Name, c.StorageEngine, c.DataDir, c.Logger = fmt.Sprint("m", i), engine, t.TempDir(), discardLogger
		c.ListenClientURLs = []url.URL{{Scheme: "https", Host: clients[i]}}
		c.AdvertiseClientURLs = c.ListenClientURLs
		c.ListenPeerURLs = []url.URL{{Scheme: "http", Host: peers[i]}}
		c.AdvertisePeerURLs = c.ListenPeerURLs
		c.InitialCluster, c.InitialClusterToken = strings.Join(cluster, ","), peers[0]
		c.KeyspaceDomain, c.BcryptCost = domain, uint(bcrypt.MinCost)
		c.ClientTLS = transport.TLSInfo{
			CertFile: filepath.Join(l.owner, "server.pem"), KeyFile: filepath.Join(l.owner, "server.key"),
			TrustedCAFile: filepath.Join(l.owner, "ca.pem"), ClientCertAuth: true,
		}
		c.AdminCAFile = c.ClientTLS.TrustedCAFile
		starting.Go(func() {
			var err error
			if l.nodes[i], err = node.Start(t.Context(), c); err != nil {
				t.Error(err)
			}
		})
	}
	starting.Wait()
	for _, n := range l.nodes {
		if n == nil {
			t.FailNow()
		}
		t.Cleanup(func() { _ = n.Stop(context.Background()) }) // the test may already have stopped the member
		select {
		case <-n.Ready():
		case <-time.After(time.Minute):
			t.Fatal("a member is not ready")
		}
	}
	s := metastorepb.NewKeyspacesClient(connect(t, l.asOwner()).ActiveConnection())
	_, err := s.Create(t.Context(), &metastorepb.KeyspaceCreateRequest{
		Name: "tenant", Settings: &metastorepb.KeyspaceSettings{ClientCa: read(t, filepath.Join(l.tenant, "ca.pem"))},
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// asOwner returns the connection settings of an administrator.
func (l *multiTenantCluster) asOwner() ClusterConnection {
	return l.access(l.endpoints, l.owner, "root")
}

// asTenant returns the connection settings for the tenant keyspace with the given certificate. The keyspace's
// address resolves to the last member.
func (l *multiTenantCluster) asTenant(certificate string) ClusterConnection {
	m := l.access([]string{"https://tenant." + domain + ":2379"}, l.tenant, certificate)
	address := strings.TrimPrefix(l.endpoints[len(l.endpoints)-1], "https://")
	m.dialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", address)
	})}
	return m
}

func (l *multiTenantCluster) access(endpoints []string, of, certificate string) ClusterConnection {
	m := ClusterConnection{Endpoints: endpoints}
	m.TLS.TrustedCAFile = filepath.Join(l.owner, "ca.pem")
	m.TLS.CertFile, m.TLS.KeyFile = filepath.Join(of, certificate+".pem"), filepath.Join(of, certificate+".key")
	return m
}

func connect(t *testing.T, m ClusterConnection) *clientv3.Client {
	t.Helper()
	c, err := m.TLS.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: m.Endpoints, TLS: c, DialOptions: m.dialOptions, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// The administrator of a keyspace can back it up without any cluster-level permission. Restoring that backup
// creates a standalone cluster.
func TestTenantBacksUpItsKeyspace(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		l := startMultiTenantCluster(t, engine, 1)
		if _, err := connect(t, l.asOwner()).Put(t.Context(), "of the owner", "a"); err != nil {
			t.Fatal(err)
		}
		client := connect(t, l.asTenant("root"))
		for i := range 30 {
			if _, err := client.Put(t.Context(), fmt.Sprint("k", i%20), fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := client.Compact(t.Context(), 9); err != nil {
			t.Fatal(err)
		}
		addUsers(t, client)
		dest := t.TempDir()
		for name, m := range map[string]ClusterConnection{"by-certificate": l.asTenant("root"), "by-password": l.asTenant("writer")} {
			if name == "by-password" {
				m.User, m.Password = "root", "secret"
			}
			b := take(t, "", name, dest, func(o *TakeOptions) { o.Connection, o.VerificationMethod = m, VerifyByRestoreTest })
			if b.FormatVersion != initialManifestFormat || b.KeyCount != 20 || b.Revision != 31 || b.CompactRevision != 9 || b.KVHash == 0 {
				t.Errorf("%s: the manifest is %+v", name, b)
			}
			o := restoreOptions(name, dest, filepath.Join(t.TempDir(), "data"))
			o.MemberConfig.StorageEngine = engine
			if _, err := Restore(t.Context(), o); err != nil {
				t.Fatal(err)
			}
			if r := checkDataDir(t, o.MemberConfig.DataDir); r.KeyCount != b.KeyCount || r.Revision != b.Revision ||
				r.KVHash != b.KVHash || len(r.Keyspaces) > 0 {
				t.Errorf("%s is restored as %+v", name, r)
			}
		}
		o := takeOptions(t, "", "by-another-user", dest)
		o.Connection = l.asTenant("writer")
		_, err := Take(t.Context(), o)
		wantReason(t, "a user without the role root", err, failure.AccessDenied)
		if left := listDir(t, dest); !slices.Equal(left, []string{"by-certificate", "by-password"}) {
			t.Errorf("the destination has %v", left)
		}
	})
}

// addUsers enables authentication, with root and an unprivileged user.
func addUsers(t *testing.T, c *clientv3.Client) {
	t.Helper()
	for _, user := range []string{"root", "writer"} {
		if _, err := c.UserAdd(t.Context(), user, "secret"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.UserGrantRole(t.Context(), "root", "root"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.AuthEnable(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// Without a leader, a member may lack acknowledged writes. A keyspace's address does not identify a specific
// surviving member, so the backup fails.
func TestKeyspaceNeedsALeaderForItsBackup(t *testing.T) {
	t.Parallel()
	l := startMultiTenantCluster(t, config.EngineMemory, 2)
	if _, err := connect(t, l.asTenant("root")).Put(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
	if err := l.nodes[0].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	o := takeOptions(t, "", "b", t.TempDir())
	o.Connection = l.asTenant("root")
	_, err := Take(t.Context(), o)
	wantReason(t, "a keyspace without a leader", err, failure.Unreachable)
	l.endpoints = l.endpoints[1:]
	o.Connection = l.asOwner()
	if _, err := Take(t.Context(), o); err != nil {
		t.Errorf("the last survivor of the cluster: %v", err)
	}
}
