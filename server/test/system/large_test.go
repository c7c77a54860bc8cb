package system

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/test/system/member"
	"metastore.io/metastore/server/tools/bench"
)

var largeKeys = flag.Int("large.keys", 20_000,
	"number of keys (32-byte keys, 256-byte values) to load into a member that is limited to -overload.mib")

// TestLarge loads many keys into a member with little memory, overwrites a tenth of them, compacts, reads
// random keys, scans all keys, and restarts the member.
func TestLarge(t *testing.T) {
	for _, engine := range member.StorageEngines() { // Run sequentially, because the test measures performance.
		t.Run(engine, func(t *testing.T) { testLarge(t, engine) })
	}
}

func testLarge(t *testing.T, engine string) {
	const keyBytes, valueBytes = 32, 256
	m := member.NewCluster(t, engine, 1, "--quota-backend-bytes=17179869184")[0]
	limitMemory(t, m, engine)
	startAndWait(t, m)
	ctx := member.ContextWithTimeout(t, time.Hour)
	c := member.Connect(t, m)

	load := runBench(t, "get", m, fmt.Sprint("--key-space=", *largeKeys), "--count=200000", "--duration=10m", "--connections=8")
	t.Logf("%d keys loaded and %d read at random: p50 %.0f µs, p99 %.0f µs; RSS %d MiB", *largeKeys,
		load.TotalStats.OperationCount, load.TotalStats.P50Micros, load.TotalStats.P99Micros, load.ServerUsage.RSSBytes>>20)
	again := runBench(t, "put", m, fmt.Sprint("--key-space=", *largeKeys), fmt.Sprint("--count=", *largeKeys/10),
		"--duration=10m", "--connections=8")
	status, err := c.Status(ctx, m.ClientAddr)
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	if _, err := c.Compact(ctx, status.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	compacted := time.Since(began)
	p99 := readRandom(ctx, t, c, *largeKeys/100)
	began = time.Now()
	if n := scanAll(ctx, t, c); n != *largeKeys {
		t.Errorf("a scan found %d keys of %d", n, *largeKeys)
	}
	scanned := time.Since(began)
	logical := float64(*largeKeys+*largeKeys/10) * (keyBytes + valueBytes)
	t.Logf("a tenth written again: p99 %.0f µs; compacted in %s; read at random after it: p99 %s; scanned in %s; "+
		"%.1f bytes written for each of keys and values",
		again.TotalStats.P99Micros, compacted.Round(time.Millisecond), p99, scanned.Round(time.Millisecond),
		float64(writtenBytes(t, m))/logical)
	checkPeakMemory(t, m, "loaded")

	m.Terminate()
	began = time.Now()
	startAndWait(t, m)
	t.Logf("served %s after a new start", time.Since(began).Round(time.Millisecond))
	if log := m.Output.String(); !strings.Contains(log, "loaded the key index from its checkpoint") {
		t.Errorf("the start read all rows: %s", log[max(0, len(log)-3000):])
	}
	if r, err := member.Connect(t, m).Get(ctx, "bench/", clientv3.WithPrefix(), clientv3.WithCountOnly()); err != nil ||
		r.Count != int64(*largeKeys) {
		t.Errorf("%v keys of %d after a new start: %v", r, *largeKeys, err)
	}
	checkPeakMemory(t, m, "started again")
}

// startAndWait starts a member and waits until it serves requests.
func startAndWait(t *testing.T, m *member.Member) {
	t.Helper()
	m.Start()
	m.WaitServingWithTimeout(10 * time.Minute) // Loading very many keys is slow.
}

// checkPeakMemory checks that a member's peak RSS is within its memory limit.
func checkPeakMemory(t *testing.T, m *member.Member, when string) {
	t.Helper()
	peak := procStatusBytes(t, m, "VmHWM")
	t.Logf("%s: peak RSS %d MiB of %d", when, peak>>20, *overloadMiB)
	if peak > *overloadMiB<<20 {
		t.Errorf("%s: %d MiB", when, peak>>20)
	}
}

// runBench runs a "metastore bench" scenario against a member.
func runBench(t *testing.T, scenario string, m *member.Member, flags ...string) (r bench.Report) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "report.json")
	cmd := member.Command(append([]string{"bench", scenario, "--endpoints=" + m.ClientAddr,
		fmt.Sprint("--server-pid=", m.PID()), "--quiet", "--json=" + file}, flags...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("bench %s: %v\n%s", scenario, err, out)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &r); err != nil {
		t.Fatal(err)
	}
	return r
}

// readRandom reads random keys that the benchmark wrote, and returns the p99 latency.
func readRandom(ctx context.Context, t *testing.T, c *clientv3.Client, n int) time.Duration {
	t.Helper()
	first, err := c.Get(ctx, "bench/", clientv3.WithPrefix(), clientv3.WithLimit(1))
	if err != nil || len(first.Kvs) != 1 {
		t.Fatalf("the first key: %v, %v", first, err)
	}
	width := len(first.Kvs[0].Key) - len("bench/")
	var mu sync.Mutex
	var took []time.Duration
	var readers sync.WaitGroup
	for range 8 {
		readers.Go(func() {
			for range n / 8 {
				key := fmt.Sprintf("bench/%0*d", width, rand.IntN(*largeKeys))
				began := time.Now()
				if r, err := c.Get(ctx, key); err != nil || len(r.Kvs) != 1 {
					t.Errorf("%s: %v, %v", key, r, err)
					return
				}
				mu.Lock()
				took = append(took, time.Since(began))
				mu.Unlock()
			}
		})
	}
	readers.Wait()
	return p99Of(t, took)
}

// scanAll reads all benchmark keys in pages of 10,000, and returns their number.
func scanAll(ctx context.Context, t *testing.T, c *clientv3.Client) (n int) {
	t.Helper()
	for from := "bench/"; ; {
		r, err := c.Get(ctx, from, clientv3.WithRange("bench0"), clientv3.WithLimit(10_000))
		if err != nil {
			t.Fatal(err)
		}
		n += len(r.Kvs)
		if !r.More {
			return n
		}
		from = string(r.Kvs[len(r.Kvs)-1].Key) + "\x00"
	}
}

// writtenBytes returns how many bytes a member's process has caused to be written to disk.
func writtenBytes(t *testing.T, m *member.Member) (n int64) {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", m.PID()))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if _, err := fmt.Sscanf(line, "write_bytes: %d", &n); err == nil {
			return n
		}
	}
	t.Fatal("the kernel does not count what a process writes")
	return 0
}
