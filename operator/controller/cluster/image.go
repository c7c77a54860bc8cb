package cluster

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

// annotationImage is the StatefulSet annotation that records the image that the operator applied, and the
// generation of the MetaStoreCluster that introduced that image. The pod template is not a reliable record,
// because an admission webhook may rewrite its image.
const annotationImage = "metastore.io/image"

// currentImage returns the image in the StatefulSet's pod template, or the image in the cluster's status if
// there is no StatefulSet. It is empty until the first StatefulSet is created.
func (o *observedCluster) currentImage() string {
	if o.statefulSet != nil {
		for _, c := range o.statefulSet.Spec.Template.Spec.Containers {
			if c.Name == resources.MemberContainerName {
				return c.Image
			}
		}
	}
	return o.cluster.Status.Image
}

// lastAppliedImage returns the image that the operator set on the StatefulSet, even if a webhook or a user has
// changed it since.
func (o *observedCluster) lastAppliedImage() string {
	if o.statefulSet != nil {
		if _, image, ok := strings.Cut(o.statefulSet.Annotations[annotationImage], " "); ok {
			return image
		}
	}
	return o.currentImage()
}

// defaultImage returns the image that supplies the repository and the tag when the cluster's spec omits them.
// If the user removes spec.image, members go back to the default image, but are never downgraded by that.
func (r *Reconciler) defaultImage(o *observedCluster) string {
	c := o.cluster
	image := resources.FallbackImage(c, o.lastAppliedImage(), r.DefaultServerImage)
	if usesDefaultImage(&c.Spec) && c.Status.DefaultImage != "" && o.lastAppliedImage() != image {
		return resources.ImageWithMinVersion(image, o.newestMemberVersion())
	}
	return image
}

// defaultImageForStatus returns status.defaultImage, the image to use when the spec sets neither image nor
// version. It is the last image that all members ran while spec.image was unset, or else the cluster's
// initial image.
func (r *Reconciler) defaultImageForStatus(o *observedCluster) string {
	spec := &o.cluster.Spec
	switch image := resources.MemberImage(spec, r.defaultImage(o)); {
	case usesDefaultImage(spec):
		return r.defaultImage(o)
	case spec.Image == "" && o.allMembersRunImage(image):
		return image
	}
	return cmp.Or(o.cluster.Status.DefaultImage, r.DefaultServerImage)
}

func usesDefaultImage(s *v1alpha1.MetaStoreClusterSpec) bool { return s.Image == "" && s.Version == "" }

// allMembersRunImage reports whether every member is ready and runs image.
func (o *observedCluster) allMembersRunImage(image string) bool {
	return o.lastAppliedImage() == image && o.upToDateCondition().Status == metav1.ConditionTrue &&
		o.allMembersReadyCondition().Status == metav1.ConditionTrue
}

// isImageChanging reports whether a pod is about to be restarted with a different image.
func (o *observedCluster) isImageChanging() bool {
	if o.statefulSet == nil || generationFromImageAnnotation(o.statefulSet.Annotations) == "" {
		return false
	}
	desired := containerImage(&o.statefulSet.Spec.Template.Spec)
	for ordinal, p := range o.podsByOrdinal {
		if o.plannerState.PodsByOrdinal[ordinal].ControllerRevision != o.statefulSet.Status.UpdateRevision &&
			containerImage(&p.Spec) != desired {
			return true
		}
	}
	return false
}

// mustKeepPreviousImage reports whether the pod template must keep the old image until the pre-update backup
// has been taken. This is needed when members have to start before they can be backed up, for example after
// hibernation. It returns false if pods fail to start with the old image.
func (o *observedCluster) mustKeepPreviousImage() bool {
	w := &o.plannerState
	u := o.cluster.Spec.Update
	switch {
	case u == nil || u.PreUpdateBackup == nil:
		return false
	// If an existing cluster's StatefulSet was deleted, as during a volume expansion, recreate it with the
	// same image.
	case o.statefulSet == nil:
		return o.lastAppliedImage() != ""
	case w.StatefulSet.PodCreateError != "":
		return false
	case w.Spec.Hibernated || w.StatefulSet.Replicas == 0:
		return true
	}
	ready := 0
	for _, p := range w.PodsByOrdinal {
		switch {
		case p.Ready:
			ready++
		case p.ExitCode != 0 || p.StartError != "" || w.Now.After(p.CreatedAt.Add(w.Limits.MemberStartTimeout)):
			return false
		}
	}
	return ready < w.StatefulSet.Replicas
}

func setContainerImage(s *corev1.PodSpec, image string) {
	for i := range s.Containers {
		if s.Containers[i].Name == resources.MemberContainerName {
			s.Containers[i].Image = image
		}
	}
}

func containerImage(s *corev1.PodSpec) string {
	for _, c := range s.Containers {
		if c.Name == resources.MemberContainerName {
			return c.Image
		}
	}
	return ""
}

// withImageAnnotation adds annotationImage, which records the applied image, to the annotations of the
// desired StatefulSet. A StatefulSet that an older operator created without the annotation gets it on its
// next image change.
func (o *observedCluster) withImageAnnotation(annotations map[string]string, image string) map[string]string {
	value := fmt.Sprintf("%d %s", o.cluster.Generation, image)
	if o.statefulSet == nil {
		return setImageAnnotation(annotations, value)
	}
	live, recorded := o.statefulSet.Annotations[annotationImage]
	_, previous, _ := strings.Cut(live, " ")
	switch {
	case recorded && previous == image:
		return setImageAnnotation(annotations, live)
	case !recorded && o.currentImage() == image:
		return annotations
	}
	return setImageAnnotation(annotations, value)
}

func setImageAnnotation(annotations map[string]string, value string) map[string]string {
	if annotations == nil {
		annotations = map[string]string{}
	}
	annotations[annotationImage] = value
	return annotations
}

func generationFromImageAnnotation(annotations map[string]string) string {
	generation, _, _ := strings.Cut(annotations[annotationImage], " ")
	if _, err := strconv.ParseInt(generation, 10, 64); err != nil {
		return ""
	}
	return generation
}

// compareVersions compares versions such as 3.7.3 numerically. A non-numeric component is treated as 0.
func compareVersions(a, b string) int {
	as, bs := strings.Split(a, "."), strings.Split(b, ".")
	for i := range max(len(as), len(bs)) {
		if c := cmp.Compare(versionComponent(as, i), versionComponent(bs, i)); c != 0 {
			return c
		}
	}
	return strings.Compare(a, b)
}

func versionComponent(parts []string, i int) int {
	if i >= len(parts) {
		return 0
	}
	n, err := strconv.Atoi(parts[i])
	if err != nil {
		return 0
	}
	return n
}
