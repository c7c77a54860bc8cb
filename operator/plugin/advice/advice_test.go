package advice

import (
	"strings"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// A change modifies the facts of a healthy cluster to introduce a problem.
type change func(*ObservedCluster)

func healthy() *ObservedCluster {
	f := &ObservedCluster{IsOperatorListComplete: true, Cluster: &v1alpha1.MetaStoreCluster{
		ObjectMeta: metav1.ObjectMeta{Name: "store", Namespace: "team"},
		Spec: v1alpha1.MetaStoreClusterSpec{
			Replicas: 3, Engine: v1alpha1.EngineRocksDB, Storage: v1alpha1.StorageSpec{Size: resource.MustParse("10Gi")},
			Resources: &v1alpha1.MemberResources{Limits: corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("4Gi")}},
		},
		Status: v1alpha1.MetaStoreClusterStatus{
			ClusterID: "abc", LastBackup: &v1alpha1.LastBackupStatus{},
			EffectiveTuning: &v1alpha1.EffectiveTuning{QuotaBackendBytes: 2 << 30},
			Members:         []v1alpha1.MemberStatus{{Name: "store-0", ID: "a0", Version: "0.2.0"}, {Name: "store-1", ID: "a1"}},
		},
	}}
	f.OperatorDeployments = []appsv1.Deployment{
		{ObjectMeta: metav1.ObjectMeta{Name: "operator", Namespace: "system"}, Status: appsv1.DeploymentStatus{ReadyReplicas: 1}},
	}
	for _, name := range []string{v1alpha1.ConditionReady, v1alpha1.ConditionAvailable, v1alpha1.ConditionUpToDate} {
		set(name, metav1.ConditionTrue, "Fine")(f)
	}
	return f
}

func set(name string, status metav1.ConditionStatus, reason string) change {
	return func(f *ObservedCluster) {
		meta.SetStatusCondition(&f.Cluster.Status.Conditions, metav1.Condition{Type: name, Status: status, Reason: reason, Message: reason})
	}
}

func all(changes ...change) change {
	return func(f *ObservedCluster) {
		for _, c := range changes {
			c(f)
		}
	}
}

func notReady(reason string) change {
	return set(v1alpha1.ConditionReady, metav1.ConditionFalse, reason)
}
func down(reason string) change {
	return set(v1alpha1.ConditionAvailable, metav1.ConditionFalse, reason)
}
func stalled(reason string) change {
	return all(notReady(reason), set(v1alpha1.ConditionStalled, metav1.ConditionTrue, reason))
}

func withOperation(operation v1alpha1.OperationType, member string) change {
	return func(f *ObservedCluster) {
		f.Cluster.Status.Operation = &v1alpha1.OperationStatus{Type: operation, Member: member}
		set(v1alpha1.ConditionReconciling, metav1.ConditionTrue, "Working")(f)
	}
}

func withTerminatedPod(code int32, reason string) change {
	return func(f *ObservedCluster) {
		f.MemberPods = append(f.MemberPods,
			corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "store-1"}, Spec: corev1.PodSpec{Containers: []corev1.Container{{
				Name: "metastore", Resources: corev1.ResourceRequirements{Limits: f.Cluster.Spec.Resources.Limits},
			}}}, Status: corev1.PodStatus{ContainerStatuses: []corev1.ContainerStatus{{
				Name: "metastore", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}},
				LastTerminationState: corev1.ContainerState{
					Terminated: &corev1.ContainerStateTerminated{ExitCode: code, Reason: reason, FinishedAt: day(2)},
				},
			}}}})
	}
}

// withPVC adds the PVC of the terminated pod, last modified on the given day.
func withPVC(changed int) change {
	return func(f *ObservedCluster) {
		f.MemberPVCs = []corev1.PersistentVolumeClaim{{
			ObjectMeta: metav1.ObjectMeta{Name: "data-store-1", ManagedFields: []metav1.ManagedFieldsEntry{{Time: new(day(changed))}}},
			Status: corev1.PersistentVolumeClaimStatus{
				Capacity: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("10Gi")},
			},
		}}
	}
}

func day(n int) metav1.Time { return metav1.Date(2026, 3, n, 0, 0, 0, 0, time.UTC) }

