package rpc

// These constants are the versions that this build reports. etcd clients and tools see EtcdVersion.
const (
	// EtcdVersion is the etcd release whose API the server implements.
	EtcdVersion = "3.7.3"
	// Version is the version of MetaStore. `make generate` copies it from the Makefile.
	Version = "0.5.0"
)
