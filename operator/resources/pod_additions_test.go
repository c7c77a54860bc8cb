package resources

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// customized adds to full the fields that have no counterpart in 0.4.0, so that the golden files show that clusters
// without them keep their pods.
func customized() *v1alpha1.MetaStoreCluster {
	c := full()
	c.Spec.Service = &v1alpha1.ServiceSpec{
		Type:                     corev1.ServiceTypeLoadBalancer,
		Annotations:              map[string]v1alpha1.AnnotationValue{"example.org/internal": "true"},
		LoadBalancerSourceRanges: []string{"10.0.0.0/8"},
	}
	c.Spec.InheritedMetadata = &v1alpha1.InheritedMetadata{
		Labels:      map[string]v1alpha1.LabelValue{"team": "storage", "cost-center": "7"},
		Annotations: map[string]v1alpha1.AnnotationValue{"example.org/owner": "me"},
	}
	pod := c.Spec.PodTemplate.Spec
	pod.Env = []v1alpha1.EnvVar{{Name: "GODEBUG", Value: "fips140=on"}, {Name: "TOKEN", Value: "secret"}}
	pod.Volumes = []v1alpha1.Volume{{Name: "audit", EmptyDir: &corev1.EmptyDirVolumeSource{}}}
	pod.VolumeMounts = []v1alpha1.VolumeMount{{Name: "audit", MountPath: "/var/log/audit"}}
	pod.Sidecars = []v1alpha1.Sidecar{{Name: "shipper", Image: "shipper:1", VolumeMounts: pod.VolumeMounts}}
	return c
}

func TestSidecarsAreAsRestrictedAsTheServer(t *testing.T) {
	template := builder(t, customized()).StatefulSet(3).Spec.Template
	containers := template.Spec.Containers
	if len(containers) != 2 || containers[0].Name != MemberContainerName {
		t.Fatalf("the containers are %v", containers)
	}
	if got, want := containers[1].SecurityContext.String(), containers[0].SecurityContext.String(); got != want {
		t.Errorf("the sidecar's security context is %s, want %s", got, want)
	}
	if team := template.Labels["team"]; team != "platform" {
		t.Errorf("the label team is %q, but the pod template takes precedence over inherited metadata", team)
	}
}

func TestJobsGetOnlyGODEBUGFromThePodAdditions(t *testing.T) {
	pod := JobBuilder{PodOverlay: customized().Spec.PodTemplate}.Build().Spec.Template.Spec
	var names []string
	for _, v := range pod.Containers[0].Env {
		names = append(names, v.Name)
	}
	if !slices.Equal(names, []string{"TMPDIR", "GODEBUG"}) || len(pod.Containers) != 1 || len(pod.Volumes) != 1 {
		t.Errorf("the Job has variables %v, %d containers and %d volumes", names, len(pod.Containers), len(pod.Volumes))
	}
}

func TestRejectedSettingsAreRetriedWithOtherVolumes(t *testing.T) {
	c := customized()
	before := builder(t, c).ServerConfigID()
	c.Spec.PodTemplate.Spec.VolumeMounts[0].MountPath = "/audit"
	if builder(t, c).ServerConfigID() == before {
		t.Error("the ID does not depend on the mounts")
	}
}

func TestJobsGetNoInvalidFIPSMode(t *testing.T) {
	overlay := customized().Spec.PodTemplate
	overlay.Spec.Env[0].Value = "fips140=true"
	if got := jobEnvVars(overlay); got != nil {
		t.Errorf("the Job has the variables %v", got)
	}
}
