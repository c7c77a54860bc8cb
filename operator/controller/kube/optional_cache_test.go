package kube

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache/informertest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// lateKindInformers knows no kind until installed is set.
type lateKindInformers struct {
	informertest.FakeInformers
	installed atomic.Bool
}

func (c *lateKindInformers) GetInformer(ctx context.Context, o client.Object, options ...cache.InformerGetOption) (cache.Informer, error) {
	if !c.installed.Load() {
		return nil, &meta.NoKindMatchError{GroupKind: schema.GroupKind{Kind: "Pod"}}
	}
	return c.FakeInformers.GetInformer(ctx, o, options...)
}

func TestOptionalCacheWaitsForCRD(t *testing.T) {
	wakes := func(_ context.Context, o client.Object) []reconcile.Request {
		return []reconcile.Request{{NamespacedName: client.ObjectKeyFromObject(o)}}
	}
	for name, comes := range map[string]bool{"the kind comes after the operator": true, "the operator stops before": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				queue := workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[reconcile.Request]())
				defer queue.ShutDown()
				known := &lateKindInformers{}
				late := &OptionalKindCache{cache: known}
				if err := late.EventSource(&corev1.Pod{}, wakes).Start(ctx, queue); err != nil {
					t.Fatalf("without the kind, the controller does not start: %v", err)
				}
				time.Sleep(10 * crdPollInterval)
				if !comes {
					return // synctest fails the test if a goroutine is still running
				}
				known.installed.Store(true)
				time.Sleep(2 * crdPollInterval)
				synctest.Wait()
				informer, err := known.FakeInformerFor(ctx, &corev1.Pod{})
				if err != nil {
					t.Fatal(err)
				}
				informer.Add(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "a", Name: "b"}})
				synctest.Wait()
				if queue.Len() != 1 {
					t.Errorf("%d requests wait after a new object, want 1", queue.Len())
				}
			})
		})
	}
}
