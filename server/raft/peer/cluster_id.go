package peer

// A new cluster derives its ID from its initial members and its token, as in etcd. A restored cluster keeps
// the upper half of that ID and mixes a digest of its data into the lower half:
//
//	| members and token (32 bits) | the same, XOR the digest (32 bits) |
//
// Members that were restored from different data therefore reject each other. A member with an empty data
// directory knows only its flags, but still recognizes the cluster that they describe. A member that is restored
// alone uses a random digest.
const clusterIDDigestBits = 32

// RestoredClusterID returns the ID of a cluster that was restored from a backup. bootstrapID is the ID that a
// new cluster with the same initial members and token would have, and digest identifies the restored data.
func RestoredClusterID(bootstrapID, digest uint64) uint64 {
	return bootstrapID ^ digest>>(64-clusterIDDigestBits)
}

// HaveSameBootstrapConfig reports whether two clusters have the same initial members and token, whatever
// data they were restored from.
func HaveSameBootstrapConfig(a, b uint64) bool {
	return a>>clusterIDDigestBits == b>>clusterIDDigestBits
}
