// Package cluster reconciles a MetaStoreCluster. Each pass has four phases: observe
// reads the objects and asks the members, plan.Next decides on one step, act takes it,
// and report writes the status from the same observation.
//
// A pass changes at most one thing, never sleeps, and reports even if its step has failed. Only
// the NetworkPolicy, the names of keyspaces and the owners of the CA Secret are changed beside the
// step, since no member depends on them. Finishing an upgrade and Raft groups come after the last step.
// A pass writes nothing while nothing changes. An operator that is stopped between
// any two calls goes on from what it finds.
//
// Package controller hands the Reconciler to the operator's main. Package restore uses the marks
// by which a cluster and its restore take turns, and the image that the members run.
package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"

	"k8s.io/client-go/tools/events"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/pki"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// +kubebuilder:rbac:groups=metastore.io,resources=metastoreclusters,verbs=get;list;watch;patch
// +kubebuilder:rbac:groups=metastore.io,resources=metastoreclusters/status,verbs=get;patch
// +kubebuilder:rbac:groups=metastore.io,resources=metastoreclusters/finalizers,verbs=update
// +kubebuilder:rbac:groups=apps,resources=statefulsets,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups="",resources=configmaps;services,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups="",resources=secrets,verbs=get;list;watch;create;patch
// +kubebuilder:rbac:groups=cert-manager.io,resources=certificates,verbs=get;create;patch
// +kubebuilder:rbac:groups=policy,resources=poddisruptionbudgets,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups=networking.k8s.io,resources=networkpolicies,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups=metastore.io,resources=metastorekeyspaces,verbs=get;list;watch
// +kubebuilder:rbac:groups="",resources=namespaces,verbs=get;list;watch
// +kubebuilder:rbac:groups=discovery.k8s.io,resources=endpointslices,verbs=get;list;watch;create;patch;delete
// OpenShift asks for this right where an EndpointSlice has addresses of pods or Services:
// +kubebuilder:rbac:groups=discovery.k8s.io,resources=endpointslices/restricted,verbs=create
// +kubebuilder:rbac:groups="",resources=pods,verbs=get;list;watch;patch;delete
// +kubebuilder:rbac:groups="",resources=persistentvolumeclaims,verbs=get;list;watch;patch;delete
// +kubebuilder:rbac:groups="",resources=nodes,verbs=get;list
// +kubebuilder:rbac:groups="",resources=persistentvolumes,verbs=get
// +kubebuilder:rbac:groups=storage.k8s.io,resources=storageclasses,verbs=get
// +kubebuilder:rbac:groups=events.k8s.io,resources=events,verbs=create;patch

// Reconciler reconciles MetaStoreClusters. All exported fields are set
// before SetupWithManager and never change.
type Reconciler struct {
	// Client reads from caches and writes to the API server.
	Client client.Client
	// Live reads from the API server. It is for objects that are rarely needed, or are
	// about to be deleted.
	Live client.Reader
	// Members gives the access to the members of a cluster.
	Members func(*v1alpha1.MetaStoreCluster, member.Credentials) member.Access
	// Certificates are the lifetimes of the certificates that the operator makes.
	Certificates pki.Lifetimes
	// Domain is the DNS domain of the Kubernetes cluster, with which the names in certificates end.
	Domain string
	// Namespace is the only namespace that the operator watches; empty for all.
	Namespace string
	// Events receives the state changes that a person cares about, and failures.
	Events events.EventRecorder
	// ServerImage is the image of the members if the spec names none.
	ServerImage string
	// Architectures are the node architectures that ServerImage supports; see
	// resources.Architectures.
	Architectures []string
	// Users says who chooses the user and the groups of pods.
	Users  resources.Users
	Limits plan.Limits
	Pace   kube.Pace
	// Now is the clock.
	Now func() time.Time
	// Concurrency is how many clusters are reconciled at a time. If members do not answer, a pass
	// takes as long as the timeout of a Look.
	Concurrency int

	contests kube.Contests
	groups   groupWorks
	// late has NetworkPolicies and what the names of keyspaces depend on; nil without a manager.
	late *kube.LateCache
}

