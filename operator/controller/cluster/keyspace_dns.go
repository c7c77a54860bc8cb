package cluster

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// maxDNSChangesPerReconcile limits how many of the Services and EndpointSlices that provide the keyspaces'
// DNS names one reconcile applies or deletes. Later reconciles handle the rest.
const maxDNSChangesPerReconcile = 20

// keyspaceDNSState is the observed state of the objects that give each keyspace a DNS name: a headless
// Service, its EndpointSlices and its Endpoints. The members do not depend on these objects, so a problem with
// them does not block the rest of the reconcile.
type keyspaceDNSState struct {
	// objectsToApply holds the objects that are missing or out of date, and objectsToDelete those that are no
	// longer needed.
	objectsToApply, objectsToDelete []client.Object
	// clientServiceIPs holds the cluster IPs of the client Service, which the keyspace names resolve to.
	clientServiceIPs []string
	// resourceVersionBySliceName holds the resourceVersion of each observed EndpointSlice. Updates use it for
	// optimistic locking, because a slice's new content is computed from its observed content.
	resourceVersionBySliceName map[string]string
	firstProblemRecorder
}

// mapKeyspaceToCluster maps a MetaStoreKeyspace to its cluster.
func mapKeyspaceToCluster(_ context.Context, o client.Object) []reconcile.Request {
	k, ok := o.(*v1alpha1.MetaStoreKeyspace)
	if !ok {
		return nil
	}
	return []reconcile.Request{{NamespacedName: kube.ClusterKeyForKeyspace(k)}}
}

// diffKeyspaceDNS determines which of the objects that provide the keyspaces' DNS names must be applied or
// deleted. clients is the cluster's client Service, or nil if it does not exist yet.
func (r *Reconciler) diffKeyspaceDNS(ctx context.Context, o *observedCluster, clients *corev1.Service) {
	if clients != nil && !kube.IsOwnedByDeletedCluster(clients, o.cluster) {
		o.keyspaceDNS.clientServiceIPs = slices.DeleteFunc(slices.Clone(clients.Spec.ClusterIPs), func(a string) bool {
			return a == corev1.ClusterIPNone
		})
	}
	err := r.diffKeyspaceDNSObjects(ctx, o)
	switch {
	case apierrors.IsForbidden(err), meta.IsNoMatchError(err):
		o.keyspaceDNS.reportProblem(
			"the operator is not permitted to read the objects needed for keyspace DNS names; upgrade its RBAC role and the CRDs: %v", err)
	case err != nil: // the error may be transient, and the next reconcile tries again
		o.keyspaceDNS.reportProblem("cannot read the objects for keyspace DNS names: %v", err)
	}
}

func (r *Reconciler) diffKeyspaceDNSObjects(ctx context.Context, o *observedCluster) error {
	k := &o.keyspaceDNS
	name := resources.KeyspacesServiceName(o.cluster.Name)
	enabled := o.cluster.Spec.Keyspaces != nil
	service, err := kube.GetOrNil(ctx, r.Client, o.cluster, name, &corev1.Service{})
	// Ask the API server too, because the cache holds only Services with the operator's labels and would hide
	// a name conflict.
	if service == nil && err == nil && enabled {
		service, err = kube.GetOrNil(ctx, r.APIReader, o.cluster, name, &corev1.Service{})
	}
	if err != nil {
		return err
	}
	ownsService := service != nil && metav1.IsControlledBy(service, o.cluster)
	switch {
	case !enabled && !ownsService:
		// The operator has no keyspace Service to delete. No EndpointSlices remain either, because they are
		// always deleted before the Service.
		return nil
	case enabled && service != nil && !isManagedByOperator(service, o.cluster):
		k.reportProblem("Service %s already exists and is not managed by the operator, which needs that name for this cluster's "+
			"keyspaces; rename the Service or the cluster", name)
		return nil
	}
	existing, err := r.listKeyspaceEndpointSlices(ctx, o)
	if err != nil {
		return err
	}
	var desiredSlices []*discoveryv1.EndpointSlice
	if enabled {
		names, err := r.servedKeyspaceNames(ctx, o)
		if err != nil {
			return err
		}
		r.queueDNSObjectForApply(o, "Service/", kube.WithContentHashAnnotation(r.newResourceBuilder(o).KeyspacesService()), service)
		// Publish the first DNS names only when all members are configured with the keyspace domains, because
		// an unconfigured member would serve a keyspace's clients from the default keyspace. Members created
		// after that are always configured, so published names are kept regardless of the state of the pods.
		if o.allPodsConfiguredForKeyspaces() || len(existing) > 0 {
			desiredSlices = r.newResourceBuilder(o).KeyspaceEndpointSlices(existing, names, k.clientServiceIPs)
		}
	}
	k.resourceVersionBySliceName = map[string]string{}
	live := map[string]*discoveryv1.EndpointSlice{}
	for i := range existing {
		live[existing[i].Name] = &existing[i]
		k.resourceVersionBySliceName[existing[i].Name] = existing[i].ResourceVersion
	}
	for _, s := range desiredSlices {
		r.queueDNSObjectForApply(o, "EndpointSlice/", kube.WithContentHashAnnotation(s), live[s.Name])
		delete(live, s.Name)
	}
	for i := range existing {
		if s := &existing[i]; live[s.Name] != nil {
			k.objectsToDelete = append(k.objectsToDelete, s)
		}
	}
	if !enabled {
		k.objectsToDelete = append(k.objectsToDelete, service)
	}
	return r.diffKeyspaceEndpoints(ctx, o, desiredSlices)
}

