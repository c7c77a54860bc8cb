package keyspace

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/completed"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/keyspace"
	"metastore.io/metastore/operator/resources"
)

// componentLabelValue is the value of the component label on keyspace Secrets.
const componentLabelValue = "keyspace"

// executeAndRecordStep executes the action that the planner chose for the keyspace, logs it, and emits a
// Kubernetes event.
func (r *Reconciler) executeAndRecordStep(ctx context.Context, o *observedKeyspace, d keyspace.Decision) error {
	if d.Action == keyspace.NoAction {
		return nil
	}
	if err := r.executeAction(ctx, o, d.Action); err != nil {
		if !kube.IsStaleReadError(err) {
			r.EventRecorder.Eventf(o.keyspaceObject, nil, corev1.EventTypeWarning, v1alpha1.ReasonActionFailed,
				string(d.Action), "%s; this step failed: %v", d.Message, err)
		}
		return fmt.Errorf("%s: %w", d.Action, err)
	}
	kind := corev1.EventTypeNormal
	if d.EmitWarningEvent {
		kind = corev1.EventTypeWarning
	}
	ctrl.LoggerFrom(ctx).Info("executed step", "step", string(d.Action), "reason", d.Reason, "message", d.Message)
	r.EventRecorder.Eventf(o.keyspaceObject, nil, kind, d.Reason, string(d.Action), "%s", d.Message)
	return nil
}

func (r *Reconciler) executeAction(ctx context.Context, o *observedKeyspace, a keyspace.Action) error {
	w := &o.plannerState
	m := &o.clusterConn
	switch a {
	case keyspace.AddFinalizer, keyspace.RemoveFinalizer:
		return kube.SetFinalizer(ctx, r.Client, o.keyspaceObject, v1alpha1.FinalizerKeyspace, a == keyspace.AddFinalizer)
	case keyspace.RemoveSecretFinalizer:
		return kube.SetFinalizer(ctx, r.Client, o.credentialsSecret, v1alpha1.FinalizerKeyspace, false)
	case keyspace.SkipBootstrapRestore:
		annotations := map[string]any{}
		completed.MarkKeyspaceBootstrapped(annotations, o.keyspaceObject)
		return kube.PatchIfUIDMatches(ctx, r.Client, o.keyspaceObject,
			map[string]any{"metadata": map[string]any{"annotations": annotations}})
	case keyspace.WriteSecret:
		err := r.writeSecret(ctx, o)
		if err == nil {
			r.secretWriteLimiter.recordWrite(o.keyspaceObject.UID, o.now)
		}
		return err
	case keyspace.CreateKeyspace:
		return m.keyspaceClient.CreateKeyspace(ctx, m.Endpoints, w.Name, w.DesiredSettings)
	case keyspace.UpdateKeyspace:
		return m.keyspaceClient.UpdateKeyspaceSettings(ctx, m.Endpoints, w.Name, w.ObservedKeyspace.Settings, w.DesiredSettings)
	case keyspace.UpdateLimits:
		return m.keyspaceClient.UpdateKeyspaceSettings(ctx, m.Endpoints, w.Name, w.ObservedKeyspace.Settings, *w.PendingLimitsUpdate)
	case keyspace.DisarmNoSpaceAlarm:
		return m.keyspaceClient.DisarmKeyspaceAlarms(ctx, m.Endpoints, w.Name)
	case keyspace.CreateFinalBackup:
		return r.createFinalBackup(ctx, o)
	case keyspace.DeleteKeyspace:
		if err := r.checkCachedKeyspaceIsCurrent(ctx, o.keyspaceObject); err != nil {
			return err
		}
		return m.keyspaceClient.DeleteKeyspace(ctx, m.Endpoints, w.Name)
	}
	return fmt.Errorf("unknown action: %q", a)
}

// checkCachedKeyspaceIsCurrent returns kube.ErrStaleObservation if the cached MetaStoreKeyspace is out of date. It guards
// destructive actions: for example, the user may have just set deletionPolicy to Retain.
func (r *Reconciler) checkCachedKeyspaceIsCurrent(ctx context.Context, k *v1alpha1.MetaStoreKeyspace) error {
	latest, err := kube.GetOrNil(ctx, r.APIReader, k, k.Name, &v1alpha1.MetaStoreKeyspace{})
	if err != nil {
		return err
	}
	if latest == nil || latest.UID != k.UID || latest.Generation != k.Generation {
		return kube.ErrStaleObservation
	}
	return nil
}

func hasFinalizer(k *v1alpha1.MetaStoreKeyspace) bool {
	return slices.Contains(k.Finalizers, v1alpha1.FinalizerKeyspace)
}

// writeSecret creates the Secret with the keyspace's client credentials, or patches the existing one with
// optimistic locking. Server-side apply is not used, because it would take over a Secret that someone else
// has created in the meantime.
func (r *Reconciler) writeSecret(ctx context.Context, o *observedKeyspace) error {
	if o.credentialsSecret != nil {
		adopt := !metav1.IsControlledBy(o.credentialsSecret, o.keyspaceObject)
		// Before adopting the Secret or updating a terminating one, make sure that the cached
		// MetaStoreKeyspace is current. The cache may not show yet that it is being deleted.
		if adopt || o.credentialsSecret.DeletionTimestamp != nil {
			if err := r.checkCachedKeyspaceIsCurrent(ctx, o.keyspaceObject); err != nil {
				return err
			}
		}
		updated := o.credentialsSecret.DeepCopy()
		updated.Data = o.desiredCredentials.MergeIntoSecretData(updated.Data)
		resources.UpdateInheritedMetadata(updated, o.cluster.Spec.InheritedMetadata)
		if adopt {
			updated.OwnerReferences = append(updated.OwnerReferences, controllerOwnerRef(o.keyspaceObject))
		}
		if o.secretNeedsFinalizer() {
			controllerutil.AddFinalizer(updated, v1alpha1.FinalizerKeyspace)
		} else {
			controllerutil.RemoveFinalizer(updated, v1alpha1.FinalizerKeyspace)
		}
		patch := client.MergeFromWithOptions(o.credentialsSecret, client.MergeFromWithOptimisticLock{})
		return r.Client.Patch(ctx, updated, patch, client.FieldOwner(resources.FieldManager))
	}
	err := r.Client.Create(ctx, newSecret(o), client.FieldOwner(resources.FieldManager))
	if apierrors.IsAlreadyExists(err) && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause) {
		return kube.ErrStaleObservation
	}
	return err
}

// newSecret builds the Secret with the keyspace's client credentials, which is garbage-collected with the
// MetaStoreKeyspace. Its type is Opaque instead of kubernetes.io/tls, because it has no certificate while
// client TLS is disabled, and a Secret's type is immutable.
func newSecret(o *observedKeyspace) *corev1.Secret {
	labels := resources.CommonLabels(o.plannerState.Name)
	labels[kube.LabelComponent] = componentLabelValue
	s := &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{
			Name: o.plannerState.SecretName, Namespace: o.keyspaceObject.Namespace, Labels: labels,
			OwnerReferences: []metav1.OwnerReference{controllerOwnerRef(o.keyspaceObject)},
		},
		Type: corev1.SecretTypeOpaque, Data: o.desiredCredentials.MergeIntoSecretData(nil),
	}
	resources.Inherit(s, o.cluster.Spec.InheritedMetadata)
	if o.secretNeedsFinalizer() {
		s.Finalizers = []string{v1alpha1.FinalizerKeyspace}
	}
	return s
}
