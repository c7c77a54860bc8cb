// Package v1alpha1 contains the Go types of the custom resources in the metastore.io API group.
//
// The API server rejects invalid objects with CEL rules, which are declared next to the fields they validate.
// Each message states the rejected value and what is allowed. CEL cannot compare RocksDB's memory with the
// container's, so operator/tuning checks that and the ConfigValid condition reports the result.
//
// Any operator package may import this package, which imports no other package of this repository. `make
// generate` generates zz_generated.deepcopy.go and the CRDs in config/crd from these types.
//
// +kubebuilder:object:generate=true
// +groupName=metastore.io
package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// GroupVersion is the group and version of every kind in this package.
var GroupVersion = schema.GroupVersion{Group: "metastore.io", Version: "v1alpha1"}

var schemeBuilder = runtime.NewSchemeBuilder(func(s *runtime.Scheme) error {
	s.AddKnownTypes(GroupVersion, &MetaStoreCluster{}, &MetaStoreClusterList{})
	s.AddKnownTypes(GroupVersion, &MetaStoreRestore{}, &MetaStoreRestoreList{})
	s.AddKnownTypes(GroupVersion, &MetaStoreBackup{}, &MetaStoreBackupList{}, &MetaStoreBackupSchedule{}, &MetaStoreBackupScheduleList{})
	s.AddKnownTypes(GroupVersion, &MetaStoreKeyspace{}, &MetaStoreKeyspaceList{})
	metav1.AddToGroupVersion(s, GroupVersion)
	return nil
})

// AddToScheme registers this package's kinds.
var AddToScheme = schemeBuilder.AddToScheme
