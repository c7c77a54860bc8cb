package kube

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
)

// GetBoundVolume returns the PersistentVolume that a PVC is bound to. It returns nil if the PVC is unbound,
// or if the operator may not read volumes.
func GetBoundVolume(ctx context.Context, live client.Reader, pvc *corev1.PersistentVolumeClaim) (*corev1.PersistentVolume, error) {
	if pvc.Spec.VolumeName == "" {
		return nil, nil
	}
	pv := &corev1.PersistentVolume{}
	switch err := live.Get(ctx, client.ObjectKey{Name: pvc.Spec.VolumeName}, pv); {
	case isNotFoundOrForbidden(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("get the volume of %s: %w", pvc.Name, err)
	}
	return pv, nil
}

// ExplainMissingBackupData returns a message if the data of a complete backup is lost because its
// destination PVC was deleted, and otherwise "". A PVC that was created after the backup started counts as
// deleted. So does a Terminating PVC, which remains only until the backup's Job is gone.
func ExplainMissingBackupData(ctx context.Context, live client.Reader, b *v1alpha1.MetaStoreBackup) (string, error) {
	to := b.Spec.Destination.PVC
	if to == nil {
		return "", nil
	}
	pvc, err := GetOrNil(ctx, live, b, to.ClaimName, &corev1.PersistentVolumeClaim{})
	if err != nil {
		return "", err
	}
	if pvc != nil && pvc.DeletionTimestamp == nil && !b.Status.StartedAt.Before(&pvc.CreationTimestamp) {
		return "", nil
	}
	return fmt.Sprintf("PVC %s was deleted, and the backup with it", to.ClaimName), nil
}

// ListNodeMetadata returns the metadata of the nodes that match a selector. known is false if the operator
// may not list nodes.
func ListNodeMetadata(
	ctx context.Context, live client.Reader, selector labels.Selector,
) (nodes []metav1.PartialObjectMetadata, known bool, err error) {
	list := &metav1.PartialObjectMetadataList{}
	list.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("NodeList"))
	switch err := live.List(ctx, list, client.MatchingLabelsSelector{Selector: selector}); {
	case isNotFoundOrForbidden(err):
		return nil, false, nil
	case err != nil:
		return nil, false, fmt.Errorf("list nodes: %w", err)
	}
	return list.Items, true, nil
}

func isNotFoundOrForbidden(err error) bool {
	return apierrors.IsNotFound(err) || apierrors.IsForbidden(err)
}
