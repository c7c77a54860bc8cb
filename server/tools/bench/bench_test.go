package bench

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/node"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/metastorepb"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "8") // Several tests wait for leases to expire. The command line overrides this.
	goleak.VerifyTestMain(m)
}

// startMember returns the address of a member with the memory engine.
func startMember(t *testing.T) string {
	t.Helper()
	addr := freeport.On("127.0.0.1")
	c := config.Default()
	c.Logger = slog.New(slog.DiscardHandler)
	c.StorageEngine, c.DataDir = config.EngineMemory, filepath.Join(t.TempDir(), "data")
	client, peer := []url.URL{{Scheme: "http", Host: addr}}, []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	c.ListenClientURLs, c.AdvertiseClientURLs, c.ListenPeerURLs, c.AdvertisePeerURLs = client, client, peer, peer
	c.InitialCluster = "default=http://127.0.0.1:0"
	c.KeyspaceDomain = "stores.test"
	n, err := node.Start(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Stop(context.Background()) })
	select {
	case <-n.Ready():
	case <-time.After(time.Minute):
		t.Fatal("the member is not ready")
	}
	return addr
}

// runScenario runs a scenario with the given command-line flags.
func runScenario(t *testing.T, name string, flags ...string) (*Report, error) {
	t.Helper()
	at := slices.IndexFunc(Scenarios(), func(s Scenario) bool { return s.Name == name })
	if at < 0 {
		t.Fatalf("there is no scenario %s", name)
	}
	s := Scenarios()[at]
	var c Config
	fs := pflag.NewFlagSet(name, pflag.ContinueOnError)
	s.AddFlags(&c, fs)
	fs.StringSliceVar(&c.Endpoints, "endpoints", []string{"127.0.0.1:0"}, "")
	fs.StringVar(&c.TLS.TrustedCAFile, "cacert", "", "")
	if err := fs.Parse(flags); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	return Run(ctx, s, c)
}

// shortRuns lists short runs with their expected number of operations.
var shortRuns = []struct {
	scenario   string
	flags      string
	operations int64
}{
	{"put", "--count=500", 500},
	{"put", "--count=500 --sequential --connections=3 --in-flight=8", 500},
	{"put", "--count=20 --in-flight=4 --value-size=100000", 20},
	{"get", "--count=500", 500},
	{"get", "--count=500 --serializable --sequential", 500},
	{"range", "--count=50 --range-size=100", 50},
	{"range", "--count=50 --keys-only --serializable --range-size=1000", 50},
	{"range", "--count=50 --count-only --whole-prefix", 50},
	{"range", "--count=20 --stream --whole-prefix", 20},
	{"range", "--count=20 --whole-prefix --key-space=10", 20},
	{"txn", "--count=500", 500},
	{"txn-mixed", "--count=500", 500},
	{"kubernetes", "--count=500 --in-flight=8", 500},
	{"watch", "--count=100 --watchers=30 --streams=3 --watched-keys=10", 300},
	{"watch", "--count=100 --watchers=5", 500},
	{"watch-lag", "--count=2000 --behind=500", 2000},
	{"snapshot", "--count=2000", 2000},
	{"lease-grant", "--count=300", 300},
	{"lease-keepalive", "--count=300 --leases=50 --in-flight=10", 300},
	{"lease-expiry", "--leases=50 --ttl=8", 50},
	{"delete", "--key-space=300", 300},
	{"delete", "--key-space=300 --count=100", 100},
}

func TestScenarios(t *testing.T) {
	t.Parallel()
	testScenarios(t, ClientKindLean)
}

func TestSoakScenariosWithGRPCClient(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	testScenarios(t, ClientKindGRPC)
}

func testScenarios(t *testing.T, client string) {
	for _, c := range shortRuns {
		t.Run(c.scenario+c.flags, func(t *testing.T) {
			t.Parallel()
			addr := startMember(t)
			flags := append([]string{"--endpoints=" + addr, "--client=" + client, "--key-space=1000", "--duration=1m"},
				strings.Fields(c.flags)...)
			withServerUsage := runtime.GOOS == "linux"
			if withServerUsage {
				flags = append(flags, fmt.Sprint("--server-pid=", os.Getpid()))
			}
			p, err := runScenario(t, c.scenario, flags...)
			if err != nil {
				t.Fatal(err)
			}
			if p.TotalStats.OperationCount != c.operations || p.TotalStats.P50Micros <= 0 ||
				p.TotalStats.MaxMicros < p.TotalStats.P99Micros {
				t.Errorf("%d operations expected, got %+v", c.operations, p.TotalStats)
			}
			if p.ClientCPUMicrosPerOp <= 0 || withServerUsage && p.ServerUsage.RSSBytes <= 0 {
				t.Errorf("client CPU %v, server %+v", p.ClientCPUMicrosPerOp, p.ServerUsage)
			}
			var table, svg bytes.Buffer
			if err := errors.Join(p.PrintTable(&table), p.WriteSVGPlot(&svg)); err != nil {
				t.Error(err)
			}
			checkXML(t, svg.Bytes())
		})
	}
}

