package bundle

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
	"metastore.io/metastore/operator/plugin/kubeapi"
	"metastore.io/metastore/operator/resources"
)

func unstructuredResource(group, resource string) kubeapi.UnstructuredResource {
	return kubeapi.UnstructuredResource{Group: group, Version: "v1", Resource: resource}
}

var (
	// operatorManagedResources are the resource types that the operator creates, except Secrets.
	operatorManagedResources = []kubeapi.UnstructuredResource{
		unstructuredResource("apps", "statefulsets"), unstructuredResource("apps", "deployments"),
		unstructuredResource("batch", "jobs"), podResource, pvcResource,
		unstructuredResource("", "services"), unstructuredResource("", "configmaps"),
		unstructuredResource("discovery.k8s.io", "endpointslices"),
		unstructuredResource("policy", "poddisruptionbudgets"), unstructuredResource("networking.k8s.io", "networkpolicies"),
	}
	podResource, pvcResource, eventResource = unstructuredResource("", "pods"), unstructuredResource("",
		"persistentvolumeclaims"), unstructuredResource("", "events")
)

// Collector adds a cluster's Kubernetes objects, events, logs and metrics to a bundle. It records errors in
// the bundle and continues.
type Collector struct {
	KubeClient      *kubeapi.Client
	ObservedCluster *advice.ObservedCluster
	OperatorPods    []corev1.Pod
	Bundle          *Bundle
	// LogProgress is called with progress messages.
	LogProgress func(format string, args ...any)

	// addedFiles holds the file names of the Kubernetes objects that are already in the bundle. addedObjects
	// holds the same objects as KIND/NAMESPACE/NAME.
	addedFiles, addedObjects map[string]bool
}

// Collect adds the cluster's Kubernetes objects, events, logs and metrics to the bundle.
func (c *Collector) Collect(ctx context.Context) {
	c.addedFiles = map[string]bool{}
	c.addedObjects = map[string]bool{}
	c.LogProgress("Collecting objects and events.")
	c.addCustomResources(ctx)
	selector := c.managedObjectSelector()
	clusterNamespace := c.ObservedCluster.Cluster.Namespace
	for _, k := range operatorManagedResources {
		c.addMatchingObjects(ctx, k, clusterNamespace, selector, nil)
	}
	c.addMatchingObjects(ctx, unstructuredResource("", "resourcequotas"), clusterNamespace, "", nil)
	c.addMatchingObjects(ctx, unstructuredResource("", "limitranges"), clusterNamespace, "", nil)
	if c.usesCertManager() {
		c.addMatchingObjects(ctx, unstructuredResource("cert-manager.io", "certificates"), clusterNamespace, selector, nil)
	}
	// Node events are in the default namespace.
	namespaces := append(c.unreadyKeyspaceNamespaces(), clusterNamespace, metav1.NamespaceDefault)
	for _, d := range c.ObservedCluster.OperatorDeployments {
		c.addObjectByName(ctx, unstructuredResource("apps", "deployments"), d.Namespace, d.Name)
		namespaces = append(namespaces, d.Namespace)
	}
	for _, pod := range c.OperatorPods {
		c.addObjectByName(ctx, podResource, pod.Namespace, pod.Name)
	}
	for _, namespace := range slices.Compact(slices.Sorted(slices.Values(namespaces))) {
		c.addEvents(ctx, namespace)
	}
	// The error is ignored, because addMatchingObjects has already listed the same pods and recorded any
	// failure.
	all, _ := kubeapi.Pods.List(ctx, c.KubeClient, c.ObservedCluster.Cluster.Namespace, selector)
	for _, pod := range append(all, c.OperatorPods...) {
		if ctx.Err() == nil {
			c.LogProgress("Collecting logs and metrics of %s.", pod.Name)
			c.addLogs(ctx, &pod)
			c.addMetrics(ctx, &pod)
		}
	}
}

// keyspaceNamesIn returns the names of the cluster's MetaStoreKeyspaces in a namespace.
func (c *Collector) keyspaceNamesIn(namespace string) (names []string) {
	for _, k := range c.ObservedCluster.Keyspaces {
		if k.Namespace == namespace {
			names = append(names, k.Name)
		}
	}
	return names
}

