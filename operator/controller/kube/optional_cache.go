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

// crdPollInterval is how often the operator checks for a CRD that is not installed yet.
const crdPollInterval = 30 * time.Second

// OptionalKindCache is a separate informer cache for the kinds that the operator may be unable to list. This
// happens if the operator is upgraded but its RBAC rules or CRDs are not. In the manager's cache, one such
// kind would block the initial sync, and no controller would start. The methods are safe for concurrent use.
type OptionalKindCache struct{ cache cache.Cache }

// NewOptionalKindCache creates the cache and adds it to the manager. For the kinds in managedOnly, it holds
// only the objects that the operator manages. namespace is the namespace to watch, or empty for all.
func NewOptionalKindCache(mgr ctrl.Manager, namespace string, managedOnly ...client.Object) (*OptionalKindCache, error) {
	options := cache.Options{
		HTTPClient: mgr.GetHTTPClient(), Scheme: mgr.GetScheme(), Mapper: mgr.GetRESTMapper(), ByObject: map[client.Object]cache.ByObject{},
		DefaultTransform: StripUnusedMetadata,
	}
	for _, kind := range managedOnly {
		options.ByObject[kind] = cache.ByObject{Label: labels.SelectorFromSet(labels.Set{LabelManagedBy: resources.FieldManager})}
	}
	if namespace != "" {
		options.DefaultNamespaces = map[string]cache.Config{namespace: {}}
	}
	c, err := cache.New(mgr.GetConfig(), options)
	if err != nil {
		return nil, fmt.Errorf("create the cache for optional kinds: %w", err)
	}
	if err := mgr.Add(c); err != nil {
		return nil, fmt.Errorf("add the cache for optional kinds to the manager: %w", err)
	}
	return &OptionalKindCache{cache: c}, nil
}

// EventSource returns an event source for a kind. If the kind's CRD is not installed yet, the watch starts as
// soon as it is.
func (c *OptionalKindCache) EventSource(kind client.Object, mapFunc handler.MapFunc, predicates ...predicate.Predicate) source.Source {
	return source.Func(func(ctx context.Context, queue workqueue.TypedRateLimitingInterface[reconcile.Request]) error {
		start := func() error {
			informer, err := c.informerForKind(ctx, kind)
			if err != nil {
				return err
			}
			events := source.Informer{Informer: informer, Handler: handler.EnqueueRequestsFromMapFunc(mapFunc), Predicates: predicates}
			return events.Start(ctx, queue)
		}
		err := start()
		if !meta.IsNoMatchError(err) {
			return err
		}
		go func() { // retry in the background until the CRD is installed or the controller stops
			for err != nil {
				select {
				case <-ctx.Done():
					return
				case <-time.After(crdPollInterval):
					err = start()
				}
			}
		}()
		return nil
	})
}

// ReaderForKind returns the cache as the reader for a kind once that kind has synced. Until then, or if c is
// nil, it returns the uncached reader live.
func (c *OptionalKindCache) ReaderForKind(ctx context.Context, kind client.Object, live client.Reader) client.Reader {
	if c == nil {
		return live
	}
	if informer, err := c.informerForKind(ctx, kind); err != nil || !informer.HasSynced() {
		return live
	}
	return c.cache
}

// informerForKind returns the informer for a kind without waiting for it to sync.
func (c *OptionalKindCache) informerForKind(ctx context.Context, kind client.Object) (cache.Informer, error) {
	return c.cache.GetInformer(ctx, kind, cache.BlockUntilSynced(false))
}
