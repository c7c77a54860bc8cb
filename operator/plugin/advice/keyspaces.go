package advice

import (
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// KeyspaceReadiness returns the Ready condition of a keyspace. An alarm read from a member overrides the
// operator's report, which may be stale.
func (f *ObservedCluster) KeyspaceReadiness(k *v1alpha1.MetaStoreKeyspace) metav1.Condition {
	i := slices.IndexFunc(f.LiveKeyspaces, func(s LiveKeyspace) bool { return s.Name == k.Status.Keyspace })
	if i < 0 || len(f.LiveKeyspaces[i].Alarms) == 0 {
		return FindCondition(k.Status.Conditions, v1alpha1.ConditionReady)
	}
	if slices.Contains(f.LiveKeyspaces[i].Alarms, string(v1alpha1.AlarmCorrupt)) {
		return metav1.Condition{
			Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonKeyspaceCorrupt, Message: "the members' data is inconsistent",
		}
	}
	return metav1.Condition{
		Status: metav1.ConditionFalse, Reason: v1alpha1.ReasonKeyspaceFull, Message: "its quota is exceeded, so puts are rejected",
	}
}

func (f *ObservedCluster) diagnoseKeyspaces() (all []Finding) {
	// Do not report individual keyspaces while the whole cluster is unavailable.
	if !f.isConditionTrue(v1alpha1.ConditionAvailable) {
		return nil
	}
	for _, k := range f.Keyspaces {
		problem := f.KeyspaceReadiness(&k)
		if problem.Status != metav1.ConditionFalse {
			if problem = FindCondition(k.Status.Conditions, v1alpha1.ConditionQuotaPressure); problem.Status != metav1.ConditionTrue {
				continue
			}
		}
		// A keyspace that is far from its own quota is restricted for the sake of the members' quota.
		restrictedByOwnQuota := problem.Reason == v1alpha1.ReasonPrefixRestricted &&
			k.Status.SizeBytes > k.Status.QuotaBytes/3*2
		full := problem.Reason == v1alpha1.ReasonKeyspaceFull || problem.Reason == v1alpha1.ReasonQuotaNearlyFull
		needsQuota := full || restrictedByOwnQuota
		finding := Finding{
			Cause: fmt.Sprintf("keyspace %s/%s: %s", k.Namespace, k.Name, problem.Message), Remedy: "Inspect the keyspace.",
			KubectlArgs: []string{"describe", "metastorekeyspace", k.Name}, Namespace: k.Namespace,
		}
		if quota := doubleSize(k.Status.QuotaBytes); needsQuota &&
			k.Status.QuotaBytes > 0 && f.allowsKeyspaceQuota(quota.Value()) {
			finding.Remedy = "Increase its quota, or have its clients delete keys."
			finding.KubectlArgs = []string{"metastore", "grow", "--keyspace=" + k.Name, "--quota=" + quota.String()}
		}
		if problem.Reason == v1alpha1.ReasonPrefixRestricted {
			finding.Remedy = f.restrictedPrefixRemedy() + finding.Remedy
		}
		all = append(all, finding)
	}
	for _, s := range f.LiveKeyspaces {
		if len(s.Alarms) > 0 && !slices.ContainsFunc(f.Keyspaces, func(k v1alpha1.MetaStoreKeyspace) bool {
			return k.Status.Keyspace == s.Name
		}) {
			all = append(all, Finding{
				Cause: fmt.Sprintf("keyspace %s has an active alarm: %s", s.Name, strings.Join(s.Alarms, " and ")),
				Remedy: "No MetaStoreKeyspace was found for this keyspace. " +
					"Manage it with `metastore keyspace` in a member's container.", KubectlArgs: f.pluginCommandArgs("keyspaces"),
			})
		}
	}
	return all
}

// allowsKeyspaceQuota reports whether the cluster's keyspace limits permit a quota of this size.
func (f *ObservedCluster) allowsKeyspaceQuota(bytes int64) bool {
	k := f.Cluster.Spec.Keyspaces
	return k == nil || k.Limits == nil || k.Limits.Quota == nil || k.Limits.Quota.Value() >= bytes
}
