package keyspace

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/cluster"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/keyspace"
	"metastore.io/metastore/operator/resources"
)

// observeBootstrap finds out whether the keyspace still waits for the restore that it begins with. The
// restore notes its end at the MetaStoreKeyspace. Until then, only the restore gets a Secret, which opens
// nothing any more once clients have theirs.
func (r *Reconciler) observeBootstrap(ctx context.Context, o *observation) error {
	k := o.object
	if cluster.HasBegun(k) || k.DeletionTimestamp != nil {
		return nil
	}
	name := k.Spec.Bootstrap.Restore
	found, err := kube.Fetch(ctx, r.Live, k, name, &v1alpha1.MetaStoreRestore{})
	if err != nil {
		return err
	}
	o.world.SecretName = resources.BootstrapSecretName(k)
	o.world.Awaits = awaited(k, name, found)
	o.world.Loading = found != nil && !o.world.Awaits.Input &&
		slices.ContainsFunc(found.Status.Steps, func(s v1alpha1.RestoreStep) bool { return s.Name == v1alpha1.RestoreStepLoad })
	return nil
}

// awaited says how a restore is going; found is nil if it does not exist.
func awaited(k *v1alpha1.MetaStoreKeyspace, name string, found *v1alpha1.MetaStoreRestore) *keyspace.Hindrance {
	wait := func(person bool, format string, args ...any) *keyspace.Hindrance {
		return &keyspace.Hindrance{
			Reason: v1alpha1.ReasonAwaitingRestore, Input: person,
			Message: fmt.Sprintf("clients can use the keyspace once MetaStoreRestore %s is complete; ", name) + fmt.Sprintf(format, args...),
		}
	}
	switch {
	case found == nil:
		return wait(false, "it does not exist yet")
	case found.Spec.KeyspaceName != k.Name:
		return wait(true, "it is not for this keyspace: make it again with mode Keyspace and keyspaceName %s", k.Name)
	}
	if at := found.Status.CompletedAt; at.Before(&k.CreationTimestamp) && meta.IsStatusConditionTrue(found.Status.Conditions, v1alpha1.ConditionComplete) {
		return wait(true, "it was for an earlier keyspace; delete it and make it again")
	}
	if failed := meta.FindStatusCondition(found.Status.Conditions, v1alpha1.ConditionFailed); failed != nil && failed.Status == "True" {
		return wait(true, "it has failed, so delete it and make it again: %s", failed.Message)
	}
	if ready := meta.FindStatusCondition(found.Status.Conditions, v1alpha1.ConditionReady); ready != nil {
		return wait(false, "%s", ready.Message)
	}
	return wait(false, "it has not begun yet")
}
