package resources

import (
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// annotationRecipientsHash holds ArchiverBuilder.AgeRecipientsHash on an archiver's Deployment.
const annotationRecipients = "metastore.io/recipients-hash"

// outputFlags are the archiver flags that determine the archive's destination, encryption and retention.
var outputFlags = []string{"--to", "--s3-endpoint", "--s3-sse", "--s3-sse-kms-key-id", "--age-recipients-file", "--keep"}

// SameOutput reports whether a live Deployment writes the same archive as a would, with the same
// encryption and retention. It uses only Schedule and RecipientsHash, so it also works while the inputs
// for a new Deployment are missing. An unknown RecipientsHash counts as unchanged.
func (a Archiver) SameOutput(live *appsv1.Deployment) bool {
	if was := live.Annotations[annotationRecipients]; was != "" && a.RecipientsHash != "" && was != a.RecipientsHash {
		return false
	}
	return slices.Equal(outputSettings(&a.Deployment().Spec.Template), outputSettings(&live.Spec.Template))
}

// outputSettings lists the settings of an archiver's pod that SameOutput compares.
func outputSettings(pod *corev1.PodTemplateSpec) []string {
	out := []string{"source=" + pod.Labels[labelInstance], "archive=" + pod.Annotations[AnnotationArchive]}
	for _, v := range pod.Spec.Volumes {
		if v.Name == encryptName && v.Secret != nil {
			out = append(out, "recipients="+v.Secret.SecretName)
		}
	}
	for _, c := range pod.Spec.Containers {
		for _, arg := range c.Args {
			if flag, _, _ := strings.Cut(arg, "="); c.Name == Container && slices.Contains(outputFlags, flag) {
				out = append(out, arg)
			}
		}
	}
	return out
}
