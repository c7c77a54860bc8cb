package bench

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// interferenceScenarios returns the scenarios that measure how a background task affects write latency. They
// write without the task for the first half of the run, and concurrently with it for the second half.
func interferenceScenarios() []Scenario {
	return []Scenario{
		{
			Name: "watch-lag", Short: "Measure write latency with and without a watcher that repeatedly catches up from far behind",
			flags:  func(c *Config) []func(*pflag.FlagSet) { return []func(*pflag.FlagSet){c.lagFlags} },
			create: func(r *run) scenario { return &watchLagScenario{r: r} },
		},
		{
			Name: "snapshot", Short: "Measure write latency with and without continuous snapshots",
			create: func(r *run) scenario { return &snapshotScenario{r: r} },
		},
	}
}

// The kinds of writes that measureInterference records separately.
const (
	kindConcurrent = iota
	kindBaseline
)

var interferenceKinds = []string{"put beside", "put alone"}

// measureInterference first measures writes alone, and then while background runs. It stops background by
// closing quit.
func (r *run) measureInterference(ctx context.Context, rec *recorder, name string, background func(quit chan struct{}) error) ([]Metric, error) {
	half := func(kind int) error {
		l := r.newMeasuredLoop(taggedPuts{putWorkload{r}, kind}, rec)
		l.limit = (r.config.Count + 1) / 2
		l.deadline = time.Now().Add(r.config.Duration / 2)
		return r.runLoop(ctx, l, r.config.InFlight)
	}
	if err := half(kindBaseline); err != nil {
		return nil, err
	}
	quit := make(chan struct{})
	ended := make(chan error, 1)
	go func() { ended <- background(quit) }()
	err := half(kindConcurrent)
	close(quit)
	err = errors.Join(err, <-ended)
	rec.tick()
	p99, longest := rec.percentileMicros(kindConcurrent, 99), rec.percentileMicros(kindConcurrent, 100)
	return []Metric{
		{"p99 beside " + name + ", to p99 alone", p99 / max(1, rec.percentileMicros(kindBaseline, 99)), "times"},
		{"longest put beside " + name, longest / 1000, "ms"},
		{"longest put alone", rec.percentileMicros(kindBaseline, 100) / 1000, "ms"},
	}, err
}

// taggedPuts is the put workload, with its latencies recorded under the given kind.
type taggedPuts struct {
	putWorkload
	kind int
}

func (p taggedPuts) next(s *worker) bool {
	s.kind = p.kind
	return p.putWorkload.next(s)
}

// snapshotScenario streams snapshots continuously during the writes. It completes at least one.
type snapshotScenario struct {
	r         *run
	completed int
	bytes     int64
}

func (n *snapshotScenario) kinds() ([]string, int) { return interferenceKinds, len(interferenceKinds) }

func (n *snapshotScenario) close() {}

func (n *snapshotScenario) prepare(ctx context.Context, _ *recorder) error {
	return n.r.preload(ctx, n.r.config.KeySpace)
}

func (n *snapshotScenario) measure(ctx context.Context, rec *recorder) ([]Metric, error) {
	var elapsed time.Duration
	metrics, err := n.r.measureInterference(ctx, rec, "snapshots", func(quit chan struct{}) error {
		start := time.Now()
		defer func() { elapsed = time.Since(start) }()
		for {
			if err := n.readSnapshot(ctx); err != nil {
				return err
			}
			select {
			case <-quit:
				return nil
			default:
			}
		}
	})
	return append(metrics,
		Metric{"snapshots", float64(n.completed), ""},
		Metric{"of them", float64(n.bytes) / 1e6 / max(elapsed.Seconds(), 1e-6), "MB a second"}), err
}

// readSnapshot reads one whole snapshot and verifies the SHA-256 checksum at its end.
func (n *snapshotScenario) readSnapshot(ctx context.Context) error {
	st, err := n.r.clients[0].open(ctx, pb.Maintenance_Snapshot_FullMethodName)
	if err != nil {
		return err
	}
	defer st.Close()
	if err := errors.Join(st.Send(&pb.SnapshotRequest{}), st.CloseSend()); err != nil {
		return err
	}
	sum := sha256.New()
	var last []byte // the last sha256.Size bytes received, which have not been hashed yet
	for {
		var part pb.SnapshotResponse
		if err := st.Receive(&part); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return fmt.Errorf("snapshot: %w", err)
		}
		n.bytes += int64(len(part.Blob))
		last = append(last, part.Blob...)
		hashable := max(0, len(last)-sha256.Size)
		sum.Write(last[:hashable])
		last = append(last[:0], last[hashable:]...)
	}
	n.completed++
	return verifyBytes("the snapshot checksum", last, sum.Sum(nil))
}

