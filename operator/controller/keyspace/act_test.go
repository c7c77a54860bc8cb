package keyspace

import (
	"context"
	"errors"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/keyspace"
)

// The operator backs off if its changes to a Secret keep being reverted. Failed writes must not count toward
// that limit.
func TestFailedWritesOfASecretDoNotCount(t *testing.T) {
	refused := errors.New("the quota of the namespace is reached")
	r := &Reconciler{Client: fake.NewClientBuilder().WithScheme(runtime.NewScheme()).WithInterceptorFuncs(interceptor.Funcs{
		Create: func(context.Context, client.WithWatch, client.Object, ...client.CreateOption) error { return refused },
	}).Build()}
	o := &observedKeyspace{cluster: &v1alpha1.MetaStoreCluster{}, now: time.Unix(1000, 0), keyspaceObject: &v1alpha1.MetaStoreKeyspace{}}
	for range 2 * maxSecretWritesPerWindow {
		if err := r.executeAction(t.Context(), o, keyspace.WriteSecret); !errors.Is(err, refused) {
			t.Fatal(err)
		}
	}
	if r.secretWriteLimiter.limitReached(o.keyspaceObject.UID, o.now) {
		t.Error("the operator believes that somebody undoes its writes")
	}
}
