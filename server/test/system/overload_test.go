package system

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/time/rate"

	"metastore.io/metastore/hack/test/cgroup"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/sys/goheap"
	"metastore.io/metastore/server/test/system/member"
)

var (
	overloadConns   = flag.Int("overload.conns", 100, "number of idle connections")
	overloadWatches = flag.Int("overload.watches", 100, "number of watches of a client that never reads")
	overloadStalled = flag.Int("overload.stalled", 5, "number of clients that request all large values and never read")
	overloadMBps    = flag.Int("overload.mbps", 5, "target throughput of large puts, in MB/s")
	overloadFor     = flag.Duration("overload.for", 2*time.Second, "duration of the overload")
	overloadMiB     = flag.Int64("overload.mib", 1024, "memory limit of each member, in MiB")
	overloadCgroup  = flag.String("overload.cgroup", "", "cgroup directory (v1 or v2) in which to create a cgroup with that "+
		"limit; if empty, set GOMEMLIMIT and only check the peak RSS")
)

const (
	// Under overload, the p99 latency of other clients' small requests may grow by overloadFactor, or up to
	// overloadFloor, which allows for a busy machine.
	overloadFactor = 20
	overloadFloor  = 5 * time.Second
)

// TestOverload checks that an overloaded member stays within its memory limit, keeps serving other clients,
// returns etcd's errors, loses no writes, and keeps its leadership.
func TestOverload(t *testing.T) {
	for i, engine := range member.StorageEngines() { // Run sequentially, because the test measures performance.
		t.Run(engine, func(t *testing.T) {
			t.Run("members=1", func(t *testing.T) { testOverload(t, engine, 1) })
			if i == 0 {
				t.Run("members=3", func(t *testing.T) { testOverload(t, engine, 3) })
			}
		})
	}
}

func testOverload(t *testing.T, engine string, n int) {
	members := member.NewCluster(t, engine, n, "--quota-backend-bytes=17179869184", "--snapshot-count=200")
	for _, m := range members {
		limitMemory(t, m, engine)
		m.Start()
	}
	for _, m := range members {
		m.WaitServing()
		if *overloadCgroup != "" && !strings.Contains(m.Output.String(), `"source":"cgroup"`) {
			t.Errorf("%s did not take the limit of its cgroup", m.Name)
		}
	}
	lead := member.Leader(t, members)
	ctx := member.ContextWithTimeout(t, 10*time.Minute)
	before, err := member.Connect(t, lead).Status(ctx, lead.ClientAddr)
	if err != nil {
		t.Fatal(err)
	}
	calm := probeLatency(ctx, t, members, *overloadFor)
	idle := procStatusBytes(t, lead, "VmRSS")
	for range *overloadConns {
		dialRaw(t, lead.ClientAddr)
	}
	perConn := (procStatusBytes(t, lead, "VmRSS") - idle) / int64(max(*overloadConns, 1))

	f := startFlood(ctx, t, lead)
	startStalledWatches(t, lead)
	member.Eventually(t, 30*time.Second, func() error {
		if f.acks.Load() < 4 {
			return errors.New("no large put was acknowledged")
		}
		return nil
	})
	for range *overloadStalled {
		dialRaw(t, lead.ClientAddr).
			call(t, pb.KV_Range_FullMethodName, &pb.RangeRequest{Key: []byte("flood"), RangeEnd: []byte("flooe")}, true)
	}
	checkLimitErrors(ctx, t, lead)
	busy := probeLatency(ctx, t, members, *overloadFor)
	f.end()

	after, err := member.Connect(t, lead).Status(ctx, lead.ClientAddr)
	if err != nil {
		t.Fatal(err)
	}
	f.verify(ctx, t, member.Connect(t, members...))
	t.Logf("calm p99 %s, busy p99 %s (%.1f times); %d large puts of %d MB acknowledged, %d refused; %d bytes of RSS a connection",
		calm, busy, float64(busy)/float64(calm), f.acks.Load(), f.bytes.Load()/1e6, f.refused.Load(), perConn)
	if builtWithRaceDetector() {
		return // The remaining checks measure speed and memory.
	}
	if after.Leader != before.Leader || after.RaftTerm != before.RaftTerm {
		t.Errorf("leader %x of term %d, before %x of %d", after.Leader, after.RaftTerm, before.Leader, before.RaftTerm)
	}
	if busy > max(overloadFactor*calm, overloadFloor) {
		t.Errorf("p99 of others is %s, that of calm %s", busy, calm)
	}
	for _, m := range members {
		peak := procStatusBytes(t, m, "VmHWM")
		t.Logf("%s: peak RSS %d MiB of %d", m.Name, peak>>20, *overloadMiB)
		if peak > *overloadMiB<<20 {
			t.Errorf("%s took %d MiB", m.Name, peak>>20)
		}
	}
}

// limitMemory limits a member to -overload.mib.
func limitMemory(t *testing.T, m *member.Member, engine string) {
	t.Helper()
	c := config.Default()
	c.StorageEngine, c.RocksDBOptions = engine, rocksdb.DefaultOptions()
	if *overloadCgroup == "" {
		m.Env = append(m.Env, fmt.Sprint("GOMEMLIMIT=", goheap.HeapLimitBytes(*overloadMiB<<20, c.RocksDBMemoryBytes())))
		return
	}
	dir, err := cgroup.Create(*overloadCgroup, *overloadMiB<<20)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		m.Kill()
		member.Eventually(t, 10*time.Second, func() error { return os.Remove(dir) })
	})
	m.Cgroup = dir
}