func backup(name, clusterID string, made int) change {
	return func(f *ObservedCluster) {
		f.Backups = append(f.Backups,
			v1alpha1.MetaStoreBackup{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: v1alpha1.MetaStoreBackupStatus{
				Manifest:   &v1alpha1.BackupManifest{ClusterID: clusterID, CreatedAt: day(made)},
				Conditions: []metav1.Condition{{Type: v1alpha1.ConditionComplete, Status: metav1.ConditionTrue}},
			}})
	}
}

func withArchiveUntil(n int) change {
	return func(f *ObservedCluster) {
		f.BackupSchedules = []v1alpha1.MetaStoreBackupSchedule{{
			ObjectMeta: metav1.ObjectMeta{Name: "nightly", ResourceVersion: "7"},
			Status:     v1alpha1.MetaStoreBackupScheduleStatus{Changes: &v1alpha1.ChangesStatus{Until: new(day(n))}},
		}}
	}
}

func fullKeyspace(f *ObservedCluster) {
	f.Keyspaces = []v1alpha1.MetaStoreKeyspace{{ObjectMeta: metav1.ObjectMeta{Name: "blue", Namespace: "tenant"},
		Status: v1alpha1.MetaStoreKeyspaceStatus{
			QuotaBytes: 1 << 30,
			Conditions: []metav1.Condition{
				{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonKeyspaceFull},
			},
		}}}
}

