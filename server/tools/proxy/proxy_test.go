package proxy

import (
	"context"
	"log/slog"
	"net/url"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/goleak"
	"go.uber.org/zap"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/node"
	"metastore.io/metastore/server/node/config"
)

// TestMain also checks for leaked goroutines.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// startMember starts a member and returns its client URL.
func startMember(t *testing.T) string {
	t.Helper()
	c := config.Default()
	c.Logger = slog.New(slog.DiscardHandler)
	c.StorageEngine, c.DataDir = config.EngineMemory, filepath.Join(t.TempDir(), "data")
	clients := []url.URL{{Scheme: "http", Host: freeport.On("127.0.0.1")}}
	peers := []url.URL{{Scheme: "http", Host: freeport.On("127.0.0.1")}}
	c.ListenClientURLs, c.AdvertiseClientURLs, c.ListenPeerURLs, c.AdvertisePeerURLs = clients, clients, peers, peers
	c.InitialCluster = c.Name + "=" + peers[0].String()
	n, err := node.Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return clients[0].Host
}

// Both proxies forward requests until their context is canceled, and then leave nothing running, regardless
// of what their clients were doing.
func TestRunStopsOnCancel(t *testing.T) {
	member := startMember(t)
	for name, run := range map[string]func(ctx context.Context, listen string) error{
		"grpc-proxy": func(ctx context.Context, listen string) error {
			p := &GRPCProxy{ListenAddr: listen, Endpoints: []string{member}, MaxConcurrentStreams: 100, AdvertiseClientURL: listen}
			return p.Run(ctx, zap.NewNop())
		},
		"gateway": func(ctx context.Context, listen string) error {
			return TCPGateway{ListenAddr: listen, Endpoints: []string{member}, RetryDelay: time.Second}.Run(ctx, zap.NewNop())
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			listen := freeport.On("127.0.0.1")
			ended := make(chan error, 1)
			go func() {
				defer stop()
				ended <- run(ctx, listen)
			}()
			c, err := clientv3.New(clientv3.Config{Endpoints: []string{listen}, Logger: zap.NewNop()})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			soon, cancel := context.WithTimeout(ctx, 30*time.Second)
			defer cancel()
			watch := c.Watch(soon, name, clientv3.WithCreatedNotify())
			if r := <-watch; !r.Created {
				stop()
				t.Fatalf("watch: %+v; %v", r, <-ended)
			}
			if _, err := c.Put(soon, name, "v"); err != nil {
				t.Fatal(err)
			}
			if r := <-watch; len(r.Events) != 1 {
				t.Fatalf("watch: %+v", r)
			}
			stop()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
	}
}

// This test is for the race detector.
func TestNamespacedClientClosesWhileItCreatesWatches(t *testing.T) {
	endpoint := startMember(t)
	for range 20 {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
		if err != nil {
			t.Fatal(err)
		}
		if err := (&GRPCProxy{KeyNamespace: "ns/"}).wrapClient(t.Context(), zap.NewNop(), c); err != nil {
			t.Fatal(err)
		}
		first := c.Watch(c.Ctx(), "k", clientv3.WithCreatedNotify())
		if r := <-first; !r.Created {
			t.Fatalf("the watch was not created: %v", r.Err())
		}
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			for range first {
			}
			for range c.Watch(c.Ctx(), "k") {
			}
		}()
		_ = c.Close() // Close reports the cancellation of its own context.
		select {
		case <-stopped:
		case <-time.After(time.Minute):
			t.Fatal("a watch outlived its client")
		}
	}
}
