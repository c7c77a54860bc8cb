package schedule

import (
	"context"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plan/backup"
)

// deleteRecorder records the options of the last Delete.
type deleteRecorder struct {
	client.Client
	options client.DeleteOptions
}

func (d *deleteRecorder) Delete(_ context.Context, _ client.Object, opts ...client.DeleteOption) error {
	d.options.ApplyOptions(opts)
	return nil
}

func TestAScheduleDeletesOnlyTheBackupThatItObserved(t *testing.T) {
	s := &v1alpha1.MetaStoreBackupSchedule{
		ObjectMeta: metav1.ObjectMeta{Name: "nightly", Annotations: map[string]string{v1alpha1.AnnotationBackupNow: "1"}},
		Spec:       v1alpha1.MetaStoreBackupScheduleSpec{Schedule: "@daily", Suspend: true, ConcurrencyPolicy: v1alpha1.BackupReplace},
	}
	w, err := newScheduleState(s, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	w.Backups = backupsCreatedBy(s, []v1alpha1.MetaStoreBackup{{
		ObjectMeta: metav1.ObjectMeta{Name: "nightly-1", UID: "observed", Labels: map[string]string{v1alpha1.LabelSchedule: s.Name}},
	}})
	c := &deleteRecorder{}
	r := &Reconciler{Client: c, EventRecorder: &events.FakeRecorder{}}
	if err := r.executeAndRecordStep(t.Context(), s, backup.NextForSchedule(w)); err != nil {
		t.Fatal(err)
	}
	if p := c.options.Preconditions; p == nil || p.UID == nil || *p.UID != "observed" {
		t.Errorf("the preconditions are %+v, want the UID of the observed backup", p)
	}
}

func TestAHugeStartingDeadlineDoesNotOverflow(t *testing.T) {
	seconds := int64(18446744074) // this many seconds are 2^64 nanoseconds plus 0.3 s
	w, err := newScheduleState(&v1alpha1.MetaStoreBackupSchedule{
		Spec: v1alpha1.MetaStoreBackupScheduleSpec{Schedule: "@daily", StartingDeadlineSeconds: &seconds},
	}, time.Now())
	if err != nil || w.StartingDeadline < 10*365*24*time.Hour {
		t.Errorf("the deadline is %s (%v), want many years", w.StartingDeadline, err)
	}
}
