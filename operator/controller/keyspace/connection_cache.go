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
type connectionCache struct {
	mu sync.Mutex
	// connectionsByCluster is guarded by mu. Its values are immutable.
	entries map[types.NamespacedName]connection
	// invalidationTimeByCluster is guarded by mu. It records when each cluster last changed, for changes
	// within maxConnectionLookupDuration.
	invalidatedAt map[types.NamespacedName]time.Time
}

// maxConnectionLookupDuration is an upper bound on the time to resolve a connection and query the members.
const maxLookupDuration = 10 * time.Minute

type connection struct {
	*cluster.Connection
	client member.Keyspaces
	// clusterUID identifies the cluster, and lookupStartedAt is when the lookup of this connection started.
	clusterUID      types.UID
	lookupStartedAt time.Time
	expiresAt       time.Time
	// unreachableErr, if not nil, is why the members did not respond.
	lastErr error
}

// connectToCluster returns the connection to the members of a cluster.
func (r *Reconciler) connect(ctx context.Context, c *v1alpha1.MetaStoreCluster) (connection, error) {
	now := r.Now()
	if known, ok := r.connections.get(c, now); ok {
		return known, nil
	}
	found, err := r.Connect(ctx, c)
	if err != nil {
		return connection{}, err
	}
	next := connection{Connection: found, client: r.Members(found.Credentials), clusterUID: c.UID, lookupStartedAt: now, expiresAt: r.Now().Add(r.Requeue.Waiting)}
	r.connections.put(c, next)
	return next, nil
}

func (s *connectionCache) get(c *v1alpha1.MetaStoreCluster, now time.Time) (connection, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, known := range s.entries {
		if !now.Before(known.expiresAt) {
			delete(s.entries, key)
		}
	}
	known, ok := s.entries[client.ObjectKeyFromObject(c)]
	return known, ok && known.clusterUID == c.UID
}

// put caches a connection, unless the cluster has changed since its lookup started.
func (s *connectionCache) put(c *v1alpha1.MetaStoreCluster, next connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := client.ObjectKeyFromObject(c)
	if changed, ok := s.invalidatedAt[key]; ok && !next.lookupStartedAt.After(changed) {
		return
	}
	if s.entries == nil {
		s.entries = map[types.NamespacedName]connection{}
	}
	s.entries[key] = next
}

// invalidate drops the cached connection of a cluster that has changed.
func (s *connectionCache) invalidate(cluster types.NamespacedName, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, changed := range s.invalidatedAt {
		if now.After(changed.Add(maxLookupDuration)) {
			delete(s.invalidatedAt, key)
		}
	}
	if s.invalidatedAt == nil {
		s.invalidatedAt = map[types.NamespacedName]time.Time{}
	}
	s.invalidatedAt[cluster] = now
	delete(s.entries, cluster)
}

// markClusterUnreachable caches the error of a cluster whose members did not respond.
func (r *Reconciler) markUnreachable(c *v1alpha1.MetaStoreCluster, conn connection, err error) {
	conn.lastErr, conn.expiresAt = err, r.Now().Add(r.Requeue.Waiting)
	r.connections.put(c, conn)
}
