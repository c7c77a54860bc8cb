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
			Name: "watch", Short: "Write keys with many watchers, and measure the latency from each write to its event",
			flags:  func(c *Config) []func(*pflag.FlagSet) { return []func(*pflag.FlagSet){c.watchFlags} },
			create: func(r *run) scenario { return &fanOutScenario{r: r, watches: newWatchSet(r)} },
		},
	}
}

const (
	kindEvent = iota
	kindPut
)

// fanOutScenario writes keys round-robin. Each key has one or more watchers.
type fanOutScenario struct {
	r         *run
	watches   *watchSet
	startTime time.Time
}

func (f *fanOutScenario) kinds() ([]string, int) { return []string{"event", "put"}, 1 }

func (f *fanOutScenario) close() { f.watches.close() }

// watcherCount returns the number of watchers on a key.
func (f *fanOutScenario) watcherCount(key int) int {
	c := f.r.config
	return (c.Watchers - key + c.WatchedKeys - 1) / c.WatchedKeys
}

func (f *fanOutScenario) prepare(ctx context.Context, rec *recorder) error {
	c := f.r.config
	if c.Streams < 1 || c.Streams > max(1, c.Watchers) {
		return invalidFlag("streams", c.Streams, "1 to --watchers")
	}
	if c.WatchedKeys < 1 || c.WatchedKeys > max(1, c.Watchers) {
		return invalidFlag("watched-keys", c.WatchedKeys, "1 to --watchers")
	}
	f.startTime = time.Now()
	lists := make([][]*watcher, c.Streams)
	for i := range c.Watchers {
		key := i % c.WatchedKeys
		one := &watcher{key: key, shard: rec.shard(i % c.Streams), request: &pb.WatchCreateRequest{Key: f.r.data.key(nil, key)}}
		lists[i%c.Streams] = append(lists[i%c.Streams], one)
	}
	f.watches.onEvent = f.onEvent
	for _, list := range lists {
		if err := f.watches.openStream(ctx, list); err != nil {
			return err
		}
	}
	return nil
}

func (f *fanOutScenario) onEvent(w *watcher, e *mvccpb.Event) error {
	sent, err := f.r.data.parseTimestamp(e.Kv.Value, w.key)
	if err == nil {
		w.shard.record(kindEvent, time.Since(f.startTime)-sent)
	}
	return err
}

func (f *fanOutScenario) measure(ctx context.Context, rec *recorder) ([]Metric, error) {
	err := f.r.runLoop(ctx, f.r.newMeasuredLoop(f, rec), f.r.config.InFlight)
	if f.r.errors.err() != nil { // after a failed write, the expected number of events is unknown
		return nil, err
	}
	return nil, errors.Join(err, f.watches.wait(ctx, 0))
}

func (f *fanOutScenario) next(s *worker) bool {
	c := workerMessages[pb.PutRequest, pb.PutResponse](s)
	s.key, s.kind = int(s.seq%int64(f.r.config.WatchedKeys)), kindPut
	s.keyBytes = f.r.data.key(s.keyBytes[:0], s.key)
	c.request.Key, c.request.Value = s.keyBytes, f.r.data.timestampedValue(c.request.Value, s.key, time.Since(f.startTime))
	s.method, s.request, s.reply = pb.KV_Put_FullMethodName, &c.request, &c.reply
	return true
}

func (f *fanOutScenario) check(s *worker) error {
	f.watches.expect(f.watcherCount(s.key))
	return putWorkload{f.r}.check(s)
}
