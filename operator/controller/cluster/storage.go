package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// fillStorageState adds the members' alarms to the planner's input. While the quota is too small, it also marks
// the pods that need a restart to pick up a larger quota, because members read the quota only at startup.
func (o *observedCluster) fillStorageState() {
	w := &o.plannerState
	if grow := o.cluster.Spec.Storage.AutoGrow; grow != nil {
		w.Spec.MaxAutoGrowBytes = grow.MaxSize.Value()
	}
	w.Spec.QuotaScalesWithVolume = !resources.QuotaIsExplicit(&o.cluster.Spec)
	if !w.MembershipKnown {
		return
	}
	p := o.quotaPressure
	w.Quota = plan.QuotaUsage{
		IsProtected: p.IsProtected, LiveBytes: p.LiveBytes, LargestClause: p.DescribeLargest(),
		GrowsWithVolume: p.IsProtected && o.specErr == nil && o.quotaGrowsWithVolume(),
	}
	noSpace := slices.ContainsFunc(w.Members, w.Quota.IsAboutToRestrict)
	for _, a := range o.memberResponses.Alarms() {
		w.Alarms = append(w.Alarms, plan.Alarm{Type: v1alpha1.AlarmType(a.Type), MemberID: plan.MemberID(a.MemberID)})
		noSpace = noSpace || a.Type == member.AlarmNoSpace
	}
	if !noSpace || o.specErr != nil {
		return
	}
	for _, m := range w.Members {
		p, ok := w.PodsByOrdinal[m.Ordinal]
		v := w.VolumesByOrdinal[m.Ordinal]
		if !ok || m.QuotaBytes <= 0 || m.QuotaBytes >= o.effectiveTuning.QuotaBackendBytes || v.CapacityBytes < v.RequestedBytes {
			continue
		}
		if o.configMapUpdatedAt().Before(p.CreatedAt) {
			// A restart would not help: this member already started with the larger quota, but lowered it to
			// fit its file system.
			continue
		}
		p.PendingRestartReason = plan.RestartForQuota
		w.PodsByOrdinal[m.Ordinal] = p
	}
}

// configMapUpdatedAt returns when the operator last wrote the members' ConfigMap.
func (o *observedCluster) configMapUpdatedAt() time.Time {
	if o.configMap == nil {
		return o.now
	}
	return lastAppliedAt(o.configMap, o.now)
}

// lastAppliedAt returns when the operator last changed an object, or now if that is unknown.
func lastAppliedAt(object client.Object, now time.Time) time.Time {
	for _, entry := range object.GetManagedFields() {
		if entry.Manager == resources.FieldManager && entry.Time != nil {
			return entry.Time.Time
		}
	}
	return now
}

// alarmStatuses returns status.alarms, with the pod name of each affected member.
func (o *observedCluster) alarmStatuses() []v1alpha1.AlarmStatus {
	if !o.plannerState.MembershipKnown {
		// Keep the last known alarms, which cannot have been cleared while there is no quorum.
		return o.cluster.Status.DeepCopy().Alarms
	}
	var out []v1alpha1.AlarmStatus
	for _, a := range o.plannerState.Alarms {
		s := v1alpha1.AlarmStatus{Type: a.Type, MemberID: formatHexID(uint64(a.MemberID))}
		for _, m := range o.plannerState.Members {
			if m.ID == a.MemberID && m.Ordinal >= 0 {
				s.Member = resources.PodName(o.cluster.Name, m.Ordinal)
			}
		}
		out = append(out, s)
	}
	return out
}

func (o *observedCluster) storageHealthyCondition() metav1.Condition {
	var problems []string
	reason := ""
	for _, a := range o.plannerState.Alarms {
		reason = string(a.Type)
		problems = append(problems, fmt.Sprintf("%s alarm for member %x", a.Type, uint64(a.MemberID)))
	}
	if reason == v1alpha1.ReasonNoSpaceAlarm {
		problems[len(problems)-1] += o.quotaPressure.DescribeLargest()
		if problem := o.plannerState.IndexMemoryProblem(); problem != "" {
			problems = append(problems, problem)
		}
	}
	for _, ordinal := range sortedOrdinals(o.plannerState.PodsByOrdinal) {
		if p := o.plannerState.PodsByOrdinal[ordinal]; p.ExitCode == plan.ExitCodeVolumeFull && !p.Ready {
			reason = v1alpha1.ReasonVolumeFull
			problems = append(problems, fmt.Sprintf("the volume of member %d is full", ordinal))
		}
	}
	for _, ordinal := range sortedOrdinals(o.pvcsByOrdinal) {
		if problem := o.volumeExpansionProblem(o.pvcsByOrdinal[ordinal], o.plannerState.PodsByOrdinal[ordinal]); problem != "" {
			reason = v1alpha1.ReasonVolumeResizeFailed
			problems = append(problems, fmt.Sprintf("the volume of member %d cannot be expanded: %s", ordinal, problem))
		}
	}
	switch {
	case len(problems) > 0:
		return kube.FalseCondition(reason, strings.Join(problems, "; "))
	case !o.plannerState.MembershipKnown:
		return kube.UnknownCondition(v1alpha1.ReasonMembersUnknown, "the alarm status is unknown")
	}
	for _, ordinal := range sortedOrdinals(o.plannerState.PodsByOrdinal) {
		switch o.plannerState.PodsByOrdinal[ordinal].PendingRestartReason {
		case plan.RestartForFileSystemResize:
			return kube.TrueCondition(v1alpha1.ReasonFileSystemResizePending,
				fmt.Sprintf("the file system of member %d will be resized when its pod restarts", ordinal))
		case plan.RestartForOfflineExpansion:
			return kube.TrueCondition(v1alpha1.ReasonOfflineExpansionPending,
				fmt.Sprintf("the volume of member %d requires offline expansion; members are stopped one at a time for it", ordinal))
		}
	}
	return kube.TrueCondition(v1alpha1.ReasonNoAlarms, "no alarm is active and no volume is full")
}
