package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

const (
	// probeInterval is the interval between the puts that measure a quiet tenant's latency.
	probeInterval = 2 * time.Millisecond
	probeDuration = 15 * time.Second
	// floodWarmup is how long the noisy tenant runs before the quiet tenant is measured.
	floodWarmup = time.Second
)

// latencies holds put latencies in ascending order.
type latencies []time.Duration

func (w latencies) p99() time.Duration { return w[len(w)*99/100] }

// probe sends puts at a fixed rate until ctx is done, and returns their latencies.
func probe(ctx context.Context, conn *grpc.ClientConn, route grpc.CallOption) (putLatencies latencies, err error) {
	var (
		mu       sync.Mutex
		calls    sync.WaitGroup
		timedOut bool
	)
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		calls.Go(func() {
			start := time.Now()
			put := &pb.PutRequest{Key: fmt.Appendf(nil, "quiet-%d", n%1000), Value: make([]byte, 256)}
			_, putErr := pb.NewKVClient(conn).Put(context.WithoutCancel(ctx), put, route)
			mu.Lock()
			defer mu.Unlock()
			// Ignore errors after a timeout: the latency already shows the stall, and etcd rejects further
			// puts when it stalls for long.
			if timedOut = timedOut || isTimeout(putErr); !timedOut {
				err = cmp.Or(err, putErr)
			}
			putLatencies = append(putLatencies, time.Since(start))
		})
		<-tick.C
	}
	calls.Wait()
	if err != nil || len(putLatencies) < 100 {
		return nil, errors.Join(fmt.Errorf("the latency probe failed after %d puts", len(putLatencies)), err)
	}
	slices.Sort(putLatencies)
	return putLatencies, nil
}

// probeDuring measures put latencies while do runs.
func probeDuring(ctx context.Context, conn *grpc.ClientConn, route grpc.CallOption, do func() error) (putLatencies latencies, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var doErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		defer cancel()
		doErr = do()
	})
	putLatencies, err = probe(ctx, conn, route)
	wg.Wait()
	return putLatencies, errors.Join(err, doErr)
}

func isTimeout(err error) bool { return strings.Contains(fmt.Sprint(err), "request timed out") }

// quietTenant creates a keyspace for a lightly loaded tenant, and measures its baseline put latency.
func (c *cluster) quietTenant(ctx context.Context) (conn *grpc.ClientConn, baseline latencies, err error) {
	if conn, err = c.members[0].dial(); err != nil {
		return nil, nil, err
	}
	if err = c.createKeyspace(ctx, conn, "quiet"); err == nil {
		baseline, err = probeDuring(ctx, conn, c.inKeyspace("quiet"), func() error { time.Sleep(probeDuration); return nil })
	}
	if err != nil {
		return nil, nil, errors.Join(err, conn.Close())
	}
	return conn, baseline, nil
}

// p99Figures returns the quiet tenant's p99 latency during an operation, and its ratio to the baseline.
func p99Figures(operation string, baseline, loaded latencies) []figure {
	return []figure{
		{"p99 of a quiet tenant beside " + operation, float64(loaded.p99().Microseconds()) / 1000, "ms"},
		{"to that alone, beside " + operation, float64(loaded.p99()) / float64(baseline.p99()), "times"},
	}
}

// measureNoisyNeighbor measures how much a quiet tenant slows down while another tenant sends puts as fast as
// it can.
func measureNoisyNeighbor(ctx context.Context, c *cluster) ([]figure, error) {
	conn, baseline, err := c.quietTenant(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if err := c.createKeyspace(ctx, conn, "loud"); err != nil {
		return nil, err
	}
	argv := []string{c.MetaStore, "bench", "put", "--in-flight=1000", "--connections=100", "--prefix=loud/", "--quiet", "--allow-errors",
		"--endpoints=" + c.members[0].clientAddr, "--duration=" + (floodWarmup + probeDuration).String(),
		"--json=" + filepath.Join(c.dir, "loud.json")}
	if c.server.hasKeyspaces {
		argv = append(argv, "--host-name=loud."+keyspaceDomain)
	}
	flood := command(ctx, c.Pin, loaderCore, argv)
	var out bytes.Buffer
	flood.Stdout, flood.Stderr = &out, &out
	if err := flood.Start(); err != nil {
		return nil, err
	}
	time.Sleep(floodWarmup)
	loaded, err := probeDuring(ctx, conn, c.inKeyspace("quiet"), flood.Wait)
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, out.Bytes())
	}
	floodReport, err := readReport(filepath.Join(c.dir, "loud.json"))
	if err != nil {
		return nil, err
	}
	return append(p99Figures("a flood", baseline, loaded), figure{"puts of the flood a second", floodReport.Total.PerSecond, ""}), nil
}

// measureImportExport measures a quiet tenant's put latency while a large etcd snapshot is imported into a
// new keyspace and then exported. etcd has no equivalent.
func measureImportExport(ctx context.Context, c *cluster) ([]figure, error) {
	if !c.server.hasKeyspaces {
		return nil, nil
	}
	file := filepath.Join(c.dir, "etcd.db")
	size, err := c.etcdSnapshot(ctx, file)
	if err != nil {
		return nil, err
	}
	conn, baseline, err := c.quietTenant(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	figures := []figure{{"snapshot", float64(size) / 1e6, "MB"}}
	for _, args := range [][]string{{"import", "large", file}, {"export", "large", file + ".out"}} {
		start := time.Now()
		loaded, err := probeDuring(ctx, conn, c.inKeyspace("quiet"), func() error {
			argv := append([]string{c.MetaStore, "keyspace", "--endpoints=" + c.members[0].clientAddr}, args...)
			out, err := command(ctx, c.Pin, loaderCore, argv).CombinedOutput()
			if err != nil {
				return fmt.Errorf("%s: %w\n%s", args[0], err, out)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		figures = append(figures, figure{args[0] + " takes", time.Since(start).Seconds(), "s"})
		figures = append(append(figures, p99Figures(args[0], baseline, loaded)...), maxLatencyFigure(args[0], loaded))
	}
	return figures, nil
}

// etcdSnapshot fills an etcd member with about 1 GB of data, and writes its snapshot to path.
func (c *cluster) etcdSnapshot(ctx context.Context, path string) (size int64, err error) {
	etcd := server{binary: c.Etcd}
	members, err := etcd.start(ctx, 1, filepath.Join(c.dir, "source"), c.Pin)
	defer func() { stop(members) }()
	if err != nil {
		return 0, err
	}
	fill := []string{c.MetaStore, "bench", "put", "--sequential", "--value-size=1000", "--key-space=900000",
		"--count=900000", "--duration=10m",
		"--in-flight=256", "--connections=8", "--quiet", "--endpoints=" + members[0].clientAddr}
	if out, err := command(ctx, c.Pin, loaderCore, fill).CombinedOutput(); err != nil {
		return 0, fmt.Errorf("fill etcd: %w\n%s", err, out)
	}
	f, err := os.Create(path)
	if err != nil {
		return 0, err
	}
	size, err = members[0].snapshot(ctx, f)
	return size, errors.Join(err, f.Close())
}

// snapshot streams a snapshot from the member to w.
func (m *member) snapshot(ctx context.Context, w io.Writer) (size int64, err error) {
	conn, err := m.dial()
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	snapshot, err := pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{})
	if err != nil {
		return 0, err
	}
	for {
		r, err := snapshot.Recv()
		if errors.Is(err, io.EOF) {
			return size, nil
		}
		if err != nil {
			return 0, err
		}
		n, err := w.Write(r.Blob)
		if size += int64(n); err != nil {
			return 0, err
		}
	}
}
