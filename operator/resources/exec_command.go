package resources

import (
	"fmt"

	"metastore.io/metastore/api/v1alpha1"
)

// ExecCommand returns the start of a command line for a condition or an event: kubectl runs a metastore subcommand,
// such as "ctl", in a member of c. A bare metastore or etcdctl command would reach whichever cluster the user's
// shell points to.
//
// Given the Service, kubectl prefers a ready pod. If authentication is enabled, the command prompts for the password.
func ExecCommand(c *v1alpha1.MetaStoreCluster, subcommand string) string {
	command := fmt.Sprintf("-n %s service/%s -c %s -- metastore %s",
		c.Namespace, ClientServiceName(c.Name), MemberContainerName, subcommand)
	if auth := c.Status.Auth; auth != nil && auth.Enabled {
		return "kubectl exec -it " + command + " --user=root --password-stdin"
	}
	return "kubectl exec " + command
}
