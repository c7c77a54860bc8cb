// Package restore reconciles a MetaStoreRestore: it runs the Jobs that check an artifact, fill
// the first member's volume and clean up, and undoes everything when that fails. Each pass
// observes, has operator/plan/restore decide on one step, takes it, and writes the status.
//
// The cluster's own reconciler starts and stops members. The two take turns through a mark at
// the first member's claim (cluster.RestoreMark). Package controller hands the Reconciler to
// the operator's main, which is the only caller.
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
	"metastore.io/metastore/operator/controller/cluster"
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
// +kubebuilder:rbac:groups=batch,resources=jobs,verbs=get;create;delete
// +kubebuilder:rbac:groups="",resources=persistentvolumeclaims,verbs=get;create;patch;delete
// +kubebuilder:rbac:groups="",resources=persistentvolumes,verbs=get
// +kubebuilder:rbac:groups="",resources=nodes,verbs=list

// Reconciler reconciles MetaStoreRestores. All fields are set before SetupWithManager and
// never change.
type Reconciler struct {
	// Client writes to the API server. It reads from caches, only to find out whether there is
	// something to do.
	Client client.Client
	// Live reads from the API server. A restore replaces data and runs rarely, so all its
	// decisions rely on this reader.
	Live client.Reader
	// Events receives one event an action.
	Events events.EventRecorder
	// HighestKeyspaceRevision asks the members of a cluster for the highest revision of their keyspaces.
	HighestKeyspaceRevision func(context.Context, *v1alpha1.MetaStoreCluster) (int64, error)
	// Connect finds out how to reach the members of a cluster, and Records accesses their restore records.
	Connect func(context.Context, *v1alpha1.MetaStoreCluster) (*cluster.Connection, error)
	Records func(member.Credentials) member.RestoreRecords
	// ServerImage is the image of Jobs where the cluster has none.
	ServerImage string
	// Architectures are the node architectures that ServerImage supports; see
	// resources.Architectures.
	Architectures []string
	// Users says who chooses the user and the groups of pods.
	Users  resources.Users
	Limits restore.Limits
	Pace   kube.Pace
	// Now is the clock.
	Now func() time.Time
	// Concurrency is how many restores are reconciled at a time.
	Concurrency int
}

// SetupWithManager registers the reconciler. Jobs and clusters do not wake it: it looks at
// them again and again while a restore runs.
func (r *Reconciler) SetupWithManager(mgr ctrl.Manager) error {
	r.Events = kube.ShortenNotes(r.Events)
	return ctrl.NewControllerManagedBy(mgr).
		Named("metastorerestore").
		For(&v1alpha1.MetaStoreRestore{}, builder.WithPredicates(predicate.GenerationChangedPredicate{})).
		WithOptions(r.Pace.Options(r.Concurrency)).
		Complete(r)
}

// Reconcile makes one pass.
func (r *Reconciler) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	object := &v1alpha1.MetaStoreRestore{}
	if err := r.Client.Get(ctx, req.NamespacedName, object); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if kube.RestoreFinished(object) && !held(object) {
		return r.keepRecord(ctx, object)
	}
	if err := r.Live.Get(ctx, req.NamespacedName, object); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	o, err := r.observe(ctx, object)
	if err != nil {
		return ctrl.Result{}, fmt.Errorf("observe: %w", err)
	}
	d := restore.Next(o.world)
	actErr := r.act(ctx, o, d)
	if err := r.report(ctx, o, d, actErr); err != nil {
		return ctrl.Result{}, fmt.Errorf("report: %w", err)
	}
	switch {
	case kube.IsOutdated(actErr) || apierrors.IsAlreadyExists(actErr):
		return ctrl.Result{RequeueAfter: r.Pace.Busy}, nil
	case actErr != nil:
		return ctrl.Result{}, actErr
	case d.Action == restore.Release:
		return r.keepRecord(ctx, object)
	case d.Action != restore.Nothing || d.Outcome != restore.Open:
		return ctrl.Result{RequeueAfter: r.Pace.Step}, nil
	}
	return ctrl.Result{RequeueAfter: r.Pace.Busy}, nil
}
