package cluster

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/operator/controller/kube"
)

// annotationSelectedNode is the PVC annotation in which the scheduler names the node to provision a volume for.
const annotationSelectedNode = "volume.kubernetes.io/selected-node"

// nodeTopologyKeys lists the labels that are known to identify a single node.
var nodeTopologyKeys = []string{
	corev1.LabelHostname,
	"openebs.io/nodename",
	"topology.topolvm.io/node",
	"topology.topolvm.cybozu.com/node",
	"topology.hostpath.csi/node",
}

// pvcBoundToLostNode reports whether a PVC's volume is tied to nodes that no longer exist, as happens with
// the local disk of a deleted node. It returns false if the operator may not read PersistentVolumes or Nodes
// because it is namespace-scoped.
//
// It is not enough that no node matches the volume's node affinity: a zone or a rack keeps its volumes while an
// autoscaler has removed all of its nodes. Every term of the affinity must name individual nodes.
func (r *Reconciler) pvcBoundToLostNode(ctx context.Context, c *corev1.PersistentVolumeClaim) (bool, error) {
	pv, err := kube.GetBoundVolume(ctx, r.APIReader, c)
	if pv == nil || err != nil || pv.Spec.NodeAffinity == nil || pv.Spec.NodeAffinity.Required == nil {
		return false, err
	}
	terms := pv.Spec.NodeAffinity.Required.NodeSelectorTerms
	for _, term := range terms {
		i := slices.IndexFunc(term.MatchExpressions, func(e corev1.NodeSelectorRequirement) bool {
			return namesNodes(e, c.Annotations[annotationSelectedNode])
		})
		if i < 0 {
			return false, nil
		}
		if gone, err := r.nodesAreGone(ctx, term.MatchExpressions[i]); !gone || err != nil {
			return false, err
		}
	}
	return len(terms) > 0, nil
}

// namesNodes reports whether a requirement selects individual nodes. Each CSI driver has its own topology key,
// so an unknown key qualifies if its value is the name of the node that the volume was provisioned for.
func namesNodes(e corev1.NodeSelectorRequirement, selectedNode string) bool {
	if e.Operator != corev1.NodeSelectorOpIn {
		return false
	}
	isSelectedNode := selectedNode != "" && slices.Equal(e.Values, []string{selectedNode})
	return isSelectedNode || slices.Contains(nodeTopologyKeys, e.Key)
}

// nodesAreGone reports whether none of the nodes that a requirement names exists.
func (r *Reconciler) nodesAreGone(ctx context.Context, e corev1.NodeSelectorRequirement) (bool, error) {
	requirement, err := labels.NewRequirement(e.Key, selection.In, e.Values)
	if err != nil {
		return false, nil // a value is not a valid label value, so the nodes cannot be looked up
	}
	nodes, known, err := kube.ListNodeMetadata(ctx, r.APIReader, labels.NewSelector().Add(*requirement))
	if !known || len(nodes) > 0 || err != nil {
		return false, err
	}
	if e.Key == corev1.LabelHostname {
		return true, nil
	}
	// A node that has registered again lacks a CSI driver's label until the driver has started on it.
	for _, name := range e.Values {
		node := &metav1.PartialObjectMetadata{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Node"}}
		switch err := r.APIReader.Get(ctx, client.ObjectKey{Name: name}, node); {
		case err == nil, apierrors.IsForbidden(err):
			return false, nil
		case !apierrors.IsNotFound(err):
			return false, err
		}
	}
	return true, nil
}
