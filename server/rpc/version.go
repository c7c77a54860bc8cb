package rpc

import "metastore.io/metastore/server/store/etcdsnap"

// The versions that this build reports. Clients and tools read EtcdVersion.
const (
	// EtcdVersion is the etcd release whose API the server implements.
	EtcdVersion = "3.7.3"
	// Version is the version of MetaStore.
	Version = "0.2.0"
)

// storageVersion returns the storage version that etcd would report at the current cluster version.
func (s *Server) storageVersion() string {
	return etcdsnap.StorageVersionForCluster(s.backend.Keyspace().ClusterVersion())
}
