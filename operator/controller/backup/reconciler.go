// Package backup reconciles a MetaStoreBackup: it runs the Job that takes the backup, and
// the one that deletes its artifact, and reports the result that their pods leave. Each pass
// observes, has operator/plan/backup decide on one step, takes it, and writes the status.
//
// Package controller hands the Reconciler to the operator's main. Package cluster begins and
// ends the metrics of a cluster's backups.
package backup

import (
	"context"
	"fmt"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	"k8s.io/client-go/tools/events"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/predicate"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// +kubebuilder:rbac:groups=metastore.io,resources=metastorebackups,verbs=get;list;watch;create;patch;delete
// +kubebuilder:rbac:groups=metastore.io,resources=metastorebackups/status,verbs=get;patch
// +kubebuilder:rbac:groups=metastore.io,resources=metastorebackups/finalizers,verbs=update
// +kubebuilder:rbac:groups=batch,resources=jobs,verbs=get;list;watch;create;delete
// +kubebuilder:rbac:groups="",resources=persistentvolumeclaims,verbs=create

// Reconciler reconciles MetaStoreBackups. All fields are set before SetupWithManager and
// never change.
type Reconciler struct {
	// Client reads from caches and writes to the API server; Live reads from the API server.
	Client client.Client
	Live   client.Reader
	Events events.EventRecorder
	// ServerImage is the image of Jobs when the cluster's image is not known.
	ServerImage string
	// Architectures are the node architectures that ServerImage supports; see
	// resources.Architectures.
	Architectures []string
	// Users says who chooses the user and the groups of pods.
	Users  resources.Users
	Limits backup.Limits
	Pace   kube.Pace
	// Now is the clock.
	Now func() time.Time
	// Concurrency is how many backups are reconciled at a time.
	Concurrency int
}

// SetupWithManager registers the reconciler and what wakes it.
func (r *Reconciler) SetupWithManager(mgr ctrl.Manager) error {
	r.Events = kube.ShortenNotes(r.Events)
	return ctrl.NewControllerManagedBy(mgr).
		Named("metastorebackup").
		For(&v1alpha1.MetaStoreBackup{}, builder.WithPredicates(predicate.GenerationChangedPredicate{})).
		Owns(&batchv1.Job{}).
		WithOptions(r.Pace.Options(r.Concurrency)).
		Complete(r)
}

// Reconcile makes one pass.
func (r *Reconciler) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	b := &v1alpha1.MetaStoreBackup{}
	if err := r.Client.Get(ctx, req.NamespacedName, b); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	kube.WarnOfInvalidValues(r.Events, b)
	o, err := r.observe(ctx, b)
	if err != nil {
		return ctrl.Result{}, fmt.Errorf("observe: %w", err)
	}
	d := backup.Next(o.world)
	actErr := r.act(ctx, o, d)
	if gone := actErr == nil && d.Action == backup.DropFinalizer; !gone {
		if err := r.report(ctx, o, d, actErr); err != nil {
			if kube.IsOutdated(err) {
				return ctrl.Result{RequeueAfter: r.Pace.Step}, nil
			}
			return ctrl.Result{}, fmt.Errorf("report: %w", err)
		}
	}
	return r.again(o, d, actErr)
}

// again says when the next pass is due. Nothing wakes the controller when a pod of a Job
// changes, so it looks again and again while a Job runs.
func (r *Reconciler) again(o *observation, d backup.Decision, actErr error) (ctrl.Result, error) {
	var next time.Duration
	switch {
	case kube.IsOutdated(actErr):
		return ctrl.Result{RequeueAfter: r.Pace.Busy}, nil
	case actErr != nil:
		return ctrl.Result{}, actErr
	case d.Action != backup.Nothing || d.Outcome != "":
		return ctrl.Result{RequeueAfter: r.Pace.Step}, nil
	case o.world.Outcome != "" && !o.world.Deleting:
	case o.world.Take != nil || o.world.Delete != nil:
		next = r.Pace.Busy
	default:
		next = r.Pace.Steady
	}
	if !d.Wake.IsZero() {
		until := max(r.Pace.Step, d.Wake.Sub(o.world.Now))
		if next == 0 || until < next {
			next = until
		}
	}
	return ctrl.Result{RequeueAfter: next}, nil
}
