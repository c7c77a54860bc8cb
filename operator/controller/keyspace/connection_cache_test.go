package keyspace

import (
	"context"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
)

// A change to a cluster invalidates its cached connection, including one whose lookup is still in flight.
func TestClusterChangeInvalidatesConnection(t *testing.T) {
	now, lookups, during := time.Unix(1000, 0), 0, func() {}
	r := &Reconciler{
		RequeueIntervals: kube.RequeueIntervals{WaitingPollInterval: time.Minute}, Now: func() time.Time { return now },
		NewKeyspaceClient: func(member.Credentials) member.KeyspaceAdmin { return nil },
		ResolveMemberConnection: func(context.Context, *v1alpha1.MetaStoreCluster) (*member.ClusterConnection, error) {
			lookups++
			during()
			return &member.ClusterConnection{}, nil
		},
	}
	c := &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "x", UID: "first"}}
	changes := func() { r.connectionCache.invalidate(client.ObjectKeyFromObject(c), now) }
	expect := func(what string, want int) {
		t.Helper()
		now = now.Add(time.Second)
		if _, err := r.connectToCluster(t.Context(), c); err != nil || lookups != want {
			t.Errorf("%s: %d lookups instead of %d, %v", what, lookups, want, err)
		}
	}
	expect("at first", 1)
	expect("soon after", 1)
	changes()
	during = changes
	expect("after a change", 2)
	during = func() {}
	expect("after a change during the lookup", 3)
	expect("soon after that", 3)
	c.UID = "second"
	expect("another cluster of the same name", 4)
	now = now.Add(time.Minute)
	expect("much later", 5)
}
