// Package etcdsnap reads and writes snapshots in etcd's own format, a bbolt database, which
// the Snapshot call of etcd v3.7 sends and etcdutl restores. So users can move from etcd to
// MetaStore and back. Prepare and Stream generate such a file from a frozen view of the state,
// and Compose writes one from the parts of a keyspace. Open and CopyTo fill an engine from a
// file of etcd v3.5 to v3.7, or of this package. Both directions keep only a batch of rows in
// memory, besides the keys that CopyTo sorts.
//
// Packages rpc and backup write these files, storage and backup read them, and cmd/metastore shows their
// status. CopyTo starts goroutines and waits for them. The buckets are:
//
//	key              main 8 | '_' | sub 8 | 't' for a tombstone    mvccpb.KeyValue
//	meta             consistent_index, term                        8 bytes
//	                 confState                                     raftpb.ConfState in JSON
//	                 scheduledCompactRev, finishedCompactRev       main 8 | '_' | sub 8
//	                 storageVersion                                "3.7.0", or "3.6.0" in a downgrade
//	lease            ID 8                                          leasepb.Lease
//	alarm            etcdserverpb.AlarmMember                      nothing
//	cluster          clusterVersion                                "3.7.0"
//	                 downgrade                                     target and that it is allowed, in JSON
//	members          ID in hexadecimal                             member in JSON
//	members_removed  ID in hexadecimal                             "removed"
//	auth             authEnabled                                   1 byte: 0 or 1
//	                 authRevision                                  8 bytes
//	authUsers        name                                          authpb.User
//	authRoles        name                                          authpb.Role
//
// Integers are big endian. Rows of the bucket key are the rows of engine.Revisions
// without the keyspace's prefix. A snapshot is the database, whose size is a multiple
// of 512, and the 32 bytes of its SHA-256.
package etcdsnap

import "crypto/sha256"

// StorageVersion is the version of the buckets that this package writes.
const StorageVersion = "3.7.0"

var (
	bucketKey            = []byte("key")
	bucketMeta           = []byte("meta")
	bucketLease          = []byte("lease")
	bucketAlarm          = []byte("alarm")
	bucketCluster        = []byte("cluster")
	bucketMembers        = []byte("members")
	bucketMembersRemoved = []byte("members_removed")
	bucketAuth           = []byte("auth")
	bucketAuthUsers      = []byte("authUsers")
	bucketAuthRoles      = []byte("authRoles")

	buckets = [][]byte{
		bucketKey, bucketMeta, bucketLease, bucketAlarm, bucketCluster, bucketMembers, bucketMembersRemoved,
		bucketAuth, bucketAuthUsers, bucketAuthRoles,
	}

	metaIndex          = []byte("consistent_index")
	metaTerm           = []byte("term")
	metaConfState      = []byte("confState")
	metaScheduled      = []byte("scheduledCompactRev")
	metaFinished       = []byte("finishedCompactRev")
	metaStorageVersion = []byte("storageVersion")
	clusterVersion     = []byte("clusterVersion")
	clusterDowngrade   = []byte("downgrade")
	authEnabled        = []byte("authEnabled")
	authRevision       = []byte("authRevision")
)

const (
	// sumBytes is the length of the SHA-256 at the end of a snapshot. A file has one if its
	// size is a multiple of sectorBytes plus sumBytes.
	sumBytes    = sha256.Size
	sectorBytes = 512

	// batchBytes bounds the rows that one batch of CopyTo holds.
	batchBytes = 4 << 20
	// rowOverheadBytes estimates the memory of a row in a batch, without its key and value.
	rowOverheadBytes = 96

	// revisionBytes is the length of a revision: main 8, '_', sub 8.
	revisionBytes = 8 + 1 + 8
)