// managedObjectSelector returns a label selector for the objects that the operator created for the cluster, and for its
// keyspaces in the same namespace.
func (c *Collector) managedObjectSelector() string {
	var terms []string
	for label, value := range resources.InstanceLabels("") {
		if value == "" {
			value = strings.Join(append(slices.DeleteFunc(c.keyspaceNamesIn(c.ObservedCluster.Cluster.Namespace), func(name string) bool {
				_, err := labels.ValidatedSelectorFromSet(labels.Set{label: name})
				return err != nil
			}), c.ObservedCluster.Cluster.Name), ",")
		}
		terms = append(terms, fmt.Sprintf("%s in (%s)", label, value))
	}
	return strings.Join(terms, ",")
}

func (c *Collector) addCustomResources(ctx context.Context) {
	cluster := c.ObservedCluster.Cluster
	c.addObjectByName(ctx, kubeapi.UnstructuredResource(kubeapi.Clusters), cluster.Namespace, cluster.Name)
	for _, k := range c.ObservedCluster.Keyspaces {
		c.addObjectByName(ctx, kubeapi.UnstructuredResource(kubeapi.Keyspaces), k.Namespace, k.Name)
	}
	for _, namespace := range append(c.unreadyKeyspaceNamespaces(), cluster.Namespace) {
		refersTo := func(clusterField, keyspaceField string) func(*unstructured.Unstructured) bool {
			return func(o *unstructured.Unstructured) bool {
				namesCluster := namespace == cluster.Namespace && nestedString(o, clusterField) == cluster.Name
				return namesCluster || slices.Contains(c.keyspaceNamesIn(namespace), nestedString(o, keyspaceField))
			}
		}
		c.addMatchingObjects(ctx, kubeapi.UnstructuredResource(kubeapi.Backups), namespace, "",
			refersTo("spec.clusterRef.name", "spec.keyspaceRef.name"))
		c.addMatchingObjects(ctx, kubeapi.UnstructuredResource(kubeapi.Schedules), namespace, "",
			refersTo("spec.template.spec.clusterRef.name", "spec.template.spec.keyspaceRef.name"))
		c.addMatchingObjects(ctx, kubeapi.UnstructuredResource(kubeapi.Restores), namespace, "",
			refersTo("spec.clusterName", "spec.keyspaceName"))
	}
}

// unreadyKeyspaceNamespaces returns the namespaces, other than the cluster's, that have a keyspace that is not
// Ready. Healthy namespaces are skipped because there may be thousands.
func (c *Collector) unreadyKeyspaceNamespaces() (all []string) {
	for _, k := range c.ObservedCluster.Keyspaces {
		if c.ObservedCluster.KeyspaceReadiness(&k).Status != metav1.ConditionTrue &&
			k.Namespace != c.ObservedCluster.Cluster.Namespace && !slices.Contains(all, k.Namespace) {
			all = append(all, k.Namespace)
		}
	}
	return all
}

func (c *Collector) usesCertManager() bool {
	uses := func(s *v1alpha1.TLSSource) bool { return s != nil && s.CertManager != nil }
	t := c.ObservedCluster.Cluster.Spec.TLS
	if t == nil {
		return false
	}
	forClients := t.Client != nil && uses(t.Client.Source)
	forPeers := t.Peer != nil && uses(t.Peer.Source)
	return forClients || forPeers
}

// addReferencedObjects adds the objects that o refers to: a pod's node, a backup's PVC, and a PVC's
// PersistentVolume and StorageClass.
func (c *Collector) addReferencedObjects(ctx context.Context, k kubeapi.UnstructuredResource, o *unstructured.Unstructured) {
	switch k.Resource {
	case podResource.Resource:
		c.addObjectByName(ctx, unstructuredResource("", "nodes"), "", nestedString(o, "spec.nodeName"))
	case kubeapi.Backups.Resource:
		c.addObjectByName(ctx, pvcResource, o.GetNamespace(), nestedString(o, "spec.destination.pvc.claimName"))
	case kubeapi.Schedules.Resource:
		c.addObjectByName(ctx, pvcResource, o.GetNamespace(), nestedString(o, "spec.template.spec.destination.pvc.claimName"))
	case pvcResource.Resource:
		c.addObjectByName(ctx, unstructuredResource("", "persistentvolumes"), "", nestedString(o, "spec.volumeName"))
		c.addObjectByName(ctx, unstructuredResource("storage.k8s.io", "storageclasses"), "", nestedString(o, "spec.storageClassName"))
	}
}

// nestedString returns the string at a dot-separated field path, or "" if there is none.
func nestedString(o *unstructured.Unstructured, fields string) string {
	value, _, _ := unstructured.NestedString(o.Object, strings.Split(fields, ".")...)
	return value
}

func objectFileName(k kubeapi.UnstructuredResource, namespace, name string) string {
	return path.Join("objects", k.Resource, namespace, name+".yaml")
}

