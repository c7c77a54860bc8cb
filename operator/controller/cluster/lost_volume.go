package cluster

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"

	"metastore.io/metastore/operator/controller/kube"
)

// pvcBoundToLostNode reports whether a PVC's volume is tied to nodes that no longer exist, as happens with
// the local disk of a deleted node. It returns false if the operator may not read PersistentVolumes or Nodes
// because it is namespace-scoped.
func (r *Reconciler) pvcBoundToLostNode(ctx context.Context, c *corev1.PersistentVolumeClaim) (bool, error) {
	pv, err := kube.GetBoundVolume(ctx, r.APIReader, c)
	if pv == nil || err != nil {
		return false, err
	}
	hosts := affinityHostnames(pv)
	if len(hosts) == 0 {
		return false, nil
	}
	requirement, err := labels.NewRequirement(corev1.LabelHostname, selection.In, hosts)
	if err != nil {
		return false, nil // the hostname is not a valid label value, so the volume's nodes cannot be looked up
	}
	nodes, known, err := kube.ListNodeMetadata(ctx, r.APIReader, labels.NewSelector().Add(*requirement))
	return known && len(nodes) == 0, err
}

// affinityHostnames returns the hostnames of the nodes that can access a volume, or nil if any term of its
// node affinity does not select by hostname.
func affinityHostnames(pv *corev1.PersistentVolume) []string {
	if pv.Spec.NodeAffinity == nil || pv.Spec.NodeAffinity.Required == nil {
		return nil
	}
	var hosts []string
	for _, term := range pv.Spec.NodeAffinity.Required.NodeSelectorTerms {
		i := slices.IndexFunc(term.MatchExpressions, func(e corev1.NodeSelectorRequirement) bool {
			return e.Key == corev1.LabelHostname && e.Operator == corev1.NodeSelectorOpIn
		})
		if i < 0 {
			return nil
		}
		hosts = append(hosts, term.MatchExpressions[i].Values...)
	}
	return hosts
}
