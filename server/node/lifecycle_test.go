package node

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/goleak"
	"go.uber.org/zap"
	"golang.org/x/crypto/bcrypt"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/node/config"
)

// TestMain also checks for leaked goroutines.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "12") // The tests mostly wait, so run many at once. The command line overrides this.
	debug.SetGCPercent(400)             // in-process members lack the minimum heap size of a real one
	goleak.VerifyTestMain(m)
}

// baseConfig returns etcd's defaults, but without logging and with the cheapest password hashes.
func baseConfig() config.Config {
	c := config.Default()
	c.Logger, c.BcryptCost = slog.New(slog.DiscardHandler), uint(bcrypt.MinCost)
	return c
}

// defaultConfig returns the config of a member that has etcd's defaults, and ports of its own.
func defaultConfig(t *testing.T) config.Config {
	t.Helper()
	c := baseConfig()
	c.Name, c.DataDir, c.StorageEngine = "m", filepath.Join(t.TempDir(), "m"), config.EngineMemory
	client, peer := []url.URL{freeURL()}, []url.URL{freeURL()}
	c.ListenClientURLs, c.AdvertiseClientURLs, c.ListenPeerURLs, c.AdvertisePeerURLs = client, client, peer, peer
	return c
}

// logToFile returns a logger for members, and a function that reads what they have logged.
func logToFile(t *testing.T) (log *slog.Logger, read func() string) {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return slog.New(slog.NewTextHandler(f, nil)), func() string {
		text, err := os.ReadFile(f.Name())
		if err != nil {
			t.Error(err)
		}
		return string(text)
	}
}

// freeURL returns an address that nobody listens on.
func freeURL() url.URL { return url.URL{Scheme: "http", Host: freeport.On("127.0.0.1")} }

// threeConfigs returns the configurations of the members of a new three-member cluster.
func threeConfigs(t *testing.T) []config.Config {
	t.Helper()
	var configs []config.Config
	var initial []string
	for i := range 3 {
		c := baseConfig()
		c.Name, c.StorageEngine, c.DataDir = fmt.Sprint("m", i), config.EngineMemory, filepath.Join(t.TempDir(), "data")
		client, peer := freeURL(), freeURL()
		c.ListenClientURLs, c.AdvertiseClientURLs = []url.URL{client}, []url.URL{client}
		c.ListenPeerURLs, c.AdvertisePeerURLs = []url.URL{peer}, []url.URL{peer}
		initial = append(initial, c.Name+"="+peer.String())
		configs = append(configs, c)
	}
	for i := range configs {
		configs[i].InitialCluster = strings.Join(initial, ",")
	}
	return configs
}

// startReady starts members concurrently, because each start waits for a leader, and waits until they are
// ready.
func startReady(t *testing.T, configs ...config.Config) []*Node {
	t.Helper()
	nodes, errs := make([]*Node, len(configs)), make([]error, len(configs))
	var starting sync.WaitGroup
	for i, c := range configs {
		starting.Go(func() { nodes[i], errs[i] = Start(t.Context(), c) })
	}
	starting.Wait()
	for _, n := range nodes {
		if n != nil {
			t.Cleanup(func() { _ = n.Stop(context.Background()) }) // The test may already have stopped the member.
		}
	}
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes {
		select {
		case <-n.Ready():
		case <-time.After(60 * time.Second):
			t.Fatalf("%s is not ready", n.cfg.Name)
		}
	}
	for _, n := range nodes { // Wait until all members have applied the initial feature level.
		if err := n.firstGroupDriver.ReadBarrier(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return nodes
}

// A sole member has nobody to transfer leadership to, so Stop does not wait for a new leader.
func TestSoleMemberStopsWithoutLeaderTransfer(t *testing.T) {
	t.Parallel()
	n := startReady(t, singleMemberConfig(config.EngineMemory, t.TempDir()))[0]
	if !n.firstGroupDriver.Status().IsLeader() || n.transferLeadership(t.Context()) {
		t.Error("somebody has taken the leadership of the only member")
	}
}

// Members stop while clients use them, and leave no goroutine running. TestMain checks that.
func TestStopLeavesNothingRunning(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	nodes := startReady(t, configs...)
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{configs[0].ListenClientURLs[0].Host, configs[1].ListenClientURLs[0].Host}, Logger: zap.NewNop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	lease, err := c.Grant(ctx, 60)
	if err != nil {
		t.Fatal(err)
	}
	alive, err := c.KeepAlive(ctx, lease.ID)
	if err != nil {
		t.Fatal(err)
	}
	if k, ok := <-alive; !ok || k.TTL != 60 {
		t.Fatalf("kept alive: %v", k)
	}
	watch := c.Watch(ctx, "k")
	if _, err := c.Put(ctx, "k", "v", clientv3.WithLease(lease.ID)); err != nil {
		t.Fatal(err)
	}
	if w := <-watch; len(w.Events) != 1 {
		t.Fatalf("watched %v", w)
	}
	stream, err := http.Post(configs[2].ListenClientURLs[0].String()+"/v3/watch", "application/json",
		strings.NewReader(`{"create_request":{"key":"aw=="}}`))
	if err != nil {
		t.Fatal(err)
	}
	defer http.DefaultClient.CloseIdleConnections()
	defer stream.Body.Close()

	if err := nodes[2].Stop(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Put(ctx, "k", "2"); err != nil {
		t.Fatal(err)
	}
	nodes[2] = startReady(t, configs[2])[0]
	for _, n := range nodes {
		if err := n.Stop(ctx); err != nil {
			t.Error(err)
		}
	}
}

// A client that has not sent its protocol preface does not block shutdown.
func TestStopWithSilentClients(t *testing.T) {
	t.Parallel()
	n := startReady(t, singleMemberConfig(config.EngineMemory, t.TempDir()))[0]
	for _, said := range []string{"", "GET"} {
		c, err := net.Dial("tcp", n.servers.ClientAddress().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if _, err := c.Write([]byte(said)); err != nil {
			t.Fatal(err)
		}
	}
	stopped := make(chan error, 1)
	go func() { stopped <- n.Stop(context.Background()) }()
	select {
	case err := <-stopped:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Fatal("the member does not stop")
	}
}
