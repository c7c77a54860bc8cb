package kube

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

// RestoreFinished reports whether a restore has completed or failed.
func RestoreFinished(r *v1alpha1.MetaStoreRestore) bool {
	return meta.IsStatusConditionTrue(r.Status.Conditions, v1alpha1.ConditionComplete) ||
		meta.IsStatusConditionTrue(r.Status.Conditions, v1alpha1.ConditionFailed)
}

// BackupsNeededByRestores returns the names of the MetaStoreBackups that unfinished restores in a namespace
// reference, either directly or by artifact path.
func BackupsNeededByRestores(ctx context.Context, c client.Reader, namespace string) (map[string]bool, error) {
	restores := &v1alpha1.MetaStoreRestoreList{}
	if err := c.List(ctx, restores, client.InNamespace(namespace)); err != nil {
		return nil, fmt.Errorf("list restores: %w", err)
	}
	out := map[string]bool{}
	var artifacts []string
	for i := range restores.Items {
		r := &restores.Items[i]
		switch s := r.Spec.Source; {
		case s == nil || RestoreFinished(r):
		case s.BackupRef != nil:
			out[s.BackupRef.Name] = true
		case s.Artifact != nil:
			artifacts = append(artifacts, resources.PathInDestination(s.Artifact.Destination, s.Artifact.Name))
		}
	}
	if len(artifacts) == 0 {
		return out, nil
	}
	backups := &v1alpha1.MetaStoreBackupList{}
	if err := c.List(ctx, backups, client.InNamespace(namespace)); err != nil {
		return nil, fmt.Errorf("list backups: %w", err)
	}
	for i := range backups.Items {
		b := &backups.Items[i]
		// Match by prefix, because a restore's artifact path may omit the trailing backup UID.
		if slices.ContainsFunc(artifacts, func(name string) bool {
			return strings.HasPrefix(resources.BackupArtifactPath(b)+"/", name+"/")
		}) {
			out[b.Name] = true
		}
	}
	return out, nil
}
