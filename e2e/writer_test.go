package e2e

import (
	"context"
	"fmt"
	"sync"
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// writer puts a sequence of new keys and records which puts were acknowledged. A failed put may or may not
// have been applied; its key is not written again.
type writer struct {
	prefix string
	etcd   *clientv3.Client
	pacer  *pacer
	stop   context.CancelFunc
	done   chan struct{}

	mu      sync.Mutex
	acked   map[string]string
	failed  int
	lastAck time.Time
	maxGap  time.Duration // maximum time between two acknowledgments
}

// startWriter writes keys under prefix until verifyWrites is called or the spec ends.
func (c *cluster) startWriter(etcd *clientv3.Client, prefix string) *writer {
	ctx, cancel := context.WithCancel(context.Background())
	w := &writer{
		prefix:  prefix,
		etcd:    etcd,
		pacer:   c.startPacer(),
		stop:    cancel,
		done:    make(chan struct{}),
		acked:   map[string]string{},
		lastAck: time.Now(),
	}
	go w.run(ctx)
	DeferCleanup(w.shutdown)
	return w
}

func (w *writer) run(ctx context.Context) {
	defer close(w.done)
	var lastStart time.Time
	for i := 0; ; i++ {
		select {
		case <-ctx.Done():
			return
		case <-time.After(w.pacer.interval(10*time.Millisecond) - time.Since(lastStart)):
		}
		lastStart = time.Now()
		key, value := fmt.Sprintf("%s%08d", w.prefix, i), fmt.Sprintf("value of %d", i)
		putCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		_, err := w.etcd.Put(putCtx, key, value)
		cancel()
		if ctx.Err() == nil { // otherwise the put was canceled by shutdown
			w.record(key, value, err)
		}
	}
}

func (w *writer) record(key, value string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		w.failed++
		return
	}
	now := time.Now()
	w.maxGap = max(w.maxGap, now.Sub(w.lastAck))
	w.lastAck = now
	w.acked[key] = value
}

func (w *writer) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.acked)
}

// expectProgress waits until n more puts are acknowledged.
func (w *writer) expectProgress(ctx context.Context, n int) {
	GinkgoHelper()
	from := w.count()
	Eventually(w.count).WithContext(ctx).WithTimeout(progressTimeout).Should(BeNumerically(">=", from+n), "the writer makes no progress")
}

func (w *writer) shutdown() {
	w.stop()
	<-w.done
}

// verifyWrites stops the writer and checks that reader, a client of any member, sees every acknowledged
// write.
func (w *writer) verifyWrites(ctx context.Context, reader *clientv3.Client) {
	GinkgoHelper()
	w.shutdown()
	response, err := reader.Get(ctx, w.prefix, clientv3.WithPrefix())
	Expect(err).NotTo(HaveOccurred())
	found := make(map[string]string, len(response.Kvs))
	for _, kv := range response.Kvs {
		found[string(kv.Key)] = string(kv.Value)
	}
	var lost []string
	for key, value := range w.acked {
		if found[key] != value {
			lost = append(lost, key)
		}
	}
	GinkgoWriter.Printf("writer: %d puts acknowledged, %d failed, longest gap %s\n", len(w.acked), w.failed,
		w.maxGap.Round(time.Millisecond))
	Expect(w.acked).NotTo(BeEmpty())
	Expect(lost).To(BeEmpty(), "acknowledged writes were lost")
}
