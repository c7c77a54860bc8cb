// Package keyspace reconciles MetaStoreKeyspaces. It creates the keyspace in its cluster, keeps its settings
// in line with the spec, and writes the Secret with the client credentials. Each reconcile observes the
// state, asks the planner in operator/plan/keyspace for the next step, executes that step, and writes the
// status.
//
// The keyspace's DNS name is managed by the cluster's reconciler. Package controller exports the Reconciler
// to the operator's main package.
package keyspace

import (
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/events"
	"k8s.io/utils/ptr"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/quota"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/pki"
	"metastore.io/metastore/operator/plan/keyspace"
	"metastore.io/metastore/operator/resources"
)

// +kubebuilder:rbac:groups=metastore.io,resources=metastorekeyspaces,verbs=get;list;watch;patch
// +kubebuilder:rbac:groups=metastore.io,resources=metastorekeyspaces/status,verbs=get;patch
// +kubebuilder:rbac:groups=metastore.io,resources=metastorekeyspaces/finalizers,verbs=update
// +kubebuilder:rbac:groups=metastore.io,resources=metastorerestores,verbs=get
// The admission plugin OwnerReferencesPermissionEnforcement requires delete to change the owners of a Secret:
// +kubebuilder:rbac:groups="",resources=secrets,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups="",resources=namespaces,verbs=get
// +kubebuilder:rbac:groups="",resources=configmaps,verbs=create
// +kubebuilder:rbac:groups=metastore.io,resources=metastorebackups,verbs=list;create

// Reconciler reconciles MetaStoreKeyspaces. All exported fields must be set before SetupWithManager, and must
// not change afterwards.
type Reconciler struct {
	// Client reads from the informer cache and writes to the API server.
	Client client.Client
	// APIReader reads directly from the API server, bypassing the cache.
	APIReader client.Reader
	// ResolveMemberConnection returns the endpoints and credentials for a cluster's members.
	ResolveMemberConnection func(context.Context, *v1alpha1.MetaStoreCluster) (*member.ClusterConnection, error)
	// NewKeyspaceClient returns a keyspace client that uses the given credentials.
	NewKeyspaceClient func(member.Credentials) member.KeyspaceAdmin
	// CertificateLifetimes holds the lifetimes of the certificates that the operator issues.
	CertificateLifetimes pki.Lifetimes
	// WatchNamespace is the only namespace that the operator watches; empty for all.
	WatchNamespace string
	EventRecorder  events.EventRecorder
	// RequeueIntervals configures how often keyspaces are polled. The intervals are longer than for other
	// controllers, because there may be thousands of keyspaces, and watches report most changes anyway.
	RequeueIntervals kube.RequeueIntervals
	// Now returns the current time. Tests replace it.
	Now func() time.Time
	// MaxConcurrentReconciles is the maximum number of concurrent reconciles.
	MaxConcurrentReconciles int

	usageScans         quota.Scans
	connectionCache    connectionCache
	secretWriteLimiter secretWriteLimiter
	// optionalCache caches the MetaStoreKeyspaces, and tolerates a missing CRD or RBAC permission. It is nil
	// until SetupWithManager is called.
	optionalCache *kube.OptionalKindCache
}

