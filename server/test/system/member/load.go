package member

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// WriteLoad is a background write workload. Each writer puts its own keys sequentially, and the last
// acknowledged value of each key is recorded. A write that returns an error may or may not have been applied,
// so the writer does not retry it and never writes that key again.
type WriteLoad struct {
	client                 *clientv3.Client
	lastAckedValueByKey    sync.Map // acked maps each key to its last acknowledged value.
	keysWithUnknownOutcome sync.Map // keysWithUnknownOutcome is the set of keys whose last write returned an error.
	// AckedWriteCount counts the acknowledged writes, and FailedWriteCount counts the writes that returned an
	// error.
	AckedWriteCount, FailedWriteCount atomic.Int64
	wg                                sync.WaitGroup
	stop                              context.CancelFunc
}

// StartWriteLoad starts the given number of writers, which run until Stop is called.
func StartWriteLoad(c *clientv3.Client, writers int) *WriteLoad {
	ctx, cancel := context.WithCancel(context.Background())
	l := &WriteLoad{client: c, stop: cancel}
	for w := range writers {
		l.wg.Go(func() { l.runWriter(ctx, w) })
	}
	return l
}

func (l *WriteLoad) runWriter(ctx context.Context, writer int) {
	key := ""
	for i := 0; ctx.Err() == nil; i++ {
		if key == "" {
			key = fmt.Sprintf("load/%d/%d", writer, i)
		}
		value := fmt.Sprintf("%d-%d", writer, i)
		put, cancel := context.WithTimeout(ctx, 10*time.Second)
		_, err := l.client.Put(put, key, value)
		cancel()
		if err != nil {
			if ctx.Err() == nil {
				l.FailedWriteCount.Add(1)
			}
			l.keysWithUnknownOutcome.Store(key, struct{}{})
			key = ""
			continue
		}
		l.lastAckedValueByKey.Store(key, value)
		if l.AckedWriteCount.Add(1); i%7 == 0 {
			key = ""
		}
	}
}

// Stop stops the writers and waits for them to exit.
func (l *WriteLoad) Stop() { l.stop(); l.wg.Wait() }

// Verify checks that each key has its last acknowledged value. If a later write to the key returned an error,
// that write may have been applied, so the key only has to exist.
func (l *WriteLoad) Verify(t *testing.T, c *clientv3.Client) {
	t.Helper()
	r, err := c.Get(ContextWithTimeout(t, 30*time.Second), "load/", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, kv := range r.Kvs {
		got[string(kv.Key)] = string(kv.Value)
	}
	lost := 0
	l.lastAckedValueByKey.Range(func(k, v any) bool {
		if _, unknown := l.keysWithUnknownOutcome.Load(k); unknown {
			if _, exists := got[k.(string)]; !exists {
				lost++
			}
		} else if got[k.(string)] != v.(string) {
			lost++
			if lost < 5 {
				t.Errorf("%s: acknowledged %q, found %q", k, v, got[k.(string)])
			}
		}
		return true
	})
	if lost > 0 {
		t.Fatalf("lost %d of %d acknowledged writes", lost, l.AckedWriteCount.Load())
	}
}
