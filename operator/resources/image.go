package resources

import (
	"strings"

	"k8s.io/apimachinery/pkg/util/version"

	"metastore.io/metastore/api/v1alpha1"
)

// DefaultServerImage is the members' image, unless the operator's flags or the spec override it.
// `make generate` sets its tag to the Makefile's version.
const DefaultServerImage = "metastore.io/metastore:0.5.0"

// MemberImage returns the image that members run. If spec.image has a tag or a digest, it is used unchanged.
// Otherwise spec.version is the tag. Missing parts come from the operator's default image, whose digest applies
// only to its own tag.
func MemberImage(spec *v1alpha1.MetaStoreClusterSpec, serverImage string) string {
	repository, tag, pinned := parseImageReference(serverImage)
	if spec.Image != "" {
		own, ownTag, ownPinned := parseImageReference(spec.Image)
		if ownPinned || ownTag != "" {
			return spec.Image
		}
		repository = own
		pinned = false
	}
	if spec.Version != "" && spec.Version != tag {
		tag = spec.Version
		pinned = false
	}
	switch {
	case pinned:
		return serverImage
	case tag == "":
		return repository
	}
	return repository + ":" + tag
}

// ImageWithMinVersion returns image with its tag raised to the running version, if the tag is an older
// semantic version. Otherwise it returns image unchanged.
func ImageWithMinVersion(image, running string) string {
	repository, tag, _ := parseImageReference(image)
	tagVersion, err := version.ParseSemantic(tag)
	if err != nil {
		return image
	}
	runningVersion, err := version.ParseSemantic(running)
	if err != nil || tagVersion.AtLeast(runningVersion) {
		return image
	}
	if strings.HasPrefix(tag, "v") {
		running = "v" + running
	}
	return repository + ":" + running
}

// ImageTag returns the tag of an image, or "" if it has none.
func ImageTag(image string) string {
	_, tag, _ := parseImageReference(image)
	return tag
}

// parseImageReference parses an image reference. pinned is true if the reference has a digest.
func parseImageReference(reference string) (repository, tag string, pinned bool) {
	name, _, pinned := strings.Cut(reference, "@")
	if colon := strings.LastIndexByte(name, ':'); colon > strings.LastIndexByte(name, '/') {
		return name[:colon], name[colon+1:], pinned
	}
	return name, "", pinned
}
