package controller

import (
	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/selection"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// CacheOptions returns cache options that limit the operator's memory use. For most built-in kinds, only
// objects with the operator's labels are cached, and metadata that the operator does not read is stripped
// from all objects. namespace is the namespace to watch, or empty for all.
func CacheOptions(namespace string) cache.Options {
	members := cache.ByObject{Label: componentLabelSelector(resources.ComponentMember)}
	jobs := cache.ByObject{Label: componentLabelSelector(resources.ComponentBackup)}
	o := cache.Options{DefaultTransform: kube.StripUnusedMetadata, ByObject: map[client.Object]cache.ByObject{
		&appsv1.StatefulSet{}: members,
		&corev1.Pod{}: {
			Label: componentLabelSelector(resources.ComponentMember, resources.ComponentBackup, resources.ComponentArchiver),
		},
		&batchv1.Job{}:                  jobs,
		&corev1.PersistentVolumeClaim{}: members,
		&corev1.ConfigMap{}:             members,
		&corev1.Service{}:               members,
		&policyv1.PodDisruptionBudget{}: members,
	}}
	if namespace != "" {
		o.DefaultNamespaces = map[string]cache.Config{namespace: {}}
	}
	return o
}

// componentLabelSelector returns a label selector for the objects that the operator has created and labeled
// with any of the given component names, such as member or backup.
func componentLabelSelector(names ...string) labels.Selector {
	common := resources.SelectorLabels("")
	delete(common, kube.LabelInstance)
	delete(common, kube.LabelComponent)
	oneOf, err := labels.NewRequirement(kube.LabelComponent, selection.In, names)
	if err != nil {
		// The input is constant, so only a programming error can cause this panic.
		panic("build label selector: " + err.Error())
	}
	return labels.SelectorFromSet(common).Add(*oneOf)
}
