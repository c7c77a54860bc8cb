// Package keyspace reconciles MetaStoreKeyspaces. It creates the keyspace in its cluster, keeps its settings
// in line with the spec, and writes the Secret with the client credentials. Each reconcile observes the
// state, gets one step from operator/plan/keyspace, executes it, and writes the status.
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
	"metastore.io/metastore/operator/controller/cluster"
	"metastore.io/metastore/operator/controller/kube"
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
	// Client reads from the cache and writes to the API server. Live reads directly from the API server.
	Client client.Client
	Live   client.Reader
	// Connect returns the endpoints and credentials for a cluster's members.
	Connect func(context.Context, *v1alpha1.MetaStoreCluster) (*cluster.Connection, error)
	// Members returns a keyspace client that uses the given credentials.
	Members func(member.Credentials) member.Keyspaces
	// Certificates holds the lifetimes of the certificates that the operator issues.
	Certificates pki.Lifetimes
	// Namespace is the only namespace that the operator watches; empty for all.
	Namespace string
	Events    events.EventRecorder
	// Requeue holds the requeue intervals. There may be thousands of keyspaces, and watches cover changes to
	// them and their clusters, so Waiting and Idle are longer than for other controllers.
	Pace kube.Pace
	// Now returns the current time. Tests replace it.
	Now func() time.Time
	// Concurrency is the maximum number of concurrent reconciles.
	Concurrency int

	connections connections
	writes      writes
	// optionalCache caches the MetaStoreKeyspaces. It is nil without a manager.
	late *kube.LateCache
}

// SetupWithManager registers the reconciler and its watches.
func (r *Reconciler) SetupWithManager(mgr ctrl.Manager) error {
	r.Events = kube.ShortenNotes(r.Events)
	var err error
	if r.late, err = kube.NewLateCache(mgr, r.Namespace); err != nil {
		return err
	}
	self := func(_ context.Context, o client.Object) []reconcile.Request {
		return []reconcile.Request{{NamespacedName: client.ObjectKeyFromObject(o)}}
	}
	return ctrl.NewControllerManagedBy(mgr).
		Named("metastorekeyspace").
		WatchesRawSource(r.late.Source(&v1alpha1.MetaStoreKeyspace{}, self, predicate.Or(predicate.GenerationChangedPredicate{}, predicate.AnnotationChangedPredicate{}))).
		Watches(&v1alpha1.MetaStoreCluster{}, handler.EnqueueRequestsFromMapFunc(r.keyspacesOf), builder.WithPredicates(changes(matters))).
		Watches(&v1alpha1.MetaStoreCluster{}, handler.EnqueueRequestsFromMapFunc(r.waitingFor), builder.WithPredicates(changes(getsReady))).
		// Only the metadata of Secrets is cached, never their content.
		WatchesMetadata(&corev1.Secret{}, handler.EnqueueRequestsFromMapFunc(r.trusting), builder.WithPredicates(predicate.ResourceVersionChangedPredicate{})).
		WatchesMetadata(&corev1.Secret{}, handler.EnqueueRequestForOwner(mgr.GetScheme(), mgr.GetRESTMapper(), &v1alpha1.MetaStoreKeyspace{}, handler.OnlyControllerOwner())).
		WithOptions(r.Pace.Options(r.Concurrency)).
		Complete(r)
}

// clusterUpdates returns a predicate that passes only the matching cluster updates. Other updates occur every
// few seconds.
func changes(which func(was, is *v1alpha1.MetaStoreCluster) bool) predicate.Predicate {
	return predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
		was, ok := e.ObjectOld.(*v1alpha1.MetaStoreCluster)
		is, good := e.ObjectNew.(*v1alpha1.MetaStoreCluster)
		return ok && good && which(was, is)
	}}
}

// affectsAllKeyspaces reports whether an update concerns every keyspace of the cluster.
func matters(was, is *v1alpha1.MetaStoreCluster) bool {
	return was.Generation != is.Generation || was.Status.ClusterID != is.Status.ClusterID || restoring(was) != restoring(is) ||
		differ(was, is, v1alpha1.ConditionAvailable) || differ(was, is, v1alpha1.ConditionTLSReady)
}

// mayUnblockKeyspaces reports whether an update may be what an unready keyspace is waiting for. Such updates
// are frequent while many keyspaces are being created.
func getsReady(was, is *v1alpha1.MetaStoreCluster) bool {
	return differ(was, is, v1alpha1.ConditionKeyspacesReady) || differ(was, is, v1alpha1.ConditionUpToDate)
}

