package cluster

import (
	"context"
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// isManagedByOperator reports whether the operator created an object for this cluster or for a deleted
// cluster that had the same name. The operator must not adopt any other object, because it would overwrite
// the object and later delete it with the cluster.
func isManagedByOperator(o client.Object, c *v1alpha1.MetaStoreCluster) bool {
	if owner := metav1.GetControllerOf(o); owner != nil {
		sameClusterName := owner.Kind == v1alpha1.KindMetaStoreCluster && owner.Name == c.Name
		return owner.UID == c.UID || sameClusterName
	}
	return o.GetLabels()[kube.LabelManagedBy] == resources.FieldManager || kube.WasAppliedByOperator(o)
}

// fetchManagedObject gets an object that the operator manages, or nil if it does not exist. If an unmanaged
// object has the name, its "Kind/name" is added to o.conflictingObjectNames. A cache miss falls back to the
// API server, because the caches hold only objects with the operator's labels.
func fetchManagedObject[T client.Object](ctx context.Context, r *Reconciler, o *observedCluster, kind, name string, into T) (T, error) {
	var zero T
	for _, reader := range []client.Reader{o.reader, r.APIReader} {
		live, err := kube.GetOrNil(ctx, reader, o.cluster, name, into)
		switch {
		case err != nil:
			return zero, err
		case client.Object(live) == client.Object(zero):
			continue
		case isManagedByOperator(live, o.cluster):
			return live, nil
		}
		o.conflictingObjectNames = append(o.conflictingObjectNames, kind+"/"+name)
		if owner := metav1.GetControllerOf(live); owner != nil && owner.Kind == v1alpha1.KindMetaStoreCluster &&
			kind == "Service" && name == resources.ClientServiceName(o.cluster.Name) {
			o.clientServiceOwnerName = owner.Name
		}
		return zero, nil
	}
	return zero, nil
}

// objectLeftByDeletedCluster returns the "Kind/name" of an object that still belongs to a deleted cluster with
// the same name and is about to be garbage-collected, or "" if there is none. The check is skipped once this
// cluster has served requests, because no such object can remain by then.
func (o *observedCluster) objectLeftByDeletedCluster() string {
	if o.cluster.Status.ClusterID != "" {
		return ""
	}
	switch {
	case o.statefulSet != nil && kube.IsOwnedByDeletedCluster(o.statefulSet, o.cluster):
		return statefulSetKey(o)
	case o.configMap != nil && kube.IsOwnedByDeletedCluster(o.configMap, o.cluster):
		return configMapKey(o)
	}
	for _, ordinal := range sortedOrdinals(o.pvcsByOrdinal) {
		if pvc := o.pvcsByOrdinal[ordinal]; kube.IsOwnedByDeletedCluster(pvc, o.cluster) {
			return "PersistentVolumeClaim/" + pvc.Name
		}
	}
	return ""
}

// serviceNameConflictCondition returns the Ready condition for the case that another cluster owns the Service
// name that this cluster's clients connect to.
func (o *observedCluster) serviceNameConflictCondition() metav1.Condition {
	return kube.FalseCondition(v1alpha1.ReasonObjectNameConflict, fmt.Sprintf(
		"Service %s belongs to MetaStoreCluster %s, so this cluster's clients are routed there; "+
			"move the data to a cluster with a different name", resources.ClientServiceName(o.cluster.Name), o.clientServiceOwnerName))
}

// nameConflictMessage returns a message that lists the objects that the operator cannot create because
// someone else's object has the name. It returns "" if there are none.
func (o *observedCluster) nameConflictMessage() string {
	if len(o.conflictingObjectNames) == 0 {
		return ""
	}
	return fmt.Sprintf("%s already exists and is not managed by the operator, which needs that name for this cluster; rename the "+
		"cluster, or the object if it is yours", strings.Join(o.conflictingObjectNames, " and "))
}