func (c *Collector) addObjectByName(ctx context.Context, k kubeapi.UnstructuredResource, namespace, name string) {
	file := objectFileName(k, namespace, name)
	if name == "" || c.addedFiles[file] {
		return
	}
	o, err := k.Get(ctx, c.KubeClient, namespace, name)
	if err != nil {
		c.addedFiles[file] = true
		c.Bundle.AddFile(file, nil, err)
		return
	}
	c.addObject(ctx, k, o)
}

// addMatchingObjects adds the objects in a namespace that match both the selector and filter. A nil filter
// matches every object.
func (c *Collector) addMatchingObjects(
	ctx context.Context, k kubeapi.UnstructuredResource, namespace, selector string, filter func(*unstructured.Unstructured) bool,
) {
	all, err := k.List(ctx, c.KubeClient, namespace, selector)
	if err != nil {
		c.Bundle.AddFile(path.Join("objects", k.Resource, namespace), nil, err)
	}
	for _, o := range all {
		matches := filter == nil || filter(&o)
		if matches && !c.addedFiles[objectFileName(k, namespace, o.GetName())] {
			c.addObject(ctx, k, &o)
		}
	}
}

func (c *Collector) addObject(ctx context.Context, k kubeapi.UnstructuredResource, o *unstructured.Unstructured) {
	file := objectFileName(k, o.GetNamespace(), o.GetName())
	c.addedFiles[file] = true
	c.addedObjects[path.Join(o.GetKind(), o.GetNamespace(), o.GetName())] = true
	c.addReferencedObjects(ctx, k, o)
	switch o.GetKind() {
	case "Node": // omit the node's image list, which reveals the other workloads on the node
		unstructured.RemoveNestedField(o.Object, "status", "images")
	case "ConfigMap":
		// Include ConfigMap data only for the members' ConfigMap, because an unrelated ConfigMap could have
		// the operator's labels.
		if o.GetName() != resources.ConfigMapName(c.ObservedCluster.Cluster.Name) {
			delete(o.Object, "data")
		}
		delete(o.Object, "binaryData")
	}
	content, err := yaml.Marshal(redactValue("", o.Object))
	if err != nil {
		c.Bundle.AddFile(file, nil, err)
		return
	}
	c.Bundle.writeFile(file, string(content))
}

// addEvents adds the events of the objects in the bundle, and of related Jobs, pods and PVCs that have been
// deleted.
func (c *Collector) addEvents(ctx context.Context, namespace string) {
	all, err := eventResource.List(ctx, c.KubeClient, namespace, "")
	var lines []string
	for _, e := range all {
		name := nestedString(&e, "involvedObject.name")
		if !c.isRelatedToBundledObject(nestedString(&e, "involvedObject.kind"), nestedString(&e, "involvedObject.namespace"), name) {
			continue
		}
		at := cmp.Or(nestedString(&e, "series.lastObservedTime"), nestedString(&e, "lastTimestamp"), nestedString(&e, "eventTime"))
		lines = append(lines, fmt.Sprintf("%s %s %s %s/%s: %s\n", at, nestedString(&e, "type"),
			nestedString(&e, "reason"), nestedString(&e, "involvedObject.kind"), name,
			redactEventMessage(nestedString(&e, "message"), nestedString(&e, "involvedObject.fieldPath"))))
	}
	slices.Sort(lines)
	c.Bundle.AddFile(path.Join("events", namespace+".txt"), []byte(strings.Join(lines, "")), err)
}

// isRelatedToBundledObject reports whether the events of an object belong in the support bundle: the object
// is in the bundle, is a member's pod or PVC, or is a Job, pod or ReplicaSet named after an owner in the
// bundle.
func (c *Collector) isRelatedToBundledObject(kind, namespace, name string) bool {
	cluster := c.ObservedCluster.Cluster
	_, hasMemberName := resources.ParsePodOrdinal(cluster.Name, strings.TrimPrefix(name, resources.DataVolumeName+"-"))
	isMember := hasMemberName && namespace == cluster.Namespace
	if c.addedObjects[path.Join(kind, namespace, name)] || isMember {
		return true
	}
	if kind != "Job" && kind != "Pod" && kind != "ReplicaSet" {
		return false
	}
	for i := len(name) - 1; i > 0; i-- {
		for _, owner := range []string{v1alpha1.KindMetaStoreBackup, v1alpha1.KindMetaStoreRestore, "Deployment"} {
			if name[i] == '-' && c.addedObjects[path.Join(owner, namespace, name[:i])] {
				return true
			}
		}
	}
	return false
}
