package rpc

import "metastore.io/metastore/server/store/etcdsnap"

// The versions that this build reports. Clients and tools read EtcdVersion.
const (
	// EtcdVersion is the release of etcd whose API is served.
	EtcdVersion = "3.7.3"
	// Version is the version of MetaStore.
	Version = "0.2.0"
)

// storageVersion is the storage version that etcd reports in a cluster of this version.
func (s *Server) storageVersion() string {
	return etcdsnap.StorageVersionOf(s.b.Keyspace().ClusterVersion())
}
