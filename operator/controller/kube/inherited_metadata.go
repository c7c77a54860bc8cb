package kube

import (
	"context"
	"fmt"

	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/resources"
)

// InheritFromCluster adds a cluster's spec.inheritedMetadata to a new object. A cluster that does not exist, or that
// the operator may not read, adds nothing.
func InheritFromCluster(ctx context.Context, c client.Reader, o client.Object, key client.ObjectKey) error {
	cluster := &v1alpha1.MetaStoreCluster{}
	switch err := c.Get(ctx, key, cluster); {
	case isNotFoundOrForbidden(err):
		return nil
	case err != nil:
		return fmt.Errorf("get MetaStoreCluster %s: %w", key, err)
	}
	resources.Inherit(o, cluster.Spec.InheritedMetadata)
	return nil
}

// InheritFromKeyspace is like InheritFromCluster, for the cluster that hosts a keyspace. A cluster that has never
// served the keyspace adds nothing, because anyone can reference any cluster.
func InheritFromKeyspace(ctx context.Context, c client.Reader, o client.Object, k *v1alpha1.MetaStoreKeyspace) error {
	if k.Status.Keyspace == "" {
		return nil
	}
	return InheritFromCluster(ctx, c, o, ClusterKeyForKeyspace(k))
}

// InheritFromBackupSource is like InheritFromCluster, for the cluster or keyspace that a backup in the namespace of o
// references.
func InheritFromBackupSource(ctx context.Context, c client.Reader, o client.Object, s *v1alpha1.MetaStoreBackupSpec) error {
	if s.KeyspaceRef == nil {
		return InheritFromCluster(ctx, c, o, client.ObjectKey{Namespace: o.GetNamespace(), Name: s.ClusterRef.Name})
	}
	k, err := GetOrNil(ctx, c, o, s.KeyspaceRef.Name, &v1alpha1.MetaStoreKeyspace{})
	if k == nil {
		return err
	}
	return InheritFromKeyspace(ctx, c, o, k)
}

// CreateForBackup creates an object for a backup or a schedule, with the metadata that it inherits from their source.
func CreateForBackup(ctx context.Context, c client.Writer, live client.Reader, o client.Object, s *v1alpha1.MetaStoreBackupSpec) error {
	if err := InheritFromBackupSource(ctx, live, o, s); err != nil {
		return err
	}
	return c.Create(ctx, o, client.FieldOwner(resources.FieldManager))
}
