package kube

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"metastore.io/metastore/api/v1alpha1"
)

// The operator's clock is behind in this test, so the backup appears to finish before it started.
func TestBackupIsLostWithItsPVC(t *testing.T) {
	began := metav1.NewTime(time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC))
	ended := metav1.NewTime(began.Add(-time.Hour))
	b := &v1alpha1.MetaStoreBackup{ObjectMeta: metav1.ObjectMeta{Namespace: "apps", Name: "b"}}
	b.Spec.Destination.PVC = &v1alpha1.PVCDestination{ClaimName: "backups"}
	b.Status.StartedAt, b.Status.CompletedAt = &began, &ended
	for name, c := range map[string]struct {
		made *metav1.Time
		end  *metav1.Time
		lost bool
	}{
		"its claim, made for it": {&began, nil, false},
		"a claim that ends":      {&began, &ended, true},
		"a new claim":            {&metav1.Time{Time: began.Add(time.Second)}, nil, true},
		"no claim":               {nil, nil, true},
	} {
		server := fake.NewClientBuilder()
		if c.made != nil {
			server.WithObjects(&corev1.PersistentVolumeClaim{ObjectMeta: metav1.ObjectMeta{
				Namespace: "apps", Name: "backups", CreationTimestamp: *c.made, DeletionTimestamp: c.end,
				Finalizers: []string{"kubernetes.io/pvc-protection"},
			}})
		}
		if why, err := ExplainMissingBackupData(t.Context(), server.Build(), b); err != nil || (why != "") != c.lost {
			t.Errorf("%s: got %q, %v", name, why, err)
		}
	}
}
