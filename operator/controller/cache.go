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

// CacheOptions limits the memory of the operator's caches: for most kinds, they hold only
// objects with the operator's labels, and of all kinds only the metadata that the operator reads.
// namespace is the one to watch; empty for all.
func CacheOptions(namespace string) cache.Options {
	ours := cache.ByObject{Label: component(resources.ComponentMember)}
	jobs := cache.ByObject{Label: component(resources.ComponentBackup)}
	o := cache.Options{DefaultTransform: kube.StripMetadata, ByObject: map[client.Object]cache.ByObject{
		&appsv1.StatefulSet{}:           ours,
		&corev1.Pod{}:                   {Label: component(resources.ComponentMember, resources.ComponentBackup, resources.ComponentArchiver)},
		&batchv1.Job{}:                  jobs,
		&corev1.PersistentVolumeClaim{}: ours,
		&corev1.ConfigMap{}:             ours,
		&corev1.Service{}:               ours,
		&policyv1.PodDisruptionBudget{}: ours,
	}}
	if namespace != "" {
		o.DefaultNamespaces = map[string]cache.Config{namespace: {}}
	}
	return o
}

// component selects the objects that the operator has made for one of these components.
func component(names ...string) labels.Selector {
	common := resources.SelectorLabels("")
	delete(common, kube.LabelInstance)
	delete(common, kube.LabelComponent)
	oneOf, err := labels.NewRequirement(kube.LabelComponent, selection.In, names)
	if err != nil {
		panic("select objects: " + err.Error()) // only a mistake in the code can cause this
	}
	return labels.SelectorFromSet(common).Add(*oneOf)
}