// procStatusBytes returns a size field from /proc/PID/status of a member's process.
func procStatusBytes(t *testing.T, m *member.Member, field string) int64 {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.PID()))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == field+":" {
			kib, _ := strconv.ParseInt(f[1], 10, 64)
			return kib << 10
		}
	}
	t.Fatalf("%s has no %s", m.Name, field)
	return 0
}

// probeLatency returns the p99 latency of small puts and reads. It uses one client per member and one more,
// each with its own connection.
func probeLatency(ctx context.Context, t *testing.T, members []*member.Member, d time.Duration) time.Duration {
	t.Helper()
	var mu sync.Mutex
	var took []time.Duration
	var wg sync.WaitGroup
	end := time.Now().Add(d)
	for i := range len(members) + 1 {
		c := member.Connect(t, members[i%len(members)])
		wg.Go(func() {
			for j := 0; time.Now().Before(end); j++ {
				begin := time.Now()
				key := fmt.Sprintf("probe/%d/%d", i, j%100)
				_, err := c.Put(ctx, key, "small")
				if err == nil {
					_, err = c.Get(ctx, key)
				}
				if err != nil {
					t.Errorf("another client: %v", err)
					return
				}
				mu.Lock()
				took = append(took, time.Since(begin)/2)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return p99Of(t, took)
}

// p99Of returns the 99th percentile of the latencies.
func p99Of(t *testing.T, took []time.Duration) time.Duration {
	t.Helper()
	if len(took) == 0 {
		t.Fatal("no request was answered")
	}
	slices.Sort(took)
	return took[len(took)*99/100]
}

// startStalledWatches opens a stream with many watches, and never reads their events.
func startStalledWatches(t *testing.T, m *member.Member) {
	t.Helper()
	c := dialRaw(t, m.ClientAddr)
	create := func(i int) *pb.WatchRequest {
		return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
			Key: []byte("flood"), RangeEnd: []byte("flooe"), PrevKv: i%2 == 0,
		}}}
	}
	stream := c.call(t, pb.Watch_Watch_FullMethodName, create(0), false)
	for i := 1; i < *overloadWatches; i++ {
		c.send(t, stream, create(i), false)
	}
}

// checkLimitErrors checks that requests that exceed a limit get etcd's errors.
func checkLimitErrors(ctx context.Context, t *testing.T, m *member.Member) {
	t.Helper()
	c := member.Connect(t, m)
	if _, err := c.Put(ctx, "large", strings.Repeat("x", 1536<<10+1)); !errors.Is(err, rpctypes.ErrRequestTooLarge) {
		t.Errorf("a put of 1.5 MiB and more: %v", err)
	}
	ops := make([]clientv3.Op, 129)
	for i := range ops {
		ops[i] = clientv3.OpPut(fmt.Sprint("op", i), "")
	}
	if _, err := c.Txn(ctx).Then(ops...).Commit(); !errors.Is(err, rpctypes.ErrTooManyOps) {
		t.Errorf("129 operations: %v", err)
	}
}

// flood puts values of 100 kB to 1 MB, and records the last acknowledged put of each key.
type flood struct {
	stop                 context.CancelFunc
	wg                   sync.WaitGroup
	acks, bytes, refused atomic.Int64
	acked                sync.Map // key → sequence number of the last acknowledged put
}

const floodWriters = 32

func startFlood(ctx context.Context, t *testing.T, m *member.Member) *flood {
	t.Helper()
	ctx, stop := context.WithCancel(ctx)
	f := &flood{stop: stop}
	limit := rate.NewLimiter(rate.Limit(*overloadMBps*1e6), 8<<20)
	for w := range floodWriters {
		c := member.Connect(t, m)
		f.wg.Go(func() { f.write(ctx, t, c, limit, fmt.Sprintf("flood/%02d", w)) })
	}
	return f
}

func (f *flood) write(ctx context.Context, t *testing.T, c *clientv3.Client, limit *rate.Limiter, key string) {
	for i := 1; ctx.Err() == nil; i++ {
		size := 100_000 + (i*7919%10)*100_000
		if limit.WaitN(ctx, size) != nil {
			return
		}
		value := append(fmt.Appendf(nil, "%d ", i), bytes.Repeat([]byte{byte(i)}, size)...)
		_, err := c.Put(ctx, key, string(value))
		switch {
		case err == nil:
			f.acked.Store(key, i)
			f.acks.Add(1)
			f.bytes.Add(int64(size))
		case errors.Is(err, rpctypes.ErrTooManyRequests):
			f.refused.Add(1)
		case ctx.Err() == nil && !errors.Is(err, rpctypes.ErrTimeout):
			t.Errorf("a large put: %v", err)
			return
		}
	}
}

func (f *flood) end() { f.stop(); f.wg.Wait() }

// verify checks that each key has its last acknowledged value, or a later one.
func (f *flood) verify(ctx context.Context, t *testing.T, c *clientv3.Client) {
	t.Helper()
	f.acked.Range(func(key, least any) bool {
		r, err := c.Get(ctx, key.(string))
		if err != nil || len(r.Kvs) != 1 {
			t.Errorf("%s is lost: %v", key, err)
			return true
		}
		number, _, _ := strings.Cut(string(r.Kvs[0].Value), " ")
		if i, err := strconv.Atoi(number); err != nil || i < least.(int) {
			t.Errorf("%s holds put %s, acknowledged was %d", key, number, least)
		}
		return true
	})
}
