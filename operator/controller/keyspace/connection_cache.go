package keyspace

import (
	"context"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
)

// connectionCache briefly caches the endpoints and credentials of each cluster, and whether its members are
// unreachable. Without it, every keyspace's reconcile would read the cluster's Secrets, and would wait for a
// timeout if the members are down. Entries expire after one polling interval. The zero value is ready for
// concurrent use.
type connectionCache struct {
	mu sync.Mutex
	// connectionsByCluster holds the cached connection of each cluster. It is guarded by mu, and its values
	// are immutable.
	connectionsByCluster map[types.NamespacedName]cachedConnection
	// invalidationTimeByCluster records when each cluster's connection was last invalidated, so that a lookup
	// that started earlier does not cache a stale result. Entries are kept for maxConnectionLookupDuration.
	// It is guarded by mu.
	invalidationTimeByCluster map[types.NamespacedName]time.Time
}

// maxConnectionLookupDuration is an upper bound on the time that it takes to look up a cluster's endpoints
// and credentials and to query its members.
const maxConnectionLookupDuration = 10 * time.Minute

type cachedConnection struct {
	*member.ClusterConnection
	keyspaceClient member.KeyspaceAdmin
	// clusterUID distinguishes the cluster from a deleted one that had the same name.
	clusterUID types.UID
	// lookupStartedAt is when the operator started to read these endpoints and credentials.
	lookupStartedAt time.Time
	expiresAt       time.Time
	// unreachableErr is the error of the last request to the members if they did not respond, and otherwise
	// nil.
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
	next := cachedConnection{
		ClusterConnection: found, keyspaceClient: r.NewKeyspaceClient(found.Credentials), clusterUID: c.UID,
		lookupStartedAt: now, expiresAt: r.Now().Add(r.RequeueIntervals.WaitingPollInterval),
	}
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

// put caches a cluster's endpoints and credentials, unless the cluster's entry was invalidated while they
// were being read.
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

// markClusterUnreachable caches the error of a cluster whose members did not respond, so that its other
// keyspaces do not each wait for a timeout.
func (r *Reconciler) markClusterUnreachable(c *v1alpha1.MetaStoreCluster, conn cachedConnection, err error) {
	conn.unreachableErr = err
	conn.expiresAt = r.Now().Add(r.RequeueIntervals.WaitingPollInterval)
	r.connectionCache.put(c, conn)
}
