// Package cluster is the controller for MetaStoreClusters. Each reconcile has four phases: observe reads the
// Kubernetes objects and queries the members; plan.Next (the planner, a pure function of that observation)
// decides on one step; executeAndRecordStep executes the step; and updateStatus writes the status from the
// same observation.
//
// A reconcile executes at most one step, not counting those that the API server refuses. It never sleeps, and
// updates the status even if the step failed. The NetworkPolicy, the keyspace DNS names and the owners of the CA
// Secret are reconciled in addition to the step, because no member depends on them. Upgrades are finished, Raft
// groups are balanced and spec.replicaOf is applied only when no step is left, except that a promotion does not
// wait. A reconcile writes nothing if nothing has changed, and the operator can be restarted between any two API calls.
//
// Package controller registers the Reconciler with the manager. Package restore uses this package for the PVC
// annotation through which a cluster and its restore coordinate, and for the members' image.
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
	"metastore.io/metastore/operator/controller/quota"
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
// OpenShift requires the restricted permissions for endpoints that contain pod or Service addresses:
// +kubebuilder:rbac:groups=discovery.k8s.io,resources=endpointslices/restricted,verbs=create
// +kubebuilder:rbac:groups="",resources=endpoints,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups="",resources=endpoints/restricted,verbs=create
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
	// APIReader reads directly from the API server. It is used for objects that are not cached, and to
	// confirm a destructive step with fresh data.
	APIReader client.Reader
	// NewMemberClient returns a client for the members of a cluster.
	NewMemberClient func(*v1alpha1.MetaStoreCluster, member.Credentials) member.Client
	// CertificateLifetimes holds the lifetimes of the certificates that the operator issues.
	CertificateLifetimes pki.Lifetimes
	// ClusterDomain is the Kubernetes cluster domain, the suffix of the DNS names in certificates.
	ClusterDomain string
	// WatchNamespace is the only namespace that the operator watches, or empty for all namespaces.
	WatchNamespace string
	// EventRecorder records failures and the state changes that users care about.
	EventRecorder events.EventRecorder
	// DefaultServerImage is the members' image if the spec sets none.
	DefaultServerImage string
	// ImageArchitectures lists the CPU architectures that DefaultServerImage supports. If it is empty,
	// resources.ResolveNodeArchitectures chooses a default.
	ImageArchitectures []string
	// UIDPolicy determines whether the operator or the platform (OpenShift) assigns the user and group IDs of
	// pods.
	UIDPolicy        resources.UIDPolicy
	PlannerLimits    plan.Limits
	RequeueIntervals kube.RequeueIntervals
	// Now returns the current time.
	Now func() time.Time
	// MaxConcurrentReconciles is the maximum number of clusters that are reconciled concurrently. A cluster
	// whose members do not respond occupies one worker until the status request times out.
	MaxConcurrentReconciles int

	usageScans         quota.Scans
	applyBackoff       kube.ApplyBackoff
	raftGroupBalancers raftGroupBalancerRegistry
	// optionalCache caches NetworkPolicies, endpoints, MetaStoreKeyspaces and Namespaces, which outdated
	// RBAC rules or CRDs may keep the operator from listing. It is nil until SetupWithManager is called.
	optionalCache *kube.OptionalKindCache
}

// SetupWithManager registers the reconciler and its watches with mgr.
func (r *Reconciler) SetupWithManager(mgr ctrl.Manager) error {
	r.EventRecorder = kube.NewTruncatingRecorder(r.EventRecorder)
	policies := &networkingv1.NetworkPolicy{}
	slices := &discoveryv1.EndpointSlice{}
	endpoints := &corev1.Endpoints{} //nolint:staticcheck // kube-dns reads nothing else
	var err error
	if r.optionalCache, err = kube.NewOptionalKindCache(mgr, r.WatchNamespace, policies, slices, endpoints); err != nil {
		return err
	}
	return ctrl.NewControllerManagedBy(mgr).
		Named("metastorecluster").
		// Ignore status changes, or the operator's own updates would trigger reconciles forever.
		For(&v1alpha1.MetaStoreCluster{}, builder.WithPredicates(predicate.GenerationChangedPredicate{})).
		Owns(&appsv1.StatefulSet{}).
		Owns(&corev1.ConfigMap{}).
		Owns(&corev1.Service{}).
		Owns(&policyv1.PodDisruptionBudget{}).
		Watches(&corev1.Pod{}, handler.EnqueueRequestsFromMapFunc(mapObjectToCluster)).
		Watches(&corev1.PersistentVolumeClaim{}, handler.EnqueueRequestsFromMapFunc(mapObjectToCluster)).
		// Only the metadata of Secrets is cached, never their data.
		WatchesMetadata(&corev1.Secret{}, handler.EnqueueRequestsFromMapFunc(r.mapSecretToClusters)).
		WatchesRawSource(r.optionalCache.EventSource(policies, mapObjectToCluster)).
		WatchesRawSource(r.optionalCache.EventSource(slices, mapObjectToCluster)).
		WatchesRawSource(r.optionalCache.EventSource(endpoints, mapObjectToCluster)).
		WatchesRawSource(r.optionalCache.EventSource(&v1alpha1.MetaStoreKeyspace{}, mapKeyspaceToCluster,
			predicate.GenerationChangedPredicate{})).
		WithOptions(r.RequeueIntervals.ControllerOptions(r.MaxConcurrentReconciles)).
		Complete(r)
}

