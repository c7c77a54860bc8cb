package cluster

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
	"metastore.io/metastore/operator/sanitize"
	"metastore.io/metastore/operator/tuning"
)

// maxQuotaPercentToShrink is how much of the smaller volume's quota the data may use. It is below the level at which
// the cluster would report QuotaPressure.
const maxQuotaPercentToShrink = 75

// deriveSizeAndTuning chooses the size of new volumes, and derives the members' settings from it. The size depends
// on the members' responses only if the spec allows shrinking.
func (o *observedCluster) deriveSizeAndTuning() {
	o.clusterWithExpandedStorage = o.cluster.DeepCopy()
	spec := &o.clusterWithExpandedStorage.Spec
	spec.Storage.Size = o.effectiveVolumeSize()
	o.effectiveTuning, o.specErr = tuning.Derive(spec)
	o.specErr = cmp.Or(sanitize.InvalidValuesError(o.cluster), o.specErr)
	if previous := o.cluster.Status.EffectiveTuning; previous != nil {
		o.effectiveTuning.QuotaBackendBytes = tuning.PreserveLargerDefaultQuota(spec,
			previous.QuotaBackendBytes, o.effectiveTuning.QuotaBackendBytes)
	}
}

// effectiveVolumeSize returns the size that new volumes get. It exceeds spec.storage.size after automatic expansion,
// and after that field was lowered, because the data may need the space. The operator never modifies the stored spec,
// so it reads the size from the PVCs. A size that no volume got does not count, so it can be reverted.
func (o *observedCluster) effectiveVolumeSize() resource.Quantity {
	storage := o.cluster.Spec.Storage
	size := storage.Size
	raiseTo := func(q resource.Quantity) {
		if q.Cmp(size) > 0 {
			size = q.DeepCopy()
		}
	}
	switch {
	case o.shrinkError() != "":
		raiseTo(o.smallestVolumeSize())
	case storage.AllowShrink && o.isMembershipKnown():
	case o.claimTemplate() != nil:
		// A PVC that exceeds the template was resized by someone else.
		raiseTo(minQuantity(o.smallestVolumeSize(), *o.claimTemplate().Spec.Resources.Requests.Storage()))
	default:
		raiseTo(o.smallestVolumeSize())
	}
	if storage.AutoGrow == nil {
		return size
	}
	for _, pvc := range o.pvcsByOrdinal {
		if q := pvc.Spec.Resources.Requests.Storage(); q.Cmp(storage.AutoGrow.MaxSize) <= 0 {
			raiseTo(*q)
		}
	}
	return size
}

// smallestVolumeSize returns the size that the volumes of all members have requested and got, or 0 if there is none.
func (o *observedCluster) smallestVolumeSize() resource.Quantity {
	var smallest resource.Quantity
	for _, pvc := range o.sortedPVCs() {
		got := minQuantity(*pvc.Spec.Resources.Requests.Storage(), *pvc.Status.Capacity.Storage())
		if pvc.Annotations[annotationMemberID] == "" || got.IsZero() {
			continue
		}
		if smallest.IsZero() || got.Cmp(smallest) < 0 {
			smallest = got
		}
	}
	return smallest
}

func minQuantity(a, b resource.Quantity) resource.Quantity {
	if b.Cmp(a) < 0 {
		return b
	}
	return a
}

// shrinkError explains why the volumes cannot be shrunk although the spec allows it, or returns "".
func (o *observedCluster) shrinkError() string {
	spec := &o.cluster.Spec
	exceedsSpec := func(pvc *corev1.PersistentVolumeClaim) bool { return o.isTooLarge(pvc, false) }
	if !slices.ContainsFunc(o.sortedPVCs(), exceedsSpec) {
		return ""
	}
	var usedBytes int64
	for _, s := range o.memberResponses.StatusByEndpoint {
		usedBytes = max(usedBytes, s.DBUsedBytes)
	}
	smaller, _ := tuning.Derive(spec) // an invalid spec is reported elsewhere, and blocks all replacements
	limitBytes := smaller.QuotaBackendBytes / 100 * maxQuotaPercentToShrink
	if usedBytes <= limitBytes {
		return ""
	}
	return fmt.Sprintf("the volumes are not shrunk, because the data exceeds %d bytes, which is %d%% of the quota with "+
		"spec.storage.size %s; delete keys and compact, or raise the size", limitBytes, maxQuotaPercentToShrink, &spec.Storage.Size)
}

// isTooLarge reports whether a PVC should be replaced with a smaller one. That needs no permission for a PVC from
// the volume claim template that never got a volume.
func (o *observedCluster) isTooLarge(pvc *corev1.PersistentVolumeClaim, unbound bool) bool {
	request := pvc.Spec.Resources.Requests.Storage()
	if unbound {
		fromTemplate := pvc.Labels[kube.LabelManagedBy] == resources.FieldManager
		return fromTemplate && request.Cmp(o.clusterWithExpandedStorage.Spec.Storage.Size) > 0
	}
	return o.cluster.Spec.Storage.AllowShrink && request.Cmp(o.cluster.Spec.Storage.Size) > 0
}

// keptVolumeSizeMessage returns a message if spec.storage.size was lowered without effect, and otherwise "".
func (o *observedCluster) keptVolumeSizeMessage() string {
	storage := o.cluster.Spec.Storage
	effective := o.clusterWithExpandedStorage.Spec.Storage.Size
	if storage.AutoGrow != nil || storage.AllowShrink || effective.Cmp(storage.Size) <= 0 {
		return ""
	}
	return fmt.Sprintf("storage.size is %s, but the volumes keep their size of %s; set storage.allowShrink to replace "+
		"them with smaller ones", &storage.Size, &effective)
}

// storageClassDiffers reports whether class differs from the storage class in the spec. A spec without a
// class accepts any.
func (o *observedCluster) storageClassDiffers(class *string) bool {
	want := o.cluster.Spec.Storage.StorageClassName
	if want == nil {
		return false
	}
	return class == nil || *class != *want
}

// claimTemplate returns the StatefulSet's template for the data volumes, or nil.
func (o *observedCluster) claimTemplate() *corev1.PersistentVolumeClaim {
	if o.statefulSet == nil {
		return nil
	}
	for i, t := range o.statefulSet.Spec.VolumeClaimTemplates {
		if t.Name == resources.DataVolumeName {
			return &o.statefulSet.Spec.VolumeClaimTemplates[i]
		}
	}
	return nil
}

// claimTemplateDiffers reports whether the StatefulSet's volume claim template does not match the spec.
func (o *observedCluster) claimTemplateDiffers() bool {
	t := o.claimTemplate()
	if t == nil {
		return false
	}
	sizeDiffers := t.Spec.Resources.Requests.Storage().Cmp(o.clusterWithExpandedStorage.Spec.Storage.Size) != 0
	metadataDiffers := resources.InheritedMetadataDiffers(t, o.cluster.Spec.InheritedMetadata)
	return sizeDiffers || metadataDiffers || o.storageClassDiffers(t.Spec.StorageClassName)
}
