package system

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/test/system/member"
)

// Writes stay linearizable, and watches, leases and compactions resume in every Raft group, while members are
// restarted. The test keeps many parts of a member busy at once, so that `make race-short` finds races among them.
func TestMixedLoadSurvivesRestarts(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := startWithGroups(t, engine)
		h := startHistory(t, 4, members...)
		workers := startMixedLoad(t, member.Connect(t, members...))
		for i, m := range members {
			tenant := connectVia(t, keyspaceURL(t, m, keyspaceIn(groupIDs[i])), m.ClientAddr)
			workers = append(workers, startMixedLoad(t, tenant)...)
		}
		awaitProgress := func() {
			now := time.Now()
			h.awaitProgress(50)
			for _, w := range workers {
				w.awaitSuccess(t, now)
			}
			for _, m := range members {
				member.HTTPGet(t, m.ClientURL()+"/metrics") // Collectors read the state of most components.
			}
		}

		awaitProgress()
		for _, stop := range []func(*member.Member){(*member.Member).Terminate, (*member.Member).Kill} {
			stop(member.Leader(t, members))
			h.awaitProgress(50)
			member.StartAll(members)
			h.nextRound()
			awaitProgress()
		}
		h.verify(members...)
	})
}

// mixedLoadSteps are the workloads that run concurrently in each keyspace. Each writes only to the given key.
var mixedLoadSteps = map[string]func(ctx context.Context, c *clientv3.Client, key string) error{
	"watch":        watchOwnPut,
	"lease-revoke": renewAndRevokeLease,
	"lease-expiry": awaitLeaseExpiry,
	"compaction":   listAndCompact,
}

// loadWorker repeats one of mixedLoadSteps until the test ends. A step may fail, because members restart and
// revisions are compacted.
type loadWorker struct {
	name string

	mu sync.Mutex
	// lastSuccess is when the latest successful step began. mu guards it and lastErr.
	lastSuccess time.Time
	lastErr     error
}

// startMixedLoad starts a worker for each of mixedLoadSteps.
func startMixedLoad(t *testing.T, c *clientv3.Client) (workers []*loadWorker) {
	t.Helper()
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for name, step := range mixedLoadSteps {
		w := &loadWorker{name: fmt.Sprint(name, " at ", c.Endpoints())}
		workers = append(workers, w)
		running.Go(func() {
			w.run(t.Context(), func(ctx context.Context) error { return step(ctx, c, "mixed/"+name) })
		})
	}
	return workers
}

func (w *loadWorker) run(ctx context.Context, step func(context.Context) error) {
	pace := time.NewTicker(50 * time.Millisecond)
	defer pace.Stop()
	for ctx.Err() == nil {
		began := time.Now()
		stepCtx, cancel := context.WithTimeout(ctx, 15*time.Second)
		err := step(stepCtx)
		cancel()

		w.mu.Lock()
		w.lastErr = err
		if err == nil {
			w.lastSuccess = began
		}
		w.mu.Unlock()
		<-pace.C
	}
}

// awaitSuccess waits until a step that began after the given time has succeeded.
func (w *loadWorker) awaitSuccess(t *testing.T, after time.Time) {
	t.Helper()
	member.Eventually(t, member.StartTimeout, func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.lastSuccess.Before(after) {
			return errors.Join(fmt.Errorf("%s makes no progress", w.name), w.lastErr)
		}
		return nil
	})
}

func watchOwnPut(ctx context.Context, c *clientv3.Client, key string) error {
	events := c.Watch(ctx, key, clientv3.WithPrevKV())
	if _, err := c.Put(ctx, key, "v"); err != nil {
		return err
	}
	return awaitEvent(events)
}

func renewAndRevokeLease(ctx context.Context, c *clientv3.Client, key string) error {
	lease, err := putWithNewLease(ctx, c, key, 60)
	if err != nil {
		return err
	}
	if _, err := c.KeepAliveOnce(ctx, lease); err != nil {
		return err
	}
	if _, err := c.TimeToLive(ctx, lease, clientv3.WithAttachedKeys()); err != nil {
		return err
	}
	_, err = c.Revoke(ctx, lease)
	return err
}

func awaitLeaseExpiry(ctx context.Context, c *clientv3.Client, key string) error {
	deletions := c.Watch(ctx, key, clientv3.WithFilterPut())
	if _, err := putWithNewLease(ctx, c, key, 1); err != nil {
		return err
	}
	return awaitEvent(deletions)
}

func listAndCompact(ctx context.Context, c *clientv3.Client, _ string) error {
	r, err := c.Get(ctx, "", clientv3.WithPrefix())
	if err != nil {
		return err
	}
	_, err = c.Compact(ctx, r.Header.Revision, clientv3.WithCompactPhysical())
	return err
}

func putWithNewLease(ctx context.Context, c *clientv3.Client, key string, ttlSeconds int64) (clientv3.LeaseID, error) {
	lease, err := c.Grant(ctx, ttlSeconds)
	if err != nil {
		return clientv3.NoLease, err
	}
	_, err = c.Put(ctx, key, "v", clientv3.WithLease(lease.ID))
	return lease.ID, err
}

func awaitEvent(watch clientv3.WatchChan) error {
	for r := range watch {
		if len(r.Events) > 0 || r.Err() != nil {
			return r.Err()
		}
	}
	return errors.New("the watch closed without an event")
}