// watchLagScenario measures how a watcher that is far behind affects writes.
type watchLagScenario struct {
	r *run
	// fromRev is the watcher's start revision, and toRev is the last revision written before the measurement.
	fromRev, toRev int64
	rounds         int
	events         int64
}

func (g *watchLagScenario) kinds() ([]string, int) { return interferenceKinds, len(interferenceKinds) }

func (g *watchLagScenario) close() {}

func (g *watchLagScenario) prepare(ctx context.Context, _ *recorder) error {
	c := g.r.config
	if c.LagRevisions < 1 {
		return invalidFlag("behind", c.LagRevisions, "at least 1")
	}
	var before, after pb.RangeResponse
	one := &pb.RangeRequest{Key: g.r.data.prefix}
	l := &loop{workload: putWorkload{g.r}, errors: &g.r.errors, limit: int64(c.LagRevisions)}
	err := errors.Join(g.r.clients[0].Invoke(ctx, pb.KV_Range_FullMethodName, one, &before),
		g.r.runLoop(ctx, l, max(preloadWorkers, c.InFlight)),
		g.r.clients[0].Invoke(ctx, pb.KV_Range_FullMethodName, one, &after))
	g.fromRev, g.toRev = before.Header.GetRevision()+1, after.Header.GetRevision()
	if err == nil && g.toRev-g.fromRev+1 != int64(c.LagRevisions) {
		return badResponse("%d writes created %d revisions; is another client writing?", c.LagRevisions, g.toRev-g.fromRev+1)
	}
	return err
}

func (g *watchLagScenario) measure(ctx context.Context, rec *recorder) ([]Metric, error) {
	var elapsed time.Duration
	metrics, err := g.r.measureInterference(ctx, rec, "a watcher behind", func(quit chan struct{}) error {
		start := time.Now()
		defer func() { elapsed = time.Since(start) }()
		return g.replay(ctx, quit)
	})
	return append(metrics,
		Metric{"events replayed", float64(g.events) / max(elapsed.Seconds(), 1e-6), "a second"},
		Metric{"whole replays", float64(g.rounds), ""}), err
}

// replay repeatedly watches from fromRev until the watcher reaches toRev. It stops when quit is closed.
func (g *watchLagScenario) replay(ctx context.Context, quit chan struct{}) error {
	for {
		w := newWatchSet(g.r)
		caughtUp := make(chan struct{})
		w.onEvent = func(_ *watcher, e *mvccpb.Event) error {
			if e.Kv.ModRevision == g.toRev {
				close(caughtUp)
			}
			return nil
		}
		one := &watcher{consecutive: true, lastRev: g.fromRev - 1, request: &pb.WatchCreateRequest{
			Key: g.r.data.prefix, RangeEnd: g.r.data.rangeEnd(), StartRevision: g.fromRev,
		}}
		if err := w.openStream(ctx, []*watcher{one}); err != nil {
			w.close()
			return err
		}
		again := g.waitForCatchUp(w, caughtUp, quit)
		w.close()
		g.events += w.count()
		if !again {
			return nil
		}
	}
}

// waitForCatchUp waits until the watcher has caught up or quit is closed, and reports whether to start
// another round. It ignores quit in the first round, so that at least one replay completes.
func (g *watchLagScenario) waitForCatchUp(w *watchSet, caughtUp, quit chan struct{}) bool {
	if g.rounds == 0 {
		quit = nil
	}
	timeout := time.NewTimer(g.r.config.Timeout)
	defer timeout.Stop()
	for before := int64(0); ; {
		select {
		case <-caughtUp:
			g.rounds++
			return true
		case <-quit:
			return false
		case <-w.failed:
			return false
		case <-timeout.C:
			if w.count() == before {
				w.fail(fmt.Errorf("the lagging watcher received no event within %v", g.r.config.Timeout))
				return false
			}
			before = w.count()
			timeout.Reset(g.r.config.Timeout)
		}
	}
}
