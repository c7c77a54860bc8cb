// Package kube contains the Kubernetes API helpers that all controllers share. It applies objects with
// server-side apply, deletes and patches objects with UID preconditions, sets conditions, emits events, and
// interprets the status of Jobs, pods and volumes.
//
// The package does not decide what a controller does next, and keeps no state except in ApplyBackoff and
// OptionalKindCache. Package controller re-exports RequeueIntervals.
package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"metastore.io/metastore/operator/resources"
)

// Labels on the objects that the operator creates.
const (
	LabelInstance  = "app.kubernetes.io/instance"
	LabelComponent = "app.kubernetes.io/component"
	LabelManagedBy = "app.kubernetes.io/managed-by"
)

// RequeueIntervals configures how soon an object is reconciled again if no watch event arrives.
type RequeueIntervals struct {
	// DelayAfterChange is the delay before the next reconcile after one that changed something. It lets the informer
	// caches catch up with the change.
	DelayAfterChange time.Duration
	// WaitingPollInterval is the requeue interval for an object that is waiting for progress, such as a Job
	// finishing or a pod becoming ready.
	WaitingPollInterval time.Duration
	// IdlePollInterval is the requeue interval for an object that is not waiting for any progress.
	IdlePollInterval time.Duration
	// InitialErrorBackoff and MaxErrorBackoff bound the exponential backoff after errors.
	InitialErrorBackoff, MaxErrorBackoff time.Duration
}

// ControllerOptions returns the controller options that all controllers use.
func (p RequeueIntervals) ControllerOptions(concurrency int) controller.Options {
	return controller.Options{
		MaxConcurrentReconciles: max(1, concurrency),
		RateLimiter: workqueue.NewTypedItemExponentialFailureRateLimiter[reconcile.Request](p.InitialErrorBackoff,
			p.MaxErrorBackoff),
	}
}

// ErrStaleObservation means that an object has changed since the reconcile read it, so the planned action was
// abandoned.
var ErrStaleObservation = errors.New("the object has changed since it was observed")

// IsStaleReadError reports whether an action failed only because an object has changed since it was
// observed. The next reconcile sees the change, so such a failure is not reported to the user.
func IsStaleReadError(err error) bool {
	return apierrors.IsConflict(err) || errors.Is(err, ErrStaleObservation)
}

// RefusalMessage returns the API server's message if validation, authorization, a quota or admission control has
// refused a request, which then had no effect. An admission webhook that is down counts too. For any other error,
// it returns "".
func RefusalMessage(err error) string {
	var status apierrors.APIStatus
	if IsStaleReadError(err) || !errors.As(err, &status) {
		return ""
	}
	message := status.Status().Message
	// A webhook chooses its own status code.
	fromWebhook := strings.Contains(message, "admission webhook") || strings.Contains(message, "failed calling webhook")
	if fromWebhook || apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) ||
		apierrors.IsRequestEntityTooLargeError(err) {
		return message
	}
	return ""
}

// GetOrNil gets the named object from the namespace that the object sibling is in. It returns nil if the
// object does not exist.
func GetOrNil[T client.Object](ctx context.Context, c client.Reader, sibling client.Object, name string, into T) (T, error) {
	var zero T
	err := c.Get(ctx, client.ObjectKey{Namespace: sibling.GetNamespace(), Name: name}, into)
	switch {
	case err == nil:
		return into, nil
	case client.IgnoreNotFound(err) == nil:
		return zero, nil
	}
	return zero, fmt.Errorf("get %T %s: %w", into, name, err)
}

// DeleteIfUIDMatches deletes an object with a UID precondition, so that a newer object with the same name is
// never deleted. It succeeds if the object is already gone.
func DeleteIfUIDMatches(ctx context.Context, c client.Client, o client.Object, opts ...client.DeleteOption) error {
	uid := o.GetUID()
	opts = append(opts, client.Preconditions{UID: &uid})
	if err := c.Delete(ctx, o, opts...); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("delete %s: %w", o.GetName(), err)
	}
	return nil
}

// PatchIfUIDMatches sends a merge patch with a UID precondition, so that a newer object with the same name is
// never patched. It does not modify o.
func PatchIfUIDMatches(ctx context.Context, c client.Client, o client.Object, patch map[string]any) error {
	metadata, _ := patch["metadata"].(map[string]any)
	if metadata == nil {
		metadata = map[string]any{}
		patch["metadata"] = metadata
	}
	metadata["uid"] = string(o.GetUID())
	body, err := json.Marshal(patch)
	if err != nil {
		return err
	}
	return c.Patch(ctx, o.DeepCopyObject().(client.Object), client.RawPatch(types.MergePatchType, body),
		client.FieldOwner(resources.FieldManager))
}

// AnnotationPatch returns a merge patch that sets one annotation, or removes it if value is nil.
func AnnotationPatch(name string, value any) map[string]any {
	return map[string]any{"metadata": map[string]any{"annotations": map[string]any{name: value}}}
}
