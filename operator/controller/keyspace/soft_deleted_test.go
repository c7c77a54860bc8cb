package keyspace

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/keyspace"
)

func TestRecoverableKeyspaceOfAnObjectWithoutStatus(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*corev1.Secret)
		want   keyspace.Action
		advice string
	}{
		"restored with its Secret": {
			func(s *corev1.Secret) { s.OwnerReferences = nil }, keyspace.NoAction,
			"to start with an empty one, delete Secret s; to recover it within a day, run: " +
				"kubectl exec -n stores service/shared -c metastore -- metastore keyspace undelete a",
		},
		"new":                      {func(s *corev1.Secret) { s.Name = "other" }, keyspace.CreateKeyspace, "undelete a --as"},
		"new, with its own Secret": {func(*corev1.Secret) {}, keyspace.CreateKeyspace, "undelete a --as"},
	} {
		o := &observedKeyspace{
			keyspaceObject: &v1alpha1.MetaStoreKeyspace{ObjectMeta: metav1.ObjectMeta{Namespace: "tenants", Name: "blue"}},
			cluster:        &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "stores", Name: "shared"}},
			plannerState:   keyspace.State{Name: "a", SecretName: "s"},
		}
		secret := newSecret(o)
		c.change(secret)
		r := &Reconciler{APIReader: fake.NewClientBuilder().WithObjects(secret).Build()}
		if err := r.observeSoftDeletedKeyspace(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		if d := keyspace.Next(o.plannerState); d.Action != c.want || !d.EmitWarningEvent && !d.Stalled ||
			!strings.Contains(d.Message, c.advice) {
			t.Errorf("%s: got %+v", name, d)
		}
	}
}
