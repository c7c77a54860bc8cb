package restore

import (
	"context"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
)

// Every finished restore polls its cluster until it can record there that it was applied. During a cluster
// outage, this polling must not send requests to the API server.
func TestRecordWaitsForTheClusterWithoutAPIRequests(t *testing.T) {
	scheme := runtime.NewScheme()
	builder := runtime.NewSchemeBuilder(v1alpha1.AddToScheme, corev1.AddToScheme)
	if err := builder.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	pace := kube.RequeueIntervals{IdlePollInterval: time.Second}
	for hibernated, want := range map[bool]time.Duration{false: pace.IdlePollInterval, true: restoreRecordCheckInterval} {
		cache := fake.NewClientBuilder().WithScheme(scheme).WithObjects(&v1alpha1.MetaStoreCluster{
			ObjectMeta: metav1.ObjectMeta{Name: "x"},
			Spec:       v1alpha1.MetaStoreClusterSpec{Hibernated: hibernated, Keyspaces: &v1alpha1.KeyspacesSpec{}},
		}).Build()
		requests := 0
		r := &Reconciler{RequeueIntervals: pace, Client: cache, APIReader: interceptor.NewClient(cache, interceptor.Funcs{
			Get: func(ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, opts ...client.GetOption) error {
				requests++
				return c.Get(ctx, key, o, opts...)
			},
		})}
		result, err := r.ensureRestoreRecordedAsApplied(t.Context(),
			&v1alpha1.MetaStoreRestore{Spec: v1alpha1.MetaStoreRestoreSpec{Mode: v1alpha1.RestoreInPlace, ClusterName: "x"}})
		if err != nil || result.RequeueAfter != want || requests != 0 {
			t.Errorf("hibernated %t: got %d API requests, a retry after %s and error %v; want only a retry after %s",
				hibernated, requests, result.RequeueAfter, err, want)
		}
	}
}
