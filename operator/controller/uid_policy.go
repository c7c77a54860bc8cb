package controller

import (
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/discovery"

	"metastore.io/metastore/operator/resources"
)

// openShiftSecurityGroup is the API group of OpenShift's security context constraints.
const openShiftSecurityGroup = "security.openshift.io"

// DetectUIDPolicy uses API discovery to find out whether the operator or the platform assigns the user and
// group IDs of pods.
func DetectUIDPolicy(api discovery.ServerGroupsInterface) (resources.UIDPolicy, error) {
	groups, err := api.ServerGroups()
	if err != nil {
		return resources.OperatorAssignsUIDs, fmt.Errorf("list the API groups: %w", err)
	}
	if slices.ContainsFunc(groups.Groups, func(g metav1.APIGroup) bool { return g.Name == openShiftSecurityGroup }) {
		return resources.PlatformAssignsUIDs, nil
	}
	return resources.OperatorAssignsUIDs, nil
}
