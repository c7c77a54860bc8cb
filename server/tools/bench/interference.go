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

// backgroundTaskScenarios returns the scenarios that measure how a background task affects write latency. They
// write without the task for the first half of the run, and concurrently with it for the second half.
func backgroundTaskScenarios() []Scenario {
	return []Scenario{
		{
			Name: "watch-lag", ShortHelp: "Measure write latency with and without a watcher that repeatedly catches up from far behind",
			addFlagFuncs: func(c *Config) []func(*pflag.FlagSet) { return []func(*pflag.FlagSet){c.addWatchLagFlags} },
			newRunner:    func(r *benchmarkRun) scenarioRunner { return &watchLagScenario{run: r} },
		},
		{
			Name: "snapshot", ShortHelp: "Measure write latency with and without continuous snapshots",
			newRunner: func(r *benchmarkRun) scenarioRunner { return &snapshotScenario{run: r} },
		},
	}
}

// measureBackgroundTaskImpact records write latencies under these two operation kinds: with the background task
// running, and without it.
const (
	opKindPutDuringBackgroundTask = iota
	opKindPutBaseline
)

var backgroundScenarioOpKindNames = []string{"put beside", "put alone"}

// measureBackgroundTaskImpact measures write latency twice: first with no other load, and then while the function
// background runs. It stops background by closing quit.
func (r *benchmarkRun) measureBackgroundTaskImpact(
	ctx context.Context, rec *latencyRecorder, name string, background func(quit chan struct{}) error,
) ([]ScenarioMetric, error) {
	half := func(kind int) error {
		l := r.newLatencyRecordingLoop(putWorkloadWithOpKind{putWorkload{r}, kind}, rec)
		l.maxOperations = (r.config.OperationCount + 1) / 2
		l.deadline = time.Now().Add(r.config.Duration / 2)
		return r.runLoop(ctx, l, r.config.InFlightRequests)
	}
	if err := half(opKindPutBaseline); err != nil {
		return nil, err
	}
	quit := make(chan struct{})
	ended := make(chan error, 1)
	go func() { ended <- background(quit) }()
	err := half(opKindPutDuringBackgroundTask)
	close(quit)
	err = errors.Join(err, <-ended)
	rec.finishReportingInterval()
	p99 := rec.percentileMicros(opKindPutDuringBackgroundTask, 99)
	longest := rec.percentileMicros(opKindPutDuringBackgroundTask, 100)
	return []ScenarioMetric{
		{"p99 beside " + name + ", to p99 alone", p99 / max(1, rec.percentileMicros(opKindPutBaseline, 99)), "times"},
		{"longest put beside " + name, longest / 1000, "ms"},
		{"longest put alone", rec.percentileMicros(opKindPutBaseline, 100) / 1000, "ms"},
	}, err
}

// putWorkloadWithOpKind is a putWorkload whose latencies are reported under the operation kind opKind.
type putWorkloadWithOpKind struct {
	putWorkload
	opKind int
}

func (p putWorkloadWithOpKind) prepareNextRequest(s *worker) bool {
	s.opKind = p.opKind
	return p.putWorkload.prepareNextRequest(s)
}

// snapshotScenario measures write latency while snapshots are downloaded continuously. It always completes at
// least one snapshot.
type snapshotScenario struct {
	run                    *benchmarkRun
	completedSnapshotCount int
	receivedBytes          int64
}

func (n *snapshotScenario) operationKinds() ([]string, int) {
	return backgroundScenarioOpKindNames, len(backgroundScenarioOpKindNames)
}

func (n *snapshotScenario) close() {}

func (n *snapshotScenario) prepare(ctx context.Context, _ *latencyRecorder) error {
	return n.run.preloadKeys(ctx, n.run.config.DistinctKeyCount)
}

func (n *snapshotScenario) measure(ctx context.Context, rec *latencyRecorder) ([]ScenarioMetric, error) {
	var elapsed time.Duration
	metrics, err := n.run.measureBackgroundTaskImpact(ctx, rec, "snapshots", func(quit chan struct{}) error {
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
		ScenarioMetric{"snapshots", float64(n.completedSnapshotCount), ""},
		ScenarioMetric{"of them", float64(n.receivedBytes) / 1e6 / max(elapsed.Seconds(), 1e-6), "MB a second"}), err
}

// readSnapshot reads one whole snapshot and verifies the SHA-256 checksum at its end.
func (n *snapshotScenario) readSnapshot(ctx context.Context) error {
	st, err := n.run.workerClients[0].openStream(ctx, pb.Maintenance_Snapshot_FullMethodName)
	if err != nil {
		return err
	}
	defer st.Close()
	if err := errors.Join(st.Send(&pb.SnapshotRequest{}), st.CloseSend()); err != nil {
		return err
	}
	sum := sha256.New()
	var last []byte // last holds the trailing bytes, which are not hashed yet because they may be the checksum.
	for {
		var part pb.SnapshotResponse
		if err := st.Receive(&part); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return fmt.Errorf("snapshot: %w", err)
		}
		n.receivedBytes += int64(len(part.Blob))
		last = append(last, part.Blob...)
		hashable := max(0, len(last)-sha256.Size)
		sum.Write(last[:hashable])
		last = append(last[:0], last[hashable:]...)
	}
	n.completedSnapshotCount++
	return verifyBytes("the snapshot checksum", last, sum.Sum(nil))
}

