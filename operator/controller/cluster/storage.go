package cluster

import (
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// specWithExpandedVolumeSize returns a copy of the cluster whose spec has the size that the volumes were
// automatically expanded to. The operator never writes the spec, so that size is read from the PVCs and the
// volume claim template. A PVC larger than autoGrow.maxSize was resized by someone else and is ignored.
func (o *observation) withExpandedSize() *v1alpha1.MetaStoreCluster {
	out := o.cluster.DeepCopy()
	storage := &out.Spec.Storage
	raiseTo := func(q *resource.Quantity) {
		if q.Cmp(storage.Size) > 0 {
			storage.Size = q.DeepCopy()
		}
	}
	if o.statefulSet != nil {
		for _, t := range o.statefulSet.Spec.VolumeClaimTemplates {
			if t.Name == resources.DataVolume {
				raiseTo(t.Spec.Resources.Requests.Storage())
			}
		}
	}
	if storage.AutoGrow == nil {
		return out
	}
	for _, pvc := range o.pvcs {
		if q := pvc.Spec.Resources.Requests.Storage(); q.Cmp(storage.AutoGrow.MaxSize) <= 0 {
			raiseTo(q)
		}
	}
	return out
}

// storageClassDiffers reports whether class differs from the storage class in the spec. A spec without a
// class accepts any.
func (o *observation) storageClassDiffers(class *string) bool {
	want := o.cluster.Spec.Storage.StorageClassName
	return want != nil && (class == nil || *class != *want)
}

// claimTemplateDiffers reports whether the StatefulSet's volume claim template is too small or has the wrong
// storage class.
func (o *observation) claimTemplateDiffers() bool {
	for _, t := range o.statefulSet.Spec.VolumeClaimTemplates {
		if t.Name == resources.DataVolume {
			return t.Spec.Resources.Requests.Storage().Cmp(o.expanded.Spec.Storage.Size) < 0 || o.storageClassDiffers(t.Spec.StorageClassName)
		}
	}
	return false
}

// fillStorageState adds the alarms to the planner's input. During a NOSPACE alarm, it also marks the pods
// that need a restart, because members pick up a larger quota only at startup.
func (o *observation) fillStorageState() {
	w := &o.state
	if grow := o.cluster.Spec.Storage.AutoGrow; grow != nil {
		w.Spec.AutoGrowBytes = grow.MaxSize.Value()
	}
	w.Spec.QuotaFollowsVolume = !resources.QuotaIsExplicit(&o.cluster.Spec)
	if !w.MembershipKnown {
		return
	}
	noSpace := false
	for _, a := range o.view.Alarms() {
		w.Alarms = append(w.Alarms, plan.Alarm{Type: v1alpha1.AlarmType(a.Type), Member: plan.MemberID(a.Member)})
		noSpace = noSpace || a.Type == member.NoSpace
	}
	if !noSpace || o.specErr != nil {
		return
	}
	for _, m := range w.Members {
		p, ok := w.Pods[m.Ordinal]
		v := w.Volumes[m.Ordinal]
		if !ok || m.QuotaBytes <= 0 || m.QuotaBytes >= o.tuning.QuotaBackendBytes || v.CapacityBytes < v.RequestBytes {
			continue
		}
		if o.configMapUpdatedAt().Before(p.CreatedAt) {
			continue // the member read the new configuration, but lowered its quota to fit its file system
		}
		p.NeedsRestart = plan.RestartForQuota
		w.Pods[m.Ordinal] = p
	}
}

// configMapUpdatedAt returns when the operator last wrote the members' ConfigMap.
func (o *observation) configMapUpdatedAt() time.Time {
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
func (o *observation) alarmStatuses() []v1alpha1.AlarmStatus {
	if !o.state.MembershipKnown {
		return o.cluster.Status.DeepCopy().Alarms // alarms cannot be cleared without quorum
	}
	var out []v1alpha1.AlarmStatus
	for _, a := range o.state.Alarms {
		s := v1alpha1.AlarmStatus{Type: a.Type, MemberID: formatID(uint64(a.Member))}
		for _, m := range o.state.Members {
			if m.ID == a.Member && m.Ordinal >= 0 {
				s.Member = resources.PodName(o.cluster.Name, m.Ordinal)
			}
		}
		out = append(out, s)
	}
	return out
}

func (o *observation) storageHealthy() metav1.Condition {
	var problems []string
	reason := ""
	for _, a := range o.state.Alarms {
		reason = string(a.Type)
		problems = append(problems, fmt.Sprintf("%s alarm for member %x", a.Type, uint64(a.Member)))
	}
	for _, ordinal := range ordinals(o.state.Pods) {
		if p := o.state.Pods[ordinal]; p.ExitCode == plan.ExitVolumeFull && !p.Ready {
			reason = plan.ReasonVolumeFull
			problems = append(problems, fmt.Sprintf("the volume of member %d is full", ordinal))
		}
	}
	for _, ordinal := range ordinals(o.pvcs) {
		if problem := o.expansionProblem(o.pvcs[ordinal], o.state.Pods[ordinal]); problem != "" {
			reason = "VolumeResizeFailed"
			problems = append(problems, fmt.Sprintf("the volume of member %d cannot be expanded: %s", ordinal, problem))
		}
	}
	switch {
	case len(problems) > 0:
		return kube.False(reason, strings.Join(problems, "; "))
	case !o.state.MembershipKnown:
		return kube.Unknown("MembersUnknown", "the alarm status is unknown")
	}
	for _, ordinal := range ordinals(o.state.Pods) {
		switch o.state.Pods[ordinal].NeedsRestart {
		case plan.RestartForFileSystemResize:
			return kube.True("VolumeGrowsAtRestart", fmt.Sprintf("the file system of member %d will be resized when its pod restarts", ordinal))
		case plan.RestartForOfflineExpansion:
			return kube.True("VolumeGrowsUnused", fmt.Sprintf("the volume of member %d requires offline expansion; members are stopped one at a time for it", ordinal))
		}
	}
	return kube.True("NoAlarms", "no alarm is active and no volume is full")
}
