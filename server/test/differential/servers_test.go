package differential

import (
	"context"
	"log/slog"
	"math"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/embed"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/node"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

// serverOptions has the server settings that tests vary.
type serverOptions struct {
	maxStreams uint32
	tcp        bool // serve clients over TCP instead of a Unix socket
	// tls enables TLS for clients, and implies tcp.
	tls transport.TLSInfo
}

// server is one of the servers under comparison.
type server struct {
	name string
	addr string // the client address: host:port, or a socket path
	conn *grpc.ClientConn
	// hidesPeers excludes peer URLs from the comparison, because clients of a keyspace cannot see them.
	hidesPeers bool
	// tokens has the auth token that this server issued to each user.
	tokens  map[string]string
	watches watches
}

// tickMillis and electionMillis make the first election quick. The minimum lease TTL is then one second.
const (
	tickMillis     = 10
	electionMillis = 100
	// tokenSeconds is longer than any run, because token expiry is not compared.
	tokenSeconds = 1_000_000
)

// startServers starts etcd and one member per engine. etcd is first in the result.
func startServers(t testing.TB, l serverOptions) []*server {
	t.Helper()
	servers := []*server{startEtcd(t, l)}
	for _, engine := range engines() {
		servers = append(servers, startMember(t, engine, l))
	}
	for _, s := range servers {
		s.tokens = map[string]string{}
		s.conn = dial(t, s.addr)
	}
	return servers
}

// engines returns the storage engines in this build.
func engines() []string {
	if rocksdb.IsCompiledIn {
		return []string{config.EngineRocksDB, config.EngineMemory}
	}
	return []string{config.EngineMemory}
}

// dataDir returns a temporary directory, on tmpfs if available, because only responses are compared.
func dataDir(t testing.TB) string {
	t.Helper()
	if dir, err := os.MkdirTemp("/dev/shm", "difftest"); err == nil {
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
		return dir
	}
	return t.TempDir()
}

// clientURL returns the listen URL for a server whose files are in dir.
func (l serverOptions) clientURL(t testing.TB, dir string) url.URL {
	t.Helper()
	scheme := "http"
	switch {
	case !l.tls.Empty():
		scheme = "https"
	case !l.tcp:
		return url.URL{Scheme: "unix", Path: filepath.Join(dir, "socket")}
	}
	return url.URL{Scheme: scheme, Host: freeport.On("127.0.0.1")}
}

// peerURL is the peer URL of a single-member cluster.
var peerURL = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}

func startEtcd(t testing.TB, l serverOptions) *server {
	t.Helper()
	cfg := embed.NewConfig()
	dir := dataDir(t)
	cfg.Dir = filepath.Join(dir, "data")
	cfg.LogLevel = "fatal"
	cfg.UnsafeNoFsync = true
	cfg.TickMs, cfg.ElectionMs = tickMillis, electionMillis
	cfg.BcryptCost, cfg.AuthTokenTTL = uint(bcrypt.MinCost), tokenSeconds
	if l.maxStreams != 0 {
		cfg.MaxConcurrentStreams = l.maxStreams
	}
	u := l.clientURL(t, dir)
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = []url.URL{u}, []url.URL{u}
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = peerURL, peerURL
	cfg.ClientTLSInfo = l.tls
	cfg.InitialCluster = cfg.InitialClusterFromName(cfg.Name)
	etcd, err := embed.StartEtcd(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(etcd.Close)
	<-etcd.Server.ReadyNotify()
	// Without a cluster version, etcd refuses to validate a downgrade, and panics when one is canceled.
	for began := time.Now(); etcd.Server.ClusterVersion() == nil; time.Sleep(5 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			t.Fatal("etcd has no cluster version after a minute")
		}
	}
	return &server{name: "etcd", addr: u.Host + u.Path}
}

func startMember(t testing.TB, engine string, l serverOptions) *server {
	t.Helper()
	c, dir := config.Default(), dataDir(t)
	c.StorageEngine, c.DataDir = engine, filepath.Join(dir, "data")
	c.Logger = slog.New(slog.DiscardHandler)
	c.HeartbeatIntervalMillis, c.ElectionTimeoutMillis = tickMillis, electionMillis
	c.BcryptCost, c.AuthTokenTTLSeconds = uint(bcrypt.MinCost), tokenSeconds
	if l.maxStreams != 0 {
		c.MaxConcurrentStreams = l.maxStreams
	}
	u := l.clientURL(t, dir)
	c.ListenClientURLs, c.AdvertiseClientURLs = []url.URL{u}, []url.URL{u}
	c.ListenPeerURLs, c.AdvertisePeerURLs = peerURL, peerURL
	c.ClientTLS, c.KeyspaceDomain = l.tls, keyspaceDomain
	n, err := node.Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Stop(context.Background()); err != nil {
			t.Errorf("stop %s: %v", engine, err)
		}
	})
	select {
	case <-n.Ready():
	case <-time.After(30 * time.Second):
		t.Fatalf("%s is not ready", engine)
	}
	return &server{name: engine, addr: u.Host + u.Path}
}

// dial opens a plain gRPC connection, without the retries of etcd's client.
func dial(t testing.TB, addr string, options ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	if filepath.IsAbs(addr) {
		addr = "unix:" + addr
	}
	options = append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
	}, options...)
	conn, err := grpc.NewClient(addr, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}
