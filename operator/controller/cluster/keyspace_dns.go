package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// maxDNSChangesPerReconcile limits how many keyspace DNS objects one reconcile applies or deletes. Later
// reconciles handle the rest.
const maxDNSChangesPerReconcile = 20

// keyspaceDNSState is the observed state of the objects that provide the keyspaces' DNS names: a headless
// Service and its EndpointSlices. Members do not depend on them, so their problems block nothing else.
type keyspaceDNSState struct {
	// objectsToApply holds the objects that are missing or out of date, and objectsToDelete those that are no
	// longer needed.
	toApply, toDelete []client.Object
	// clientServiceIPs holds the cluster IPs of the client Service, which the keyspace names resolve to.
	addresses []string
	// resourceVersionBySliceName holds the resource versions of the observed EndpointSlices, by name. A slice
	// is replaced only if it is unchanged, because its new content is derived from the observed one.
	versions map[string]string
	firstProblem
}

// mapKeyspaceToCluster maps a MetaStoreKeyspace to its cluster.
func clusterOfKeyspace(_ context.Context, o client.Object) []reconcile.Request {
	k, ok := o.(*v1alpha1.MetaStoreKeyspace)
	if !ok {
		return nil
	}
	return []reconcile.Request{{NamespacedName: KeyOf(k)}}
}

// ClusterKeyForKeyspace returns the namespace and name of the cluster that a MetaStoreKeyspace references.
func KeyOf(k *v1alpha1.MetaStoreKeyspace) types.NamespacedName {
	return types.NamespacedName{Namespace: cmp.Or(k.Spec.ClusterRef.Namespace, k.Namespace), Name: k.Spec.ClusterRef.Name}
}

// diffKeyspaceDNS determines which keyspace DNS objects must be applied or deleted. clients is the client
// Service, or nil if it does not exist yet.
func (r *Reconciler) diffKeyspaceDNS(ctx context.Context, o *observation, clients *corev1.Service) {
	if clients != nil && !OwnedByPreviousCluster(clients, o.cluster) {
		o.keyspaces.addresses = slices.DeleteFunc(slices.Clone(clients.Spec.ClusterIPs), func(a string) bool { return a == corev1.ClusterIPNone })
	}
	err := r.diffDNSObjects(ctx, o)
	switch {
	case apierrors.IsForbidden(err), meta.IsNoMatchError(err):
		o.keyspaces.reportProblem("the operator is not permitted to read the objects needed for keyspace DNS names; upgrade its RBAC role and the CRDs: %v", err)
	case err != nil: // the next reconcile retries
		o.keyspaces.reportProblem("cannot read the objects for keyspace DNS names: %v", err)
	}
}

func (r *Reconciler) diffDNSObjects(ctx context.Context, o *observation) error {
	k, name := &o.keyspaces, resources.KeyspacesServiceName(o.cluster.Name)
	enabled := o.cluster.Spec.Keyspaces != nil
	service, err := kube.Fetch(ctx, r.Client, o.cluster, name, &corev1.Service{})
	if service == nil && err == nil && enabled { // the cache holds only Services with the operator's labels
		service, err = kube.Fetch(ctx, r.Live, o.cluster, name, &corev1.Service{})
	}
	switch {
	case err != nil:
		return err
	case !enabled && (service == nil || !metav1.IsControlledBy(service, o.cluster)):
		return nil // the Service is created first and deleted last, so no slices exist either
	case enabled && service != nil && !isManaged(service, o.cluster):
		k.reportProblem("Service %s already exists and is not managed by the operator, which needs that name for this cluster's "+
			"keyspaces; rename the Service or the cluster", name)
		return nil
	}
	existing, err := r.keyspaceSlices(ctx, o)
	if err != nil {
		return err
	}
	var desiredSlices []*discoveryv1.EndpointSlice
	if enabled {
		names, err := r.servedKeyspaces(ctx, o)
		if err != nil {
			return err
		}
		r.queueDNSObject(o, "Service/", kube.WithAppliedHash(r.builder(o).KeyspacesService()), service)
		// A member that is not configured with the keyspace domains yet would route clients to the default
		// keyspace. Once all members are configured, later ones are too, so existing names are kept
		// regardless of the state of the pods.
		if o.allPodsKeyspaceAware() || len(existing) > 0 {
			desiredSlices = r.builder(o).KeyspaceSlices(existing, names, k.addresses)
		}
	}
	k.versions = map[string]string{}
	live := map[string]*discoveryv1.EndpointSlice{}
	for i := range existing {
		live[existing[i].Name], k.versions[existing[i].Name] = &existing[i], existing[i].ResourceVersion
	}
	for _, s := range desiredSlices {
		r.queueDNSObject(o, "EndpointSlice/", kube.WithAppliedHash(s), live[s.Name])
		delete(live, s.Name)
	}
	for i := range existing {
		if s := &existing[i]; live[s.Name] != nil {
			k.toDelete = append(k.toDelete, s)
		}
	}
	if !enabled {
		k.toDelete = append(k.toDelete, service)
	}
	return nil
}

// queueDNSObject queues a keyspace DNS object for applying if it is missing or out of date.
func (r *Reconciler) queueDNSObject(o *observation, kind string, desired, live client.Object) {
	contested := len(o.contested)
	if r.needsApply(o, kind+desired.GetName(), desired, live) {
		o.keyspaces.toApply = append(o.keyspaces.toApply, desired)
	}
	if len(o.contested) > contested {
		o.keyspaces.reportProblem("%s", o.contested[contested])
	}
}

