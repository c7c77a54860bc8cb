package resources

import (
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// annotationRecipientsHash is an annotation on an archiver's Deployment with a hash of the encryption keys
// that it uses; see ArchiverBuilder.AgeRecipientsHash.
const annotationRecipientsHash = "metastore.io/recipients-hash"

// archiveOutputFlags are the archiver flags that determine the archive's destination, encryption and retention.
var archiveOutputFlags = []string{
	"--to", "--s3-endpoint", "--s3-sse", "--s3-sse-kms-key-id", "--azure-account", "--azure-endpoint", "--gcs-endpoint",
	"--age-recipients-file", "--keep",
}

// WritesSameArchiveAs reports whether the live Deployment writes the same archive, with the same encryption
// and retention, as the desired Deployment. Only the builder's Schedule and AgeRecipientsHash have to be set.
// An empty AgeRecipientsHash is treated as unchanged.
func (a ArchiverBuilder) WritesSameArchiveAs(live *appsv1.Deployment) bool {
	if was := live.Annotations[annotationRecipientsHash]; was != "" && a.AgeRecipientsHash != "" && was != a.AgeRecipientsHash {
		return false
	}
	return slices.Equal(archiveDefiningSettings(&a.Deployment().Spec.Template), archiveDefiningSettings(&live.Spec.Template))
}

// archiveDefiningSettings returns the settings of an archiver's pod that determine the archive's source,
// destination, encryption and retention.
func archiveDefiningSettings(pod *corev1.PodTemplateSpec) []string {
	out := []string{"source=" + pod.Labels[labelInstance], "archive=" + pod.Annotations[AnnotationArchiveURL]}
	for _, v := range pod.Spec.Volumes {
		if v.Name == ageKeysVolumeName && v.Secret != nil {
			out = append(out, "recipients="+v.Secret.SecretName)
		}
	}
	for _, c := range pod.Spec.Containers {
		for _, arg := range c.Args {
			if flag, _, _ := strings.Cut(arg, "="); c.Name == MemberContainerName && slices.Contains(archiveOutputFlags, flag) {
				out = append(out, arg)
			}
		}
	}
	return out
}
