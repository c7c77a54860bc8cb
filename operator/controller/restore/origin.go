package restore

import (
	"context"
	"fmt"

	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/completed"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// recordOrigin brings the restore's resources.Origin up to date. For a copy, it first deletes any copies of the
// original's Jobs.
func (r *Reconciler) recordOrigin(ctx context.Context, object *v1alpha1.MetaStoreRestore) error {
	origin := resources.OriginOfRestoreCopy(object)
	finished := kube.RestoreFinished(object)
	if _, recorded := object.Annotations[resources.AnnotationOrigin]; finished && !recorded {
		if err := r.upgradeFinishedRestore(ctx, object); err != nil {
			return err
		}
	}
	failed := meta.FindStatusCondition(object.Status.Conditions, v1alpha1.ConditionFailed)
	switch {
	case origin == nil && object.DeletionTimestamp != nil:
		return nil
	case origin == nil:
		origin = &resources.Origin{Name: object.Name, UID: object.UID, Request: lastingRequestID(object)}
		if failed != nil {
			origin.Outcome = v1alpha1.ConditionFailed
			origin.Reason = failed.Reason
		}
	case !finished:
		for _, kind := range jobKindsForMode(object.Spec.Mode) {
			name := resources.RestoreJobName(object.Name, string(kind))
			if err := kube.DeleteCopiedJob(ctx, r.Client, r.APIReader, object, name); err != nil {
				return err
			}
		}
	}
	failedToExecute := failed != nil && failed.Reason != v1alpha1.ReasonRestoreAlreadyExecuted
	if finished && !failedToExecute {
		origin.Outcome = v1alpha1.ConditionComplete
		origin.Reason = ""
	}
	return kube.RecordOrigin(ctx, r.Client, object, origin)
}

// observeOriginal returns what is known about the original of a restore that is a copy, and otherwise nil.
func observeOriginal(object *v1alpha1.MetaStoreRestore) *restore.Original {
	origin := resources.OriginOfRestoreCopy(object)
	if origin == nil {
		return nil
	}
	return &restore.Original{
		Outcome: restore.Outcome(origin.Outcome), Reason: origin.Reason,
		IsOtherRequest: origin.Request != "" && origin.Request != lastingRequestID(object),
	}
}

// lastingRequestID returns the request ID that does not depend on how the source is accessed.
func lastingRequestID(object *v1alpha1.MetaStoreRestore) string {
	ids := completed.RestoreRequestIDs(object)
	return ids[len(ids)-1]
}

// upgradeFinishedRestore updates what an older operator wrote for a finished restore: the PVCs get all of its request
// IDs, and a skipped restore is reported as healthy.
func (r *Reconciler) upgradeFinishedRestore(ctx context.Context, object *v1alpha1.MetaStoreRestore) error {
	if len(completed.RestoreRequestIDs(object)) > 1 {
		if err := r.completeRequestIDsOnPVCs(ctx, object); err != nil {
			return err
		}
	}
	failed := meta.FindStatusCondition(object.Status.Conditions, v1alpha1.ConditionFailed)
	if failed == nil || failed.Reason != v1alpha1.ReasonRestoreAlreadyExecuted {
		return nil
	}
	patch := client.MergeFromWithOptions(object.DeepCopy(), client.MergeFromWithOptimisticLock{})
	ready := kube.TrueCondition(failed.Reason, failed.Message)
	kube.SetCondition(&object.Status.Conditions, object, r.Now(), v1alpha1.ConditionReady, ready)
	meta.RemoveStatusCondition(&object.Status.Conditions, v1alpha1.ConditionStalled)
	if err := r.Client.Status().Patch(ctx, object, patch, client.FieldOwner(resources.FieldManager)); err != nil {
		return fmt.Errorf("update status: %w", err)
	}
	return nil
}

func (r *Reconciler) completeRequestIDsOnPVCs(ctx context.Context, object *v1alpha1.MetaStoreRestore) error {
	key := client.ObjectKey{Namespace: object.Namespace, Name: object.Spec.ClusterName}
	if object.Spec.Mode == v1alpha1.RestoreKeyspace {
		k, err := kube.GetOrNil(ctx, r.APIReader, object, object.Spec.KeyspaceName, &v1alpha1.MetaStoreKeyspace{})
		if k == nil {
			return err
		}
		key = kube.ClusterKeyForKeyspace(k)
	}
	pvcs, err := r.listMemberPVCs(ctx, key)
	if err != nil || !isRestoreListedOnPVCs(object, pvcs) {
		return err
	}
	for _, pvc := range pvcs {
		annotations := map[string]any{}
		if object.Spec.Mode == v1alpha1.RestoreKeyspace {
			completed.RecordKeyspaceRestored(annotations, object, pvcs)
		} else {
			completed.Annotate(annotations, completed.AppendRestore(completed.RequestIDs(pvcs...), object))
		}
		if err := r.patchIfUIDMatches(ctx, pvc, map[string]any{
			"metadata": map[string]any{"annotations": annotations, "resourceVersion": pvc.ResourceVersion},
		}); err != nil {
			return err
		}
	}
	return nil
}
