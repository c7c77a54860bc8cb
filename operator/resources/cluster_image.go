package resources

import (
	"cmp"

	"metastore.io/metastore/api/v1alpha1"
)

// ClusterImage returns the image for a cluster's members and for its Jobs. serverImage is the operator's
// default.
func ClusterImage(c *v1alpha1.MetaStoreCluster, serverImage string) string {
	return MemberImage(&c.Spec, FallbackImage(c, c.Status.Image, serverImage))
}

// FallbackImage returns the image that supplies the repository and the tag when the cluster's spec omits
// them. A cluster stays on status.defaultImage until its spec asks for another version or image, so that an operator
// upgrade does not restart its members.
func FallbackImage(c *v1alpha1.MetaStoreCluster, running, serverImage string) string {
	current := cmp.Or(c.Status.DefaultImage, running, serverImage)
	switch {
	case c.Spec.Version != "" && c.Spec.Version != ImageTag(current):
		return serverImage
	case c.Spec.Version == "" && c.Spec.Image != "":
		return cmp.Or(running, serverImage)
	}
	return current
}
