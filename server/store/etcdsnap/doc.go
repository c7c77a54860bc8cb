// Package etcdsnap reads and writes snapshots in etcd's format: the bbolt database that the Snapshot RPC of
// etcd v3.7 streams and that etcdutl restores. This lets users migrate from etcd to MetaStore and back.
// A Streamer generates such a file from an immutable view of the state, and WriteKeyspaceSnapshot writes one from a
// KeyspaceData. Open and CopyToEngine load a file from etcd v3.5 to v3.7, or from this package, into an engine.
// Both directions keep only one batch of rows in memory, apart from the keys that CopyToEngine sorts.
//
// Packages rpc and backup write these files, packages storage and backup read them, and cmd/metastore shows
// their status. CopyToEngine starts goroutines and waits for them. The buckets are:
//
//	key              main 8 | '_' | sub 8 | 't' for a tombstone    mvccpb.KeyValue
//	meta             consistent_index, term                        8 bytes
//	                 confState                                     raftpb.ConfState in JSON
//	                 scheduledCompactRev, finishedCompactRev       main 8 | '_' | sub 8
//	                 storageVersion                                "3.7.0", or "3.6.0" in a downgrade
//	lease            ID 8                                          leasepb.Lease
//	alarm            etcdserverpb.AlarmMember                      empty
//	cluster          clusterVersion                                "3.7.0"
//	                 downgrade                                     target version and enabled flag in JSON
//	members          ID in hexadecimal                             member in JSON
//	members_removed  ID in hexadecimal                             "removed"
//	auth             authEnabled                                   1 byte: 0 or 1
//	                 authRevision                                  8 bytes
//	authUsers        name                                          authpb.User
//	authRoles        name                                          authpb.Role
//
// Integers are big endian. The rows of the key bucket are the rows of engine.RevisionsSpace without the keyspace's
// prefix. A snapshot consists of the database, whose size is a multiple of 512, followed by its 32-byte
// SHA-256 hash.
package etcdsnap

import "crypto/sha256"

// StorageVersion is the etcd storage version that this package writes.
const StorageVersion = "3.7.0"

var (
	keyBucketName            = []byte("key")
	metaBucketName           = []byte("meta")
	leaseBucketName          = []byte("lease")
	alarmBucketName          = []byte("alarm")
	clusterBucketName        = []byte("cluster")
	membersBucketName        = []byte("members")
	membersRemovedBucketName = []byte("members_removed")
	authBucketName           = []byte("auth")
	authUsersBucketName      = []byte("authUsers")
	authRolesBucketName      = []byte("authRoles")

	allBucketNames = [][]byte{
		keyBucketName, metaBucketName, leaseBucketName, alarmBucketName, clusterBucketName, membersBucketName, membersRemovedBucketName,
		authBucketName, authUsersBucketName, authRolesBucketName,
	}

	consistentIndexKey     = []byte("consistent_index")
	raftTermKey            = []byte("term")
	confStateKey           = []byte("confState")
	scheduledCompactRevKey = []byte("scheduledCompactRev")
	finishedCompactRevKey  = []byte("finishedCompactRev")
	storageVersionKey      = []byte("storageVersion")
	clusterVersionKey      = []byte("clusterVersion")
	downgradeKey           = []byte("downgrade")
	authEnabledKey         = []byte("authEnabled")
	authRevisionKey        = []byte("authRevision")
)

const (
	// sha256TrailerBytes is the length of the SHA-256 hash at the end of a snapshot. As in etcd, a file is
	// assumed to end with a hash if its size modulo dbSizeAlignmentBytes equals sha256TrailerBytes.
	sha256TrailerBytes   = sha256.Size
	dbSizeAlignmentBytes = 512

	// maxCopyBatchBytes limits the size of one batch in CopyToEngine.
	maxCopyBatchBytes = 4 << 20
	// rowOverheadBytes estimates the memory that a write batch uses per row, in addition to the key and
	// value.
	rowOverheadBytes = 96

	// encodedRevisionBytes is the length of a revision in etcd's encoding: an 8-byte main revision, '_', and
	// an 8-byte sub-revision.
	encodedRevisionBytes = 8 + 1 + 8
)
