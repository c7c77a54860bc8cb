package controller

import (
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/discovery"

	"metastore.io/metastore/operator/resources"
)

// openShiftSecurityGroup is the API group of OpenShift's security context constraints.
const openShiftSecurity = "security.openshift.io"

// DetectUIDPolicy uses API discovery to find out whether the operator or the platform assigns the user and
// group IDs of pods.
func WhoChoosesUsers(api discovery.ServerGroupsInterface) (resources.Users, error) {
	groups, err := api.ServerGroups()
	if err != nil {
		return resources.UsersOfOperator, fmt.Errorf("list the API groups: %w", err)
	}
	if slices.ContainsFunc(groups.Groups, func(g metav1.APIGroup) bool { return g.Name == openShiftSecurity }) {
		return resources.UsersOfNamespace, nil
	}
	return resources.UsersOfOperator, nil
}