// SetupWithManager registers the reconciler and its watches.
func (r *Reconciler) SetupWithManager(mgr ctrl.Manager) error {
	r.EventRecorder = kube.NewTruncatingRecorder(r.EventRecorder)
	var err error
	if r.optionalCache, err = kube.NewOptionalKindCache(mgr, r.WatchNamespace); err != nil {
		return err
	}
	self := func(_ context.Context, o client.Object) []reconcile.Request {
		return []reconcile.Request{{NamespacedName: client.ObjectKeyFromObject(o)}}
	}
	return ctrl.NewControllerManagedBy(mgr).
		Named("metastorekeyspace").
		WatchesRawSource(r.optionalCache.EventSource(&v1alpha1.MetaStoreKeyspace{}, self,
			predicate.Or(predicate.GenerationChangedPredicate{}, predicate.AnnotationChangedPredicate{}))).
		Watches(&v1alpha1.MetaStoreCluster{}, handler.EnqueueRequestsFromMapFunc(r.mapToAllKeyspaces),
			builder.WithPredicates(clusterUpdatePredicate(clusterChangeAffectsAllKeyspaces))).
		Watches(&v1alpha1.MetaStoreCluster{}, handler.EnqueueRequestsFromMapFunc(r.mapToUnreadyKeyspaces),
			builder.WithPredicates(clusterUpdatePredicate(clusterChangeMayUnblockKeyspaces))).
		// Only the metadata of Secrets is cached, never their content.
		WatchesMetadata(&corev1.Secret{}, handler.EnqueueRequestsFromMapFunc(r.mapCertSecretToKeyspaces),
			builder.WithPredicates(predicate.ResourceVersionChangedPredicate{})).
		WatchesMetadata(&corev1.Secret{}, handler.EnqueueRequestForOwner(mgr.GetScheme(), mgr.GetRESTMapper(),
			&v1alpha1.MetaStoreKeyspace{}, handler.OnlyControllerOwner())).
		WithOptions(r.RequeueIntervals.ControllerOptions(r.MaxConcurrentReconciles)).
		Complete(r)
}

// clusterUpdatePredicate returns a watch predicate that passes only the MetaStoreCluster updates for which
// match returns true. A cluster's status changes every few seconds, which must not requeue all its keyspaces.
func clusterUpdatePredicate(match func(before, after *v1alpha1.MetaStoreCluster) bool) predicate.Predicate {
	return predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
		before, ok := e.ObjectOld.(*v1alpha1.MetaStoreCluster)
		after, good := e.ObjectNew.(*v1alpha1.MetaStoreCluster)
		return ok && good && match(before, after)
	}}
}

// clusterChangeAffectsAllKeyspaces reports whether an update of a MetaStoreCluster requires reconciling every
// keyspace in it.
func clusterChangeAffectsAllKeyspaces(before, after *v1alpha1.MetaStoreCluster) bool {
	return before.Generation != after.Generation || before.Status.ClusterID != after.Status.ClusterID ||
		isClusterRestoring(before) != isClusterRestoring(after) || before.Status.FeatureLevel != after.Status.FeatureLevel ||
		hasRestrictedPrefix(before) != hasRestrictedPrefix(after) ||
		conditionChanged(before, after, v1alpha1.ConditionAvailable) || conditionChanged(before, after, v1alpha1.ConditionTLSReady)
}

// clusterChangeMayUnblockKeyspaces reports whether an update of a MetaStoreCluster may let its unready keyspaces
// become ready. Such updates are frequent while many keyspaces are being created, so they do not requeue the
// ready ones.
func clusterChangeMayUnblockKeyspaces(before, after *v1alpha1.MetaStoreCluster) bool {
	return conditionChanged(before, after, v1alpha1.ConditionKeyspacesReady) || conditionChanged(before, after, v1alpha1.ConditionUpToDate)
}

func conditionChanged(a, b *v1alpha1.MetaStoreCluster, conditionType string) bool {
	return meta.IsStatusConditionTrue(a.Status.Conditions, conditionType) != meta.IsStatusConditionTrue(b.Status.Conditions, conditionType)
}

// mapCertSecretToKeyspaces maps the Secret with a cluster's member certificates to the cluster's keyspaces.
// The members switch to a new CA minutes after it appears in this Secret, so the CA must be copied promptly
// to each keyspace's Secret for clients to trust it in time.
func (r *Reconciler) mapCertSecretToKeyspaces(ctx context.Context, s client.Object) []reconcile.Request {
	clusterName := s.GetLabels()[kube.LabelInstance]
	if clusterName == "" {
		return nil
	}
	first := resources.MemberTLSSecretName(clusterName)
	if name := s.GetName(); name != first && name != resources.FallbackSecretName(clusterName, first) {
		return nil
	}
	return r.mapToAllKeyspaces(ctx,
		&v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Namespace: s.GetNamespace(), Name: clusterName}})
}

// mapToAllKeyspaces maps a changed cluster to all of its MetaStoreKeyspaces. It also drops the cluster's
// cached endpoints and credentials, which may have changed too.
func (r *Reconciler) mapToAllKeyspaces(ctx context.Context, c client.Object) []reconcile.Request {
	r.connectionCache.invalidate(client.ObjectKeyFromObject(c), r.Now())
	return r.keyspaceReconcileRequests(ctx, c, func(*v1alpha1.MetaStoreKeyspace) bool { return true })
}

