// Package schedule reconciles MetaStoreBackupSchedules. It creates MetaStoreBackups at their scheduled times
// and prunes them according to the retention policy, as operator/plan/backup decides. If spec.changes is set,
// it also runs the archiver, the pod that writes the change archive, and reports its progress.
//
// Package controller exports the Reconciler to the operator's main package. Package cluster calls
// ComputeBackupCurrentCondition to report whether a cluster's backups are up to date.
package schedule

import (
	"cmp"
	"context"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/events"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

// +kubebuilder:rbac:groups=metastore.io,resources=metastorebackupschedules,verbs=get;list;watch;patch
// +kubebuilder:rbac:groups=metastore.io,resources=metastorebackupschedules/status,verbs=get;patch
// +kubebuilder:rbac:groups=metastore.io,resources=metastorebackupschedules/finalizers,verbs=update
// +kubebuilder:rbac:groups=apps,resources=deployments,verbs=get;create;patch;delete

// Reconciler reconciles MetaStoreBackupSchedules. All exported fields must be set before SetupWithManager,
// and must not change afterwards.
type Reconciler struct {
	// Client reads from the informer cache and writes to the API server.
	Client client.Client
	// APIReader reads directly from the API server, bypassing the cache.
	APIReader     client.Reader
	EventRecorder events.EventRecorder
	// DefaultServerImage is the image for change archiver pods if the cluster's image is unknown.
	DefaultServerImage string
	// ImageArchitectures lists the CPU architectures that DefaultServerImage supports. If it is empty,
	// resources.ResolveNodeArchitectures chooses a default.
	ImageArchitectures []string
	// UIDPolicy determines whether the operator or the platform (OpenShift) assigns the user and group IDs of
	// pods.
	UIDPolicy resources.UIDPolicy
	// QueryArchiverProgress asks the change archiver pod at address (HOST:PORT) how far it has archived.
	// Tests replace it; if it is nil, an HTTP request is used.
	QueryArchiverProgress func(ctx context.Context, address string) (backup.ArchiverProgress, error)
	RequeueIntervals      kube.RequeueIntervals
	// Now returns the current time. Tests replace it.
	Now func() time.Time
	// MaxConcurrentReconciles is the maximum number of concurrent reconciles.
	MaxConcurrentReconciles int

	applyBackoff kube.ApplyBackoff
}

// SetupWithManager registers the reconciler and its watches.
func (r *Reconciler) SetupWithManager(mgr ctrl.Manager) error {
	r.EventRecorder = kube.NewTruncatingRecorder(r.EventRecorder)
	return ctrl.NewControllerManagedBy(mgr).
		Named("metastorebackupschedule").
		For(&v1alpha1.MetaStoreBackupSchedule{}, builder.WithPredicates(
			predicate.Or(predicate.GenerationChangedPredicate{}, predicate.AnnotationChangedPredicate{}))).
		Watches(&v1alpha1.MetaStoreBackup{}, handler.EnqueueRequestsFromMapFunc(mapToSchedule)).
		Watches(&corev1.Pod{}, handler.EnqueueRequestsFromMapFunc(mapToSchedule)).
		Watches(&v1alpha1.MetaStoreBackupSchedule{}, handler.Funcs{DeleteFunc: r.onScheduleDeleted}).
		WithOptions(r.RequeueIntervals.ControllerOptions(r.MaxConcurrentReconciles)).
		Complete(r)
}

// mapToSchedule maps a backup or an archiver pod to the schedule that created it.
func mapToSchedule(_ context.Context, o client.Object) []reconcile.Request {
	name := o.GetLabels()[v1alpha1.LabelSchedule]
	if name == "" {
		return nil
	}
	return []reconcile.Request{{NamespacedName: types.NamespacedName{Namespace: o.GetNamespace(), Name: name}}}
}

// Reconcile executes at most one action for a schedule's change archiver and at most one for its backups, and
// updates the schedule's status.
func (r *Reconciler) Reconcile(ctx context.Context, req ctrl.Request) (ctrl.Result, error) {
	s := &v1alpha1.MetaStoreBackupSchedule{}
	if err := r.Client.Get(ctx, req.NamespacedName, s); err != nil || s.DeletionTimestamp != nil {
		deleteMetrics(req.NamespacedName)
		r.applyBackoff.ForgetCluster(req.NamespacedName)
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	kube.EmitInvalidSpecValueWarning(r.EventRecorder, s)
	if err := r.recordHandledBackupNow(ctx, s); client.IgnoreNotFound(err) != nil {
		ctrl.LoggerFrom(ctx).Error(err, "continuing with the backups") // the next reconcile tries again
	}
	changes := r.reconcileArchiver(ctx, s)
	w, err := newScheduleState(s, r.Now())
	if err != nil {
		if err := r.reportInvalidSpec(ctx, s, changes, err); err != nil {
			return ctrl.Result{}, fmt.Errorf("update status: %w", err)
		}
		return ctrl.Result{RequeueAfter: changes.requeueAfter}, nil
	}
	if c := changes.status; c != nil && c.LastGap != nil {
		w.LastArchiveGapAt = c.LastGap.Time
		w.LastGapBackupName = c.GapBackup
	}
	d, err := r.planNextStep(ctx, s, &w)
	if err != nil {
		return ctrl.Result{}, fmt.Errorf("observe state: %w", err)
	}
	actErr := r.executeAndRecordStep(ctx, s, d)
	if err := r.updateStatus(ctx, s, changes, w, d, actErr); err != nil {
		return ctrl.Result{}, fmt.Errorf("update status: %w", err)
	}
	switch {
	case actErr != nil:
		return ctrl.Result{}, actErr
	case d.Action != "":
		return ctrl.Result{RequeueAfter: r.RequeueIntervals.DelayAfterChange}, nil
	case d.RequeueAt.IsZero():
		return ctrl.Result{RequeueAfter: changes.requeueAfter}, nil
	}
	// Requeue at least hourly, so that the schedule adapts if the system clock is changed.
	return ctrl.Result{
		RequeueAfter: min(cmp.Or(changes.requeueAfter, time.Hour), max(r.RequeueIntervals.DelayAfterChange, d.RequeueAt.Sub(w.Now))),
	}, nil
}

// planNextStep decides whether to create or delete a backup, based on the cached backups. If an action is
// needed, it decides again with reads from the API server, because the cache may lack the newest backup.
func (r *Reconciler) planNextStep(
	ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, w *backup.ScheduleState,
) (backup.ScheduleDecision, error) {
	var d backup.ScheduleDecision
	for _, reader := range []client.Reader{r.Client, r.APIReader} {
		list := &v1alpha1.MetaStoreBackupList{}
		if err := reader.List(ctx, list, client.InNamespace(s.Namespace),
			client.MatchingLabels{v1alpha1.LabelSchedule: s.Name}); err != nil {
			return d, fmt.Errorf("list backups: %w", err)
		}
		w.Backups = backupsCreatedBy(s, list.Items)
		used, err := kube.BackupsNeededByRestores(ctx, reader, s.Namespace)
		if err != nil {
			return d, err
		}
		for i := range w.Backups {
			w.Backups[i].NeededByRestore = used[w.Backups[i].Name]
		}
		if d = backup.NextForSchedule(*w); d.Action == "" {
			break
		}
	}
	return d, nil
}

func (r *Reconciler) executeAndRecordStep(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, d backup.ScheduleDecision) error {
	var err error
	switch d.Action {
	case "":
		return nil
	case backup.CreateBackup:
		err = kube.CreateForBackup(ctx, r.Client, r.APIReader, newBackup(s, d), &s.Spec.Template.Spec)
		if apierrors.IsAlreadyExists(err) && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
			err = nil // an earlier reconcile has already created this backup
		}
	case backup.RemoveBackup:
		b := &v1alpha1.MetaStoreBackup{
			ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, Name: d.BackupName, UID: types.UID(d.BackupUID)},
		}
		if err = kube.DeleteIfUIDMatches(ctx, r.Client, b); kube.IsStaleReadError(err) {
			return nil // the backup was already deleted, and a new backup has taken its name
		}
	}
	if err != nil {
		r.EventRecorder.Eventf(s, nil, corev1.EventTypeWarning, v1alpha1.ReasonActionFailed, string(d.Action), "%s: %v", d.Message, err)
		return fmt.Errorf("%s %s: %w", d.Action, d.BackupName, err)
	}
	ctrl.LoggerFrom(ctx).Info("executed step", "step", string(d.Action), "backup", d.BackupName, "reason", d.Reason, "message", d.Message)
	r.EventRecorder.Eventf(s, nil, corev1.EventTypeNormal, d.Reason, string(d.Action), "%s: %s", d.BackupName, d.Message)
	return nil
}

// newBackup builds a backup from the schedule's template. The backup has no owner, because backups outlive
// their schedule.
func newBackup(s *v1alpha1.MetaStoreBackupSchedule, d backup.ScheduleDecision) *v1alpha1.MetaStoreBackup {
	b := &v1alpha1.MetaStoreBackup{
		ObjectMeta: metav1.ObjectMeta{
			Name: d.BackupName, Namespace: s.Namespace, Labels: map[string]string{v1alpha1.LabelSchedule: s.Name},
		},
		Spec: *s.Spec.Template.Spec.DeepCopy(),
	}
	if !d.ScheduledAt.IsZero() {
		b.Annotations = map[string]string{v1alpha1.AnnotationScheduledAt: d.ScheduledAt.UTC().Format(time.RFC3339)}
	}
	return b
}
