// Package restore reconciles MetaStoreRestores. It runs the Jobs that verify a backup, restore it to the
// first member's volume and clean up, and rolls back if that fails. Each reconcile observes the state, asks
// the planner in operator/plan/restore for the next step, executes that step, and writes the status.
//
// Only the cluster's reconciler starts and stops members. The two reconcilers coordinate through a progress
// annotation on the first member's PVC. Package controller exports the Reconciler to the operator's main
// package.
package restore

import (
	"context"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/tools/events"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/predicate"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// +kubebuilder:rbac:groups=metastore.io,resources=metastorerestores,verbs=get;list;watch;patch
// +kubebuilder:rbac:groups=metastore.io,resources=metastorerestores/status,verbs=get;patch
// +kubebuilder:rbac:groups=metastore.io,resources=metastorerestores/finalizers,verbs=update
// +kubebuilder:rbac:groups=metastore.io,resources=metastorebackups,verbs=get;create
// +kubebuilder:rbac:groups=metastore.io,resources=metastorebackupschedules,verbs=get;list
// +kubebuilder:rbac:groups=metastore.io,resources=metastorekeyspaces,verbs=get;list;watch;patch
// +kubebuilder:rbac:groups=batch,resources=jobs,verbs=get;create;patch;delete
// +kubebuilder:rbac:groups="",resources=persistentvolumeclaims,verbs=get;create;patch;delete
// +kubebuilder:rbac:groups="",resources=persistentvolumes,verbs=get
// +kubebuilder:rbac:groups="",resources=nodes,verbs=list

// Reconciler reconciles MetaStoreRestores. All fields must be set before SetupWithManager, and must not
// change afterwards.
type Reconciler struct {
	// Client writes to the API server. Its cached reads are used only to find out whether there is work to
	// do.
	Client client.Client
	// APIReader reads directly from the API server. Restores are destructive and rare, so all decisions use
	// live reads.
	APIReader client.Reader
	// EventRecorder receives one event per action.
	EventRecorder events.EventRecorder
	// QueryHighestKeyspaceRevision queries the members of a cluster for the highest revision of any keyspace.
	QueryHighestKeyspaceRevision func(context.Context, *v1alpha1.MetaStoreCluster) (int64, error)
	// ResolveMemberConnection returns the endpoints and credentials for a cluster's members.
	ResolveMemberConnection func(context.Context, *v1alpha1.MetaStoreCluster) (*member.ClusterConnection, error)
	// NewRestoreRecordsClient returns a client that reads and writes the list of applied restores, which is
	// stored in the cluster's own data.
	NewRestoreRecordsClient func(member.Credentials) member.RestoreRecorder
	// DefaultServerImage is the image for Jobs if the cluster specifies none.
	DefaultServerImage string
	// ImageArchitectures lists the CPU architectures that DefaultServerImage supports. If it is empty,
	// resources.ResolveNodeArchitectures chooses a default.
	ImageArchitectures []string
	// UIDPolicy determines whether the operator or the platform (OpenShift) assigns the user and group IDs of
	// pods.
	UIDPolicy        resources.UIDPolicy
	Timeouts         restore.Timeouts
	RequeueIntervals kube.RequeueIntervals
	// Now returns the current time. Tests replace it.
	Now func() time.Time
	// MaxConcurrentReconciles is the maximum number of concurrent reconciles.
	MaxConcurrentReconciles int
}

// SetupWithManager registers the reconciler. It does not watch Jobs or clusters, but polls them while a
// restore is running.
func (r *Reconciler) SetupWithManager(mgr ctrl.Manager) error {
	r.EventRecorder = kube.NewTruncatingRecorder(r.EventRecorder)
	return ctrl.NewControllerManagedBy(mgr).
		Named("metastorerestore").
		For(&v1alpha1.MetaStoreRestore{}, builder.WithPredicates(predicate.GenerationChangedPredicate{})).
		WithOptions(r.RequeueIntervals.ControllerOptions(r.MaxConcurrentReconciles)).
		Complete(r)
}

// Reconcile executes at most one action for a MetaStoreRestore, such as starting a Job, and updates its
// status.
func (r *Reconciler) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	object := &v1alpha1.MetaStoreRestore{}
	if err := r.Client.Get(ctx, req.NamespacedName, object); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	idle := kube.RestoreFinished(object) && !hasFinalizer(object)
	if !idle {
		object = &v1alpha1.MetaStoreRestore{}
		if err := r.APIReader.Get(ctx, req.NamespacedName, object); err != nil {
			return ctrl.Result{}, client.IgnoreNotFound(err)
		}
	}
	switch err := r.recordOrigin(ctx, object); {
	case kube.IsStaleReadError(err):
		return ctrl.Result{RequeueAfter: r.RequeueIntervals.DelayAfterChange}, nil
	case err != nil:
		return ctrl.Result{}, err
	case idle:
		return r.ensureRestoreRecordedAsApplied(ctx, object)
	}
	o, err := r.observe(ctx, object)
	if err != nil {
		return ctrl.Result{}, fmt.Errorf("observe state: %w", err)
	}
	d := restore.Next(o.plannerState)
	actErr := r.executeAndRecordStep(ctx, o, d)
	if d.Outcome == restore.OutcomeComplete && shouldRecordRestoreInCluster(object) {
		r.tryRecordRestoreAsApplied(ctx, object)
	}
	if err := r.updateStatus(ctx, o, d, actErr); err != nil {
		return ctrl.Result{}, fmt.Errorf("update status: %w", err)
	}
	switch {
	case kube.IsStaleReadError(actErr) || apierrors.IsAlreadyExists(actErr):
		return ctrl.Result{RequeueAfter: r.RequeueIntervals.WaitingPollInterval}, nil
	case actErr != nil:
		return ctrl.Result{}, actErr
	case d.Action == restore.RemoveFinalizer:
		return r.ensureRestoreRecordedAsApplied(ctx, object)
	case d.Action != restore.NoAction || d.Outcome != restore.OutcomeInProgress:
		return ctrl.Result{RequeueAfter: r.RequeueIntervals.DelayAfterChange}, nil
	}
	return ctrl.Result{RequeueAfter: r.RequeueIntervals.WaitingPollInterval}, nil
}
