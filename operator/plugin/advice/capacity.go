package advice

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
	"metastore.io/metastore/operator/tuning"
)

// quotaHeadroomFactor is the recommended volume size as a multiple of the quota. With the Memory engine, it
// also applies to the memory limit.
const quotaHeadroomFactor = 3

// doubleSize returns twice the size, rounded up to whole MiB.
func doubleSize(bytes int64) *resource.Quantity {
	const mib = 1 << 20
	return resource.NewQuantity((2*bytes+mib-1)/mib*mib, resource.BinarySI)
}

// diagnoseExceededQuota recommends doubling the quota, and also increasing the volume size and memory limit if
// the new quota requires it.
func (f *ObservedCluster) diagnoseExceededQuota(cause string) Finding {
	spec := f.Cluster.Spec.DeepCopy()
	tuned := f.Cluster.Status.EffectiveTuning
	if spec.Server == nil {
		spec.Server = &v1alpha1.ServerSpec{}
	}
	// Do not suggest --quota for an auto-growing volume, because an explicit quota would no longer grow with
	// the volume.
	followsVolume := spec.Storage.AutoGrow != nil && spec.Server.QuotaBackendBytes == nil
	// If the pods are out of date, a rolling restart may already be applying a larger quota, so do not
	// suggest another increase.
	awaitsRestart := !f.isConditionTrue(v1alpha1.ConditionUpToDate)
	if tuned == nil || followsVolume || awaitsRestart {
		return f.findingSuggestingSpecEdit(cause)
	}
	quota := doubleSize(tuned.QuotaBackendBytes)
	requiredSize := resource.NewQuantity(quotaHeadroomFactor*quota.Value(), resource.BinarySI)
	spec.Server.QuotaBackendBytes = quota
	args := []string{"--quota=" + quota.String()}
	if tuning.QuotaCapMessage(spec) != "" {
		spec.Storage.Size = *requiredSize
		args = append(args, "--size="+requiredSize.String())
	}
	if _, err := tuning.Derive(spec); err != nil {
		args = append(args, "--memory="+requiredSize.String())
	}
	return Finding{
		Cause: cause, Remedy: "Increase the cluster's quota, or delete keys. Changing the quota triggers a rolling restart.",
		KubectlArgs: f.pluginCommandArgs("grow", args...),
	}
}

// diagnoseFullIndex recommends doubling the memory limit, unless a rolling restart may already be raising it.
func (f *ObservedCluster) diagnoseFullIndex(cause string) Finding {
	var limit resource.Quantity
	if r := f.Cluster.Spec.Resources; r != nil {
		limit = r.Limits[corev1.ResourceMemory]
	}
	if limit.IsZero() || !f.isConditionTrue(v1alpha1.ConditionUpToDate) {
		return f.findingSuggestingSpecEdit(cause)
	}
	return Finding{
		Cause:       cause,
		Remedy:      "Increase the members' memory, or delete keys. Changing the memory triggers a rolling restart.",
		KubectlArgs: f.pluginCommandArgs("grow", "--memory="+doubleSize(limit.Value()).String()),
	}
}

// restrictedPrefixRemedy precedes the advice to raise a quota.
func (f *ObservedCluster) restrictedPrefixRemedy() string {
	return "Stop the client that writes there (see " + f.mention("top") + ") and delete its keys; " +
		"the restriction then ends by itself. If the growth is intended: "
}

// diagnoseQuotaPressure reports a restricted prefix or a nearly full quota, unless the cluster is already stalled or
// busy because of its quota.
func (f *ObservedCluster) diagnoseQuotaPressure() []Finding {
	c := f.Condition(v1alpha1.ConditionQuotaPressure)
	if c.Status != metav1.ConditionTrue || f.Condition(v1alpha1.ConditionReady).Reason == v1alpha1.ReasonNoSpace {
		return nil
	}
	finding := f.diagnoseExceededQuota(c.Message)
	if c.Reason == v1alpha1.ReasonPrefixRestricted {
		finding.Remedy = f.restrictedPrefixRemedy() + finding.Remedy
	}
	return []Finding{finding}
}

// diagnoseFullVolume recommends doubling the size of a full volume, unless the volume may already have been
// expanded since the member exited. A needless expansion cannot be undone, because volumes cannot be shrunk.
func (f *ObservedCluster) diagnoseFullVolume(cause, member string) Finding {
	name := resources.DataVolumeName + "-" + member
	i := slices.IndexFunc(f.MemberPVCs, func(c corev1.PersistentVolumeClaim) bool { return c.Name == name })
	if i < 0 || f.Cluster.Spec.Storage.AutoGrow != nil {
		return f.findingSuggestingSpecEdit(cause)
	}
	capacity := f.MemberPVCs[i].Status.Capacity.Storage()
	if capacity.Cmp(f.Cluster.Spec.Storage.Size) < 0 {
		step := "Wait for the volume to be expanded. The PVC shows the progress."
		if f.MemberPVCs[i].Spec.Resources.Requests.Storage().Cmp(f.Cluster.Spec.Storage.Size) < 0 {
			step = "The PVC does not request the size in the spec yet. If this persists, set allowVolumeExpansion on its StorageClass."
		}
		return Finding{Cause: cause, Remedy: step, KubectlArgs: []string{"describe", "pvc", name}}
	}
	for _, pod := range f.MemberPods {
		if pod.Name != member {
			continue
		}
		terminated := lastTermination(ServerContainerStatus(&pod))
		if terminated == nil || wasModifiedAfter(&f.MemberPVCs[i].ObjectMeta, terminated.FinishedAt) {
			return Finding{Cause: cause, Remedy: "Wait for the member to restart, which can take five minutes. Its volume may have been " +
				"expanded since it exited."}
		}
	}
	return Finding{
		Cause: cause, Remedy: "Increase the members' volume size.",
		KubectlArgs: f.pluginCommandArgs("grow", "--size="+doubleSize(capacity.Value()).String()),
	}
}

func wasModifiedAfter(object *metav1.ObjectMeta, t metav1.Time) bool {
	return slices.ContainsFunc(object.ManagedFields, func(e metav1.ManagedFieldsEntry) bool { return e.Time != nil && !e.Time.Before(&t) })
}
