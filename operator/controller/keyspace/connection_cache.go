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
	connectionsByCluster map[types.NamespacedName]cachedConnection
	// invalidationTimeByCluster is guarded by mu. It records when each cluster last changed, for changes
	// within maxConnectionLookupDuration.
	invalidationTimeByCluster map[types.NamespacedName]time.Time
}

// maxConnectionLookupDuration is an upper bound on the time to resolve a connection and query the members.
const maxConnectionLookupDuration = 10 * time.Minute

type cachedConnection struct {
	*cluster.MemberConnection
	keyspaceClient member.KeyspaceAdmin
	// clusterUID identifies the cluster, and lookupStartedAt is when the lookup of this connection started.
	clusterUID      types.UID
	lookupStartedAt time.Time
	expiresAt       time.Time
	// unreachableErr, if not nil, is why the members did not respond.
	unreachableErr error
}

// connectToCluster returns the connection to the members of a cluster.
func (r *Reconciler) connectToCluster(ctx context.Context, c *v1alpha1.MetaStoreCluster) (cachedConnection, error) {
	now := r.Now()
	if known, ok := r.connectionCache.get(c, now); ok {
		return known, nil
	}
	found, err := r.ResolveMemberConnection(ctx, c)
	if err != nil {
		return cachedConnection{}, err
	}
	next := cachedConnection{MemberConnection: found, keyspaceClient: r.NewKeyspaceClient(found.Credentials), clusterUID: c.UID, lookupStartedAt: now, expiresAt: r.Now().Add(r.RequeueIntervals.WhileWaiting)}
	r.connectionCache.put(c, next)
	return next, nil
}

func (s *connectionCache) get(c *v1alpha1.MetaStoreCluster, now time.Time) (cachedConnection, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, known := range s.connectionsByCluster {
		if !now.Before(known.expiresAt) {
			delete(s.connectionsByCluster, key)
		}
	}
	known, ok := s.connectionsByCluster[client.ObjectKeyFromObject(c)]
	return known, ok && known.clusterUID == c.UID
}

// put caches a connection, unless the cluster has changed since its lookup started.
func (s *connectionCache) put(c *v1alpha1.MetaStoreCluster, next cachedConnection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := client.ObjectKeyFromObject(c)
	if changed, ok := s.invalidationTimeByCluster[key]; ok && !next.lookupStartedAt.After(changed) {
		return
	}
	if s.connectionsByCluster == nil {
		s.connectionsByCluster = map[types.NamespacedName]cachedConnection{}
	}
	s.connectionsByCluster[key] = next
}

// invalidate drops the cached connection of a cluster that has changed.
func (s *connectionCache) invalidate(cluster types.NamespacedName, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, changed := range s.invalidationTimeByCluster {
		if now.After(changed.Add(maxConnectionLookupDuration)) {
			delete(s.invalidationTimeByCluster, key)
		}
	}
	if s.invalidationTimeByCluster == nil {
		s.invalidationTimeByCluster = map[types.NamespacedName]time.Time{}
	}
	s.invalidationTimeByCluster[cluster] = now
	delete(s.connectionsByCluster, cluster)
}

// markClusterUnreachable caches the error of a cluster whose members did not respond.
func (r *Reconciler) markClusterUnreachable(c *v1alpha1.MetaStoreCluster, conn cachedConnection, err error) {
	conn.unreachableErr, conn.expiresAt = err, r.Now().Add(r.RequeueIntervals.WhileWaiting)
	r.connectionCache.put(c, conn)
}
