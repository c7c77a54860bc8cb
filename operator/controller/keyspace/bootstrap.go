package keyspace

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/completed"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/keyspace"
	"metastore.io/metastore/operator/resources"
)

// observeBootstrapRestore determines whether the keyspace is still waiting for its initial restore
// (spec.bootstrap). The restore annotates the MetaStoreKeyspace when it completes. Until then, the operator
// issues only temporary credentials for the restore Job, which become invalid when the clients' Secret is
// created.
func (r *Reconciler) observeBootstrapRestore(ctx context.Context, o *observedKeyspace) error {
	k := o.keyspaceObject
	if completed.IsKeyspaceBootstrapped(k) || k.DeletionTimestamp != nil {
		return nil
	}
	name := k.Spec.Bootstrap.Restore
	restore, err := kube.GetOrNil(ctx, r.APIReader, k, name, &v1alpha1.MetaStoreRestore{})
	if err != nil {
		return err
	}
	o.plannerState.SecretName = resources.BootstrapSecretName(k)
	o.plannerState.RestorePendingReason = explainPendingBootstrapRestore(k, name, restore)
	o.plannerState.BootstrapRestoreRunning = restore != nil && !o.plannerState.RestorePendingReason.NeedsUserAction &&
		slices.ContainsFunc(restore.Status.Steps, func(s v1alpha1.RestoreStep) bool { return s.Name == v1alpha1.RestoreStepLoad })
	return nil
}

// explainPendingBootstrapRestore describes why the keyspace is still waiting for its initial restore
// (spec.bootstrap). restore is nil if the MetaStoreRestore does not exist.
func explainPendingBootstrapRestore(k *v1alpha1.MetaStoreKeyspace, name string, restore *v1alpha1.MetaStoreRestore) *keyspace.WaitReason {
	wait := func(needsUser bool, format string, args ...any) *keyspace.WaitReason {
		return &keyspace.WaitReason{
			Reason: v1alpha1.ReasonAwaitingRestore, NeedsUserAction: needsUser,
			Message: fmt.Sprintf("Clients can use the keyspace once MetaStoreRestore %s completes: ", name) + fmt.Sprintf(format, args...),
		}
	}
	switch {
	case restore == nil:
		return wait(false, "the restore does not exist yet")
	case restore.Spec.KeyspaceName != k.Name:
		return wait(true, "the restore is not for this keyspace; recreate it with mode Keyspace and keyspaceName %s", k.Name)
	}
	if at := restore.Status.CompletedAt; at.Before(&k.CreationTimestamp) &&
		meta.IsStatusConditionTrue(restore.Status.Conditions, v1alpha1.ConditionComplete) {
		return wait(true, "the restore ran for a previous keyspace; delete and recreate it")
	}
	if failed := meta.FindStatusCondition(restore.Status.Conditions, v1alpha1.ConditionFailed); failed != nil && failed.Status == "True" {
		return wait(true, "the restore failed, so delete and recreate it: %s", failed.Message)
	}
	if ready := meta.FindStatusCondition(restore.Status.Conditions, v1alpha1.ConditionReady); ready != nil {
		return wait(false, "%s", ready.Message)
	}
	return wait(false, "the restore has not started yet")
}