// mapToUnreadyKeyspaces maps a cluster to its MetaStoreKeyspaces that are not ready.
func (r *Reconciler) mapToUnreadyKeyspaces(ctx context.Context, c client.Object) []reconcile.Request {
	return r.keyspaceReconcileRequests(ctx, c, func(k *v1alpha1.MetaStoreKeyspace) bool {
		return !meta.IsStatusConditionTrue(k.Status.Conditions, v1alpha1.ConditionReady)
	})
}

func (r *Reconciler) keyspaceReconcileRequests(
	ctx context.Context, c client.Object, match func(*v1alpha1.MetaStoreKeyspace) bool,
) []reconcile.Request {
	list := &v1alpha1.MetaStoreKeyspaceList{}
	err := r.keyspaceReader(ctx).List(ctx, list, client.InNamespace(r.WatchNamespace), client.UnsafeDisableDeepCopy)
	if meta.IsNoMatchError(err) || apierrors.IsForbidden(err) {
		return nil // there are no keyspaces to reconcile if the installed CRDs or RBAC rules predate keyspaces
	}
	if err != nil {
		ctrl.LoggerFrom(ctx).Error(err, "failed to list the keyspaces of a cluster", "cluster", c.GetName())
		return nil // dropping the event is harmless, because all keyspaces are also reconciled periodically
	}
	var out []reconcile.Request
	for i := range list.Items {
		if k := &list.Items[i]; kube.ClusterKeyForKeyspace(k) == client.ObjectKeyFromObject(c) && match(k) {
			out = append(out, reconcile.Request{NamespacedName: client.ObjectKeyFromObject(k)})
		}
	}
	return out
}

// keyspaceReader returns the cache of MetaStoreKeyspaces once it has synced, and the uncached API reader
// until then.
func (r *Reconciler) keyspaceReader(ctx context.Context) client.Reader {
	return r.optionalCache.ReaderForKind(ctx, &v1alpha1.MetaStoreKeyspace{}, r.APIReader)
}

// Reconcile executes at most one action for a MetaStoreKeyspace, such as writing its Secret, and updates its
// status.
func (r *Reconciler) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	k := &v1alpha1.MetaStoreKeyspace{}
	if err := r.keyspaceReader(ctx).Get(ctx, req.NamespacedName, k); err != nil {
		deleteMetrics(req.NamespacedName)
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	kube.EmitInvalidSpecValueWarning(r.EventRecorder, k)
	o, err := r.observe(ctx, k)
	if err != nil {
		return ctrl.Result{}, fmt.Errorf("observe state: %w", err)
	}
	d := r.reconcileReplica(ctx, o, keyspace.Next(o.plannerState))
	actErr := r.executeAndRecordStep(ctx, o, d)
	if o.plannerState.Deleting && actErr == nil && d.Action == keyspace.RemoveFinalizer {
		// Removing the finalizer has deleted the MetaStoreKeyspace, so there is no status to update.
		return ctrl.Result{}, nil
	}
	if err := r.updateStatus(ctx, o, d, actErr); err != nil {
		return ctrl.Result{}, fmt.Errorf("update status: %w", err)
	}
	isReplica := k.Spec.ReplicaOf != nil && o.replica.IsReadOnly()
	switch {
	case kube.IsStaleReadError(actErr), actErr == nil && d.Action != keyspace.NoAction:
		return ctrl.Result{RequeueAfter: r.RequeueIntervals.DelayAfterChange}, nil
	case actErr != nil:
		return ctrl.Result{}, actErr
		// Requeue a ready keyspace with low priority, so that keyspaces with pending work are reconciled first.
	case d.KeyspaceReady && !isReplica:
		return ctrl.Result{RequeueAfter: r.RequeueIntervals.IdlePollInterval, Priority: ptr.To(handler.LowPriority)}, nil
	}
	return ctrl.Result{RequeueAfter: r.RequeueIntervals.WaitingPollInterval}, nil
}
