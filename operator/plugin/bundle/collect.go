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

func kind(group, resource string) kubeapi.Untyped {
	return kubeapi.Untyped{Group: group, Version: "v1", Resource: resource}
}

var (
	// managedResources are the resource types that the operator creates, except Secrets.
	labelledKinds = []kubeapi.Untyped{
		kind("apps", "statefulsets"), kind("apps", "deployments"), kind("batch", "jobs"), pods, claims,
		kind("", "services"), kind("", "configmaps"), kind("discovery.k8s.io", "endpointslices"),
		kind("policy", "poddisruptionbudgets"), kind("networking.k8s.io", "networkpolicies"),
	}
	pods, claims, events = kind("", "pods"), kind("", "persistentvolumeclaims"), kind("", "events")
)

// Collector adds a cluster's Kubernetes objects, events, logs and metrics to a bundle. It records errors in
// the bundle and continues.
type Collector struct {
	API          *kubeapi.Client
	Facts        *advice.Facts
	OperatorPods []corev1.Pod
	To           *Bundle
	// Progress is called with progress messages.
	Tell func(format string, args ...any)

	// addedFiles holds the file names of the objects in the bundle. addedObjects holds the same objects as
	// KIND/NAMESPACE/NAME.
	added, names map[string]bool
}

// Collect adds objects, events, logs and metrics.
func (c *Collector) Collect(ctx context.Context) {
	c.added, c.names = map[string]bool{}, map[string]bool{}
	c.Tell("Collecting objects and events.")
	c.addOwnKinds(ctx)
	selector := c.selector()
	home := c.Facts.Cluster.Namespace
	for _, k := range labelledKinds {
		c.addAll(ctx, k, home, selector, nil)
	}
	c.addAll(ctx, kind("", "resourcequotas"), home, "", nil)
	c.addAll(ctx, kind("", "limitranges"), home, "", nil)
	if c.usesCertManager() {
		c.addAll(ctx, kind("cert-manager.io", "certificates"), home, selector, nil)
	}
	namespaces := append(c.troubledNamespaces(), home, metav1.NamespaceDefault) // node events are in the default namespace
	for _, d := range c.Facts.Operators {
		c.addOne(ctx, kind("apps", "deployments"), d.Namespace, d.Name)
		namespaces = append(namespaces, d.Namespace)
	}
	for _, pod := range c.OperatorPods {
		c.addOne(ctx, pods, pod.Namespace, pod.Name)
	}
	for _, namespace := range slices.Compact(slices.Sorted(slices.Values(namespaces))) {
		c.addEvents(ctx, namespace)
	}
	all, _ := kubeapi.Pods.List(ctx, c.API, c.Facts.Cluster.Namespace, selector) // addAll has already recorded this error
	for _, pod := range append(all, c.OperatorPods...) {
		if ctx.Err() == nil {
			c.Tell("Collecting logs and metrics of %s.", pod.Name)
			c.addLogs(ctx, &pod)
			c.addMetrics(ctx, &pod)
		}
	}
}

// keyspacesIn returns the names of the cluster's MetaStoreKeyspaces in a namespace.
func (c *Collector) keyspacesIn(namespace string) (names []string) {
	for _, k := range c.Facts.Keyspaces {
		if k.Namespace == namespace {
			names = append(names, k.Name)
		}
	}
	return names
}

// selector returns a label selector for the objects that the operator created for the cluster, and for its
// keyspaces in the same namespace.
func (c *Collector) selector() string {
	var terms []string
	for label, value := range resources.AllLabels("") {
		if value == "" {
			value = strings.Join(append(slices.DeleteFunc(c.keyspacesIn(c.Facts.Cluster.Namespace), func(name string) bool {
				_, err := labels.ValidatedSelectorFromSet(labels.Set{label: name})
				return err != nil
			}), c.Facts.Cluster.Name), ",")
		}
		terms = append(terms, fmt.Sprintf("%s in (%s)", label, value))
	}
	return strings.Join(terms, ",")
}

func (c *Collector) addOwnKinds(ctx context.Context) {
	cluster := c.Facts.Cluster
	c.addOne(ctx, kubeapi.Untyped(kubeapi.Clusters), cluster.Namespace, cluster.Name)
	for _, k := range c.Facts.Keyspaces {
		c.addOne(ctx, kubeapi.Untyped(kubeapi.Keyspaces), k.Namespace, k.Name)
	}
	for _, namespace := range append(c.troubledNamespaces(), cluster.Namespace) {
		refersTo := func(clusterField, keyspaceField string) func(*unstructured.Unstructured) bool {
			return func(o *unstructured.Unstructured) bool {
				return namespace == cluster.Namespace && text(o, clusterField) == cluster.Name || slices.Contains(c.keyspacesIn(namespace), text(o, keyspaceField))
			}
		}
		c.addAll(ctx, kubeapi.Untyped(kubeapi.Backups), namespace, "", refersTo("spec.clusterRef.name", "spec.keyspaceRef.name"))
		c.addAll(ctx, kubeapi.Untyped(kubeapi.Schedules), namespace, "", refersTo("spec.template.spec.clusterRef.name", "spec.template.spec.keyspaceRef.name"))
		c.addAll(ctx, kubeapi.Untyped(kubeapi.Restores), namespace, "", refersTo("spec.clusterName", "spec.keyspaceName"))
	}
}

// unhealthyNamespaces returns the namespaces, other than the cluster's, that have a keyspace that is not
// Ready. Healthy namespaces are skipped because there may be thousands.
func (c *Collector) troubledNamespaces() (all []string) {
	for _, k := range c.Facts.Keyspaces {
		if c.Facts.Readiness(&k).Status != metav1.ConditionTrue && k.Namespace != c.Facts.Cluster.Namespace && !slices.Contains(all, k.Namespace) {
			all = append(all, k.Namespace)
		}
	}
	return all
}

