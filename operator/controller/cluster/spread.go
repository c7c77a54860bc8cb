package cluster

import (
	"fmt"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
)

// membersSpreadCondition returns the MembersSpread condition, which says whether quorum survives the failure
// of any one node. ok is false for a single-member cluster. Zones are not considered, because the operator
// may lack permission to read Nodes. During scaling, only the pods below spec.replicas count.
func (o *observedCluster) membersSpreadCondition() (c metav1.Condition, ok bool) {
	members := int(o.cluster.Spec.Replicas)
	if members == 1 {
		return c, false
	}
	byNode := map[string][]string{}
	scheduled := 0
	fullest := ""
	for ordinal := range members {
		if p := o.podsByOrdinal[ordinal]; p != nil && p.Spec.NodeName != "" {
			scheduled++
			byNode[p.Spec.NodeName] = append(byNode[p.Spec.NodeName], p.Name)
			if len(byNode[p.Spec.NodeName]) > len(byNode[fullest]) {
				fullest = p.Spec.NodeName
			}
		}
	}
	switch pods := byNode[fullest]; {
	case len(pods) > members/2:
		return kube.FalseCondition(v1alpha1.ReasonMajorityOnOneNode,
			fmt.Sprintf("node %s runs %d of %d members (%s), so quorum is lost if it fails; see spec.requiredSpread",
				fullest, len(pods), members, strings.Join(pods, ", "))), true
	case scheduled < members:
		return kube.UnknownCondition(v1alpha1.ReasonMembersNotScheduled,
			fmt.Sprintf("%d of %d members are scheduled", scheduled, members)), true
	}
	return kube.TrueCondition(v1alpha1.ReasonNoMajorityOnOneNode, "quorum survives the failure of any one node"), true
}
