package kube

import (
	"context"
	"fmt"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/util/workqueue"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"metastore.io/metastore/operator/resources"
)

// kindPause is the time between two looks for a kind that does not exist yet.
const kindPause = 30 * time.Second

// LateCache has the kinds that the operator came to read after its first release.
//
// The manager's own cache would not do: if somebody upgrades the operator but neither its role nor
// the definitions, it may not read these kinds. That cache would then never be complete, and no
// controller would start. The methods may run concurrently.
type LateCache struct{ cache cache.Cache }

// NewLateCache makes the cache, which the manager runs. It has all objects of a kind, but only the
// operator's own of the kinds in own. namespace is the only one to look at; empty for all.
func NewLateCache(mgr ctrl.Manager, namespace string, own ...client.Object) (*LateCache, error) {
	options := cache.Options{
		HTTPClient: mgr.GetHTTPClient(), Scheme: mgr.GetScheme(), Mapper: mgr.GetRESTMapper(), ByObject: map[client.Object]cache.ByObject{},
		DefaultTransform: StripMetadata,
	}
	for _, kind := range own {
		options.ByObject[kind] = cache.ByObject{Label: labels.SelectorFromSet(labels.Set{LabelManagedBy: resources.FieldManager})}
	}
	if namespace != "" {
		options.DefaultNamespaces = map[string]cache.Config{namespace: {}}
	}
	c, err := cache.New(mgr.GetConfig(), options)
	if err != nil {
		return nil, fmt.Errorf("make the cache of later kinds: %w", err)
	}
	if err := mgr.Add(c); err != nil {
		return nil, fmt.Errorf("add the cache of later kinds: %w", err)
	}
	return &LateCache{cache: c}, nil
}

// Source starts reconciles when an object of a kind changes. If the definitions are older than the
// operator, it does so as soon as the kind exists.
func (c *LateCache) Source(kind client.Object, wakes handler.MapFunc, when ...predicate.Predicate) source.Source {
	return source.Func(func(ctx context.Context, queue workqueue.TypedRateLimitingInterface[reconcile.Request]) error {
		start := func() error {
			informer, err := c.informer(ctx, kind)
			if err != nil {
				return err
			}
			events := source.Informer{Informer: informer, Handler: handler.EnqueueRequestsFromMapFunc(wakes), Predicates: when}
			return events.Start(ctx, queue)
		}
		err := start()
		if !meta.IsNoMatchError(err) {
			return err
		}
		go func() { // it ends with the controller
			for err != nil {
				select {
				case <-ctx.Done():
					return
				case <-time.After(kindPause):
					err = start()
				}
			}
		}()
		return nil
	})
}

// Reader reads objects of a kind: from the cache, or from the API server while the cache does not
// have all of them. A nil LateCache has none.
func (c *LateCache) Reader(ctx context.Context, kind client.Object, live client.Reader) client.Reader {
	if c == nil {
		return live
	}
	if informer, err := c.informer(ctx, kind); err != nil || !informer.HasSynced() {
		return live
	}
	return c.cache
}

// informer does not wait until the informer knows all objects.
func (c *LateCache) informer(ctx context.Context, kind client.Object) (cache.Informer, error) {
	return c.cache.GetInformer(ctx, kind, cache.BlockUntilSynced(false))
}