// Reconcile observes one cluster, executes at most one step, and updates the status.
func (r *Reconciler) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	cluster := &v1alpha1.MetaStoreCluster{}
	if err := r.Client.Get(ctx, req.NamespacedName, cluster); err != nil {
		deleteClusterMetrics(req.Namespace, req.Name)
		r.applyBackoff.ForgetCluster(req.NamespacedName)
		r.raftGroupBalancers.removeCluster(req.NamespacedName)
		if client.IgnoreNotFound(err) != nil {
			return ctrl.Result{}, err
		}
		if err = errors.Join(r.removePodFinalizers(ctx, req.NamespacedName),
			r.removePVCFinalizers(ctx, req.NamespacedName)); isTransientError(err) {
			return ctrl.Result{RequeueAfter: r.RequeueIntervals.WaitingPollInterval}, nil
		}
		return ctrl.Result{}, err
	}
	o, err := r.observe(ctx, r.Client, cluster)
	if err != nil {
		return ctrl.Result{}, fmt.Errorf("observe: %w", err)
	}
	result, err := r.planAndExecute(ctx, o)
	if err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	o = result.observed
	d := result.decision
	actErr := result.stepErr
	// The members are not ready for this change yet. Report that the operator is waiting instead of reporting
	// an error, unless the planner specified a failure reason for the step.
	if errors.Is(actErr, member.ErrTemporarilyRejected) && d.ReasonIfStepFails == "" {
		d = o.plannerState.PostponeRejectedStep(d, actErr.Error())
		actErr = nil
	}
	r.updateCASecretOwners(ctx, o)
	r.reconcileNetworkPolicy(ctx, o)
	r.reconcileKeyspaceDNS(ctx, o)
	o.upgrade = r.finishUpgrade(ctx, o, d)
	r.reconcileRaftGroups(ctx, o, d)
	r.applyReplicaSpec(ctx, o, d)
	if err := r.updateStatus(ctx, o, d, actErr); err != nil {
		return ctrl.Result{}, fmt.Errorf("update status: %w", err)
	}
	return r.requeueResult(o, d, actErr)
}

// requeueResult returns the result that schedules the next reconcile.
func (r *Reconciler) requeueResult(o *observedCluster, d plan.Decision, actErr error) (ctrl.Result, error) {
	switch {
	case isTransientError(actErr):
		return ctrl.Result{RequeueAfter: r.RequeueIntervals.WaitingPollInterval}, nil
	case actErr != nil:
		return ctrl.Result{}, actErr
	case d.Step.Action != plan.NoAction:
		return ctrl.Result{RequeueAfter: r.RequeueIntervals.DelayAfterChange}, nil
	case d.AwaitsRefusedStep:
		return ctrl.Result{RequeueAfter: r.RequeueIntervals.IdlePollInterval}, nil
	case d.Reason == v1alpha1.ReasonDeleting:
		return ctrl.Result{}, nil
	case d.IsWaiting() && !d.IsWaitOverdue(o.now):
		return ctrl.Result{
			RequeueAfter: min(r.RequeueIntervals.WaitingPollInterval, max(r.RequeueIntervals.DelayAfterChange, d.WaitDeadline.Sub(o.now))),
		}, nil
	case d.IsWaiting(), o.raftGroupChangePending(), o.replica.IsChanging():
		return ctrl.Result{RequeueAfter: r.RequeueIntervals.WaitingPollInterval}, nil
	}
	return ctrl.Result{RequeueAfter: r.RequeueIntervals.IdlePollInterval}, nil
}

// isTransientError reports whether an action failed only because an object changed after it was observed, or
// because the members are not ready yet. The next reconcile retries, and the failure is not reported.
func isTransientError(err error) bool {
	return kube.IsStaleReadError(err) || errors.Is(err, member.ErrTemporarilyRejected)
}
