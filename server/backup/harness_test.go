package backup

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/minio/minio-go/v7"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// domain is the DNS domain of the keyspaces.
const domain = "stores.test"

var discardLogger = slog.New(slog.DiscardHandler)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "16")       // most tests wait for members; the command line overrides this
	minio.DefaultRetryUnit = time.Millisecond // shorten the backoff: the tests check only the number of S3 retries
	debug.SetGCPercent(400)                   // in-process members lack the minimum heap size of a real one
	os.Exit(m.Run())
}

// startMember starts an in-process member with the given number of keys.
func startMember(t *testing.T, keys int, changes ...func(*config.Config)) (endpoint string, client *clientv3.Client) {
	t.Helper()
	address := freeport.On("127.0.0.1")
	c := config.Default()
	c.StorageEngine, c.DataDir, c.Logger = config.EngineMemory, filepath.Join(t.TempDir(), "member"), discardLogger
	c.ListenClientURLs = []url.URL{{Scheme: "http", Host: address}}
	c.AdvertiseClientURLs = c.ListenClientURLs
	c.ListenPeerURLs = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	c.KeyspaceDomain = domain
	c.InitialClusterToken = address // give each member its own cluster ID
	for _, change := range changes {
		change(&c)
	}
	n, err := node.Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
	endpoint = "http://" + address
	client, err = clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for i := range keys {
		if _, err := client.Put(ctx, fmt.Sprintf("k%d", i), fmt.Sprintf("value %d", i)); err != nil {
			t.Fatal(err)
		}
	}
	return endpoint, client
}

// addKeyspace creates a keyspace with the given number of keys, and returns a client for it.
func addKeyspace(t *testing.T, endpoint string, client *clientv3.Client, name string, keys int) *clientv3.Client {
	t.Helper()
	quota := int64(keys+1) << 30
	_, err := metastorepb.NewKeyspacesClient(client.ActiveConnection()).Create(t.Context(), &metastorepb.KeyspaceCreateRequest{
		Name: name, Settings: &metastorepb.KeyspaceSettings{QuotaBytes: &quota},
	})
	if err != nil {
		t.Fatal(err)
	}
	own, err := clientv3.New(clientv3.Config{
		Endpoints: []string{"http://" + name + "." + domain}, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "tcp", strings.TrimPrefix(endpoint, "http://"))
		})},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = own.Close() })
	for i := range keys {
		if _, err := own.Put(t.Context(), fmt.Sprintf("k%d", i), name); err != nil {
			t.Fatal(err)
		}
	}
	return own
}

// take takes a backup into a directory.
func take(t *testing.T, endpoint, name, dest string, change func(*TakeOptions)) *Manifest {
	t.Helper()
	o := takeOptions(t, endpoint, name, dest)
	if change != nil {
		change(&o)
	}
	m, err := Take(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func takeOptions(t *testing.T, endpoint, name, dest string) TakeOptions {
	return TakeOptions{
		BackupName: name, Destination: destination.Location{URL: dest}, Connection: ClusterConnection{Endpoints: []string{endpoint}},
		Codec: CodecOptions{Compression: CompressionZstd}, ScratchDir: t.TempDir(), Logger: discardLogger,
	}
}

// newAgeKey generates an age key pair and writes it to two files.
func newAgeKey(t *testing.T) (recipients, identity string) {
	t.Helper()
	k, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	recipients, identity = filepath.Join(dir, "recipients"), filepath.Join(dir, "identity")
	write(t, recipients, []byte(k.Recipient().String()+"\n"))
	write(t, identity, []byte(k.String()+"\n"))
	return recipients, identity
}

func write(t *testing.T, name string, b []byte) {
	t.Helper()
	if err := os.WriteFile(name, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// listDir returns the names in a directory.
func listDir(t *testing.T, dir string) (all []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return all
}

// restoreOptions returns the options for restoring a single-member cluster.
func restoreOptions(name, from, dir string) RestoreOptions {
	o := RestoreOptions{
		BackupName: name, Source: destination.Location{URL: from}, MemberConfig: config.Default(), RestoreID: "w1", Logger: discardLogger,
	}
	o.MemberConfig.DataDir, o.MemberConfig.StorageEngine, o.MemberConfig.Logger = dir, config.EngineMemory, discardLogger
	return o
}

// wantReason checks that err has one of the given reasons.
func wantReason(t *testing.T, what string, err error, reasons ...failure.Reason) {
	t.Helper()
	for _, r := range reasons {
		if err != nil && failure.ReasonOf(err) == r {
			return
		}
	}
	t.Errorf("%s: the reason is %s, want one of %v: %v", what, failure.ReasonOf(err), reasons, err)
}

// createUserFiles creates files under dir that MetaStore does not own. The returned function checks that they
// are unchanged.
func createUserFiles(t *testing.T, dir string, files ...string) (intact func(after string)) {
	t.Helper()
	const content = `{"owner": "user"}`
	for _, file := range files {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o700); err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(dir, file), []byte(content))
	}
	return func(after string) {
		t.Helper()
		for _, file := range files {
			if b, err := os.ReadFile(filepath.Join(dir, file)); err != nil || string(b) != content {
				t.Errorf("after %s, the user's %s is deleted or overwritten: %v", after, file, err)
			}
		}
	}
}

// openDir returns the destination for a local directory.
func openDir(t testing.TB, dir string) destination.Store {
	t.Helper()
	s, err := destination.Location{URL: dir}.Open()
	if err != nil {
		t.Fatal(err)
	}
	return s
}
