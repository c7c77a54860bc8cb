// Package advice diagnoses a cluster and recommends the next step. It is a pure function of the objects that
// the kubectl plugin has read.
//
// The operator's conditions already explain most problems. This package prioritizes them, adds what the
// operator cannot report, such as its own absence, and turns each remedy into a kubectl command.
package advice

import (
	"cmp"
	"slices"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// ObservedCluster holds everything that the plugin has read about a cluster: the MetaStoreCluster, its pods, PVCs,
// keyspaces and backups, and the operator's Deployments.
type ObservedCluster struct {
	Cluster    *v1alpha1.MetaStoreCluster
	MemberPods []corev1.Pod
	MemberPVCs []corev1.PersistentVolumeClaim
	Keyspaces  []v1alpha1.MetaStoreKeyspace
	// LiveKeyspaces is the state of the keyspaces as just read from a member. It is more recent than
	// Keyspaces, whose status the operator refreshes only every few minutes.
	LiveKeyspaces []LiveKeyspace
	// Backups, BackupSchedules and Restores include only those of the whole cluster, not those of single
	// keyspaces.
	Backups         []v1alpha1.MetaStoreBackup
	BackupSchedules []v1alpha1.MetaStoreBackupSchedule
	Restores        []v1alpha1.MetaStoreRestore
	// OperatorDeployments are the Deployments of the operators that watch the cluster's namespace.
	OperatorDeployments []appsv1.Deployment
	// IsOperatorListComplete is false if OperatorDeployments may be incomplete, because the user may not list
	// Deployments in all namespaces.
	IsOperatorListComplete bool
	// MemberIDsWithoutPod holds the IDs of the members that have no pod.
	MemberIDsWithoutPod []string
}

// LiveKeyspace is one line of the output of `metastore keyspace list --json`.
type LiveKeyspace struct {
	Name        string   `json:"name"`
	RaftGroupID int      `json:"group"`
	KeyCount    int64    `json:"keys,string"`
	Revision    int64    `json:"revision,string"`
	SizeBytes   int64    `json:"size_bytes,string"`
	QuotaBytes  int64    `json:"quota_bytes,string"`
	Alarms      []string `json:"alarms"`
}

// Condition returns the cluster's condition of the given type, or the zero value if it is not set.
func (f *ObservedCluster) Condition(conditionType string) metav1.Condition {
	return FindCondition(f.Cluster.Status.Conditions, conditionType)
}

// FindCondition returns the condition of the given type, or the zero value if it is not set.
func FindCondition(all []metav1.Condition, conditionType string) metav1.Condition {
	if c := meta.FindStatusCondition(all, conditionType); c != nil {
		return *c
	}
	return metav1.Condition{}
}

func (f *ObservedCluster) isConditionTrue(conditionType string) bool {
	return meta.IsStatusConditionTrue(f.Cluster.Status.Conditions, conditionType)
}

// CompleteBackups returns the backups that can be restored, newest first.
func (f *ObservedCluster) CompleteBackups() []v1alpha1.MetaStoreBackup {
	all := slices.DeleteFunc(slices.Clone(f.Backups), func(b v1alpha1.MetaStoreBackup) bool {
		return b.Status.Manifest == nil || b.DeletionTimestamp != nil ||
			!meta.IsStatusConditionTrue(b.Status.Conditions, v1alpha1.ConditionComplete)
	})
	slices.SortFunc(all, func(a, b v1alpha1.MetaStoreBackup) int {
		return cmp.Or(b.Status.Manifest.CreatedAt.Compare(a.Status.Manifest.CreatedAt.Time), cmp.Compare(a.Name, b.Name))
	})
	return all
}

// IsFromOtherCluster reports whether a complete backup has a different cluster ID than the cluster.
func (f *ObservedCluster) IsFromOtherCluster(b *v1alpha1.MetaStoreBackup) bool {
	clusterID := f.Cluster.Status.ClusterID
	backupClusterID := b.Status.Manifest.ClusterID
	return clusterID != "" && backupClusterID != "" && clusterID != backupClusterID
}

// RunningRestore returns a restore that has neither completed nor failed, or nil if there is none.
func (f *ObservedCluster) RunningRestore() *v1alpha1.MetaStoreRestore {
	for i, r := range f.Restores {
		if c := r.Status.Conditions; !meta.IsStatusConditionTrue(c, v1alpha1.ConditionComplete) &&
			!meta.IsStatusConditionTrue(c, v1alpha1.ConditionFailed) {
			return &f.Restores[i]
		}
	}
	return nil
}

// MostUpToDateSurvivingMember returns the most up-to-date member of a cluster that has lost quorum, from which a new
// cluster would be forced. It returns "" if the operator reports none.
func (f *ObservedCluster) MostUpToDateSurvivingMember() string {
	if q := f.Cluster.Status.LostQuorum; q != nil {
		return q.Survivor
	}
	return ""
}

// HasUnreachableMembers reports whether a cluster without quorum has members that do not respond but may
// still have their data. It also returns true if the operator is too old to report this.
func (f *ObservedCluster) HasUnreachableMembers() bool {
	q := f.Cluster.Status.LostQuorum
	return q == nil || q.Silent > 0
}

// AllMembersLost reports whether the operator is certain that every member has lost its data.
func (f *ObservedCluster) AllMembersLost() bool {
	q := f.Cluster.Status.LostQuorum
	return q != nil && q.Members > 0 && q.Lost == q.Members
}

// IsOperatorDown reports whether it is certain that no operator is running.
func (f *ObservedCluster) IsOperatorDown() bool {
	running := slices.ContainsFunc(f.OperatorDeployments, func(d appsv1.Deployment) bool { return d.Status.ReadyReplicas > 0 })
	certain := f.IsOperatorListComplete || len(f.OperatorDeployments) > 0
	return !running && certain
}
