package system

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"metastore.io/metastore/server/test/system/member"
)

var replicaMiB = flag.Int("replica.mib", 0, "size of the source's data in TestReplicaUnderLoad, which is skipped without it")

// TestReplicaUnderLoad is a benchmark. It reports a replica's lag while clients write to etcd, and the latency of
// writes through the replica before and during its promotion.
func TestReplicaUnderLoad(t *testing.T) {
	if *replicaMiB == 0 {
		t.Skip("run make replica-bench")
	}
	const objectBytes, quota, phase = 4096, "--quota-backend-bytes=8589934592", 30 * time.Second
	etcd, m := member.StartEtcdCluster(t, 1, quota)[0], member.StartCluster(t, member.StorageEngines()[0], 1, quota)[0]
	ctx, source, replica := member.ContextWithTimeout(t, time.Hour), member.Connect(t, etcd), member.Connect(t, m)
	runBench(t, "get", etcd, fmt.Sprint("--key-space=", *replicaMiB<<20/objectBytes),
		fmt.Sprint("--value-size=", objectBytes), "--count=1", "--duration=10m")
	began := time.Now()
	mustReplica(t, m, "Following", "start", sourceFlag(etcd))
	t.Logf("loaded %d MiB in %s", *replicaMiB, time.Since(began).Round(100*time.Millisecond))

	var lags durations
	watching, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	events := replica.Watch(watching, "paced/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-events
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for r := range events {
			for _, ev := range r.Events {
				lags.add(time.Since(time.Unix(0, int64(binary.BigEndian.Uint64(ev.Kv.Value)))))
			}
		}
	})
	latencies := writeAtRate(t, source, func() { time.Sleep(phase) })
	member.Eventually(t, time.Minute, func() error {
		if got, want := lags.len(), latencies.len(); got != want {
			return fmt.Errorf("the watcher has %d of %d writes", got, want)
		}
		return nil
	})
	stopWatching()
	watcher.Wait()
	t.Logf("writes to etcd: %s", latencies)
	t.Logf("from a write to etcd until its event on the replica: %s", &lags)
	t.Logf("writes through the replica: %s", writeAtRate(t, replica, func() { time.Sleep(phase / 3) }))
	began = time.Now()
	t.Logf("writes during the promotion: %s", writeAtRate(t, replica, func() { mustReplica(t, m, "the source is fenced", "promote") }))
	t.Logf("the promotion took %s; %s", time.Since(began).Round(100*time.Millisecond),
		regexp.MustCompile(`write-pause[^,}]*`).FindString(m.Output.String()))
}

// writeAtRate puts 5,000 values of 256 bytes per second until during returns. Each value starts with the time at
// which its put was due, and latencies count from that time, so a stall delays all the writes that it holds up.
func writeAtRate(t *testing.T, c *clientv3.Client, during func()) *durations {
	t.Helper()
	const interval, maxInFlight, keyCount = time.Second / 5000, 1000, 10_000
	var (
		latencies durations
		stop      atomic.Bool
		g         errgroup.Group
	)
	g.SetLimit(maxInFlight + 1)
	g.Go(func() error {
		for i, due := 0, time.Now(); !stop.Load(); i, due = i+1, due.Add(interval) {
			time.Sleep(time.Until(due))
			g.Go(func() error {
				value := make([]byte, 256)
				binary.BigEndian.PutUint64(value, uint64(due.UnixNano()))
				_, err := c.Put(t.Context(), fmt.Sprint("paced/", i%keyCount), string(value))
				latencies.add(time.Since(due))
				return err
			})
		}
		return nil
	})
	defer stop.Store(true) // in case during fails the test
	during()
	stop.Store(true)
	must(0, g.Wait())(t)
	return &latencies
}

// durations is a sample that is safe for concurrent use.
type durations struct {
	mu  sync.Mutex
	all []time.Duration
	// maxGap is the longest time between two calls to add, the last of which was at lastAdd.
	maxGap  time.Duration
	lastAdd time.Time
}

func (d *durations) add(v time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.all) > 0 {
		d.maxGap = max(d.maxGap, time.Since(d.lastAdd))
	}
	d.lastAdd = time.Now()
	d.all = append(d.all, v.Round(100*time.Microsecond))
}

func (d *durations) len() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.all)
}

func (d *durations) String() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	slices.Sort(d.all)
	n := len(d.all)
	return fmt.Sprintf("%d, p50 %s, p99 %s, maximum %s; longest gap %s", n, d.all[n/2], d.all[n*99/100], d.all[n-1],
		d.maxGap.Round(time.Millisecond))
}