func TestNextStep(t *testing.T) {
	left := func(members, lost int32, survivor string) change {
		return func(f *ObservedCluster) {
			f.Cluster.Status.LostQuorum = &v1alpha1.LostQuorumStatus{Members: members, Lost: lost, Survivor: survivor}
		}
	}
	silent := all(stalled(v1alpha1.ReasonQuorumLost), down(v1alpha1.ReasonQuorumLost), left(3, 0, "store-0"))
	lost := all(stalled(v1alpha1.ReasonQuorumLost), down(v1alpha1.ReasonDataLost), left(3, 2, "store-0"))
	allLost := all(lost, left(3, 3, ""))
	full := all(notReady(v1alpha1.ReasonVolumeFull), withOperation(v1alpha1.OperationReplace, "store-1"),
		withTerminatedPod(9, ""), withPVC(1))
	damaged := all(stalled(v1alpha1.ReasonDataCorrupt), withOperation(v1alpha1.OperationReplace, "store-1"), withTerminatedPod(7, ""))
	manual := func(f *ObservedCluster) { f.Cluster.Spec.Repair = &v1alpha1.RepairSpec{Mode: v1alpha1.RepairManual} }
	for name, c := range map[string]struct {
		change change
		// want is the namespace and the command, or the start of the remedy if there is no command.
		want string
	}{
		"healthy": {all(), ""},
		"no backup": {func(f *ObservedCluster) {
			f.Cluster.Status.LastBackup = nil
		}, "team: metastore backup store --claim=store-backups --claim-size=10Gi"},
		"late backup": {
			all(withArchiveUntil(1), set(v1alpha1.ConditionBackupCurrent, metav1.ConditionFalse, "Late")),
			"team: annotate --overwrite metastorebackupschedule nightly metastore.io/backup-now=7",
		},
		"restricted prefix": {
			set(v1alpha1.ConditionQuotaPressure, metav1.ConditionTrue, v1alpha1.ReasonPrefixRestricted),
			"team: metastore grow store --quota=4Gi",
		},
		"restricted prefix of a keyspace": {all(fullKeyspace, func(f *ObservedCluster) {
			s := &f.Keyspaces[0].Status
			s.SizeBytes, s.Conditions = 900<<20, []metav1.Condition{
				{Type: v1alpha1.ConditionQuotaPressure, Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonPrefixRestricted},
			}
		}), "tenant: metastore grow --keyspace=blue --quota=2Gi"},
		"old certificate": {
			set(v1alpha1.ConditionTLSReady, metav1.ConditionTrue, v1alpha1.ReasonCertificateExpiring),
			"team: describe metastorecluster store",
		},
		"paused": {all(lost, func(f *ObservedCluster) { f.Cluster.Spec.Paused = true }), "team: metastore resume store"},
		"hibernated": {
			all(notReady(v1alpha1.ReasonHibernated), func(f *ObservedCluster) { f.Cluster.Spec.Hibernated = true }),
			"team: metastore resume store",
		},

		"no operator":     {all(lost, func(f *ObservedCluster) { f.OperatorDeployments = nil }), "Install the operator"},
		"unseen operator": {func(f *ObservedCluster) { f.OperatorDeployments, f.IsOperatorListComplete = nil, false }, ""},
		"stopped operator": {func(f *ObservedCluster) {
			f.OperatorDeployments[0].Status.ReadyReplicas, f.OperatorDeployments[0].Spec.Replicas = 0, new(int32(0))
		}, "system: scale deployment operator --replicas=1"},
		"unseen spec": {
			all(stalled(v1alpha1.ReasonNoSpace), func(f *ObservedCluster) { f.Cluster.Generation++ }),
			"team: metastore logs store --operator",
		},

		"roll":           {all(notReady("Restarting"), withOperation(v1alpha1.OperationRoll, "store-1")), "Wait"},
		"nobody at work": {notReady("SettingsDiffer"), "team: describe metastorecluster store"},
		"roll by hand": {all(notReady("PodsOutdated"),
			set(v1alpha1.ConditionUpToDate, metav1.ConditionFalse, "PodsOutdated"), func(f *ObservedCluster) {
				f.Cluster.Spec.Update = &v1alpha1.UpdateSpec{Strategy: v1alpha1.UpdateOnDelete}
			}), "team: get pods --selector= --label-columns=controller-revision-hash"},
		"automatic replacement": {
			all(notReady(v1alpha1.ReasonDataCorrupt), withOperation(v1alpha1.OperationReplace, "store-1"), withTerminatedPod(7, "")),
			"Wait",
		},
		"manual replacement": {all(damaged, manual), "team: metastore ctl store -- member remove a1"},
		"stuck replacement":  {damaged, "team: describe metastorecluster store"},
		"crash": {
			all(notReady(v1alpha1.ReasonMemberUnhealthy), withTerminatedPod(1, "Error")), "team: metastore logs store --member=store-1",
		},
		"out of memory": {
			all(notReady(v1alpha1.ReasonMemberUnhealthy), withTerminatedPod(137, "OOMKilled")), "team: metastore grow store --memory=8Gi",
		},
		"foreign member that may be a pod's": {
			all(stalled(v1alpha1.ReasonUnmanagedMember), func(f *ObservedCluster) {
				f.MemberIDsWithoutPod = []string{"ff"}
				f.MemberPods = []corev1.Pod{{ObjectMeta: metav1.ObjectMeta{Name: "store-2"}}}
			}), "team: metastore ctl store -- member list",
		},
		"foreign member": {
			all(stalled(v1alpha1.ReasonUnmanagedMember), func(f *ObservedCluster) { f.MemberIDsWithoutPod = []string{"ff"} }),
			"team: metastore ctl store -- member remove ff",
		},

		"all volumes full": {
			all(silent, withTerminatedPod(9, ""), withPVC(1)), "team: metastore grow store --size=20Gi",
		},
		"all out of memory": {
			all(silent, withTerminatedPod(137, "OOMKilled")), "team: metastore grow store --memory=8Gi",
		},
		"silent members":                       {all(silent, backup("b", "abc", 1)), "team: metastore members store"},
		"silent members, one of which crashes": {all(silent, withTerminatedPod(7, "")), "team: metastore members store"},
		"a survivor, and a silent member": {
			all(lost, func(f *ObservedCluster) { f.Cluster.Status.LostQuorum.Silent = 1 }), "team: metastore members store",
		},
		"a survivor whose volume is full": {
			all(lost, left(3, 2, ""), withTerminatedPod(9, ""), withPVC(1)), "team: metastore grow store --size=20Gi",
		},
		"an older operator": {
			all(lost, func(f *ObservedCluster) { f.Cluster.Status.LostQuorum = nil }), "team: describe metastorecluster store",
		},
		"one survivor": {all(lost, backup("b", "abc", 1)), "team: metastore recover store"},
		"a survivor without a pod": {
			all(lost, left(3, 2, ""), withTerminatedPod(7, ""), backup("b", "abc", 1)), "team: metastore members store",
		},
		"all lost": {
			all(allLost, backup("old", "abc", 1), backup("new", "abc", 2), backup("other", "def", 3)),
			"team: metastore restore store --backup=new --backup-first=false",
		},
		"all lost, newer changes": {
			all(allLost, backup("b", "abc", 1), withArchiveUntil(2)),
			"team: metastore restore store --schedule=nightly --backup-first=false",
		},
		"all lost, older changes": {
			all(allLost, backup("b", "abc", 2), withArchiveUntil(1)), "team: metastore restore store --backup=b --backup-first=false",
		},
		"all lost, foreign backups": {all(allLost, backup("b", "def", 1)), "team: metastore restore store"},
		"all lost, no backup":       {allLost, "No backup"},
		"the only member lost": {
			all(stalled(v1alpha1.ReasonDataDirEmpty), down(v1alpha1.ReasonDataLost), left(1, 1, ""), manual, backup("b", "abc", 1)),
			"team: metastore restore store --backup=b --backup-first=false",
		},
		"a restore is already there": {
			all(allLost, backup("b", "abc", 1), func(f *ObservedCluster) { f.Restores = make([]v1alpha1.MetaStoreRestore, 1) }), "Wait",
		},

		"quota": {stalled(v1alpha1.ReasonNoSpace), "team: metastore grow store --quota=4Gi"},
		"index memory": {
			all(stalled(v1alpha1.ReasonIndexMemoryFull), func(f *ObservedCluster) {
				f.Cluster.Spec.Resources = &v1alpha1.MemberResources{}
				f.Cluster.Spec.Resources.Limits = corev1.ResourceList{corev1.ResourceMemory: resource.MustParse("1Gi")}
			}), "team: metastore grow store --memory=2Gi",
		},
		"quota and volume": {
			all(stalled(v1alpha1.ReasonNoSpace), func(f *ObservedCluster) { f.Cluster.Spec.Storage.Size = resource.MustParse("5Gi") }),
			"team: metastore grow store --quota=4Gi --size=12Gi",
		},
		"quota and memory": {
			all(stalled(v1alpha1.ReasonNoSpace), func(f *ObservedCluster) { f.Cluster.Spec.Engine = v1alpha1.EngineMemory }),
			"team: metastore grow store --quota=4Gi --memory=12Gi",
		},
		"quota that follows": {
			all(stalled(v1alpha1.ReasonNoSpace), func(f *ObservedCluster) {
				f.Cluster.Spec.Storage.AutoGrow = &v1alpha1.AutoGrowSpec{}
			}), "team: edit metastorecluster store",
		},
		"volume": {full, "team: metastore grow store --size=20Gi"},
		"volume that grows": {
			all(full, func(f *ObservedCluster) { f.Cluster.Spec.Storage.Size = resource.MustParse("20Gi") }),
			"team: describe pvc data-store-1",
		},
		"volume that has grown": {all(full, withPVC(3)), "Wait for the member to restart"},
		"keyspace":              {fullKeyspace, "tenant: metastore grow --keyspace=blue --quota=2Gi"},
		"keyspace that the operator has not seen full": {func(f *ObservedCluster) {
			fullKeyspace(f)
			f.Keyspaces[0].Status.Conditions, f.Keyspaces[0].Status.Keyspace = nil, "k"
			f.LiveKeyspaces = []LiveKeyspace{{Name: "k", Alarms: []string{"NOSPACE"}}}
		}, "tenant: metastore grow --keyspace=blue --quota=2Gi"},
		"keyspace without an object": {func(f *ObservedCluster) {
			f.LiveKeyspaces = []LiveKeyspace{{Name: "k", Alarms: []string{"NOSPACE"}}}
		}, "team: metastore keyspaces store"},
		"keyspace at its limit": {all(fullKeyspace, func(f *ObservedCluster) {
			f.Cluster.Spec.Keyspaces = &v1alpha1.KeyspacesSpec{Limits: &v1alpha1.KeyspaceLimits{Quota: new(resource.MustParse("1Gi"))}}
		}), "tenant: describe metastorekeyspace blue"},
	} {
		f := healthy()
		c.change(f)
		got, isStep := "", false
		if found := Diagnose(f); len(found) > 0 {
			got, isStep = found[0].Namespace+": "+strings.Join(found[0].KubectlArgs, " "), found[0].KubectlArgs == nil
			if isStep {
				got = found[0].Remedy
			}
		}
		if got != c.want && !(isStep && c.want != "" && strings.HasPrefix(got, c.want)) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