func TestDurationLimitsRun(t *testing.T) {
	p, err := runScenario(t, "put", "--endpoints="+startMember(t), "--duration=100ms")
	if err != nil || p.TotalStats.OperationCount == 0 || p.DurationSeconds < 0.1 || p.DurationSeconds > 30 {
		t.Errorf("got %+v, %v", p, err)
	}
}

// Requests are sent at fixed intervals. If one is sent late, the delay is included in its latency.
func TestRate(t *testing.T) {
	for _, client := range []string{ClientKindLean, ClientKindGRPC} {
		flags := []string{"--endpoints=" + startMember(t), "--client=" + client, "--count=50"}
		report, err := runScenario(t, "put", append(flags, "--rate=100", "--in-flight=8")...)
		if err != nil || report.TotalStats.OperationCount != 50 || report.DurationSeconds < 0.49 {
			t.Fatalf("%s: %v, 50 puts at 100 a second took %g s", client, err, report.DurationSeconds)
		}
		report, err = runScenario(t, "put", append(flags, "--rate=1000000", "--in-flight=1")...)
		// Only one put is in flight at a time. So the latencies of 25 puts can add up to more than the run's
		// duration only if they include the time for which each put was delayed.
		if err != nil || 25*report.TotalStats.P50Micros < 1e6*report.DurationSeconds {
			t.Fatalf("%s: %v, half of 50 puts took %g µs or more, the run took %g s", client, err,
				report.TotalStats.P50Micros, report.DurationSeconds)
		}
	}
}

func TestInvalidFlagErrors(t *testing.T) {
	for flags, want := range map[string]string{
		"--connections=0":                   "invalid --connections=0: must be 1 to 100000",
		"--key-size=8":                      "invalid --key-size=8: must be 11 to 65536 with --prefix=bench/ and --key-space=10000",
		"--client=curl":                     "invalid --client=curl: must be lean or grpc",
		"--endpoints=ftp://a:1":             "invalid --endpoints=ftp://a:1: must be host:port, http://host:port or https://host:port",
		"--duration=0s":                     "invalid --duration=0s: must be a positive duration",
		"--value-size=4":                    "invalid --value-size=4: must be 8 to 1073741824",
		"--endpoints=127.0.0.1:1":           "connection refused",
		"--cacert=/nowhere --endpoints=a:1": "read the TLS files",
	} {
		_, err := runScenario(t, "put", strings.Fields(flags)...)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", flags, err, want)
		}
	}
}

// A server that accepts connections but never responds does not hang the run.
func TestUnresponsiveServerTimesOut(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if _, err := runScenario(t, "put", "--endpoints="+l.Addr().String(), "--timeout=100ms"); err == nil {
		t.Error("no error")
	}
}

func checkXML(t *testing.T, b []byte) {
	t.Helper()
	d := xmlDecoder(b)
	for {
		if _, err := d.Token(); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			t.Fatalf("the plot is no XML: %v", err)
		}
	}
}

// The load goes to the keyspace that --host-name selects.
func TestHostName(t *testing.T) {
	addr := startMember(t)
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	keyspaces := metastorepb.NewKeyspacesClient(conn)
	if _, err := keyspaces.Create(t.Context(), &metastorepb.KeyspaceCreateRequest{Name: "a"}); err != nil {
		t.Fatal(err)
	}
	for _, client := range []string{ClientKindLean, ClientKindGRPC} {
		if _, err := runScenario(t, "put", "--endpoints="+addr, "--client="+client, "--count=10", "--host-name=a.stores.test"); err != nil {
			t.Errorf("%s: %v", client, err)
		}
		if _, err := runScenario(t, "put", "--endpoints="+addr, "--client="+client, "--count=10",
			"--host-name=b.stores.test"); err == nil || !strings.Contains(err.Error(), `keyspace "b" not found`) {
			t.Errorf("%s: a keyspace that is not there: %v", client, err)
		}
	}
	r, err := keyspaces.Get(t.Context(), &metastorepb.KeyspaceGetRequest{Name: "a"})
	if err != nil || r.Keyspace.Revision != 21 {
		t.Errorf("the keyspace is at %v, %v; 20 puts were expected", r.GetKeyspace(), err)
	}
}