// diffKeyspaceEndpoints repeats the EndpointSlices for kube-dns. It comes last, because no other DNS server needs it.
//
//nolint:staticcheck // Endpoints are deprecated, but kube-dns reads nothing else.
func (r *Reconciler) diffKeyspaceEndpoints(ctx context.Context, o *observedCluster, all []*discoveryv1.EndpointSlice) error {
	reader := r.optionalCache.ReaderForKind(ctx, &corev1.Endpoints{}, r.APIReader)
	live, err := kube.GetOrNil(ctx, reader, o.cluster, resources.KeyspacesServiceName(o.cluster.Name), &corev1.Endpoints{})
	if err != nil {
		return err
	}
	if desired := r.newResourceBuilder(o).KeyspaceEndpoints(all); desired != nil {
		r.queueDNSObjectForApply(o, "Endpoints/", kube.WithContentHashAnnotation(desired), live)
	} else if live != nil && isManagedByOperator(live, o.cluster) {
		o.keyspaceDNS.objectsToDelete = slices.Insert(o.keyspaceDNS.objectsToDelete, 0, client.Object(live))
	}
	return nil
}

// queueDNSObjectForApply queues the keyspaces' Service or one of its EndpointSlices to be applied, if it is missing
// or out of date.
func (r *Reconciler) queueDNSObjectForApply(o *observedCluster, kind string, desired, live client.Object) {
	contested := len(o.applyConflictMessages)
	if r.needsApply(o, kind+desired.GetName(), desired, live) {
		o.keyspaceDNS.objectsToApply = append(o.keyspaceDNS.objectsToApply, desired)
	}
	if len(o.applyConflictMessages) > contested {
		o.keyspaceDNS.reportProblem("%s", o.applyConflictMessages[contested])
	}
}

// listKeyspaceEndpointSlices returns the EndpointSlices that the operator has created for keyspace DNS names.
func (r *Reconciler) listKeyspaceEndpointSlices(ctx context.Context, o *observedCluster) ([]discoveryv1.EndpointSlice, error) {
	list := &discoveryv1.EndpointSliceList{}
	err := r.optionalCache.ReaderForKind(ctx, &discoveryv1.EndpointSlice{}, r.APIReader).List(ctx, list,
		client.InNamespace(o.cluster.Namespace),
		client.MatchingLabels(resources.KeyspaceEndpointSliceLabels(o.cluster)), client.UnsafeDisableDeepCopy)
	if err != nil {
		return nil, fmt.Errorf("list EndpointSlices: %w", err)
	}
	return slices.DeleteFunc(list.Items, func(s discoveryv1.EndpointSlice) bool { return !isManagedByOperator(&s, o.cluster) }), nil
}

// listKeyspaces returns the MetaStoreKeyspaces that reference the cluster. They belong to the cache and must
// not be modified.
func (r *Reconciler) listKeyspaces(ctx context.Context, o *observedCluster) ([]*v1alpha1.MetaStoreKeyspace, error) {
	list := &v1alpha1.MetaStoreKeyspaceList{}
	// There may be thousands of MetaStoreKeyspaces, so they are listed without deep copies.
	if err := r.optionalCache.ReaderForKind(ctx, &v1alpha1.MetaStoreKeyspace{}, r.APIReader).
		List(ctx, list, client.InNamespace(r.WatchNamespace), client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("list MetaStoreKeyspaces: %w", err)
	}
	var out []*v1alpha1.MetaStoreKeyspace
	for i := range list.Items {
		if kube.ClusterKeyForKeyspace(&list.Items[i]) == client.ObjectKeyFromObject(o.cluster) {
			out = append(out, &list.Items[i])
		}
	}
	return out, nil
}

