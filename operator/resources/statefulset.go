package resources

import (
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// StatefulSet builds the members' StatefulSet. The planner chooses the number of replicas, because a pod's
// configuration must be written before the pod is created. Pods start in parallel, because no member can
// reach quorum alone. The update strategy is OnDelete, because the restart order depends on which member is
// the leader.
func (b Builder) StatefulSet(replicas int) *appsv1.StatefulSet {
	n := int32(replicas)
	meta := b.objectMeta(StatefulSetName(b.cluster.Name))
	if len(b.nodeArchitectures) > 0 {
		metav1.SetMetaDataAnnotation(&meta, annotationArchitectures, strings.Join(b.nodeArchitectures, ","))
	}
	return &appsv1.StatefulSet{
		TypeMeta:   metav1.TypeMeta{APIVersion: "apps/v1", Kind: "StatefulSet"},
		ObjectMeta: meta,
		Spec: appsv1.StatefulSetSpec{
			Replicas:            &n,
			ServiceName:         PeerServiceName(b.cluster.Name),
			Selector:            &metav1.LabelSelector{MatchLabels: SelectorLabels(b.cluster.Name)},
			PodManagementPolicy: appsv1.ParallelPodManagement,
			UpdateStrategy:      appsv1.StatefulSetUpdateStrategy{Type: appsv1.OnDeleteStatefulSetStrategyType},
			PersistentVolumeClaimRetentionPolicy: &appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy{
				WhenDeleted: appsv1.RetainPersistentVolumeClaimRetentionPolicyType,
				WhenScaled:  appsv1.RetainPersistentVolumeClaimRetentionPolicyType,
			},
			Template:             b.podTemplate(replicas),
			VolumeClaimTemplates: []corev1.PersistentVolumeClaim{b.pvcTemplate()},
		},
	}
}

// pvcTemplate returns the volume claim template for the data volume. The Memory engine needs one too, for its
// WAL and snapshots.
//
// Each PVC is annotated with the cluster token when it is created. The MetaStoreCluster may be deleted before
// the operator has seen the member serve, and a new MetaStoreCluster with the same name needs the token to
// adopt the volume.
func (b Builder) pvcTemplate() corev1.PersistentVolumeClaim {
	mode := corev1.PersistentVolumeFilesystem
	annotations := MissingArgoCDAnnotations(nil)
	if b.clusterToken != "" {
		annotations[AnnotationClusterToken] = b.clusterToken
	}
	pvc := corev1.PersistentVolumeClaim{
		TypeMeta:   metav1.TypeMeta{APIVersion: "v1", Kind: "PersistentVolumeClaim"},
		ObjectMeta: metav1.ObjectMeta{Name: DataVolumeName, Labels: CommonLabels(b.cluster.Name), Annotations: annotations},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes:      []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			VolumeMode:       &mode,
			StorageClassName: b.cluster.Spec.Storage.StorageClassName,
			Resources: corev1.VolumeResourceRequirements{
				Requests: corev1.ResourceList{corev1.ResourceStorage: b.cluster.Spec.Storage.Size},
			},
		},
	}
	Inherit(&pvc, b.cluster.Spec.InheritedMetadata)
	return pvc
}

func (b Builder) podAnnotations() map[string]string {
	own := map[string]string{AnnotationConfigHash: b.configHash()}
	if len(b.serverConfig) > 0 {
		own[AnnotationServerConfig] = b.serverConfig.JSON()
		own[AnnotationServerConfigID] = b.ServerConfigID()
	}
	if b.usesTLS() {
		own[AnnotationTLSModes] = formatTLSModes(b.tlsModes)
	}
	if len(b.keyspaceDomains) > 0 {
		own[AnnotationServesKeyspaces] = "true"
	}
	if b.requiresAdminCert() {
		own[AnnotationAdminCA] = "true"
	}
	if len(PodSpecOverlay(&b.cluster.Spec).Sidecars) > 0 {
		own[annotationDefaultContainer] = MemberContainerName
	}
	return own
}

func (b Builder) podTemplate(replicas int) corev1.PodTemplateSpec {
	user := v1alpha1.PodMetadata{}
	if t := b.cluster.Spec.PodTemplate; t != nil && t.Metadata != nil {
		user = *t.Metadata
	}
	template := corev1.PodTemplateSpec{
		ObjectMeta: metav1.ObjectMeta{
			Labels:      mergeMaps(user.Labels, CommonLabels(b.cluster.Name)),
			Annotations: mergeMaps(user.Annotations, b.podAnnotations()),
		},
		Spec: b.memberPodSpec(replicas),
	}
	Inherit(&template, b.cluster.Spec.InheritedMetadata)
	return template
}