// watchLagScenario measures how a watcher that is far behind affects writes.
type watchLagScenario struct {
	run *benchmarkRun
	// watchStartRev is the revision at which the lagging watcher starts. The watcher has caught up when it
	// reaches catchUpTargetRev, the last revision written before the measurement.
	watchStartRev, catchUpTargetRev int64
	completedReplayCount            int
	replayedEventCount              int64
}

func (g *watchLagScenario) operationKinds() ([]string, int) {
	return backgroundScenarioOpKindNames, len(backgroundScenarioOpKindNames)
}

func (g *watchLagScenario) close() {}

func (g *watchLagScenario) prepare(ctx context.Context, _ *latencyRecorder) error {
	c := g.run.config
	if c.WatcherLagRevisions < 1 {
		return invalidFlagError("behind", c.WatcherLagRevisions, "at least 1")
	}
	var before, after pb.RangeResponse
	one := &pb.RangeRequest{Key: g.run.dataset.keyPrefix}
	l := &workloadLoop{workload: putWorkload{g.run}, errorCounter: &g.run.errorCounter, maxOperations: int64(c.WatcherLagRevisions)}
	err := errors.Join(g.run.workerClients[0].Invoke(ctx, pb.KV_Range_FullMethodName, one, &before),
		g.run.runLoop(ctx, l, max(preloadWorkerCount, c.InFlightRequests)),
		g.run.workerClients[0].Invoke(ctx, pb.KV_Range_FullMethodName, one, &after))
	g.watchStartRev = before.Header.GetRevision() + 1
	g.catchUpTargetRev = after.Header.GetRevision()
	if err == nil && g.catchUpTargetRev-g.watchStartRev+1 != int64(c.WatcherLagRevisions) {
		return newBadResponseError("%d writes created %d revisions; is another client writing?", c.WatcherLagRevisions,
			g.catchUpTargetRev-g.watchStartRev+1)
	}
	return err
}

func (g *watchLagScenario) measure(ctx context.Context, rec *latencyRecorder) ([]ScenarioMetric, error) {
	var elapsed time.Duration
	metrics, err := g.run.measureBackgroundTaskImpact(ctx, rec, "a watcher behind", func(quit chan struct{}) error {
		start := time.Now()
		defer func() { elapsed = time.Since(start) }()
		return g.replayHistory(ctx, quit)
	})
	return append(metrics,
		ScenarioMetric{"events replayed", float64(g.replayedEventCount) / max(elapsed.Seconds(), 1e-6), "a second"},
		ScenarioMetric{"whole replays", float64(g.completedReplayCount), ""}), err
}

// replayHistory repeatedly watches from watchStartRev until the watcher reaches catchUpTargetRev. It stops when quit
// is closed.
func (g *watchLagScenario) replayHistory(ctx context.Context, quit chan struct{}) error {
	for {
		w := newWatchStreamSet(g.run)
		caughtUp := make(chan struct{})
		w.onEvent = func(_ *watcher, e *mvccpb.Event) error {
			if e.Kv.ModRevision == g.catchUpTargetRev {
				close(caughtUp)
			}
			return nil
		}
		one := &watcher{expectsOneEventPerRevision: true, lastEventRev: g.watchStartRev - 1, request: &pb.WatchCreateRequest{
			Key: g.run.dataset.keyPrefix, RangeEnd: g.run.dataset.rangeEnd(), StartRevision: g.watchStartRev,
		}}
		if err := w.openStream(ctx, []*watcher{one}); err != nil {
			w.close()
			return err
		}
		again := g.waitForCatchUp(w, caughtUp, quit)
		w.close()
		g.replayedEventCount += w.eventCount()
		if !again {
			return nil
		}
	}
}

// waitForCatchUp waits until the lagging watcher has caught up or quit is closed, and reports whether to
// start another lagging watcher. It ignores quit until one watcher has caught up, so that every run has a
// result.
func (g *watchLagScenario) waitForCatchUp(w *watchStreamSet, caughtUp, quit chan struct{}) bool {
	if g.completedReplayCount == 0 {
		quit = nil
	}
	timeout := time.NewTimer(g.run.config.ResponseTimeout)
	defer timeout.Stop()
	for before := int64(0); ; {
		select {
		case <-caughtUp:
			g.completedReplayCount++
			return true
		case <-quit:
			return false
		case <-w.failedCh:
			return false
		case <-timeout.C:
			if w.eventCount() == before {
				w.fail(fmt.Errorf("the lagging watcher received no event within %v", g.run.config.ResponseTimeout))
				return false
			}
			before = w.eventCount()
			timeout.Reset(g.run.config.ResponseTimeout)
		}
	}
}
