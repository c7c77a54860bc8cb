package cluster

import (
	"context"
	"strings"

	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// podCreateError explains why the API server rejects the StatefulSet's next pod or its PVC, and how to fix
// that. It returns "" if no pod is missing or none was rejected.
func (r *Reconciler) podCreateError(ctx context.Context, o *observedCluster) (string, error) {
	if o.statefulSet == nil || o.statefulSet.DeletionTimestamp != nil {
		return "", nil
	}
	for ordinal := range int(statefulSetReplicas(o.statefulSet)) {
		if o.podsByOrdinal[ordinal] != nil {
			continue
		}
		pod := resources.PodName(o.cluster.Name, ordinal)
		return kube.DiagnosePodRejection(ctx, r.APIReader, o.cluster.Namespace, "StatefulSet", o.statefulSet.Name,
			"pod "+pod, func(message string) bool {
				return strings.Contains(message, " "+pod+" ")
			})
	}
	return "", nil
}