func differ(a, b *v1alpha1.MetaStoreCluster, conditionType string) bool {
	return meta.IsStatusConditionTrue(a.Status.Conditions, conditionType) != meta.IsStatusConditionTrue(b.Status.Conditions, conditionType)
}

// mapCertificateSecret maps the Secret with a cluster's member certificates to the cluster's keyspaces. The
// members switch to a new CA minutes after it appears in this Secret, and keyspace clients must trust it by
// then.
func (r *Reconciler) trusting(ctx context.Context, s client.Object) []reconcile.Request {
	of := s.GetLabels()[kube.LabelInstance]
	first := resources.CertificatesName(of)
	if name := s.GetName(); of == "" || name != first && name != resources.SecondSecretName(of, first) {
		return nil
	}
	return r.keyspacesOf(ctx, &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Namespace: s.GetNamespace(), Name: of}})
}

// mapToAllKeyspaces maps a changed cluster to all of its MetaStoreKeyspaces. It also invalidates the cached
// connection, which may have changed too.
func (r *Reconciler) keyspacesOf(ctx context.Context, c client.Object) []reconcile.Request {
	r.connections.forget(client.ObjectKeyFromObject(c), r.Now())
	return r.requests(ctx, c, func(*v1alpha1.MetaStoreKeyspace) bool { return true })
}

// mapToUnreadyKeyspaces maps a cluster to its MetaStoreKeyspaces that are not ready.
func (r *Reconciler) waitingFor(ctx context.Context, c client.Object) []reconcile.Request {
	return r.requests(ctx, c, func(k *v1alpha1.MetaStoreKeyspace) bool {
		return !meta.IsStatusConditionTrue(k.Status.Conditions, v1alpha1.ConditionReady)
	})
}

func (r *Reconciler) requests(ctx context.Context, c client.Object, which func(*v1alpha1.MetaStoreKeyspace) bool) []reconcile.Request {
	list := &v1alpha1.MetaStoreKeyspaceList{}
	err := r.keyspaces(ctx).List(ctx, list, client.InNamespace(r.Namespace), client.UnsafeDisableDeepCopy)
	if meta.IsNoMatchError(err) || apierrors.IsForbidden(err) {
		return nil // the CRDs or RBAC rules are older than the operator
	}
	if err != nil {
		ctrl.LoggerFrom(ctx).Error(err, "failed to list the keyspaces of a cluster", "cluster", c.GetName())
		return nil // keyspaces are also reconciled periodically
	}
	var out []reconcile.Request
	for i := range list.Items {
		if k := &list.Items[i]; cluster.KeyOf(k) == client.ObjectKeyFromObject(c) && which(k) {
			out = append(out, reconcile.Request{NamespacedName: client.ObjectKeyFromObject(k)})
		}
	}
	return out
}

// keyspaceReader returns the reader to use for MetaStoreKeyspaces.
func (r *Reconciler) keyspaces(ctx context.Context) client.Reader {
	return r.late.Reader(ctx, &v1alpha1.MetaStoreKeyspace{}, r.Live)
}

// Reconcile executes at most one step for a keyspace, and updates its status.
func (r *Reconciler) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	k := &v1alpha1.MetaStoreKeyspace{}
	if err := r.keyspaces(ctx).Get(ctx, req.NamespacedName, k); err != nil {
		forgetMetrics(req.NamespacedName)
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	kube.WarnOfInvalidValues(r.Events, k)
	o, err := r.observe(ctx, k)
	if err != nil {
		return ctrl.Result{}, fmt.Errorf("observe state: %w", err)
	}
	d := keyspace.Next(o.world)
	actErr := r.act(ctx, o, d)
	if o.world.Deleting && actErr == nil && d.Action == keyspace.DropFinalizer {
		return ctrl.Result{}, nil // the object is gone
	}
	if err := r.report(ctx, o, d, actErr); err != nil {
		return ctrl.Result{}, fmt.Errorf("update status: %w", err)
	}
	switch {
	case kube.IsOutdated(actErr), actErr == nil && d.Action != keyspace.Nothing:
		return ctrl.Result{RequeueAfter: r.Pace.Step}, nil
	case actErr != nil:
		return ctrl.Result{}, actErr
	case d.Ready: // prioritize keyspaces that have work left
		return ctrl.Result{RequeueAfter: r.Pace.Steady, Priority: ptr.To(handler.LowPriority)}, nil
	}
	return ctrl.Result{RequeueAfter: r.Pace.Busy}, nil
}
