package kube

import (
	"context"

	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"metastore.io/metastore/operator/resources"
)

// SetFinalizer adds or removes a finalizer. It does nothing if the object no longer exists.
func SetFinalizer(ctx context.Context, c client.Client, o client.Object, finalizer string, on bool) error {
	// The type assertion cannot fail, because a deep copy has the type of the original.
	updated := o.DeepCopyObject().(client.Object)
	if on {
		controllerutil.AddFinalizer(updated, finalizer)
	} else {
		controllerutil.RemoveFinalizer(updated, finalizer)
	}
	// A merge patch replaces the whole finalizer list, so use optimistic locking to avoid undoing a
	// concurrent change.
	patch := client.MergeFromWithOptions(o, client.MergeFromWithOptimisticLock{})
	return client.IgnoreNotFound(c.Patch(ctx, updated, patch, client.FieldOwner(resources.FieldManager)))
}