// servedKeyspaceNames returns the names of the keyspaces that the cluster serves.
func (r *Reconciler) servedKeyspaceNames(ctx context.Context, o *observedCluster) ([]string, error) {
	all, err := r.listKeyspaces(ctx, o)
	if err != nil {
		return nil, err
	}
	admits, err := r.allowedNamespaceFilter(ctx, o)
	if err != nil {
		return nil, err
	}
	var out []string
	for _, k := range all {
		active := k.DeletionTimestamp == nil && admits(k.Namespace)
		if active || awaitsFinalBackup(k) {
			out = append(out, resources.KeyspaceName(k.Namespace, k.Name))
		}
	}
	return out, nil
}

// awaitsFinalBackup reports whether a MetaStoreKeyspace is being deleted and waits to be backed up first.
// Such a keyspace keeps its DNS name, which the backup Job connects to, even if the cluster no longer allows
// its namespace.
func awaitsFinalBackup(k *v1alpha1.MetaStoreKeyspace) bool {
	return k.DeletionTimestamp != nil && k.Spec.DeletionPolicy == v1alpha1.KeyspaceBackup &&
		controllerutil.ContainsFinalizer(k, v1alpha1.FinalizerKeyspace)
}

// allowedNamespaceFilter returns a function that reports whether the cluster accepts MetaStoreKeyspaces from
// a given namespace.
func (r *Reconciler) allowedNamespaceFilter(ctx context.Context, o *observedCluster) (func(namespace string) bool, error) {
	known := map[string]*corev1.Namespace{}
	switch {
	case !resources.SelectsNamespacesByLabel(o.cluster):
		return func(name string) bool {
			return resources.AllowsNamespace(o.cluster, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: name}})
		}, nil
	// A namespace-scoped operator has no permission to list namespaces, so it gets only the namespace that it
	// watches.
	case r.WatchNamespace != "":
		n := &corev1.Namespace{}
		if err := r.APIReader.Get(ctx, client.ObjectKey{Name: r.WatchNamespace}, n); err != nil {
			return nil, fmt.Errorf("get namespace %s: %w", r.WatchNamespace, err)
		}
		known[n.Name] = n
	default:
		list := &corev1.NamespaceList{}
		if err := r.optionalCache.ReaderForKind(ctx, &corev1.Namespace{}, r.APIReader).
			List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
			return nil, fmt.Errorf("list namespaces: %w", err)
		}
		for i := range list.Items {
			known[list.Items[i].Name] = &list.Items[i]
		}
	}
	return func(name string) bool { return known[name] != nil && resources.AllowsNamespace(o.cluster, known[name]) }, nil
}

// countPodsConfiguredForKeyspaces returns the number of member pods that are configured with the DNS domains by
// which clients address keyspaces.
func (o *observedCluster) countPodsConfiguredForKeyspaces() (n int) {
	for _, p := range o.podsByOrdinal {
		if p.Annotations[resources.AnnotationServesKeyspaces] != "" {
			n++
		}
	}
	return n
}

func (o *observedCluster) allPodsConfiguredForKeyspaces() bool {
	return len(o.podsByOrdinal) > 0 && o.countPodsConfiguredForKeyspaces() == len(o.podsByOrdinal)
}

// reconcileKeyspaceDNS applies and deletes the Service and the EndpointSlices that provide the keyspaces' DNS
// names. It runs in every reconcile, independently of the planner's step, so new keyspaces get their DNS
// names even while the cluster is paused.
func (r *Reconciler) reconcileKeyspaceDNS(ctx context.Context, o *observedCluster) {
	k := &o.keyspaceDNS
	if o.plannerState.Deleting {
		return
	}
	changes := 0
	for ; len(k.objectsToApply) > 0 && changes < maxDNSChangesPerReconcile; changes++ {
		next := k.objectsToApply[0]
		kind := next.GetObjectKind().GroupVersionKind().Kind
		switch err := r.serverSideApplyObject(ctx, o, kind+"/"+next.GetName(), next, k.resourceVersionBySliceName[next.GetName()]); {
		case kube.IsStaleReadError(err):
			return // the error may be transient, and the next reconcile tries again
		case err != nil:
			k.reportProblem("cannot publish keyspace DNS names: %v", err)
			return
		}
		k.objectsToApply = k.objectsToApply[1:]
	}
	for ; len(k.objectsToDelete) > 0 && changes < maxDNSChangesPerReconcile; changes++ {
		if err := kube.DeleteIfUIDMatches(ctx, r.Client, k.objectsToDelete[0]); err != nil {
			if !kube.IsStaleReadError(err) {
				k.reportProblem("cannot remove keyspace DNS names: %v", err)
			}
			return
		}
		k.objectsToDelete = k.objectsToDelete[1:]
	}
}
