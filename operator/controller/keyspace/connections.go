package keyspace

import (
	"context"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/cluster"
	"metastore.io/metastore/operator/member"
)

// connectionCache caches the endpoints and credentials of each cluster for RequeueIntervals.Waiting. This
// keeps the keyspaces of a cluster from all reading its Secrets, and makes unresponsive members cost one
// timeout instead of one per keyspace. The zero value is ready for concurrent use.
type connections struct {
	mu sync.Mutex
	// entries is guarded by mu. Its values are immutable.
	all map[types.NamespacedName]connection
	// invalidatedAt is guarded by mu. It records when each cluster last changed, for changes within
	// maxLookupDuration.
	changed map[types.NamespacedName]time.Time
}

// maxLookupDuration is an upper bound on the time to resolve a connection and query the members.
const longestLookup = 10 * time.Minute

type connection struct {
	*cluster.Connection
	members member.Keyspaces
	// clusterUID identifies the cluster, and lookupStartedAt is when the lookup of this connection started.
	of     types.UID
	looked time.Time
	until  time.Time
	// lastErr, if not nil, is why the members did not respond.
	failed error
}

// connect returns the connection to the members of a cluster.
func (r *Reconciler) connect(ctx context.Context, c *v1alpha1.MetaStoreCluster) (connection, error) {
	now := r.Now()
	if known, ok := r.connections.to(c, now); ok {
		return known, nil
	}
	found, err := r.Connect(ctx, c)
	if err != nil {
		return connection{}, err
	}
	next := connection{Connection: found, members: r.Members(found.Credentials), of: c.UID, looked: now, until: r.Now().Add(r.Pace.Busy)}
	r.connections.keep(c, next)
	return next, nil
}

func (s *connections) to(c *v1alpha1.MetaStoreCluster, now time.Time) (connection, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, known := range s.all {
		if !now.Before(known.until) {
			delete(s.all, key)
		}
	}
	known, ok := s.all[client.ObjectKeyFromObject(c)]
	return known, ok && known.of == c.UID
}

// put caches a connection, unless the cluster has changed since its lookup started.
func (s *connections) keep(c *v1alpha1.MetaStoreCluster, next connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := client.ObjectKeyFromObject(c)
	if changed, ok := s.changed[key]; ok && !next.looked.After(changed) {
		return
	}
	if s.all == nil {
		s.all = map[types.NamespacedName]connection{}
	}
	s.all[key] = next
}

// invalidate drops the cached connection of a cluster that has changed.
func (s *connections) forget(cluster types.NamespacedName, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, changed := range s.changed {
		if now.After(changed.Add(longestLookup)) {
			delete(s.changed, key)
		}
	}
	if s.changed == nil {
		s.changed = map[types.NamespacedName]time.Time{}
	}
	s.changed[cluster] = now
	delete(s.all, cluster)
}

// markUnreachable caches the error of a cluster whose members did not respond.
func (r *Reconciler) failed(c *v1alpha1.MetaStoreCluster, of connection, err error) {
	of.failed, of.until = err, r.Now().Add(r.Pace.Busy)
	r.connections.keep(c, of)
}
