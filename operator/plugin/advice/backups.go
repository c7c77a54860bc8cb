package advice

import (
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

func (f *ObservedCluster) diagnoseBackups() (all []Finding) {
	if !f.isConditionTrue(v1alpha1.ConditionAvailable) {
		return nil
	}
	if c := f.Condition(v1alpha1.ConditionBackupCurrent); c.Status == metav1.ConditionFalse {
		all = append(all, f.diagnoseOverdueBackup(c))
	}
	for _, s := range f.BackupSchedules {
		if c := FindCondition(s.Status.Conditions, v1alpha1.ConditionChangesCurrent); c.Status == metav1.ConditionFalse && !s.Spec.Suspend {
			all = append(all, Finding{
				Cause: fmt.Sprintf("schedule %s: %s", s.Name, c.Message), Remedy: "Check the archiver's log.",
				KubectlArgs: f.pluginCommandArgs("logs", "--backups"),
			})
		}
	}
	if f.Cluster.Status.LastBackup == nil && len(f.BackupSchedules) == 0 && len(f.CompleteBackups()) == 0 &&
		f.isConditionTrue(v1alpha1.ConditionReady) {
		all = append(all, Finding{
			Cause: "the cluster has no backup", Remedy: "Create a backup. This command also creates a PVC for it.",
			KubectlArgs: f.pluginCommandArgs("backup", "--claim="+f.Cluster.Name+"-backups",
				"--claim-size="+f.Cluster.Spec.Storage.Size.String()),
		})
	}
	return all
}

// diagnoseOverdueBackup returns the remedy for an overdue scheduled backup. It recommends triggering the
// schedule, because a manually created backup does not count toward the BackupCurrent condition.
func (f *ObservedCluster) diagnoseOverdueBackup(c metav1.Condition) Finding {
	words := strings.FieldsFunc(c.Message, func(r rune) bool { return strings.ContainsRune(" ,;:", r) })
	i := slices.IndexFunc(f.BackupSchedules, func(s v1alpha1.MetaStoreBackupSchedule) bool {
		return len(f.BackupSchedules) == 1 || slices.Contains(words, s.Name)
	})
	if i < 0 {
		return Finding{Cause: c.Message, Remedy: "Check the backup schedules.", KubectlArgs: []string{"get", "metastorebackupschedules"}}
	}
	s := f.BackupSchedules[i]
	if c.Reason == v1alpha1.ReasonScheduleInvalid {
		return Finding{Cause: c.Message, Remedy: "Fix the schedule.", KubectlArgs: []string{"edit", "metastorebackupschedule", s.Name}}
	}
	return Finding{
		Cause: c.Message, Remedy: "Trigger the schedule now. If the backup fails, `kubectl get metastorebackups` shows why.",
		KubectlArgs: []string{
			"annotate", "--overwrite", "metastorebackupschedule", s.Name, v1alpha1.AnnotationBackupNow + "=" + s.ResourceVersion,
		},
	}
}