// SetupWithManager registers the reconciler and what wakes it.
func (r *Reconciler) SetupWithManager(mgr ctrl.Manager) error {
	r.Events = kube.ShortenNotes(r.Events)
	policies, endpoints := &networkingv1.NetworkPolicy{}, &discoveryv1.EndpointSlice{}
	var err error
	if r.late, err = kube.NewLateCache(mgr, r.Namespace, policies, endpoints); err != nil {
		return err
	}
	return ctrl.NewControllerManagedBy(mgr).
		Named("metastorecluster").
		// The status does not count: the operator's own reports would wake it for ever.
		For(&v1alpha1.MetaStoreCluster{}, builder.WithPredicates(predicate.GenerationChangedPredicate{})).
		Owns(&appsv1.StatefulSet{}).
		Owns(&corev1.ConfigMap{}).
		Owns(&corev1.Service{}).
		Owns(&policyv1.PodDisruptionBudget{}).
		Watches(&corev1.Pod{}, handler.EnqueueRequestsFromMapFunc(clusterOf)).
		Watches(&corev1.PersistentVolumeClaim{}, handler.EnqueueRequestsFromMapFunc(clusterOf)).
		// Only their metadata is cached, never their content.
		WatchesMetadata(&corev1.Secret{}, handler.EnqueueRequestsFromMapFunc(r.clustersReading)).
		WatchesRawSource(r.late.Source(policies, clusterOf)).
		WatchesRawSource(r.late.Source(endpoints, clusterOf)).
		WatchesRawSource(r.late.Source(&v1alpha1.MetaStoreKeyspace{}, clusterOfKeyspace, predicate.GenerationChangedPredicate{})).
		WithOptions(r.Pace.Options(r.Concurrency)).
		Complete(r)
}

// Reconcile makes one pass.
func (r *Reconciler) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	cluster := &v1alpha1.MetaStoreCluster{}
	if err := r.Client.Get(ctx, req.NamespacedName, cluster); err != nil {
		forgetMetrics(req.Namespace, req.Name)
		r.contests.Forget(req.NamespacedName)
		r.groups.forget(req.NamespacedName)
		if client.IgnoreNotFound(err) != nil {
			return ctrl.Result{}, err
		}
		if err = errors.Join(r.releasePods(ctx, req.NamespacedName), r.releaseClaims(ctx, req.NamespacedName)); transient(err) {
			return ctrl.Result{RequeueAfter: r.Pace.Busy}, nil
		}
		return ctrl.Result{}, err
	}
	o, err := r.observe(ctx, r.Client, cluster)
	if err != nil {
		return ctrl.Result{}, fmt.Errorf("observe: %w", err)
	}
	d := plan.Next(o.world)
	if d.Step.EndsPodOrData() { // the caches may be behind, so decide again from the API server's objects
		if err := r.Live.Get(ctx, req.NamespacedName, cluster); err != nil {
			return ctrl.Result{}, client.IgnoreNotFound(err)
		}
		if o, err = r.observe(ctx, r.Live, cluster); err != nil {
			return ctrl.Result{}, fmt.Errorf("observe: %w", err)
		}
		d = plan.Next(o.world)
	}
	actErr := r.act(ctx, o, d)
	if errors.Is(actErr, member.ErrNotReady) && d.ReasonIfFailed == "" { // other steps have their own retry rules
		d, actErr = o.world.Postpone(d, actErr.Error()), nil
	}
	r.retainAuthority(ctx, o)
	r.changePolicy(ctx, o)
	r.changeKeyspaces(ctx, o)
	o.upgrade = r.finishUpgrade(ctx, o, d)
	r.changeGroups(ctx, o, d)
	if err := r.report(ctx, o, d, actErr); err != nil {
		return ctrl.Result{}, fmt.Errorf("report: %w", err)
	}
	return r.again(o, d, actErr)
}

// again says when the next pass is due.
func (r *Reconciler) again(o *observation, d plan.Decision, actErr error) (ctrl.Result, error) {
	switch {
	case transient(actErr):
		return ctrl.Result{RequeueAfter: r.Pace.Busy}, nil
	case actErr != nil:
		return ctrl.Result{}, actErr
	case d.Step.Action != plan.Nothing:
		return ctrl.Result{RequeueAfter: r.Pace.Step}, nil
	case d.Reason == plan.ReasonDeleting:
		return ctrl.Result{}, nil
	case d.Waiting() && !d.Overdue(o.now):
		return ctrl.Result{RequeueAfter: min(r.Pace.Busy, max(r.Pace.Step, d.Deadline.Sub(o.now)))}, nil
	case d.Waiting(), o.groupsMove():
		return ctrl.Result{RequeueAfter: r.Pace.Busy}, nil
	}
	return ctrl.Result{RequeueAfter: r.Pace.Steady}, nil
}

// transient says that an action failed only because an object has changed since it was
// observed, or the members need more time. The next pass tries again, and nobody has to
// hear of the failure.
func transient(err error) bool {
	return kube.IsOutdated(err) || errors.Is(err, member.ErrNotReady)
}
