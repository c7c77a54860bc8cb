package bench

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

func watchScenarios() []Scenario {
	return []Scenario{
		{
			Name: "watch", ShortHelp: "Write keys with many watchers, and measure the latency from each write to its event",
			addFlagFuncs: func(c *Config) []func(*pflag.FlagSet) { return []func(*pflag.FlagSet){c.addWatchFlags} },
			newRunner: func(r *benchmarkRun) scenarioRunner {
				return &watchFanOutScenario{run: r, watches: newWatchStreamSet(r)}
			},
		},
	}
}

const (
	opKindWatchEvent = iota
	opKindPut
)

// watchFanOutScenario measures the latency from a write to its watch events. It writes keys round-robin, and
// each key has one or more watchers.
type watchFanOutScenario struct {
	run       *benchmarkRun
	watches   *watchStreamSet
	startTime time.Time
}

func (f *watchFanOutScenario) operationKinds() ([]string, int) { return []string{"event", "put"}, 1 }

func (f *watchFanOutScenario) close() { f.watches.close() }

// watcherCount returns the number of watchers on a key.
func (f *watchFanOutScenario) watcherCount(key int) int {
	c := f.run.config
	return (c.WatcherCount - key + c.WatchedKeyCount - 1) / c.WatchedKeyCount
}

func (f *watchFanOutScenario) prepare(ctx context.Context, rec *latencyRecorder) error {
	c := f.run.config
	if c.WatchStreamCount < 1 || c.WatchStreamCount > max(1, c.WatcherCount) {
		return invalidFlagError("streams", c.WatchStreamCount, "1 to --watchers")
	}
	if c.WatchedKeyCount < 1 || c.WatchedKeyCount > max(1, c.WatcherCount) {
		return invalidFlagError("watched-keys", c.WatchedKeyCount, "1 to --watchers")
	}
	f.startTime = time.Now()
	lists := make([][]*watcher, c.WatchStreamCount)
	for i := range c.WatcherCount {
		key := i % c.WatchedKeyCount
		one := &watcher{
			keyIndex: key, latencyShard: rec.shardForWorker(i % c.WatchStreamCount),
			request: &pb.WatchCreateRequest{Key: f.run.dataset.appendKey(nil, key)},
		}
		lists[i%c.WatchStreamCount] = append(lists[i%c.WatchStreamCount], one)
	}
	f.watches.onEvent = f.onEvent
	for _, list := range lists {
		if err := f.watches.openStream(ctx, list); err != nil {
			return err
		}
	}
	return nil
}

func (f *watchFanOutScenario) onEvent(w *watcher, e *mvccpb.Event) error {
	sent, err := f.run.dataset.parseTimestamp(e.Kv.Value, w.keyIndex)
	if err == nil {
		w.latencyShard.recordLatency(opKindWatchEvent, time.Since(f.startTime)-sent)
	}
	return err
}

func (f *watchFanOutScenario) measure(ctx context.Context, rec *latencyRecorder) ([]ScenarioMetric, error) {
	err := f.run.runLoop(ctx, f.run.newLatencyRecordingLoop(f, rec), f.run.config.InFlightRequests)
	if f.run.errorCounter.summaryError() != nil {
		// A failed write may or may not have produced watch events, so the number of events to wait for is
		// unknown.
		return nil, err
	}
	return nil, errors.Join(err, f.watches.waitForExpectedEvents(ctx, 0))
}

func (f *watchFanOutScenario) prepareNextRequest(s *worker) bool {
	c := reusableRPCMessages[pb.PutRequest, pb.PutResponse](s)
	s.keyIndex = int(s.opSequenceNumber % int64(f.run.config.WatchedKeyCount))
	s.opKind = opKindPut
	s.keyBuf = f.run.dataset.appendKey(s.keyBuf[:0], s.keyIndex)
	c.request.Key = s.keyBuf
	c.request.Value = f.run.dataset.timestampedValue(c.request.Value, s.keyIndex, time.Since(f.startTime))
	s.rpcMethod = pb.KV_Put_FullMethodName
	s.request = &c.request
	s.reply = &c.reply
	return true
}

func (f *watchFanOutScenario) checkResponse(s *worker) error {
	f.watches.addExpectedEvents(f.watcherCount(s.keyIndex))
	return putWorkload{f.run}.checkResponse(s)
}
