package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// isOurs says that the operator made an object for this cluster, or for an earlier one of the
// same name. If it took over somebody else's object, that would be changed, and deleted
// together with the cluster.
func isOurs(o client.Object, c *v1alpha1.MetaStoreCluster) bool {
	if owner := metav1.GetControllerOf(o); owner != nil {
		return owner.UID == c.UID || owner.Kind == v1alpha1.KindMetaStoreCluster && owner.Name == c.Name
	}
	return o.GetLabels()[kube.LabelManagedBy] == resources.FieldManager || kube.WasApplied(o)
}

// fetchOwn gets one of the operator's objects; nil when there is none. If the name belongs to
// somebody else's object, that is noted as taken, by "Kind/name". The caches only have objects
// with the operator's labels, so the API server is asked when they have none.
func fetchOwn[T client.Object](ctx context.Context, r *Reconciler, o *observation, kind, name string, into T) (T, error) {
	var nothing T
	for _, reader := range []client.Reader{o.reader, r.Live} {
		live, err := kube.Fetch(ctx, reader, o.cluster, name, into)
		switch {
		case err != nil:
			return nothing, err
		case client.Object(live) == client.Object(nothing):
			continue
		case isOurs(live, o.cluster):
			return live, nil
		}
		o.taken = append(o.taken, kind+"/"+name)
		if owner := metav1.GetControllerOf(live); owner != nil && owner.Kind == v1alpha1.KindMetaStoreCluster &&
			kind == "Service" && name == resources.ClientServiceName(o.cluster.Name) {
			o.misleading = owner.Name
		}
		return nothing, nil
	}
	return nothing, nil
}

// leftover is the "Kind/name" of an object that is deleted with an earlier cluster of the same
// name. Once a cluster has served, no such object is left.
func (o *observation) leftover() string {
	if o.cluster.Status.ClusterID != "" {
		return ""
	}
	switch {
	case o.set != nil && OfEarlier(o.set, o.cluster):
		return setObject(o)
	case o.settings != nil && OfEarlier(o.settings, o.cluster):
		return settingsObject(o)
	}
	for _, ordinal := range ordinals(o.claims) {
		if claim := o.claims[ordinal]; OfEarlier(claim, o.cluster) {
			return "PersistentVolumeClaim/" + claim.Name
		}
	}
	return ""
}

// OfEarlier says that an earlier cluster of the same name owns an object.
func OfEarlier(object client.Object, c *v1alpha1.MetaStoreCluster) bool {
	return slices.ContainsFunc(object.GetOwnerReferences(), func(r metav1.OwnerReference) bool {
		return r.Kind == v1alpha1.KindMetaStoreCluster && r.Name == c.Name && r.UID != c.UID
	})
}

// misled says that clients of this cluster get to another one.
func (o *observation) misled() metav1.Condition {
	return kube.False(plan.ReasonNameTaken, fmt.Sprintf(
		"Service %s belongs to MetaStoreCluster %s, so clients of this cluster get there; move the data to a cluster of another name", resources.ClientServiceName(o.cluster.Name), o.misleading))
}

// takenNames describes, in one sentence, foreign objects with names that the operator needs;
// empty: there are none.
func (o *observation) takenNames() string {
	if len(o.taken) == 0 {
		return ""
	}
	return fmt.Sprintf("%s exists and is not the operator's, which needs that name for this cluster; give the cluster another name, or the object, if it is yours", strings.Join(o.taken, " and "))
}