func (c *Collector) usesCertManager() bool {
	uses := func(s *v1alpha1.TLSSource) bool { return s != nil && s.CertManager != nil }
	t := c.Facts.Cluster.Spec.TLS
	return t != nil && (t.Client != nil && uses(t.Client.Source) || t.Peer != nil && uses(t.Peer.Source))
}

// addDependencies adds the objects that o refers to: a pod's node, a backup's PVC, and a PVC's
// PersistentVolume and StorageClass.
func (c *Collector) addSurroundings(ctx context.Context, k kubeapi.Untyped, o *unstructured.Unstructured) {
	switch k.Resource {
	case pods.Resource:
		c.addOne(ctx, kind("", "nodes"), "", text(o, "spec.nodeName"))
	case kubeapi.Backups.Resource:
		c.addOne(ctx, claims, o.GetNamespace(), text(o, "spec.destination.pvc.claimName"))
	case kubeapi.Schedules.Resource:
		c.addOne(ctx, claims, o.GetNamespace(), text(o, "spec.template.spec.destination.pvc.claimName"))
	case claims.Resource:
		c.addOne(ctx, kind("", "persistentvolumes"), "", text(o, "spec.volumeName"))
		c.addOne(ctx, kind("storage.k8s.io", "storageclasses"), "", text(o, "spec.storageClassName"))
	}
}

// nestedString returns the string at a dot-separated field path, or "" if there is none.
func text(o *unstructured.Unstructured, fields string) string {
	value, _, _ := unstructured.NestedString(o.Object, strings.Split(fields, ".")...)
	return value
}

func fileOf(k kubeapi.Untyped, namespace, name string) string {
	return path.Join("objects", k.Resource, namespace, name+".yaml")
}

func (c *Collector) addOne(ctx context.Context, k kubeapi.Untyped, namespace, name string) {
	file := fileOf(k, namespace, name)
	if name == "" || c.added[file] {
		return
	}
	o, err := k.Get(ctx, c.API, namespace, name)
	if err != nil {
		c.added[file] = true
		c.To.Add(file, nil, err)
		return
	}
	c.addObject(ctx, k, o)
}

// addAll adds the objects in a namespace that match both the selector and filter. A nil filter matches every
// object.
func (c *Collector) addAll(ctx context.Context, k kubeapi.Untyped, namespace, selector string, wanted func(*unstructured.Unstructured) bool) {
	all, err := k.List(ctx, c.API, namespace, selector)
	if err != nil {
		c.To.Add(path.Join("objects", k.Resource, namespace), nil, err)
	}
	for _, o := range all {
		if (wanted == nil || wanted(&o)) && !c.added[fileOf(k, namespace, o.GetName())] {
			c.addObject(ctx, k, &o)
		}
	}
}

func (c *Collector) addObject(ctx context.Context, k kubeapi.Untyped, o *unstructured.Unstructured) {
	file := fileOf(k, o.GetNamespace(), o.GetName())
	c.added[file], c.names[path.Join(o.GetKind(), o.GetNamespace(), o.GetName())] = true, true
	c.addSurroundings(ctx, k, o)
	switch o.GetKind() {
	case "Node": // the image list reveals other workloads on the node
		unstructured.RemoveNestedField(o.Object, "status", "images")
	case "ConfigMap":
		if o.GetName() != resources.MembersName(c.Facts.Cluster.Name) { // anyone can put the operator's labels on an unrelated ConfigMap
			delete(o.Object, "data")
		}
		delete(o.Object, "binaryData")
	}
	content, err := yaml.Marshal(redact("", o.Object))
	if err != nil {
		c.To.Add(file, nil, err)
		return
	}
	c.To.write(file, string(content))
}

// addEvents adds the events of the objects in the bundle, and of related Jobs, pods and PVCs that have been
// deleted.
func (c *Collector) addEvents(ctx context.Context, namespace string) {
	all, err := events.List(ctx, c.API, namespace, "")
	var lines []string
	for _, e := range all {
		name := text(&e, "involvedObject.name")
		if !c.isRelated(text(&e, "involvedObject.kind"), text(&e, "involvedObject.namespace"), name) {
			continue
		}
		at := cmp.Or(text(&e, "series.lastObservedTime"), text(&e, "lastTimestamp"), text(&e, "eventTime"))
		lines = append(lines, fmt.Sprintf("%s %s %s %s/%s: %s\n", at, text(&e, "type"), text(&e, "reason"), text(&e, "involvedObject.kind"), name,
			redactEvent(text(&e, "message"), text(&e, "involvedObject.fieldPath"))))
	}
	slices.Sort(lines)
	c.To.Add(path.Join("events", namespace+".txt"), []byte(strings.Join(lines, "")), err)
}

// isRelated reports whether an object is in the bundle, or is named after an owner that is in the bundle.
func (c *Collector) isRelated(kind, namespace, name string) bool {
	cluster := c.Facts.Cluster
	_, isMember := resources.Ordinal(cluster.Name, strings.TrimPrefix(name, resources.DataVolume+"-"))
	if c.names[path.Join(kind, namespace, name)] || isMember && namespace == cluster.Namespace {
		return true
	}
	for i := len(name) - 1; i > 0 && (kind == "Job" || kind == "Pod" || kind == "ReplicaSet"); i-- {
		for _, owner := range []string{v1alpha1.KindMetaStoreBackup, v1alpha1.KindMetaStoreRestore, "Deployment"} {
			if name[i] == '-' && c.names[path.Join(owner, namespace, name[:i])] {
				return true
			}
		}
	}
	return false
}
