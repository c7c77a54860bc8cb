package cluster

import (
	"context"
	"strings"

	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// podCreateError explains why the API server rejects the StatefulSet's next pod or its PVC, and how to fix
// that. It returns "" if no pod is missing or none was rejected.
func (r *Reconciler) podRefusal(ctx context.Context, o *observation) (string, error) {
	if o.set == nil || o.set.DeletionTimestamp != nil {
		return "", nil
	}
	for ordinal := range int(replicasOf(o.set)) {
		if o.pods[ordinal] != nil {
			continue
		}
		pod := resources.PodName(o.cluster.Name, ordinal)
		return kube.RefusedPod(ctx, r.Live, o.cluster.Namespace, "StatefulSet", o.set.Name, "pod "+pod, func(message string) bool {
			return strings.Contains(message, " "+pod+" ")
		})
	}
	return "", nil
}
