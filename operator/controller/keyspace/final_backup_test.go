package keyspace

import (
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/plan/keyspace"
)

// withObjects returns a reconciler whose fake API server holds these objects.
func withObjects(t *testing.T, objects ...client.Object) *Reconciler {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	if err := corev1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	c := fake.NewClientBuilder().WithScheme(scheme).WithObjects(objects...).Build()
	return &Reconciler{Client: c, APIReader: c}
}

// deletedWithBackup returns the observed state of a MetaStoreKeyspace with the BackupThenDelete policy that
// is being deleted.
func deletedWithBackup(present member.Keyspace) *observedKeyspace {
	deleted := metav1.NewTime(time.Unix(1000, 0))
	o := &observedKeyspace{
		now:     deleted.Time,
		cluster: &v1alpha1.MetaStoreCluster{},
		keyspaceObject: &v1alpha1.MetaStoreKeyspace{
			ObjectMeta: metav1.ObjectMeta{Namespace: "tenants", Name: "blue", UID: "one", DeletionTimestamp: &deleted},
		},
	}
	o.keyspaceObject.Spec.DeletionPolicy, o.keyspaceObject.Spec.DeletionBackup = v1alpha1.KeyspaceBackup, &v1alpha1.BackupSettings{}
	o.plannerState = keyspace.State{
		Name: "a", SecretName: "blue-keyspace", PreviouslyCreated: true, Deleting: true, HasFinalizer: true,
		DeleteDataOnDeletion: true, ObservedKeyspace: &present,
	}
	return o
}

// Keys are never deleted without a backup, even if the object never had credentials for its keyspace.
func TestNoBackupWithoutTheSecret(t *testing.T) {
	keys := member.Keyspace{Revision: 9, AuthRevision: 2, KeyCount: 3}
	for _, c := range []struct {
		name      string
		bootstrap bool
		present   member.Keyspace
		// owner is the UID of the Secret's owner, or empty if there is no Secret.
		owner types.UID
		want  string
	}{
		{"its own Secret", false, keys, "one", "LastBackup"},
		{"the Secret of another object", false, keys, "two", "NoSecret"},
		{"no Secret", false, keys, "", "NoSecret"},
		{"before its restore, with keys of an earlier object", true, keys, "", "NoSecret"},
		{"before its restore, maybe with keys", true, member.Keyspace{}, "", "ContentsUnknown"},
		{"before its restore, and empty", true, member.Keyspace{Revision: 1}, "", "Deleting"},
	} {
		o, r := deletedWithBackup(c.present), withObjects(t)
		if c.bootstrap {
			o.keyspaceObject.Spec.Bootstrap = &v1alpha1.KeyspaceBootstrap{Restore: "r"}
		}
		if c.owner != "" {
			s := newSecret(o)
			s.OwnerReferences[0].UID = c.owner
			r = withObjects(t, s)
		}
		if err := r.observeFinalBackup(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		if d := keyspace.Next(o.plannerState); d.Reason != c.want {
			t.Errorf("%s: got %+v, want %s", c.name, d, c.want)
		}
	}
}

// Clients may keep writing forever, but the number of final backups is limited.
func TestFinalBackupRetryLimit(t *testing.T) {
	r := withObjects(t, newSecret(deletedWithBackup(member.Keyspace{})))
	for n := 1; n <= maxFinalBackupAttempts; n++ {
		made := &v1alpha1.MetaStoreBackup{
			ObjectMeta: metav1.ObjectMeta{
				Namespace: "tenants", Name: "a-final-1000", Labels: map[string]string{v1alpha1.LabelPurpose: backupPurposeDeletion},
			},
		}
		if n > 1 {
			made.Name += fmt.Sprint("-", n)
		}
		made.Spec.KeyspaceRef = &v1alpha1.KeyspaceRef{Name: "blue"}
		made.Status.Manifest = &v1alpha1.BackupManifest{Revision: int64(n)}
		made.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionComplete, Status: metav1.ConditionTrue}}
		if err := r.Client.Create(t.Context(), made); err != nil {
			t.Fatal(err)
		}
		o := deletedWithBackup(member.Keyspace{Revision: 99, AuthRevision: 2})
		if err := r.observeFinalBackup(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		d := keyspace.Next(o.plannerState)
		if n < maxFinalBackupAttempts && d.Action != keyspace.CreateFinalBackup {
			t.Errorf("after %d backups, there is no other one: %+v", n, d)
		}
		if n == maxFinalBackupAttempts && !strings.Contains(d.Message, "no further backup will be taken") {
			t.Errorf("after the last backup: %+v", d)
		}
	}
}