// listKeyspaceEndpointSlices returns the EndpointSlices that the operator has created for keyspace DNS names.
func (r *Reconciler) keyspaceSlices(ctx context.Context, o *observation) ([]discoveryv1.EndpointSlice, error) {
	list := &discoveryv1.EndpointSliceList{}
	err := r.optionalCache.Reader(ctx, &discoveryv1.EndpointSlice{}, r.Live).List(ctx, list,
		client.InNamespace(o.cluster.Namespace), client.MatchingLabels(resources.KeyspaceSliceLabels(o.cluster)), client.UnsafeDisableDeepCopy)
	if err != nil {
		return nil, fmt.Errorf("list EndpointSlices: %w", err)
	}
	return slices.DeleteFunc(list.Items, func(s discoveryv1.EndpointSlice) bool { return !isManaged(&s, o.cluster) }), nil
}

// listKeyspaces returns the MetaStoreKeyspaces that reference the cluster. They belong to the cache and must
// not be modified.
func (r *Reconciler) listKeyspaces(ctx context.Context, o *observation) ([]*v1alpha1.MetaStoreKeyspace, error) {
	list := &v1alpha1.MetaStoreKeyspaceList{}
	// There may be thousands, so they are not deep-copied.
	if err := r.optionalCache.Reader(ctx, &v1alpha1.MetaStoreKeyspace{}, r.Live).List(ctx, list, client.InNamespace(r.Namespace), client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("list MetaStoreKeyspaces: %w", err)
	}
	var out []*v1alpha1.MetaStoreKeyspace
	for i := range list.Items {
		if KeyOf(&list.Items[i]) == client.ObjectKeyFromObject(o.cluster) {
			out = append(out, &list.Items[i])
		}
	}
	return out, nil
}

// servedKeyspaceNames returns the names of the keyspaces that the cluster serves.
func (r *Reconciler) servedKeyspaces(ctx context.Context, o *observation) ([]string, error) {
	all, err := r.listKeyspaces(ctx, o)
	if err != nil {
		return nil, err
	}
	admits, err := r.namespaceFilter(ctx, o)
	if err != nil {
		return nil, err
	}
	var out []string
	for _, k := range all {
		if k.DeletionTimestamp == nil && admits(k.Namespace) || awaitsFinalBackup(k) {
			out = append(out, resources.KeyspaceName(k.Namespace, k.Name))
		}
	}
	return out, nil
}

// awaitsFinalBackup reports whether a deleted keyspace is waiting for its final backup. The backup needs the
// DNS name, even if the cluster no longer allows the keyspace's namespace.
func awaitsFinalBackup(k *v1alpha1.MetaStoreKeyspace) bool {
	return k.DeletionTimestamp != nil && k.Spec.DeletionPolicy == v1alpha1.KeyspaceBackup && controllerutil.ContainsFinalizer(k, v1alpha1.FinalizerKeyspace)
}

// allowedNamespaceFilter returns a function that reports whether the cluster allows keyspaces from a
// namespace.
func (r *Reconciler) namespaceFilter(ctx context.Context, o *observation) (func(namespace string) bool, error) {
	known := map[string]*corev1.Namespace{}
	switch {
	case !resources.SelectsNamespacesByLabel(o.cluster):
		return func(name string) bool {
			return resources.AllowsNamespace(o.cluster, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}})
		}, nil
	case r.Namespace != "": // a namespace-scoped operator may not list namespaces, and sees only its own keyspaces
		n := &corev1.Namespace{}
		if err := r.Live.Get(ctx, client.ObjectKey{Name: r.Namespace}, n); err != nil {
			return nil, fmt.Errorf("get namespace %s: %w", r.Namespace, err)
		}
		known[n.Name] = n
	default:
		list := &corev1.NamespaceList{}
		if err := r.optionalCache.Reader(ctx, &corev1.Namespace{}, r.Live).List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
			return nil, fmt.Errorf("list namespaces: %w", err)
		}
		for i := range list.Items {
			known[list.Items[i].Name] = &list.Items[i]
		}
	}
	return func(name string) bool { return known[name] != nil && resources.AllowsNamespace(o.cluster, known[name]) }, nil
}

// countPodsWithKeyspaceDomains returns the number of pods that are configured with the keyspace domains.
func (o *observation) keyspaceAwarePods() (n int) {
	for _, p := range o.pods {
		if p.Annotations[resources.AnnotationKeyspaces] != "" {
			n++
		}
	}
	return n
}

func (o *observation) allPodsKeyspaceAware() bool {
	return len(o.pods) > 0 && o.keyspaceAwarePods() == len(o.pods)
}

// reconcileKeyspaceDNS applies and deletes the keyspace DNS objects. As with the NetworkPolicy, these are not
// planner steps. New keyspaces get their DNS names even while the cluster is paused.
func (r *Reconciler) reconcileKeyspaceDNS(ctx context.Context, o *observation) {
	k := &o.keyspaces
	if o.state.Deleting {
		return
	}
	changes := 0
	for ; len(k.toApply) > 0 && changes < maxDNSChangesPerReconcile; changes++ {
		next := k.toApply[0]
		kind := next.GetObjectKind().GroupVersionKind().Kind
		switch err := r.applyAndTrack(ctx, o, kind+"/"+next.GetName(), next, k.versions[next.GetName()]); {
		case kube.IsStale(err):
			return // the next reconcile retries
		case err != nil:
			k.reportProblem("cannot publish keyspace DNS names: %v", err)
			return
		}
		k.toApply = k.toApply[1:]
	}
	for ; len(k.toDelete) > 0 && changes < maxDNSChangesPerReconcile; changes++ {
		if err := kube.DeleteObserved(ctx, r.Client, k.toDelete[0]); err != nil {
			if !kube.IsStale(err) {
				k.reportProblem("cannot remove keyspace DNS names: %v", err)
			}
			return
		}
		k.toDelete = k.toDelete[1:]
	}
}
