package cluster

import (
	"fmt"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// Clients may write while the final backup of a deleted cluster is taken. Another backup is then needed
// before the volumes are deleted, up to a limited number of attempts.
func TestFinalBackupHasAllWrites(t *testing.T) {
	ends := metav1.NewTime(time.Unix(1000, 0))
	made := func(suffix string, revision int64) v1alpha1.MetaStoreBackup {
		b := v1alpha1.MetaStoreBackup{
			ObjectMeta: metav1.ObjectMeta{
				Name: "x-final-1000" + suffix, Labels: map[string]string{v1alpha1.LabelPurpose: backupPurposeDeletion},
			},
		}
		b.Status.Manifest = &v1alpha1.BackupManifest{Revision: revision}
		b.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionComplete, Status: metav1.ConditionTrue}}
		return b
	}
	many := []v1alpha1.MetaStoreBackup{made("", 7)}
	for n := 2; n <= maxFinalBackupAttempts; n++ {
		many = append(many, made(fmt.Sprint("-", n), 8))
	}
	for _, c := range []struct {
		name               string
		known              bool
		answered, recorded int64
		backups            []v1alpha1.MetaStoreBackup
		want               string
	}{
		{"none yet", true, 7, 7, nil, "x-final-1000  0"},
		{"all writes", true, 7, 7, []v1alpha1.MetaStoreBackup{made("", 7)}, "x-final-1000 Complete 0"},
		{"writes since then", true, 8, 7, []v1alpha1.MetaStoreBackup{made("", 7)}, "x-final-1000-2  0"},
		{"all writes in the second", true, 8, 7, []v1alpha1.MetaStoreBackup{made("", 7), made("-2", 8)}, "x-final-1000-2 Complete 0"},
		{
			"writes without end", true, 12, 7, []v1alpha1.MetaStoreBackup{made("", 7), made("-2", 8), made("-3", 9)},
			"x-final-1000-3 Complete 3",
		},
		{"writes after the last of many", true, 12, 7, many, "x-final-1000-12 Complete 4, the last"},
		{"only a member answers that is behind", false, 7, 8, []v1alpha1.MetaStoreBackup{made("", 7)}, "x-final-1000-2  0"},
	} {
		o := &observedCluster{
			cluster: testCluster(), backups: c.backups, plannerState: plan.State{MembershipKnown: c.known, HighestRevision: c.answered},
		}
		o.cluster.DeletionTimestamp, o.cluster.Status.Revision = &ends, c.recorded
		b := o.finalBackup()
		got := fmt.Sprintf("%s %s %d", b.Name, b.State, b.MissingRevisionCount)
		if b.IsLastAttempt {
			got += ", the last"
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
		// Repeat the test with writes to a non-default keyspace, such that no backup ever contains all
		// writes.
		o.memberResponses = member.ClusterView{
			StatusByEndpoint: map[string]member.Status{"a": {WriteFingerprint: "a"}, "b": {WriteFingerprint: "b"}},
		}
		if b := o.finalBackup(); c.known && b.State == plan.BackupComplete && b.HasAllWrites() {
			t.Errorf("%s: %s has all writes, but other keyspaces have changed", c.name, b.Name)
		}
		for i := range o.backups {
			o.backups[i].Annotations = map[string]string{annotationWriteFingerprint: o.memberResponses.WriteFingerprint()}
		}
		if got := o.finalBackup(); got.Name != b.Name || got.MayMissKeyspaceOrAuthWrites {
			t.Errorf("%s: %+v, but other keyspaces have not changed", c.name, got)
		}
	}
}
