package cluster

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/operator/controller/completed"
)

func (o *observedCluster) sortedPVCs() (pvcs []*corev1.PersistentVolumeClaim) {
	for _, ordinal := range sortedOrdinals(o.pvcsByOrdinal) {
		pvcs = append(pvcs, o.pvcsByOrdinal[ordinal])
	}
	return pvcs
}

// completedRequestIDs returns the IDs of the restores and quorum recoveries that the operator has completed
// for this cluster.
func (o *observedCluster) completedRequestIDs() []string {
	out := completed.RequestIDs(o.sortedPVCs()...)
	if o.bootstrapRestoreID != "" && !slices.Contains(out, o.bootstrapRestoreID) {
		out = append(out, o.bootstrapRestoreID)
	}
	return out
}
